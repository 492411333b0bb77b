// The steps of a flow as a graph, from left to right. Each box is as wide as its text.

import { stepName } from "../actions/flows.js";
import { href } from "../lib/address.js";
import { svg } from "../lib/dom.js";
import { roughDuration } from "../lib/time.js";
import { chart, textWidth } from "../parts/charts.js";
import { lookOf } from "../parts/status.js";

/** @typedef {{step: Api.StepView, x: number, y: number, width: number}} Box `y` is its middle */

const [HEIGHT, PITCH, TEXT_X, GAP_MIN, GAP_MAX] = [44, 60, 28, 14, 56];
export const LABEL_FONT = "520 12px";

/** Return what has become of a step, in a word or two. @param {Api.StepView} step */
export function remarkOf({ state, attempts, duration_ms }) {
  if (state === "succeeded" && duration_ms !== null) return roughDuration(duration_ms);
  return state === "failed" && attempts > 1 ? `${attempts} attempts` : state.replace("_", " ");
}

/**
 * Put each step one column after the last step that it waits for. The API lists those before it.
 * @param {Api.FlowView} flow
 * @param {number} room
 */
function layOut(flow, room) {
  /** @type {Map<string, number>} */
  const depths = new Map();
  for (const { job, after } of flow.steps)
    depths.set(job, Math.max(-1, ...after.map((key) => depths.get(key) ?? -1)) + 1);
  const columns = [...Map.groupBy(flow.steps, ({ job }) => depths.get(job)).values()];
  /** @param {Api.StepView} step */
  const textOf = (step) =>
    Math.max(textWidth(stepName(flow, step.job), LABEL_FONT), textWidth(remarkOf(step), "560 11px"));
  const widths = columns.map((steps) => Math.max(...steps.map(textOf)) + TEXT_X + 9);
  const free = room - 4 - widths.reduce((sum, width) => sum + width);
  const gap = Math.max(GAP_MIN, Math.min(GAP_MAX, Math.floor(free / (columns.length - 1 || 1))));
  const height = Math.max(...columns.map(({ length }) => length)) * PITCH - 12;
  /** @type {Map<string, Box>} */
  const boxes = new Map();
  let x = 2;
  for (const [index, steps] of columns.entries()) {
    // Near the steps before it, so that few edges cross.
    /** @param {Api.StepView} step */
    const wantedY = ({ after }) => after.reduce((sum, key) => sum + (boxes.get(key)?.y ?? 0), 0) / (after.length || 1);
    for (const [row, step] of steps.toSorted((one, other) => wantedY(one) - wantedY(other)).entries()) {
      boxes.set(step.job, { step, x, y: height / 2 + (row - (steps.length - 1) / 2) * PITCH, width: widths[index] });
    }
    x += widths[index] + gap;
  }
  return { boxes, width: x - gap + 2, height };
}

/** @param {Box} from @param {Box} to */
function edge(from, to) {
  const start = from.x + from.width;
  const middle = (start + to.x) / 2;
  // An edge that passes columns bends over their boxes.
  const bend = to.x - start > 2 * GAP_MAX && from.y === to.y ? -0.8 * HEIGHT : 0;
  const isIdle = lookOf(to.step.state).tone === "idle" && from.step.state !== "succeeded";
  const d = `M${start} ${from.y}C${middle + 4} ${from.y + bend} ${middle - 4} ${to.y + bend} ${to.x} ${to.y}`;
  return svg("path", { class: isIdle ? "edge idle" : "edge", d });
}

/**
 * @param {Api.FlowView} flow
 * @param {string} chosen the job of the chosen step
 * @param {number} room the width that there is; a wider graph scrolls
 */
export function graph(flow, chosen, room) {
  const { boxes, width, height } = layOut(flow, room);
  const edges = [...boxes.values()].map((to) =>
    to.step.after.map((key) => boxes.get(key)).map((from) => from && edge(from, to)),
  );
  const steps = [...boxes.values()].map(({ step, x, y, width }) => {
    const { tone, shape, word } = lookOf(step.state);
    const top = y - HEIGHT / 2;
    return svg(
      "a",
      {
        class: `step ${tone}`,
        key: step.job,
        href: href("flow", flow.id, { step: step.job }),
        "aria-current": step.job === chosen || null,
      },
      svg("title", {}, `${step.job}: ${word}${step.reason && `, ${step.reason}`}`),
      svg("rect", { x, y: top, width, height: HEIGHT, rx: 8 }),
      svg("use", { href: `#i-${shape}`, class: tone, x: x + 8, y: top + 7, width: 15, height: 15 }),
      svg("text", { x: x + TEXT_X, y: top + 19, class: "label" }, stepName(flow, step.job)),
      svg("text", { x: x + TEXT_X, y: top + 35, class: tone === "bad" && "tone" }, remarkOf(step)),
    );
  });
  return chart({ width, height, label: "Steps of the flow" }, svg("g", {}, edges), steps);
}
