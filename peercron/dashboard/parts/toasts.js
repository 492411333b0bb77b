// Toasts report the result of an action.

import { Problem } from "../lib/api.js";
import { byId, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized } from "../lib/text.js";
import { icon, stateIcon } from "./status.js";

const SHOWN_MS = 9000;
const TOASTS_MAX = 4;

/**
 * Show a toast. One with the tone "bad" stays until it is closed.
 * @param {import("../lib/dom.js").Child} content
 * @param {"ok" | "warn" | "bad"} [tone]
 */
export function toast(content, tone = "ok") {
  const close = h("button", { class: "button quiet small square close", "aria-label": "Close" }, icon("plus"));
  const shown = h("div", { class: "toast" }, stateIcon(tone, ""), h("span", { class: "grow" }, content), close);
  shown.onclick = ({ target }) => target instanceof Element && target.closest("a, button") && shown.remove();
  const toasts = byId("toasts");
  toasts.append(shown);
  if (toasts.children.length > TOASTS_MAX) toasts.firstChild?.remove();
  if (tone !== "bad") setTimeout(() => shown.remove(), SHOWN_MS);
}

/** Return a sentence about a failed request. Other errors are bugs, and are thrown again. @param {unknown} error */
export function failureText(error) {
  if (!(error instanceof Problem)) throw error;
  if (error.status === 401) live.onDenied(error);
  if (!error.isUnknown) return capitalized(error.message);
  return `The outcome is unknown: ${error.message}. Check the current state before you try again.`;
}

/**
 * Do something that needs no confirmation, and report its result. Returns whether it has succeeded.
 * @param {() => Promise<import("../lib/dom.js").Child>} work returns the content of the toast
 */
export async function act(work) {
  try {
    toast(await work());
    return true;
  } catch (error) {
    toast(failureText(error), "bad");
    return false;
  } finally {
    live.refresh();
  }
}

/** Draw the link of a toast that takes its action back. @param {() => unknown} undo */
export const undoLink = (undo) => [" ", h("button", { class: "link", onclick: undo }, "Undo")];
