// The parts that views are made of: header, tabs, cards, notices, facts and foot.

import { classes, h } from "../lib/dom.js";
import { button } from "./buttons.js";
import { icon, muted, stateIcon } from "./status.js";
import { copy } from "./transfer.js";

/** @typedef {import("../lib/dom.js").Child} Child */

/**
 * Draw the header of a view.
 * @param {object} parts
 * @param {Child} parts.title
 * @param {[content: Child, target?: string][]} [parts.crumbs]
 * @param {Child} [parts.beside] a badge or a remark beside the title
 * @param {Child} [parts.meta] `span`s for the line below the title
 * @param {Child} [parts.actions]
 */
export function head({ title, crumbs, beside, meta, actions }) {
  const path = crumbs?.map(([content, target]) =>
    target ? h("a", { href: target }, content) : h("span", {}, content),
  );
  const titles = h(
    "div",
    { class: "grow" },
    path && h("p", { class: "crumbs" }, path),
    h("div", { class: "row wrap" }, h("h1", {}, title), beside),
    meta && h("p", { class: "meta" }, meta),
  );
  return h("header", { class: "head", key: "head" }, titles, actions && h("div", { class: "actions" }, actions));
}

/** @param {[content: Child, target: string, isCurrent: boolean][]} entries */
export function tabs(entries) {
  const links = entries.map(([content, href, isCurrent]) =>
    h("a", { href, "aria-current": isCurrent ? "page" : null }, content),
  );
  return h("nav", { class: "tabs", key: "tabs", "aria-label": "Views" }, links);
}

/**
 * Draw the part of a view that scrolls. Another key, such as that of another tab, starts at the top again.
 * @param {{key?: string, class?: string}} options `class`: "stack" for cards, "flush" for a table
 * @param {...Child} content
 */
export function page({ key = "", class: more = "stack" }, ...content) {
  return h(
    "div",
    { class: `page ${more}`, key: `page ${key}`, tabindex: 0, role: "region", "aria-label": "Content" },
    content,
  );
}

/**
 * Draw a card. Its content is a table, a list of class "items", or a `div` of class "body".
 * @param {{title: string, note?: Child, end?: Child, foot?: Child, class?: string}} parts
 * @param {...Child} content
 */
export function card({ title, note, end, foot, class: more }, ...content) {
  const header = h("header", {}, h("h2", {}, title), note && muted(note), end && h("div", { class: "row end" }, end));
  return h("section", { class: classes("card", more), key: title }, header, content, foot && h("footer", {}, foot));
}

/**
 * @param {string} state
 * @param {Child} text
 * @param {...Child} buttons
 */
export function notice(state, text, ...buttons) {
  return h("div", { class: `notice ${state}` }, stateIcon(state, ""), h("span", { class: "grow" }, text), buttons);
}

/** Draw names with their values, without the rows that are false or have no value. @param {([Child, Child] | false)[]} rows */
export function facts(rows) {
  const filled = rows.map((row) => row && (row[1] || row[1] === 0) && [h("dt", {}, row[0]), h("dd", {}, row[1])]);
  return h("dl", { class: "facts" }, filled);
}

/**
 * Draw the foot of a view, with the command line that shows the same.
 * @param {string} command without "peercron"
 * @param {Child} [end] a remark, or `keyHints`
 */
export function foot(command, end) {
  const line = `peercron ${command}`;
  return h(
    "footer",
    { class: "foot", key: "foot" },
    icon("log"),
    h("code", {}, line),
    button({
      label: "Copy the command",
      scope: "read",
      onclick: () => copy(line),
      icon: "copy",
      class: "square quiet small",
    }),
    end && h("span", { class: "end row" }, end),
  );
}

/** @param {[keys: string[], meaning: string][]} hints */
export const keyHints = (hints) => hints.map(([keys, meaning]) => [keys.map((key) => h("kbd", {}, key)), meaning]);

/** Draw the lines of a diff as the API gives them: each begins with "  ", "- " or "+ ". @param {string[]} lines */
export function diff(lines) {
  /** @type {Record<string, "del" | "ins">} */
  const tags = { "-": "del", "+": "ins" };
  return h(
    "div",
    { class: "diff" },
    lines.map((line) => h(tags[line[0]] ?? "span", {}, line === "…" ? line : line.slice(2))),
  );
}
