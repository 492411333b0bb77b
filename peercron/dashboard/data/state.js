// The shared state: its namespaces, and the keys of one of them, which can be edited.

import { href, param } from "../lib/address.js";
import { exactJson, ifMatch, Problem, part, read, readText, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has, ownNamespaces } from "../lib/rights.js";
import { numberText, quoted, sizeText } from "../lib/text.js";
import { inNotation } from "../lib/time.js";
import { button } from "../parts/buttons.js";
import { ask, inform } from "../parts/dialog.js";
import { field, input, searchField, textarea } from "../parts/fields.js";
import { foot, head, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { pager, table } from "../parts/table.js";
import { failureText, toast } from "../parts/toasts.js";
import { EVERY_MS, pageQuery, sharedData } from "./frame.js";

/** @param {string} namespace */
const pathOf = (namespace, key = "") => `/v1/state/${part(namespace)}/${part(key)}`;
/** Name a key for a command line. @param {string} namespace @param {string} key */
const argumentOf = (namespace, key) =>
  quoted(namespace === "default" && !key.includes(":") ? key : `${namespace}:${key}`);
/** @param {string} namespace */
const newKeyButton = (namespace) =>
  button({ label: "New key…", scope: "data", on: namespace, icon: "plus", onclick: () => edit(namespace) });

/** @param {string} namespace empty: the list of namespaces */
export const stateView = (namespace) => (namespace ? keysView(namespace) : namespacesView());

/** @returns {import("../lib/live.js").View<Api.NamespaceList>} */
function namespacesView() {
  /** @type {import("../parts/table.js").Column<Api.NamespaceOfKeys>[]} */
  const columns = [
    ["Namespace", ({ namespace }) => h("a", { class: "name", href: href("state", namespace) }, namespace)],
    ["Keys", ({ keys }) => numberText(keys), "num"],
  ];
  return {
    title: "State",
    every: EVERY_MS,
    load: (signal) => read("/v1/state", signal),
    draw({ namespaces: rows }) {
      const list = table({ label: "Namespaces", columns, rows, key: ({ namespace }) => namespace, class: "flush" });
      return sharedData(
        "state",
        "state list",
        rows.length
          ? list
          : empty({ icon: "data", title: "No key is stored" }, newKeyButton(ownNamespaces("data")[0] ?? "default")),
      );
    },
  };
}

/**
 * @param {string} namespace
 * @returns {import("../lib/live.js").View<Api.KeyList>}
 */
function keysView(namespace) {
  /** @type {import("../parts/table.js").Column<Api.KeyEntry>[]} */
  const columns = [
    [
      "Key",
      ({ key }) => h("button", { class: "name key", "data-open": true, onclick: () => open(namespace, key) }, key),
    ],
    ["Size", ({ size }) => sizeText(size), "num"],
    ["Revision", ({ revision }) => revision, "num"],
    [
      "Actions",
      (entry) =>
        button({
          label: "Delete…",
          scope: "data",
          on: namespace,
          class: "small quiet",
          onclick: () => erase(namespace, entry),
        }),
      "buttons",
    ],
  ];
  return {
    title: namespace,
    every: EVERY_MS,
    load: (signal) => read(`${pathOf(namespace)}${pageQuery({ prefix: param("prefix") })}`, signal),
    draw({ keys, next }) {
      const prefix = param("prefix");
      const list = table({ label: "Keys", columns, rows: keys, key: ({ key }) => key, class: "flush" });
      const none = empty({ title: prefix ? `No key begins with “${prefix}”` : "This namespace has no keys" });
      return [
        head({
          crumbs: [
            ["Shared data", href("locks")],
            ["State", href("state")],
          ],
          title: namespace,
          actions: newKeyButton(namespace),
        }),
        h(
          "div",
          { class: "toolbar" },
          searchField("Keys that begin with", prefix, (text) => live.setParams({ prefix: text, after: "" })),
        ),
        page({ class: "flush" }, keys.length ? list : none, pager(next)),
        foot(`state list ${quoted(namespace)}${prefix && ` --prefix ${quoted(prefix)}`}`),
      ];
    },
  };
}

/** @param {string} namespace @param {string} key */
async function open(namespace, key) {
  /** @type {Api.KeyEntry | undefined} */
  let entry;
  try {
    // The first key with this prefix is the key itself.
    [entry] = exactJson(await readText(`${pathOf(namespace)}?limit=1&values=1&prefix=${part(key)}`)).keys;
  } catch (error) {
    return toast(failureText(error), "bad");
  }
  if (entry?.key !== key) return toast(`${key} no longer exists`, "warn");
  if (entry.base64 === undefined && has("data", namespace) && live.canWrite) return edit(namespace, entry);
  const remark =
    entry.base64 !== undefined && h("p", { class: "muted" }, "The value is not JSON. It is shown as base64.");
  inform(key, remark, h("pre", { class: "value" }, entry.base64 ?? JSON.stringify(entry.value, null, 2)));
}

/** @param {string} namespace @param {Api.KeyEntry} [entry] default: a new key */
function edit(namespace, entry) {
  const value = textarea({ class: "mono", name: "value", value: entry && JSON.stringify(entry.value, null, 2) });
  const expiry = entry?.ttl ? inNotation(` It expires ${entry.ttl} after saving.`) : "";
  return ask({
    title: entry?.key ?? `New key in ${namespace}`,
    text: entry && `Revision ${entry.revision}. It is saved only if nobody has changed it meanwhile.${expiry}`,
    content: [!entry && field("Key", input({ name: "key", required: true })), field("Value as JSON", value)],
    verb: "Save",
    async submit({ key = entry?.key ?? "", value }) {
      const { revision } = await write(`${pathOf(namespace, key)}:cas`, {
        if_revision: entry?.revision ?? 0,
        value: parsed(value),
        ttl: entry?.ttl,
      });
      return `${key} has revision ${revision}`;
    },
  });
}

/** @param {string} text */
function parsed(text) {
  try {
    return exactJson(text);
  } catch (error) {
    throw new Problem(400, "invalid", `the value is not JSON (${error}). Put a text into double quotes.`);
  }
}

/** @param {string} namespace @param {Api.KeyEntry} entry */
function erase(namespace, { key, revision }) {
  return ask({
    title: `Delete ${key}?`,
    text: "Its value cannot be brought back.",
    typed: key.trim().replace(/\s/g, " "),
    verb: "Delete key",
    danger: true,
    command: `state rm ${argumentOf(namespace, key)}`,
    submit: () =>
      write(pathOf(namespace, key), undefined, { method: "DELETE", headers: ifMatch(revision) }).then(
        () => `Deleted ${key}`,
      ),
  });
}
