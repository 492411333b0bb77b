// What a log says above and below its lines, or instead of them. "End of the output" stands only where that is certain.

import { classes, h } from "../lib/dom.js";
import { capitalized, counted, numberText, sizeText } from "../lib/text.js";
import { button } from "../parts/buttons.js";
import { empty } from "../parts/states.js";
import { icon } from "../parts/status.js";

/**
 * @typedef {import("./log.js").Log} Log
 * @typedef {import("../lib/dom.js").Child} Child
 */

/**
 * @param {string} key
 * @param {string} text
 * @param {{sticks?: boolean, sign?: Child, step?: [label: string, onclick: () => unknown] | false}} [parts]
 */
function note(key, text, { sticks, sign, step } = {}) {
  return h(
    "p",
    { key, class: classes("note", key, sticks && "sticks") },
    sign,
    h("span", {}, text),
    step && h("button", { type: "button", class: "link", onclick: step[1] }, step[0]),
  );
}

/** @param {number} first @param {number} last */
const loadingText = (first, last) =>
  first === last
    ? `Line ${numberText(first)} loads as you scroll`
    : `Lines ${numberText(first)}–${numberText(last)} load as you scroll`;

/** Draw the note above the lines. @param {Log} log @param {number} firstVisible */
export function topNote(log, firstVisible) {
  const missing = log.reader.window.output?.missing;
  if (missing) {
    const text = `Only the end of this log is known: ${missing}`;
    return note("top", text, { sticks: true, sign: icon("warn", "warn"), step: ["Try again", () => log.tryAgain()] });
  }
  const [lost] = log.reader.window.output?.lost ?? [];
  if (lost) {
    const text = `A part of this log is lost: ${lost.why}`;
    return note("top", text, {
      sticks: true,
      sign: icon("warn", "warn"),
      step: ["Go to start", () => log.goToStart()],
    });
  }
  if (firstVisible <= 1) return null;
  return note("top", loadingText(1, firstVisible - 1), { sticks: true, step: ["Go to start", () => log.goToStart()] });
}

/**
 * Draw the note between two lines, if output was dropped or lost there. The node gives the size only of its whole gap.
 * @param {import("./line_window.js").Line | undefined} previous
 * @param {import("./line_window.js").Line} line
 */
export function gapNote(previous, { number, gap }) {
  const count = previous ? number - previous.number - 1 : 0;
  if (!previous || (!count && gap?.lines !== 0)) return null;
  const sizes = [gap?.lines === count && sizeText(gap.bytes), count && counted(count, "line")].filter(Boolean);
  const what = gap && "why" in gap ? "Lost" : "Dropped";
  return note(`gap before-${number}`, `${what} here: ${sizes.join(", ")}`, { sign: icon("warn", "warn") });
}

/** Draw the note below the lines. @param {Log} log @param {number} lastVisible */
export function bottomNote(log, lastVisible) {
  const { window, problem } = log.reader;
  const { total = 0, ended = false } = window.output ?? {};
  const cause = problem?.message ?? window.outage;
  if (cause) {
    const text = `The rest of this log is out of reach: ${cause}`;
    return note("bottom", text, {
      sticks: true,
      sign: icon("warn", "warn"),
      step: ["Try again", () => log.tryAgain()],
    });
  }
  if (lastVisible < total && !log.isFollowing) {
    const label = ended ? "Go to end" : "Follow";
    return note("bottom", loadingText(lastVisible + 1, total), { sticks: true, step: [label, () => log.goToEnd()] });
  }
  if (window.hasEnd && window.output?.lost_end) {
    return note("bottom", `Later lines may be missing: ${window.output.lost_end}`, { sign: icon("warn", "warn") });
  }
  if (window.hasEnd) return note("bottom", ["End of the output", log.outcome].filter(Boolean).join(" · "));
  return note("bottom", ended ? "Loading" : "Following", { sign: icon("live", "live") });
}

/** Say why a log has no lines. Returns null while that is unknown. @param {Log} log */
export function withoutLines(log) {
  const { window, problem } = log.reader;
  const cause = problem?.message ?? window.output?.missing;
  if (cause) {
    const again = button({ label: "Try again", scope: "read", onclick: () => log.tryAgain(), icon: "retry" });
    return empty({ icon: "warn", title: "This log is out of reach", text: `${capitalized(cause)}.` }, again);
  }
  if (!window.output || window.hasLater) return null;
  return window.output.ended
    ? empty({ icon: "log", title: "No output", text: capitalized(log.outcome) })
    : empty({ icon: "log", title: "No output yet", text: "Lines appear here as the attempt writes them." });
}
