// Draws one line of a log, with its colours and its matches.

import { classes, h } from "../lib/dom.js";
import { numberText } from "../lib/text.js";
import { exactMoment, timeOfDay } from "../lib/time.js";
import { textOf } from "./parser.js";

/**
 * @typedef {import("./parser.js").Span} Span
 * @typedef {{start: number, end: number, isCurrent: boolean}} Match
 * @typedef {object} Look
 * @property {string | null} link the address of the line; null: its number is unknown
 * @property {boolean} isError
 * @property {boolean} isChosen
 * @property {boolean} showsTime
 * @property {boolean} isExpanded true: also a long line is shown whole
 * @property {RegExp | undefined} pattern of the search
 * @property {number} currentMatch the position of the current match in this line; -1: it is elsewhere
 */

/** Of a longer line, only this many characters are shown until the reader asks for the rest. */
const SHOWN_CHARS = 2000;
/** A line with more colours is drawn without them, and matches after these are not marked, except the current one. */
const SPANS_MAX = 2000;
const MARKS_MAX = 500;

/**
 * @param {import("./line_window.js").Line} line
 * @param {Look} look
 * @param {{choose: (number: number) => void, expand: (number: number) => void}} actions
 */
export function drawLine({ number, spans, time }, look, { choose, expand }) {
  const text = textOf(spans);
  const matches = matchesIn(text, look);
  const isClipped =
    text.length > SHOWN_CHARS &&
    !look.isExpanded &&
    !matches.some(({ isCurrent, end }) => isCurrent && end > SHOWN_CHARS);
  const end = isClipped ? SHOWN_CHARS - (/[\udc00-\udfff]/.test(text[SHOWN_CHARS]) ? 1 : 0) : text.length;
  const coloured = spans.length > SPANS_MAX ? [{ text, classes: "" }] : spans;
  /** @param {MouseEvent} event */
  const onclick = (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    choose(number);
  };
  const rest = () =>
    h("button", { class: "link", onclick: () => expand(number) }, `… Show all ${numberText(text.length)} characters`);
  return h(
    "p",
    { class: classes(look.isError && "bad", look.isChosen && "chosen"), "data-line": number },
    look.link && h("a", { href: look.link, tabindex: -1, onclick }, number),
    look.showsTime &&
      h(
        "time",
        { title: time === null ? "The time is unknown" : exactMoment(time) },
        time === null ? "–" : timeOfDay(time, true),
      ),
    h("span", {}, marked(coloured, matches, end), isClipped && rest()),
  );
}

/**
 * @param {string} text
 * @param {Look} look
 */
function matchesIn(text, { pattern, currentMatch }) {
  /** @type {Match[]} */
  const matches = [];
  let nth = 0;
  for (const { index: start, 0: found } of pattern ? text.matchAll(pattern) : []) {
    const isCurrent = nth === currentMatch;
    if (nth < MARKS_MAX || isCurrent) matches.push({ start, end: start + found.length, isCurrent });
    if (++nth >= MARKS_MAX && nth > currentMatch) break;
  }
  return matches;
}

/**
 * Draw the text up to an offset. A match is one mark without colours, also if the colour changes in it.
 * @param {Span[]} spans
 * @param {Match[]} matches
 * @param {number} end
 */
function marked(spans, matches, end) {
  let [index, spanStart, offset] = [0, 0, 0];
  /** Take the spans from the offset up to another. @param {number} until */
  const take = (until) => {
    const taken = [];
    while (offset < Math.min(until, end)) {
      const span = spans[index];
      const text = span.text.slice(offset - spanStart, Math.min(until, end) - spanStart);
      taken.push({ ...span, text });
      offset += text.length;
      if (offset === spanStart + span.text.length) [index, spanStart] = [index + 1, offset];
    }
    return taken;
  };
  /** @param {Span} span */
  const drawSpan = (span) => (span.classes ? h("span", { class: span.classes }, span.text) : span.text);
  const drawn = matches
    .filter(({ start }) => start < end)
    .map((match) => [
      take(match.start).map(drawSpan),
      h("mark", { "aria-current": match.isCurrent || null }, textOf(take(match.end))),
    ]);
  return [drawn, take(end).map(drawSpan)];
}
