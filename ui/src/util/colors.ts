// Turns the colour sequences of a log into styles. React sets them through the CSSOM, which the content security policy allows.

import Anser from "anser";
import type { CSSProperties } from "react";

export interface Span {
  text: string;
  style: CSSProperties;
}

/** The console's colours, which are about the same in both themes. */
const [TEXT, BACKGROUND] = ["217, 222, 232", "16, 19, 26"];
/** Level AA of WCAG. */
const CONTRAST_MIN = 4.5;
/** Selects the default font. Anser applies the colours of earlier lines only to text that follows a sequence. */
const NO_CHANGE = "\x1b[10m";

/** WCAG's relative luminance plus 0.05, so that the contrast of two colours is the ratio of these values. */
function brightness(rgb: number[]): number {
  const [r = 0, g = 0, b = 0] = rgb.map((c) => (c <= 10 ? c / 255 / 12.92 : ((c / 255 + 0.055) / 1.055) ** 2.4));
  return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
}

/** Moves a colour towards white or black until it can be read. Programs do not know the console's background. */
function readable(color: string, background: string): string {
  const behind = brightness(background.split(",").map(Number));
  const limit = behind * CONTRAST_MIN < brightness([255, 255, 255]) ? 255 : 0;
  let rgb = color.split(",").map(Number);
  for (let steps = 10; steps > 0; steps--) {
    const ratio = brightness(rgb) / behind;
    if (Math.max(ratio, 1 / ratio) >= CONTRAST_MIN) break;
    rgb = rgb.map((value) => Math.round(value + (limit - value) / steps));
  }
  return `rgb(${rgb.join(", ")})`;
}

function styleOf({ fg, bg, decorations }: Anser.AnserJsonEntry): CSSProperties {
  const style: CSSProperties = {};
  if (fg || bg) style.color = readable(fg || TEXT, bg || BACKGROUND);
  if (bg) style.backgroundColor = `rgb(${bg})`;
  if (decorations.includes("bold")) style.fontWeight = "bold";
  if (decorations.includes("italic")) style.fontStyle = "italic";
  if (decorations.includes("underline")) style.textDecoration = "underline";
  return style;
}

/** Returns a parser for the lines of one container. As in a terminal, a colour lasts until it is reset. */
export function colorParser(): (line: string) => Span[] {
  const anser = new Anser();
  return (line) =>
    anser
      .ansiToJson(NO_CHANGE + line, { remove_empty: true })
      .map((part) => ({ text: part.content, style: styleOf(part) }));
}
