// The steps of a flow as a graph, from left to right. Each box is as wide as its text. A graph that must fit into less
// room is made smaller, or has a square without text for each step.

import { stepName } from "../actions/flows.js";
import { classes, svg } from "../lib/dom.js";
import { roughDuration } from "../lib/time.js";
import { textWidth } from "../parts/charts.js";
import { lookOf } from "../parts/status.js";
import { levelsOf, packed } from "./layout.js";
import { stepHref } from "./links.js";

/**
 * @typedef {import("./view.js").FlowData} FlowData
 * @typedef {{step: Api.StepView, x: number, y: number, width: number, line: number}} Box `y` is its middle
 * @typedef {{boxes: Box[], width: number, height: number}} Layout
 */

const [HEIGHT, PITCH, TEXT_X, GAP_MIN, GAP_MAX] = [44, 60, 28, 14, 56];
/** Curves that rise more would merge into a band. Trunks take their place, side by side in some lanes. */
const [STEEP, LANES] = [4 * PITCH, 5];
/** Below this scale, the names are hard to read. */
const SCALE_MIN = 0.75;
/** In a font without a medium weight, Firefox would make a weight above 500 bold, and Chromium would not. */
export const LABEL_FONT = "500 12px";

/** Return what has become of a step, in a word or two. @param {Api.StepView} step */
export function remarkOf({ state, attempts, duration_ms }) {
  if (state === "succeeded" && duration_ms !== null) return roughDuration(duration_ms);
  return state === "failed" && attempts > 1 ? `${attempts} attempts` : state.replace("_", " ");
}

/**
 * @param {Api.FlowView} flow
 * @param {Api.StepView[][]} levels
 * @param {number} room
 * @returns {Layout}
 */
function withNames(flow, levels, room) {
  /** @param {Api.StepView} step */
  const textOf = (step) =>
    Math.max(textWidth(stepName(flow, step.job), LABEL_FONT), textWidth(remarkOf(step), "560 11px"));
  const widths = levels.map((steps) => Math.max(...steps.map(textOf)) + TEXT_X + 9);
  const free = room - 4 - widths.reduce((sum, width) => sum + width);
  // A graph that is much too wide gains nothing from narrow gaps.
  const gap =
    free < -room ? GAP_MAX : Math.max(GAP_MIN, Math.min(GAP_MAX, Math.floor(free / (levels.length - 1 || 1))));
  const height = Math.max(...levels.map(({ length }) => length)) * PITCH - 12;
  let x = 2;
  const boxes = levels.flatMap((steps, index) => {
    const column = { x, width: widths[index], line: 0 };
    x += column.width + gap;
    return steps.map((step, row) => ({ ...column, step, y: height / 2 + (row - (steps.length - 1) / 2) * PITCH }));
  });
  return { boxes, width: x - gap + 2, height };
}

/**
 * @param {Api.StepView[][]} levels
 * @param {{width: number, height: number}} room
 * @returns {Layout}
 */
function asSquares(levels, room) {
  const { places, pitch, width, height } = packed(
    levels.map(({ length }) => length),
    room,
  );
  const side = Math.round(0.8 * pitch);
  const boxes = levels.flatMap((steps, level) =>
    steps.map((step, index) => ({ ...places[level][index], x: places[level][index].x - side / 2, step, width: side })),
  );
  return { boxes, width, height };
}

/** Return an edge with right angles. Those of one step share their trunk. @param {Box} from @param {Box} to */
function trunk(from, to) {
  const [start, lane] = [from.x + from.width, Math.floor(from.y / PITCH) % LANES];
  const x = start + ((to.x - start) * (lane + 2)) / (LANES + 3);
  const turn = to.y > from.y ? 4 : -4;
  return `M${start} ${from.y}H${x - 4}q4 0 4 ${turn}V${to.y - turn}q0 ${turn} 4 ${turn}H${to.x}`;
}

