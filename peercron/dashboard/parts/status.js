// Icons, and the colour, shape and word of each state. No information depends on colour alone.

import { href } from "../lib/address.js";
import { classes, h, svg } from "../lib/dom.js";
import { capitalized, splitKey } from "../lib/text.js";
import { exactMoment, moment, toMs } from "../lib/time.js";

/** @typedef {"ok" | "bad" | "warn" | "live" | "idle"} Tone */

/** Tone, icon, and the states that have them. @type {[Tone, string, string[]][]} */
const LOOKS = [
  ["ok", "ok", ["ok", "succeeded", "healthy", "online"]],
  ["bad", "bad", ["bad", "failed", "failing", "timed_out", "lost", "missed"]],
  ["live", "live", ["live", "running", "started"]],
  ["idle", "skip", ["idle", "skipped", "cancelled", "refused", "not_needed"]],
  ["idle", "wait", ["waiting", "queued", "assigned", "ready", "new"]],
  ["idle", "pause", ["paused", "drained"]],
];

/**
 * Return the look of the state of a run, an attempt, a step, a job or a host. Any other state is a warning, so that none
 * looks harmless by mistake.
 * @param {string} state
 * @returns {{tone: Tone, shape: string, word: string}}
 */
export function lookOf(state) {
  const [tone, shape] = LOOKS.find(([, , states]) => states.includes(state)) ?? ["warn", "warn"];
  return { tone, shape, word: capitalized(state.replaceAll("_", " ")) };
}

/**
 * Draw an icon of icons.svg. Without a label, screen readers leave it out.
 * @param {string} name
 * @param {string} [tone]
 * @param {string} [label]
 */
export function icon(name, tone, label) {
  const meaning = label ? { role: "img", "aria-label": label } : { "aria-hidden": true };
  return svg("svg", { class: classes("icon", tone), ...meaning }, svg("use", { href: `#i-${name}` }));
}

/** Draw the icon of a state. `label`: "" if a text beside it names the state. @param {string} state */
export function stateIcon(state, label = lookOf(state).word) {
  const { tone, shape } = lookOf(state);
  return icon(shape, tone, label);
}

/** @param {string} state */
export function badge(state, text = lookOf(state).word) {
  return h("span", { class: `badge ${lookOf(state).tone}` }, stateIcon(state, ""), text);
}

/** Draw a key such as "billing/charge-cards", with its namespace in grey. @param {string} key */
export function nameText(key) {
  const { namespace, name } = splitKey(key);
  return [namespace !== "default" && h("span", {}, `${namespace}/`), name];
}

/** Draw the name of a job as a link, by default to its page. @param {string} key */
export const nameLink = (key, target = href("job", key)) => h("a", { class: "name", href: target }, nameText(key));

/** @param {...import("../lib/dom.js").Child} children */
export const muted = (...children) => h("span", { class: "muted" }, children);

/**
 * Draw an instant with its tooltip, or a dash. The options are those of `moment`; `capital` begins a sentence.
 * @param {import("../lib/time.js").Instant | null | undefined} instant
 * @param {{day?: boolean, seconds?: boolean, capital?: boolean}} [options]
 */
export function time(instant, options = {}) {
  if (instant === null || instant === undefined) return muted("–");
  const text = moment(instant, options);
  const datetime = new Date(toMs(instant)).toISOString();
  return h("time", { datetime, title: exactMoment(instant) }, options.capital ? capitalized(text) : text);
}

/** Draw a sentence of the node, with the parts that match `code` as code. @param {string} sentence */
export const withCode = (sentence, code = /(`[^`]+`)/) =>
  sentence.split(code).map((part, index) => (index % 2 ? h("code", {}, part.replace(/^`(.*)`$/s, "$1")) : part));

/** Put " · " between the parts that are not empty. @param {...import("../lib/dom.js").Child} parts */
export const dotted = (...parts) => parts.filter(Boolean).map((each, index) => [index > 0 && " · ", each]);
