// What charts share: drawing at the measured width, the width of a text, and the small bars of recent runs.

import { href } from "../lib/address.js";
import { draw, own, svg } from "../lib/dom.js";
import { duration, moment } from "../lib/time.js";
import { lookOf } from "./status.js";

/** @typedef {import("../lib/dom.js").Child} Child */

/** @type {WeakMap<Element, () => void>} */
const drawings = new WeakMap();
const resizing = new ResizeObserver((entries) => {
  for (const { target } of entries) {
    // Drawing may change the height, which an observer must not do in its own callback.
    if (target.isConnected) requestAnimationFrame(() => drawings.get(target)?.());
    else resizing.unobserve(target);
  }
});

/**
 * Draw something whose geometry depends on the width that it gets, so that its text keeps its size.
 * @param {string} key
 * @param {(width: number) => Child} drawAt
 */
export function measured(key, drawAt) {
  return own({ key, class: "measured" }, (element) => {
    const redraw = () => element.clientWidth && draw(element, drawAt(element.clientWidth));
    if (!drawings.has(element)) resizing.observe(element);
    drawings.set(element, redraw);
    redraw();
  });
}

/**
 * Draw the frame of a chart.
 * @param {{width: number, height: number, label: string}} frame
 * @param {...Child} marks
 */
export function chart({ width, height, label }, ...marks) {
  return svg("svg", { class: "chart exact", width, height, role: "group", "aria-label": label }, marks);
}

/**
 * Give shapes a tooltip, and make them a link if there is a target. The tab key passes them, because a table or a list
 * has the same links.
 * @param {string} tooltip
 * @param {string | null | undefined} target
 * @param {...Child} shapes
 */
export function mark(tooltip, target, ...shapes) {
  const title = svg("title", {}, tooltip);
  return target
    ? svg("a", { href: target, tabindex: -1, "aria-label": tooltip }, title, shapes)
    : svg("g", {}, title, shapes);
}

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));

/** Return the width of a text in the page's font. Labels are "520 12px". @param {string} text */
export function textWidth(text, font = "11px") {
  ruler.font = `${font} ${getComputedStyle(document.body).fontFamily}`;
  return Math.ceil(ruler.measureText(text).width);
}

const [BAR, PITCH, HEIGHT] = [4, 6, 18];

/**
 * Draw a small bar for each recent slot, the oldest first. Its height is the duration; a failure is an exclamation mark.
 * @param {{run?: string | null, at: string | number, outcome: string, took_ms?: number | null}[]} slots
 * @param {number} [places] the number of bars that there is room for
 */
export function spark(slots, places = 14) {
  const shown = slots.slice(-places);
  const longest = Math.max(1, ...shown.map((slot) => (lookOf(slot.outcome).tone === "ok" && slot.took_ms) || 0));
  const bars = shown.map(({ run, at, outcome, took_ms }, index) => {
    const { tone, word } = lookOf(outcome);
    const x = (places - shown.length + index) * PITCH;
    /** @param {number} y @param {number} height */
    const bar = (y, height) => svg("rect", { class: tone, x, y, width: BAR, height, rx: 1 });
    const height = tone === "idle" ? 2 : Math.min(HEIGHT, Math.round(3 + (9 * (took_ms ?? longest)) / longest));
    const tooltip = `${moment(at)} ${word}${took_ms ? `, ${duration(took_ms)}` : ""}`;
    return mark(
      tooltip,
      run && href("run", run),
      tone === "bad" ? [bar(0, 12), bar(14, 4)] : bar(HEIGHT - height, height),
    );
  });
  const failed = shown.filter(({ outcome }) => lookOf(outcome).tone === "bad").length;
  const label = `${failed} of the last ${shown.length} runs failed`;
  return svg(
    "svg",
    { class: "spark", width: places * PITCH - 2, height: HEIGHT, role: "group", "aria-label": label },
    bars,
  );
}

/**
 * Draw a bar that is filled by a share from 0 to 1.
 * @param {number} share
 * @param {{tone: string, label: string, width?: number}} look
 */
export function meter(share, { tone, label, width = 56 }) {
  const filled = Math.round(Math.min(1, Math.max(0, share)) * width);
  return svg(
    "svg",
    { class: "spark", width, height: 4, role: "img", "aria-label": label },
    svg("rect", { class: "track", width, height: 4, rx: 2 }),
    svg("rect", { class: tone, width: filled, height: 4, rx: 2 }),
  );
}