/** @param {Box} from @param {Box} to */
function curve(from, to) {
  const start = from.x + from.width;
  // An edge to a later line is cut like a word: its ends show that it goes on.
  if (from.line !== to.line) return `M${start} ${from.y}h${from.width / 2}M${to.x} ${to.y}h${-to.width / 2}`;
  if (Math.abs(to.y - from.y) > STEEP && to.x - start <= GAP_MAX) return trunk(from, to);
  const middle = (start + to.x) / 2;
  // An edge that passes columns bends over their boxes.
  const bend = to.x - start > 2 * GAP_MAX && from.y === to.y ? -0.8 * Math.min(HEIGHT, from.width) : 0;
  return `M${start} ${from.y}C${middle + 4} ${from.y + bend} ${middle - 4} ${to.y + bend} ${to.x} ${to.y}`;
}

/** Draw one path for all edges of each look, since there can be thousands. @param {Box[]} boxes @param {string} chosen */
function edges(boxes, chosen) {
  const byJob = new Map(boxes.map((box) => [box.step.job, box]));
  const pairs = boxes.flatMap((to) => to.step.after.flatMap((key) => byJob.get(key) ?? []).map((from) => [from, to]));
  const byLook = Map.groupBy(pairs, ([{ step: from }, { step: to }]) => {
    const isIdle = lookOf(to.state).tone === "idle" && from.state !== "succeeded";
    return classes("edge", isIdle && "idle", [from.job, to.job].includes(chosen) && "of-chosen") ?? "";
  });
  // The edges of the chosen step lie on top.
  return ["edge", "edge idle", "edge idle of-chosen", "edge of-chosen"].map((look) =>
    svg("path", { class: look, d: (byLook.get(look) ?? []).map(([from, to]) => curve(from, to)).join("") }),
  );
}

/** @param {Api.FlowView} flow @param {Box} box */
function namedBox(flow, { step, x, y, width }) {
  const { tone, shape } = lookOf(step.state);
  const top = y - HEIGHT / 2;
  return [
    svg("rect", { x, y: top, width, height: HEIGHT, rx: 8 }),
    svg("use", { href: `#i-${shape}`, class: tone, x: x + 8, y: top + 7, width: 15, height: 15 }),
    svg("text", { x: x + TEXT_X, y: top + 19, class: "label" }, stepName(flow, step.job)),
    svg("text", { x: x + TEXT_X, y: top + 35, class: tone === "bad" && "tone" }, remarkOf(step)),
  ];
}

/** @param {Box} box */
function square({ step, x, y, width }) {
  const { tone, shape } = lookOf(step.state);
  const size = Math.min(16, width - 1);
  const icon = { x: x + (width - size) / 2, y: y - size / 2, width: size, height: size };
  return [
    svg("rect", { x, y: y - width / 2, width, height: width, rx: width / 4 }),
    svg("use", { href: `#i-${shape}`, class: tone, ...icon }),
  ];
}

/**
 * @param {FlowData} data
 * @param {{width: number, height: number}} room a larger graph scrolls, unless the user has asked to fit it
 */
export function graph({ flow, steps, step: chosen, isFitted }, room) {
  const levels = levelsOf(steps);
  const named = withNames(flow, levels, room.width);
  const needed = Math.min(1, room.width / named.width, room.height / named.height);
  const hasNames = !isFitted || needed >= SCALE_MIN;
  const { boxes, width, height } = hasNames ? named : asSquares(levels, room);
  const links = boxes.map((box) => {
    const { job, state, reason } = box.step;
    const [{ tone, word }, isChosen] = [lookOf(state), job === chosen.job];
    // The tab key stops at one step. The arrows reach the others.
    const place = { "aria-current": isChosen || null, tabindex: isChosen ? 0 : -1 };
    return svg(
      "a",
      { class: `step ${tone}`, key: job, href: stepHref(flow.id, job), ...place },
      svg("title", {}, `${job}: ${word}${reason && `, ${reason}`}`),
      hasNames ? namedBox(flow, box) : square(box),
    );
  });
  const scale = isFitted && hasNames ? needed : 1;
  const size = {
    width: Math.floor(width * scale),
    height: Math.floor(height * scale),
    viewBox: `0 0 ${width} ${height}`,
  };
  const look = classes("chart exact", needed < 1 && "large", !hasNames && "squares");
  const props = { class: look, ...size, role: "group", "aria-label": "Steps of the flow" };
  return svg("svg", props, svg("g", {}, edges(boxes, chosen.job)), links);
}
