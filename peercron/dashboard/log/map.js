// The map beside a log: where in the whole output the reader, the matches and the error line are.

import { svg } from "../lib/dom.js";

export const MAP_WIDTH = 11;
export const MAP_HEIGHT = 600;
/** The node divides an output into this many parts, and says which have a match. */
const PARTS = 200;
const TRACK_HEIGHT_MIN = 12;

/**
 * @param {Api.LogLines} output
 * @param {{first: number, last: number}} visible
 * @param {number[]} parts those with a match
 */
export function drawMap({ total: last, gap, error_line }, visible, parts) {
  const total = last - (gap?.lines ?? 0);
  /** Return the position of a line among the kept ones. @param {number} line */
  const kept = (line) => (gap && line >= gap.line - gap.lines ? Math.max(line, gap.line) - gap.lines : line);
  /** @type {(tone: string, inset: number, share: number, height: number) => SVGElement} */
  const stripe = (tone, inset, share, height) => {
    const y = Math.min(share * MAP_HEIGHT, MAP_HEIGHT - height);
    return svg("rect", { class: tone, x: inset, y, width: MAP_WIDTH - 2 * inset, height });
  };
  const seen = Math.min(1, (kept(visible.last) - kept(visible.first) + 1) / total);
  return [
    stripe("track", 0, (kept(visible.first) - 1) / total, Math.max(TRACK_HEIGHT_MIN, seen * MAP_HEIGHT)),
    parts.map((part) => stripe("warn", 2, part / PARTS, 2)),
    error_line && stripe("bad", 1, (kept(error_line) - 1) / total, 4),
  ];
}

/** Return the line that a click on the map points at. @param {MouseEvent} event @param {Api.LogLines | null} output */
export function lineOfClick({ currentTarget, clientY }, output) {
  const gap = output?.gap;
  const total = (output?.total ?? 1) - (gap?.lines ?? 0);
  const { top, height } = /** @type {Element} */ (currentTarget).getBoundingClientRect();
  const kept = Math.max(1, Math.min(total, Math.ceil(((clientY - top) / height) * total)));
  return gap && kept >= gap.line - gap.lines ? kept + gap.lines : kept;
}
