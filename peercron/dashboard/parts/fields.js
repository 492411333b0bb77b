// Fields of forms and toolbars. A field with a `value` shows it at each drawing, so its handler must store each input.

import { classes, h } from "../lib/dom.js";
import { icon } from "./status.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {import("../lib/dom.js").Props} Props
 */

/** Return a handler that gives `take` the value of its field. @param {(value: string) => unknown} take */
export const withValue = (take) => (/** @type {{target: HTMLInputElement}} */ event) => take(event.target.value);

/** @param {Props} props */
export const input = (props) => h("input", { autocomplete: "off", spellcheck: "false", ...props });

/** @param {Props} props */
export const textarea = (props) => h("textarea", { rows: 1, spellcheck: "false", autocapitalize: "off", ...props });

/** @param {[value: string, label: string][]} choices @param {Props} props */
export function select(choices, props) {
  return [
    h(
      "select",
      props,
      choices.map(([value, label]) => h("option", { value }, label)),
    ),
    icon("down"),
  ];
}

/**
 * Draw a label, and in its box what `input`, `textarea` or `select` has made.
 * @param {Child} label
 * @param {Child} control
 * @param {{width?: string, changed?: boolean, error?: string, hint?: Child, key?: string}} [options] `width`: "" is a
 *   third, else "half", "long" or "full"
 */
export function field(label, control, { width = "full", changed, error, hint, key } = {}) {
  return h(
    "label",
    { class: classes("field", width), key },
    h("span", {}, label, changed && [" ", h("span", { class: "live tone" }, "· changed")]),
    h("span", { class: classes("input", changed && "changed") }, control),
    error ? h("span", { class: "small bad tone" }, error) : hint && h("span", { class: "small muted" }, hint),
  );
}

/** @param {Child} label @param {Props} props */
export const checkbox = (label, props) =>
  h("label", { class: "row" }, h("input", { type: "checkbox", ...props }), label);

/**
 * Draw the search of a page, which the key `/` reaches.
 * @param {string} label
 * @param {string} value
 * @param {(value: string) => unknown} change
 * @param {Props} [props]
 */
export function searchField(label, value, change, props = {}) {
  const named = { "aria-label": label, placeholder: label, "data-search": true };
  const control = input({ ...named, value, oninput: withValue(change), ...props });
  return h("label", { class: "input grow" }, icon("search"), control, h("kbd", {}, "/"));
}
