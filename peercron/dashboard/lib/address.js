// The address of the page: `#/word/name?params`. Filters, tabs and the like are params, so that links and Back keep them.

import { query } from "./api.js";

/** The browser restores only the scrolling of the window, so Back needs the positions of these elements. */
const SCROLLED = "#view :is(.page, .pane, .split)";
const ENTRIES_KEPT = 100;

/** @type {Map<number, number[]>} */
const positions = new Map();

/** Remember the positions for an entry of the history, before its view is left. @param {number} entry */
export function rememberScrolling(entry) {
  positions.delete(entry);
  positions.set(
    entry,
    Array.from(document.querySelectorAll(SCROLLED), (element) => element.scrollTop),
  );
  if (positions.size > ENTRIES_KEPT) positions.delete([...positions.keys()][0]);
}

/** @param {number} entry */
export function restoreScrolling(entry) {
  const tops = positions.get(entry);
  if (!tops) return;
  for (const [index, element] of [...document.querySelectorAll(SCROLLED)].entries())
    element.scrollTop = tops[index] ?? 0;
}

/** @typedef {Record<string, string | number | boolean | null | undefined>} Params an empty value removes its param */

/** Return the parts of the current address. */
export function address() {
  const [, word, name, params] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { word, name: decoded(name), params: new URLSearchParams(params) };
}

/** @param {string} text */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // somebody has typed a percent sign
  }
}

/** Return a param of the current address, or "". @param {string} name */
export const param = (name) => address().params.get(name) ?? "";

/**
 * Return the address of a view, such as `href("job", key, { tab: "runs" })`.
 * @param {string} word
 * @param {Params} [params]
 */
export const href = (word, name = "", params = {}) =>
  `#/${word}${name && `/${encodeURIComponent(name)}`}${query(params)}`;

/** Return the current address with some params changed. @param {Params} changes */
export function hrefWith(changes) {
  const { word, name, params } = address();
  return href(word, name, { ...Object.fromEntries(params), ...changes });
}

/** Change params of the address, without a new entry in the history and without loading. @param {Params} changes */
export function replaceParams(changes) {
  const wasOpen = isAddressOpen();
  history.replaceState(history.state, "", hrefWith(changes));
  if (wasOpen) markAddressOpen();
}

/** The address that the current view belongs to. */
let openHash = "";

/** Return false if the address has changed, and the current view still belongs to the one before. */
export const isAddressOpen = () => location.hash === openHash;

/** Record that the current view belongs to the current address. */
export function markAddressOpen() {
  openHash = location.hash;
}

/** Return to the address of the current view. @param {number} entry its entry of the history */
export const returnToOpenAddress = (entry) => history.pushState(entry, "", openHash);

/** Open an address that `href` has made. @param {string} target */
export function go(target) {
  location.hash = target;
}
