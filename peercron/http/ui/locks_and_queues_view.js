// The views of locks and queues.

import { button, h, number, quiet, section, table, text, to } from "./dom.js";
import { exactJson, part, read, readExact, write } from "./api.js";
import { away, badge, counted, quoted, short } from "./format.js";
import { paged } from "./pagination.js";

const ROWS = 500;
const EVERY_MS = 2000;

export function locks(ui) {
  const columns = [
    ["Lock", named],
    ["Kind", (row) => (row.kind === "semaphore" ? `semaphore of ${row.permits}` : row.kind || "–")],
    ["Held by", (row) => [row.holders.map((one) => held(ui, row, one)), row.lost.map((one) => h("div", {}, badge("lost"), " ", one.owner, ", free ", away(one.free_at)))]],
    number("Waiting", "waiting"),
    ["Next waiters", (row) => row.line.slice(0, 5).map((waiter) => h("div", {}, waiter.owner, quiet(" since ", away(waiter.since))))],
  ];
  return listed(ui, "lock", "/v1/locks", columns, "no locks are in use");
}

/** Draw a holder of a lock, and the button that takes the lock away from it. */
function held(ui, lock, one) {
  const line = `peercron lock release ${quoted(named(lock))} ${one.token}`;
  const release = () => ui.act(`/v1/locks/${part(lock.namespace)}/${part(lock.name)}:release`, line, () => `${named(lock)} is released `, { token: one.token });
  const warning = `Release ${named(lock)}? The next waiter gets the lock at once, but ${one.owner} may still work as if it held the lock.`;
  return h("div", {}, one.owner, one.shared ? " (shared)" : "", quiet(` token ${one.token}, since `, away(one.since)), " ", button("Release", line, () => ui.ask([h("p", { id: "question" }, warning)], "Release", release), { class: "danger" }));
}

function named(row) {
  return short(`${row.namespace}/${row.name}`);
}

export function titled(what, rows, total) {
  return total > rows.length ? `${what} (${rows.length} of ${total})` : `${what} (${rows.length})`;
}

export function queues(ui) {
  const columns = [
    ["Queue", (row) => to("queue", `${row.namespace}/${row.name}`, named(row))],
    number("Ready", "ready"), number("In flight", "in_flight"), number("Delayed", "delayed"), number("Behind", "behind"), number("Dead", "dead"),
    ["Oldest", (row) => (row.oldest_at ? away(row.oldest_at) : "–")],
    number("Visibility timeout", "visibility"),
  ];
  return listed(ui, "queue", "/v1/queues", columns, "no queues");
}

function listed(ui, kind, path, columns, empty) {
  const [pages, name] = [paged(ui), `${kind}s`];
  return {
    line: `${kind} list`,
    kinds: [kind],
    every: EVERY_MS,
    load: (signal) => read(`${path}?limit=${ROWS}${pages.query()}`, signal),
    draw: (data) => h("section", {}, table(titled(`All ${name}`, data[name], data.total), columns, data[name], named, empty), pages.buttons(data)),
  };
}

/** The view of the items of a queue. It shows them without receiving them. */
export function queue(ui, name) {
  const [namespace, own] = name.split("/");
  const columns = [
    number("Item", "id"),
    ["State", (item) => item.state.replace("_", " ")],
    text("Key", "key"),
    text("Group", "group"),
    number("Priority", "priority"),
    number("Attempts", "attempts"),
    ["Put", (item) => away(item.put_at)],
    ["Payload", (item) => cut(item.payload_base64 ?? JSON.stringify(item.payload), 300), "code"],
    text("Reason", "reason"),
  ];
  return {
    line: `queue peek ${quoted(short(name))}`,
    kinds: ["queue"],
    every: EVERY_MS,
    load: (signal) => readExact(`/v1/queues/${part(namespace)}/${part(own)}/items?limit=${ROWS}`, signal),
    draw: (data) => [h("h1", {}, "Queue ", short(name)), queueActions(ui, name, `/v1/queues/${part(namespace)}/${part(own)}`), h("section", {}, table(data.items.length < ROWS ? `All items (${data.items.length})` : `The next ${ROWS} items`, columns, data.items, (item) => String(item.id), "the queue is empty"))],
  };
}

/** Ask for the payload of a new item, and put it into the queue. */
function put(ui, name, base) {
  const input = h("textarea", { rows: 5, "aria-label": "Payload", placeholder: "JSON, or plain text" });
  const send = () => {
    let payload = input.value;
    try {
      payload = exactJson(payload);
    } catch {
      // not JSON: send the plain text
    }
    ui.act(`${base}/items`, `peercron queue put ${quoted(short(name))} …`, (item) => `item ${item.id} is in the queue `, { payload });
  };
  ui.ask([h("p", { id: "question" }, `New item for ${short(name)}`), h("p", {}, input)], "Put", send);
}

function queueActions(ui, name, base) {
  const [replay, purge] = [`peercron queue replay ${quoted(short(name))}`, `peercron queue purge ${quoted(short(name))}`];
  const empty = () => ui.attempt(purge, () => write(`${base}/items`, undefined, { method: "DELETE" }), ({ purged }) => `${counted(purged, "item")} removed `);
  return h(
    "p",
    { class: "buttons" },
    button("Put an item", `peercron queue put ${quoted(short(name))} …`, () => put(ui, name, base)),
    " ",
    button("Replay dead letters", replay, () => ui.act(`${base}:replay`, replay, ({ replayed }) => `${counted(replayed, "dead letter")} replayed `)),
    " ",
    button("Purge", purge, () => ui.ask([h("p", { id: "question" }, `Remove all items of ${short(name)}? Those in flight are removed too.`)], "Purge", empty), { class: "danger" }),
  );
}

export function cut(text, most) {
  return text.length > most ? `${text.slice(0, most)} …` : text;
}
