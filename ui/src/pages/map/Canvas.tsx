// The drawing of the map. It is one stop for the Tab key, and the arrow keys move between its nodes and edges.

import { Ban, Eye, Maximize, Minus, Plus, TriangleAlert } from "lucide-react";
import { useEffect, useMemo, useState, type KeyboardEvent } from "react";
import type { ServiceMap } from "../../api/types";
import { Button } from "../../components/Button";
import { Edges } from "./Edges";
import { centresOf, DIRECTIONS, layOut, neighbour, topologyOf, type Topology } from "./layout";
import { EDGE_STATES, edgeId, edgeLabel, edgeState, isRollingOut, nameOf, type EdgeState } from "./model";
import { describeNode, NodeCard } from "./NodeCard";
import type { Select, Selection } from "./types";
import { useViewport } from "./viewport";

const ZOOM_STEP = 1.25;
const EDGE_ICONS: Partial<Record<EdgeState, typeof Ban>> = {
  denied: Ban,
  blocked: Ban,
  failing: TriangleAlert,
  audited: Eye,
};

/** The button of a node or edge. */
export function itemElement(id: string): HTMLElement | null {
  return document.querySelector(`[data-map-item="${CSS.escape(id)}"]`);
}

/** An item with the edges and nodes that touch it. Null if the map has no such item. */
function surroundings(map: ServiceMap, id: string): Set<string> | null {
  const edges = map.edges.filter((edge) => [edgeId(edge), edge.from, edge.to].includes(id));
  if (edges.length === 0 && !map.nodes.some((node) => node.id === id)) return null;
  return new Set([id, ...edges.flatMap((edge) => [edgeId(edge), edge.from, edge.to])]);
}

interface Props {
  map: ServiceMap;
  selection: Selection;
  select: Select;
  isVertical: boolean;
}

export function Canvas({ map, selection, select, isVertical }: Props) {
  const topology = JSON.stringify(topologyOf(map, isVertical));
  const layout = useMemo(() => layOut(JSON.parse(topology) as Topology), [topology]);
  const centres = useMemo(() => centresOf(layout), [layout]);
  const { ref, scale, zoom, fit, handlers } = useViewport(layout, isVertical);
  const [focused, setFocused] = useState("");
  const selected = selection.edge || selection.node;
  const tabStop = [focused, selected, ...centres.keys()].find((id) => centres.has(id));
  const near = surroundings(map, selected);
  const isDimmed = (id: string) => near !== null && !near.has(id);

  useEffect(() => {
    if (!selected) return;
    // The panel has to take its space first. On a phone, it covers the lower half of the screen.
    const timer = setTimeout(
      () => itemElement(selected)?.scrollIntoView({ block: isVertical ? "start" : "nearest", inline: "center" }),
      50,
    );
    return () => clearTimeout(timer);
  }, [selected, isVertical]);

  const onKeyDown = (event: KeyboardEvent) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const direction = DIRECTIONS[event.key];
    if (direction) itemElement(neighbour(centres, focused, direction) ?? focused)?.focus();
    else if (event.key === "+" || event.key === "=") zoom(ZOOM_STEP);
    else if (event.key === "-") zoom(1 / ZOOM_STEP);
    else if (event.key === "0") fit();
    else return;
    event.preventDefault();
  };
  const item = (id: string, kind: keyof Selection) => ({
    type: "button" as const,
    tabIndex: id === tabStop ? 0 : -1,
    "aria-pressed": id === selected,
    "data-map-item": id,
    "data-dimmed": isDimmed(id),
    onFocus: () => setFocused(id),
    onClick: () => select(id === selected ? {} : { [kind]: id }),
  });

  return (
    <div className="map-canvas card">
      <div
        ref={ref}
        className="map-viewport"
        role="application"
        aria-label="Service map"
        aria-describedby="map-keys"
        onKeyDown={onKeyDown}
        {...handlers}
      >
        <div className="map-extent" style={{ width: layout.width * scale, height: layout.height * scale }}>
          <div
            className="map-world"
            style={{ width: layout.width, height: layout.height, transform: `scale(${scale})` }}
          >
            <Edges map={map} layout={layout} selected={selection.edge} isDimmed={isDimmed} select={select} />
            {layout.restY !== null && (
              <small className="map-rest" style={{ top: layout.restY }}>
                No connections recorded
              </small>
            )}
            {map.nodes.map((node) => {
              const { x, y, width, height } = layout.cards.get(node.id) ?? {};
              const kind = !node.service ? " outside" : isRollingOut(node) ? " rollout" : "";
              return (
                <button
                  key={node.id}
                  className={`map-node${kind}`}
                  style={{ left: x, top: y, width, height }}
                  title={nameOf(node.id)}
                  aria-label={describeNode(node)}
                  {...item(node.id, "node")}
                >
                  <NodeCard node={node} />
                </button>
              );
            })}
            {map.edges.map((edge) => {
              const [id, state, text] = [edgeId(edge), edgeState(edge), edgeLabel(edge)];
              const [Icon, { tone, label }, at] = [EDGE_ICONS[state], EDGE_STATES[state], layout.edges.get(id)?.label];
              const name = `${nameOf(edge.from)} to ${nameOf(edge.to)}, ${label}, ${text}`;
              return (
                <button
                  key={id}
                  className={`map-label ${state} tone-${tone}`}
                  style={{ left: at?.x, top: at?.y }}
                  aria-label={name}
                  {...item(id, "edge")}
                >
                  {Icon && <Icon aria-hidden />}
                  {text}
                </button>
              );
            })}
          </div>
        </div>
      </div>
      <footer>
        <ul className="map-legend" aria-label="Legend">
          <li className="tone-info">new connections</li>
          <li className="tone-bad">failing</li>
          <li className="tone-warn dashed">denied</li>
          <li className="tone-neutral">idle</li>
        </ul>
        <small id="map-keys">Arrow keys move, Enter selects, + and − zoom</small>
        <div className="row">
          <Button small variant="ghost" icon={Minus} aria-label="Zoom out" onClick={() => zoom(1 / ZOOM_STEP)} />
          <Button small variant="ghost" icon={Plus} aria-label="Zoom in" onClick={() => zoom(ZOOM_STEP)} />
          <Button small variant="ghost" icon={Maximize} aria-label="Fit the map" onClick={fit} />
        </div>
      </footer>
    </div>
  );
}
