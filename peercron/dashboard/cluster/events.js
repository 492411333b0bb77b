// The tab Events: the newest events of the cluster.

import { href, param } from "../lib/address.js";
import { query, readText } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted } from "../lib/text.js";
import { button } from "../parts/buttons.js";
import { select, withValue } from "../parts/fields.js";
import { foot, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { dotted, nameLink, stateIcon, time } from "../parts/status.js";
import { table } from "../parts/table.js";

const SHOWN = 200;
const KINDS = [
  "job",
  "run",
  "member",
  "worker",
  "group",
  "health",
  "lock",
  "queue",
  "client",
  "event",
  "pool",
  "calendar",
  "token",
  "cluster",
  "leader",
];
/** Fields of an event that the column Details leaves out, mostly because other columns show them. */
const IN_COLUMNS = ["id", "at", "kind", "what", "name", "run", "reason_code"];
/** Events that are a state of a run, and so get its icon. */
const OUTCOMES = [
  "started",
  "succeeded",
  "failed",
  "timed_out",
  "lost",
  "missed",
  "skipped",
  "cancelled",
  "disconnected",
];

const chosenKind = () => (KINDS.includes(param("kind")) ? param("kind") : "");
const command = () => `events -f${chosenKind() && ` --kind ${chosenKind()}`}`;

/** @type {import("./view.js").Tab<Api.EventView[]>} */
export const eventsTab = {
  title: "Events",
  command,
  changedBy: ({ kind }) => ["", kind].includes(chosenKind()),
  load: async (signal) =>
    !chosenKind() && live.stream.isConnected ? live.stream.events : newest(chosenKind(), signal),
  draw: (events) => [
    toolbar(),
    page({ key: "events", class: "flush" }, events.length ? eventsTable(events) : nothing()),
    foot(command(), `The last ${counted(events.length, "event")}`),
  ],
};

/**
 * Return the last events of one kind. They can be older than the last events of all kinds.
 * @param {string} kind
 * @param {AbortSignal} signal
 * @returns {Promise<Api.EventView[]>}
 */
async function newest(kind, signal) {
  const lines = (await readText(`/v1/events${query({ follow: 0, last: SHOWN, kind })}`, signal)).split("\n");
  const data = lines
    .filter((line) => line.startsWith("data: {"))
    .map((line) => JSON.parse(line.slice("data: ".length)));
  return data.filter((event) => event.kind);
}

function toolbar() {
  /** @type {[string, string][]} */
  const choices = ["", ...KINDS].map((kind) => [kind, capitalized(kind) || "All kinds"]);
  const props = { "aria-label": "Kind", value: chosenKind(), onchange: withValue((kind) => live.setParams({ kind })) };
  const choice = h("label", { class: "input choice" }, select(choices, props));
  return h("div", { class: "toolbar below-tabs", key: "kinds" }, choice);
}

/** @param {Api.EventView[]} events */
function eventsTable(events) {
  return table({
    label: "Events, the newest first",
    class: "flush events",
    rows: events.toReversed(),
    key: ({ id, at, name }) => id ?? `${at} ${name}`,
    columns: [
      ["Event", happening],
      ["Time", ({ at }) => time(at, { seconds: true })],
      ["Name", ({ kind, name }) => (["job", "run"].includes(kind) ? nameLink(name) : name)],
      ["Details", details, "muted"],
    ],
  });
}

/** @param {Api.EventView} event */
function happening({ kind, what, run }) {
  const text = `${capitalized(kind)} ${what.replaceAll("_", " ")}`;
  const look = OUTCOMES.includes(what) ? stateIcon(what, "") : h("span", { class: "icon" });
  return h(
    "span",
    { class: "row" },
    look,
    run ? h("a", { class: "link", href: href("run", run), "data-open": true }, text) : text,
  );
}

/** @param {Api.EventView} event */
function details(event) {
  const fields = Object.entries(event).filter(([name, value]) => !IN_COLUMNS.includes(name) && value !== "");
  return dotted(...fields.map(([name, value]) => `${name.replaceAll("_", " ")} ${value}`));
}

function nothing() {
  const text = "A node has the events since its last start or snapshot. New ones appear here as they happen.";
  const all = button({ label: "Show all kinds", scope: "read", onclick: () => live.setParams({ kind: "" }) });
  return empty(
    { icon: "runs", title: chosenKind() ? "No events of this kind" : "No events yet", text },
    chosenKind() && all,
  );
}
