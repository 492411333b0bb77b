// Buttons. Each declares the scope that its action needs, and is absent if the reader lacks it there.

import { classes, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { may } from "../lib/rights.js";
import { icon } from "./status.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {object} Look
 * @property {string} [icon]
 * @property {string} [class] further classes: primary, danger, quiet, small, square (shows only the icon), end, …
 * @property {import("../lib/dom.js").Props} [props] further attributes
 * @typedef {object} Action
 * @property {string} label ends in "…" if the action asks first
 * @property {Api.Scope} scope "read" for an action that changes nothing
 * @property {import("../lib/rights.js").Objects} [on] what it changes; default: the whole cluster
 * @property {(event: MouseEvent) => unknown} onclick
 * @property {boolean} [disabled]
 */

/** @param {string} label @param {Look} look */
function dressed(label, look) {
  const isSquare = look.class?.split(" ").includes("square");
  const props = { class: classes("button", look.class), ...(isSquare && { "aria-label": label, title: label }) };
  return { props: { ...props, ...look.props }, content: [look.icon && icon(look.icon), !isSquare && label] };
}

/** Return whether an action cannot be done now. @param {Action} action */
export const isDisabled = ({ scope, disabled }) => Boolean(disabled) || (scope !== "read" && !live.canWrite);

/** @param {Action & Look} action */
export function button(action) {
  if (!may(action)) return null;
  const { props, content } = dressed(action.label, action);
  const behaviour = { type: "button", onclick: action.onclick, disabled: isDisabled(action) };
  return h("button", { ...behaviour, "data-scope": action.scope, ...props }, content);
}

/**
 * Draw a link that looks like a button.
 * @param {string} label
 * @param {string} target
 * @param {Look & Partial<import("../lib/rights.js").Need>} [look] `scope`: what the page behind the link is for
 */
export function linkButton(label, target, look = {}) {
  const { props, content } = dressed(label, look);
  return may({ scope: "read", ...look }) ? h("a", { href: target, ...props }, content) : null;
}

/**
 * Draw a choice among a few values.
 * @param {string} label for screen readers
 * @param {[value: string, content: Child][]} choices
 * @param {string} chosen
 * @param {(value: string) => unknown} choose
 */
export function segments(label, choices, chosen, choose, more = "") {
  const buttons = choices.map(([value, content]) =>
    h("button", { type: "button", "aria-pressed": value === chosen, onclick: () => choose(value) }, content),
  );
  return h("div", { class: classes("segments", more), role: "group", "aria-label": label }, buttons);
}
