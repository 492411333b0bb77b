// The keys of the whole page. A view adds its own with `keys`.

import { go, href } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { inform } from "./dialog.js";
import { facts } from "./layout.js";
import { openPalette } from "./palette.js";
import { PLACES } from "./places.js";

/** The key of a place must follow `g` within this time. */
const SEQUENCE_MS = 1500;
/** @type {[keys: string[], meaning: string][]} */
const HELP = [
  [["/"], "Search this page"],
  [["Ctrl K", "⌘ K"], "Find a job, a page or a command"],
  ...PLACES.map(({ key, title }) => /** @type {[string[], string]} */ ([["g", key], `Go to ${title}`])),
  [["j", "k"], "Next and previous row"],
  [["x"], "Select the row"],
  [["Enter"], "Open the row"],
  [["n", "N"], "Next and previous match in a log"],
  [["e"], "Error line of a log"],
  [["←", "→", "↑", "↓"], "Slot and step of a flow"],
  [["Esc"], "Close, or leave the field"],
  [["?"], "All keys"],
];

let pressedGAt = -SEQUENCE_MS;

/** @type {Record<string, () => unknown>} */
const KEYS = {
  "/": focusSearch,
  "?": () =>
    inform("Keys", facts(HELP.map(([keys, meaning]) => [meaning, keys.map((key) => [" ", h("kbd", {}, key)])]))),
  g: () => {
    pressedGAt = performance.now();
  },
  j: () => moveBy(1),
  k: () => moveBy(-1),
  x: () => currentRow()?.querySelector("input")?.click(),
};

export function listenToKeys() {
  document.addEventListener("keydown", (event) => {
    const action = event.defaultPrevented ? undefined : actionOf(event);
    if (!action) return;
    event.preventDefault();
    action();
  });
}

/** @param {KeyboardEvent} event */
function actionOf({ key, ctrlKey, metaKey, altKey, target }) {
  if (document.querySelector("dialog[open]")) return undefined;
  if (ctrlKey || metaKey || altKey) return key === "k" && !altKey ? openPalette : undefined;
  if (target instanceof HTMLElement && target.matches("input:not([type=checkbox]), select, textarea")) {
    return key === "Escape" ? () => target.blur() : undefined;
  }
  const place = performance.now() < pressedGAt + SEQUENCE_MS && PLACES.find((each) => each.key === key);
  pressedGAt = -SEQUENCE_MS;
  return place ? () => go(href(place.word)) : (live.view?.keys?.[key] ?? KEYS[key]);
}

function focusSearch() {
  const search = document.querySelector("input[data-search]");
  if (!(search instanceof HTMLInputElement)) return openPalette();
  search.focus();
  search.select();
}

const currentRow = () => document.activeElement?.closest("[data-row]");

/**
 * Draw, and leave the focus on the link of its row. The answer to a filter replaces all rows, and may come after `j`.
 * @param {() => void} drawRows
 */
export function keepingRowFocus(drawRows) {
  const focused = currentRow() && document.activeElement;
  drawRows();
  if (!(focused instanceof HTMLAnchorElement) || document.activeElement !== document.body) return;
  [...document.links]
    .find((link) => link.href === focused.href && link.className === focused.className && link.closest("[data-row]"))
    ?.focus({ preventScroll: true });
}

/** Give the focus to the link of another element with `data-row`, so that Enter opens it. @param {number} step */
function moveBy(step) {
  /** @param {Element} row @returns {HTMLElement | null} */
  const linkOf = (row) =>
    row.querySelector("[data-open]") ??
    row.querySelector("a.name") ??
    row.querySelector("a[href]:not([tabindex]), button");
  const rows = [...document.querySelectorAll("[data-row]")].filter((row) => row.checkVisibility() && linkOf(row));
  const current = currentRow();
  const next = rows[current ? rows.indexOf(current) + step : 0];
  if (next) linkOf(next)?.focus();
}
