// What a card or a page shows instead of data: why it is empty, that it loads, or why it has failed.

import { Problem } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized } from "../lib/text.js";
import { button } from "./buttons.js";
import { icon, lookOf } from "./status.js";

/** @typedef {import("../lib/dom.js").Child} Child */

/**
 * Say why there is nothing, and offer one next step.
 * @param {{icon?: string, title: Child, text?: Child}} parts
 * @param {Child} [step]
 */
export function empty({ icon: name = "search", title, text }, step) {
  const tone = ["ok", "warn", "bad"].includes(name) ? lookOf(name).tone : "idle";
  return h(
    "div",
    { class: "empty" },
    icon(name, tone),
    h("h2", {}, title),
    text && h("p", { class: "muted" }, text),
    step,
  );
}

export function skeleton() {
  const lines = [1, 2, 3].map(() => h("span", { class: "skeleton" }));
  return h("div", { class: "body stack", role: "status", "aria-busy": true, "aria-label": "Loading" }, lines);
}

/** @type {Record<number, string>} */
const FAILURES = { 403: "You have no access to this", 404: "This does not exist" };

/** @param {Problem} problem */
export function failure(problem, title = FAILURES[problem.status] ?? "This could not be loaded") {
  const again = button({ label: "Try again", scope: "read", onclick: () => live.refresh(), icon: "retry" });
  return empty({ icon: "warn", title, text: capitalized(problem.message) }, again);
}

/**
 * Draw the result of `orProblem`: the data, or the cause of its failure.
 * @template Data
 * @param {Data | Problem} result
 * @param {(data: Data) => Child} drawData
 */
export const loaded = (result, drawData) => (result instanceof Problem ? failure(result) : drawData(result));
