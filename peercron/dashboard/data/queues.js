// The list of queues, and the items of one queue. Showing an item does not receive it.

import { queuePath, replayDeadLetters } from "../actions/queues.js";
import { href } from "../lib/address.js";
import { exactJson, read, readText, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized, counted, names, numberText, short } from "../lib/text.js";
import { inNotation } from "../lib/time.js";
import { button, linkButton } from "../parts/buttons.js";
import { ask } from "../parts/dialog.js";
import { field, textarea } from "../parts/fields.js";
import { foot, head, notice, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { dotted, muted, nameLink, nameText, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";
import { EVERY_MS, keyOf, pageQuery, sharedData } from "./frame.js";

const ITEMS = 500;
const PAYLOAD_CHARACTERS = 300;

/** @param {Api.QueueView} queue */
const deadLettersOf = ({ namespace, dead_letters }) => href("queue", `${namespace}/${dead_letters}`);

/** @type {import("../parts/table.js").Column<Api.QueueView>[]} */
const QUEUE_COLUMNS = [
  ["Queue", (queue) => nameLink(keyOf(queue), href("queue", keyOf(queue)))],
  ["Ready", ({ ready }) => numberText(ready), "num"],
  ["In flight", ({ in_flight }) => numberText(in_flight), "num"],
  ["Delayed", ({ delayed }) => numberText(delayed), "num"],
  ["Behind", ({ behind }) => numberText(behind), "num"],
  [
    "Dead",
    (queue) => (queue.dead ? h("a", { class: "link", href: deadLettersOf(queue) }, numberText(queue.dead)) : 0),
    "num",
  ],
  ["Oldest", ({ oldest_at }) => time(oldest_at), "num"],
  ["Hidden for", ({ visibility }) => inNotation(` ${visibility}`), "num"],
];

/** @type {import("../parts/table.js").Column<Api.PeekedItem>[]} */
const ITEM_COLUMNS = [
  [
    "Item",
    ({ id, key, group }) =>
      h("span", {}, h("b", {}, id), " ", muted(dotted(key && `key ${key}`, group && `group ${group}`))),
  ],
  [
    "Payload",
    (item) =>
      h("div", {}, h("code", {}, payloadText(item)), item.reason && h("code", { class: "bad tone" }, item.reason)),
  ],
  ["State", ({ state }) => capitalized(state.replace("_", " ")), "nowrap"],
  ["Priority", ({ priority }) => priority, "num"],
  ["Attempts", ({ attempts }) => attempts, "num"],
  ["Put", ({ put_at }) => time(put_at), "num"],
];

/** @param {Api.PeekedItem} item */
function payloadText({ payload, payload_base64 }) {
  const text = payload_base64 ?? JSON.stringify(payload ?? null);
  return text.length > PAYLOAD_CHARACTERS ? `${text.slice(0, PAYLOAD_CHARACTERS)} …` : text;
}

/** @returns {import("../lib/live.js").View<Api.QueueList>} */
export function queuesView() {
  const none = {
    icon: "data",
    title: "There are no queues",
    text: "The first item makes one: peercron queue put NAME PAYLOAD.",
  };
  return {
    title: "Queues",
    every: EVERY_MS,
    changedBy: ({ kind }) => kind === "queue",
    load: (signal) => read(`/v1/queues${pageQuery()}`, signal),
    draw: ({ queues, next }) =>
      sharedData(
        "queues",
        "queue list",
        queues.length
          ? table({ label: "Queues", columns: QUEUE_COLUMNS, rows: queues, key: keyOf, class: "flush" })
          : empty(none),
        pager(next),
      ),
  };
}

/**
 * @param {string} key
 * @returns {import("../lib/live.js").View<{queue: Api.QueueView, items: Api.PeekedItem[]}>}
 */
export function queueView(key) {
  return {
    title: short(key),
    every: EVERY_MS,
    changedBy: ({ kind }) => kind === "queue",
    async load(signal) {
      const [queue, peeked] = await Promise.all([
        read(queuePath(key), signal),
        readText(`${queuePath(key)}/items?limit=${ITEMS}`, signal),
      ]);
      return { queue, items: exactJson(peeked).items };
    },
    draw({ queue, items }) {
      const list = table({
        label: "Items",
        columns: ITEM_COLUMNS,
        rows: items,
        key: ({ id }) => `${id}`,
        class: "flush",
      });
      return [
        head({
          crumbs: [
            ["Shared data", href("locks")],
            ["Queues", href("queues")],
          ],
          title: nameText(key),
          beside: muted(counted(queue.items, "item")),
          actions: queueActions(queue, items),
        }),
        page(
          { class: "flush" },
          queue.reason && h("div", { class: "remark" }, notice("idle", queue.reason)),
          items.length ? list : empty({ icon: "ok", title: "The queue is empty" }),
        ),
        foot(`queue peek ${names(key)}`, queue.items > items.length && `The next ${items.length} items`),
      ];
    },
  };
}

/** @param {Api.QueueView} queue @param {Api.PeekedItem[]} items */
function queueActions(queue, items) {
  const key = keyOf(queue);
  // A replay is sent to the queue that the dead letters came from.
  const origins = [...new Set([...(queue.dead ? [key] : []), ...items.flatMap(({ origin }) => origin || [])])];
  return [
    queue.dead > 0 && linkButton(counted(queue.dead, "dead letter"), deadLettersOf(queue)),
    origins.length > 0 &&
      button({
        label: "Replay dead letters…",
        scope: "data",
        on: origins,
        icon: "retry",
        onclick: () => replayDeadLetters(origins),
      }),
    button({ label: "Purge…", scope: "data", on: key, disabled: !queue.items, onclick: () => purge(queue) }),
    button({ label: "Put an item…", scope: "data", on: key, icon: "plus", onclick: () => put(key) }),
  ];
}

/** @param {Api.QueueView} queue */
function purge(queue) {
  const key = keyOf(queue);
  return ask({
    title: `Purge ${short(key)}?`,
    text: `All items are deleted, also those in flight. It has ${counted(queue.items, "item")} now.`,
    typed: queue.name,
    verb: "Purge",
    danger: true,
    command: `queue purge ${names(key)}`,
    submit: async () =>
      `Deleted ${counted((await write(`${queuePath(key)}/items`, undefined, { method: "DELETE" })).purged, "item")}`,
  });
}

/** @param {string} key */
function put(key) {
  /** @param {string} text */
  function payloadOf(text) {
    try {
      return exactJson(text);
    } catch {
      return text;
    }
  }
  return ask({
    title: `Put an item into ${short(key)}`,
    content: field("Payload", textarea({ class: "mono", name: "payload", placeholder: "JSON, or plain text" })),
    verb: "Put",
    submit: async ({ payload }) =>
      `Item ${(await write(`${queuePath(key)}/items`, { payload: payloadOf(payload) })).id} is in the queue`,
  });
}
