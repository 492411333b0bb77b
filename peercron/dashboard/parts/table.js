// Tables, and the pages of a long list. On a phone, each row becomes a block of labelled values.

import { hrefWith, param } from "../lib/address.js";
import { classes, h } from "../lib/dom.js";
import { linkButton } from "./buttons.js";

/**
 * @template Row
 * @typedef {[name: string, cell: (row: Row) => import("../lib/dom.js").Child, classes?: string]} Column
 *   Classes: "num" for numbers and times, "buttons" (its name is only for screen readers), "desk-only", "muted", "mono"
 */

/**
 * Draw a table. The keys `j` and `k` move through its rows.
 * @template Row
 * @param {{label: string, columns: (Column<Row> | false)[], rows: Row[], key: (row: Row) => string, class?: string}} parts
 */
export function table({ label, columns, rows, key, class: more }) {
  const shown = columns.filter((column) => column !== false);
  const heads = shown.map(([name, , look]) =>
    h(
      "th",
      { scope: "col", class: look?.includes("num") ? "num" : look?.includes("desk-only") && "desk-only" },
      look?.includes("buttons") ? h("span", { class: "unseen" }, name) : name,
    ),
  );
  /** @param {Row} row */
  const cells = (row) => shown.map(([name, cell, look]) => h("td", { class: look, "data-name": name }, cell(row)));
  return h(
    "table",
    { class: classes("table blocks", more), "aria-label": label },
    h("thead", {}, h("tr", {}, heads)),
    h(
      "tbody",
      {},
      rows.map((row) => h("tr", { key: key(row), "data-row": true }, cells(row))),
    ),
  );
}

/**
 * Draw the links between the pages of a list whose route takes `after`. The position is the param `after` of the address.
 * @param {string | null | undefined} next the field `next` of the response
 */
export function pager(next) {
  if (!next && !param("after")) return null;
  return h(
    "div",
    { class: "row pager" },
    param("after") && linkButton("First page", hrefWith({ after: "" })),
    next && linkButton("Next page", hrefWith({ after: next })),
  );
}
