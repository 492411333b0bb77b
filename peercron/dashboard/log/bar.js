// The bar above a log: the search, and the buttons for the error line, times, wrapping and the download.

import { h } from "../lib/dom.js";
import { counted, numberText } from "../lib/text.js";
import { button, linkButton } from "../parts/buttons.js";
import { icon } from "../parts/status.js";

/** @typedef {import("./log.js").Log} Log */

/** The route refuses a longer text. */
const TEXT_LENGTH_MAX = 500;

/** @param {Log} log */
export function drawBar(log) {
  const { search, window } = log.reader;
  const { error_line, missing } = window.output ?? {};
  /** @type {(label: string, onclick: () => unknown, look: Partial<Parameters<typeof button>[0]>) => Element | null} */
  const action = (label, onclick, look) => button({ label, onclick, scope: "read", ...look });
  const stepping = { class: "square quiet", disabled: !search?.found?.count };
  const steps = [
    action("Previous match", () => log.moveToMatch(-1), { icon: "up", ...stepping }),
    action("Next match", () => log.moveToMatch(1), { icon: "down", ...stepping }),
  ];
  if (log.isNarrow) return [searchField(log), linkButton("Full log", log.linkTo(log.reader.chosen))];
  const errorLabel = missing ? "Error" : `Error, line ${error_line}`;
  const quiet = "square quiet desk-only";
  return [
    searchField(log),
    steps,
    error_line &&
      h(
        "button",
        { key: "error", class: "button desk-only", onclick: () => log.goToError() },
        icon("bad", "bad"),
        errorLabel,
      ),
    action("Show times", () => log.toggleTimes(), {
      icon: "jobs",
      class: "square quiet",
      props: { "aria-pressed": log.showsTimes },
    }),
    action("Wrap lines", () => log.toggleWrap(), { icon: "wrap", class: quiet, props: { "aria-pressed": log.wraps } }),
    action("Download", () => log.download(), { icon: "save", class: quiet, disabled: !window.lines.length }),
  ];
}

/** @param {Log} log */
function searchField(log) {
  const { search, window } = log.reader;
  const { total = 0, gap, lost = [] } = window.output ?? {};
  const kept = [gap, ...lost].reduce((count, part) => count - (part?.lines ?? 0), total);
  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => {
    if (event.key === "Enter" && !event.isComposing) log.submitSearch(event.shiftKey ? -1 : 1);
    if (event.key !== "Escape") return;
    event.preventDefault();
    log.focus();
  };
  const field = h("input", {
    "aria-label": "Find in the log",
    "data-search": true,
    placeholder: kept ? `Find in ${counted(kept, "line")}` : "Find in the log",
    maxlength: TEXT_LENGTH_MAX,
    spellcheck: "false",
    autocapitalize: "off",
    enterkeyhint: "search",
    value: log.typed,
    oninput: (event) => log.type(event.target.value),
    onkeydown,
  });
  const count = search?.found?.count;
  const position = count ? `${numberText(search.index + 1)} of ${numberText(count)}` : count === 0 && "No match";
  return h(
    "label",
    { class: "input grow" },
    icon("search"),
    field,
    h("span", { class: "small muted num", role: "status" }, position),
    h("kbd", {}, "/"),
  );
}
