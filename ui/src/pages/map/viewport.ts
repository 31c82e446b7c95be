// Zooming and panning. The viewport scrolls natively, so touch and focus need no handling of their own.

import { useEffect, useLayoutEffect, useRef, useState, type PointerEvent } from "react";

const SCALE_MIN = 0.15;
const SCALE_MAX = 2;
/** Text is unreadable below this scale, so a larger map starts with scroll bars. */
const READABLE_SCALE = { wide: 0.75, tall: 0.6 };
const FIT_SCALE_MAX = 1.15;
/** A pointer that moves less than this many pixels clicks. */
const DRAG_MIN = 4;

/** The size of an element, including its scroll bars. It keeps its last value while the element is hidden. */
export function useSize() {
  const ref = useRef<HTMLDivElement>(null);
  const [size, setSize] = useState({ width: 0, height: 0 });
  useLayoutEffect(() => {
    const element = ref.current;
    if (!element) return;
    const measure = () => {
      if (element.offsetWidth > 0) setSize({ width: element.offsetWidth, height: element.offsetHeight });
    };
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  return [ref, size] as const;
}

export function useViewport(content: { width: number; height: number }, isTall: boolean) {
  const [ref, size] = useSize();
  const [chosen, setChosen] = useState<number | "fit" | "readable">("readable");
  const fitting = Math.min(
    FIT_SCALE_MAX,
    (size.width - 2) / content.width,
    isTall ? 1 : (size.height - 2) / content.height,
  );
  const scale =
    typeof chosen === "number"
      ? chosen
      : Math.max(chosen === "fit" ? SCALE_MIN : READABLE_SCALE[isTall ? "tall" : "wide"], fitting);
  const zoom = (factor: number) => setChosen(Math.min(SCALE_MAX, Math.max(SCALE_MIN, scale * factor)));

  // The centre of the view stays in place while the scale changes.
  const shownScale = useRef(scale);
  useLayoutEffect(() => {
    const [element, ratio] = [ref.current, scale / shownScale.current];
    shownScale.current = scale;
    if (!element || typeof chosen !== "number") return;
    const [x, y] = [element.clientWidth / 2, element.clientHeight / 2];
    element.scrollTo((element.scrollLeft + x) * ratio - x, (element.scrollTop + y) * ratio - y);
  }, [ref, scale, chosen]);

  // A map that runs from top to bottom has its main path in the middle.
  const hasSize = size.width > 0;
  useLayoutEffect(() => {
    const element = ref.current;
    if (element && isTall) element.scrollLeft = (element.scrollWidth - element.clientWidth) / 2;
  }, [ref, isTall, hasSize]);

  // React's own wheel listener is passive, so it cannot keep the browser from zooming the page.
  useEffect(() => {
    const element = ref.current;
    const onWheel = (event: WheelEvent) => {
      if (!event.ctrlKey && !event.metaKey) return;
      event.preventDefault();
      zoom(Math.exp(-Math.max(-30, Math.min(30, event.deltaY)) / 150));
    };
    element?.addEventListener("wheel", onWheel, { passive: false });
    return () => element?.removeEventListener("wheel", onWheel);
  });

  const dragged = useRef(0);
  const handlers = {
    onPointerDown: () => (dragged.current = 0),
    onPointerMove: (event: PointerEvent) => {
      if (event.pointerType !== "mouse" || event.buttons !== 1) return;
      dragged.current += Math.abs(event.movementX) + Math.abs(event.movementY);
      ref.current?.scrollBy(-event.movementX, -event.movementY);
    },
    onClickCapture: (event: { detail: number; stopPropagation: () => void }) => {
      if (event.detail > 0 && dragged.current > DRAG_MIN) event.stopPropagation();
    },
  };
  return { ref, scale, zoom, fit: () => setChosen("fit"), handlers };
}
