// The views of the shared state: its namespaces, and the keys of one of them, which can be edited.

import { button, h, number, quiet, section, table, to } from "./dom.js";
import { exactJson, part, read, readExact, write } from "./api.js";
import { titled } from "./locks_and_queues_view.js";
import { quoted } from "./format.js";
import { paged } from "./pagination.js";

const ROWS = 500;
const EVERY_MS = 2000;

export function namespaces() {
  const columns = [
    ["Namespace", (row) => to("state", row.namespace)],
    number("Keys", "keys"),
  ];
  return {
    line: "state list",
    kinds: [],
    every: EVERY_MS,
    load: (signal) => read("/v1/state", signal),
    draw: (data) => h("section", {}, table("Shared state", columns, data.namespaces, (row) => row.namespace, "no keys")),
  };
}

/** The keys of a namespace. A click on a key opens its value. */
export function keys(ui, namespace) {
  const path = `/v1/state/${part(namespace)}/`;
  let [prefix, chosen] = ["", null];
  const pages = paged(ui);
  const choose = (key) => async () => {
    const row = chosen?.key === key ? null : (await readExact(`${path}?limit=1&values=1&prefix=${part(key)}`)).keys[0]; // the first key with this prefix is the key itself
    chosen = row?.key === key ? opened(row) : null;
    ui.redraw();
  };
  const create = () => {
    const input = h("input", { "aria-label": "Key", placeholder: "key" });
    ui.ask([h("p", { id: "question" }, `New key in ${namespace}`), h("p", {}, input)], "Continue", () => ((chosen = opened({ key: input.value, revision: 0, value: null })), ui.redraw()));
  };
  const columns = [
    ["Key", (row) => h("button", { type: "button", class: "link", "aria-expanded": String(row.chosen), onclick: choose(row.key), "data-line": `peercron state get ${nameOf(namespace, row.key)}` }, row.key)],
    number("Bytes", "size"),
    number("Revision", "revision"),
  ];
  return {
    line: "state list",
    kinds: [],
    every: EVERY_MS,
    load: (signal) => read(`${path}?limit=${ROWS}&prefix=${part(prefix)}${pages.query()}`, signal),
    drawn: () => {
      const place = document.getElementById("value");
      if (place && !place.contains(chosen.input)) place.replaceChildren(chosen.input);
    },
    draw: (data) => [
      chosen && section(`value ${chosen.key}`, editor(ui, namespace, chosen, () => ((chosen = null), ui.live.touch()))),
      section("keys",
        h("h1", {}, "Namespace ", namespace),
        h("div", { class: "choosing" }, h("label", {}, "Keys with prefix ", h("input", { type: "search", oninput: (event) => ((prefix = event.target.value), pages.first(), ui.live.touch()) })), button("New key", "peercron state put …", create)),
        table(titled("Keys", data.keys, data.keys.length), columns, data.keys.map((row) => ({ ...row, chosen: row.key === chosen?.key })), (row) => row.key, "no keys"), pages.buttons(data)),
    ],
  };
}

/** Name a key for a command line. */
export function nameOf(namespace, key) {
  return quoted(namespace === "default" && !key.includes(":") ? key : `${namespace}:${key}`);
}

/** Return a key with the field in which its value is edited. */
function opened(row) {
  const isJson = row.base64 === undefined;
  const input = h("textarea", { rows: 12, spellcheck: "false", "aria-label": `Value of ${row.key}`, readonly: !isJson });
  input.value = isJson ? JSON.stringify(row.value, null, 2) : row.base64;
  return { ...row, isJson, input };
}

/** Draw the value of a key, and the buttons that save and delete it. The cluster refuses both if somebody else has changed the key. */
function editor(ui, namespace, row, close) {
  const url = `/v1/state/${part(namespace)}/${part(row.key)}`;
  const name = nameOf(namespace, row.key);
  const [put, remove] = [`peercron state put ${name} …`, `peercron state rm ${name}`];
  const save = async () => {
    let value;
    try {
      value = exactJson(row.input.value);
    } catch (error) {
      return ui.tell("bad", put, `The value is not JSON: ${error.message}. Put a text into double quotes.`);
    }
    const done = await ui.attempt(put, () => write(`/v1/state/${part(namespace)}/${part(row.key)}:cas`, { if_revision: row.revision, value }), (found) => `${row.key} has revision ${found.revision} `);
    if (done) row.revision = done.revision;
    ui.live.touch();
  };
  const erase = async () => (await ui.attempt(remove, () => write(url, undefined, { method: "DELETE", revision: row.revision }), () => `${row.key} is deleted `)) && close();
  return [
    h("h1", {}, row.key),
    h("p", { class: "quiet" }, row.isJson ? (row.revision ? `revision ${row.revision}` : "a new key") : "The value is not JSON. It is shown as base64, and cannot be changed here."),
    h("div", { id: "value", "data-own": true }),
    h(
      "p",
      { class: "buttons" },
      row.isJson ? button("Save", put, save) : null, " ",
      row.revision ? button("Delete", remove, () => ui.ask([h("p", { id: "question" }, `Delete ${row.key}?`)], "Delete", erase), { class: "danger" }) : null, " ",
      button("Close", "", close), quiet(" Saved only if nobody has changed the key since it was opened."),
    ),
  ];
}
