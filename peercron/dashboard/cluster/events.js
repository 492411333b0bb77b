// The tab Events: the newest events of the cluster.

import { href, param } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { newestEvents } from "../lib/event_stream.js";
import { live } from "../lib/live.js";
import { capitalized, counted } from "../lib/text.js";
import { inNotation } from "../lib/time.js";
import { button, segments } from "../parts/buttons.js";
import { searchField, select, withValue } from "../parts/fields.js";
import { foot, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { dotted, icon, lookOf, nameLink, stateIcon, time } from "../parts/status.js";
import { table } from "../parts/table.js";

/** Each kind of event, with the icon for those of its events that are neither good nor bad. @type {Record<string, string>} */
const KINDS = {
  job: "jobs",
  run: "runs",
  member: "cluster",
  worker: "cluster",
  group: "cluster",
  health: "cluster",
  lock: "data",
  queue: "data",
  client: "data",
  event: "play",
  pool: "settings",
  calendar: "settings",
  token: "settings",
  cluster: "cluster",
  leader: "cluster",
};
/** What has happened -> the state whose look it has. @type {Record<string, string>} */
const STATES = {
  ...Object.fromEntries(
    [
      "started",
      "succeeded",
      "failed",
      "timed_out",
      "lost",
      "missed",
      "skipped",
      "cancelled",
      "disconnected",
      "paused",
      "drained",
    ].map((state) => [state, state]),
  ),
  up: "ok",
  complete: "ok",
  good: "ok",
  down: "bad",
  bad: "bad",
  retrying: "warn",
  incomplete: "warn",
  dead_letter: "warn",
};
/** Fields that are only in the tooltip of the details. Other columns show most of them. */
const UNSAID = ["id", "at", "kind", "what", "name", "run", "flow", "reason_code", "token", "session"];
/** The word before the value of a field, if it is not the field's name. @type {Record<string, string>} */
const WORDS = { node: "on", reason: "", before: "after" };

const chosenKind = () => (Object.hasOwn(KINDS, param("kind")) ? param("kind") : "");
const command = () => `events -f${chosenKind() && ` --kind ${chosenKind()}`}`;

/** @type {import("./view.js").Tab<Api.EventView[]>} */
export const eventsTab = {
  title: "Events",
  command,
  changedBy: ({ kind }) => ["", kind].includes(chosenKind()),
  // The last events of one kind can be older than the last events of all kinds.
  load: async (signal) =>
    !chosenKind() && live.stream.isConnected ? live.stream.events : newestEvents(chosenKind(), signal),
  draw(events) {
    const shown = events.filter(matches);
    const count = `last ${counted(events.length, "event")}`;
    return [
      toolbar(events.filter(isTrouble).length),
      page({ key: "events", class: "flush" }, shown.length ? eventsTable(shown) : nothing(events.length)),
      foot(command(), shown.length < events.length ? `${shown.length} of the ${count}` : `The ${count}`),
    ];
  },
};

/** Return the page of a job, a queue or another object of the cluster, or "". @param {string} kind @param {string} name */
export function pageOfObject(kind, name) {
  /** @type {Record<string, string>} */
  const pages = {
    job: href("job", name),
    queue: href("queue", name),
    lock: href("locks"),
    group: href("cluster", "", { tab: "hosts", group: name }),
    worker: href("cluster", "", { tab: "hosts", q: name }),
    member: href("cluster"),
    leader: href("cluster"),
    pool: href("pools"),
    calendar: href("calendars"),
  };
  return pages[kind] ?? "";
}

/** @param {Api.EventView} event */
const isTrouble = ({ what }) => what in STATES && ["bad", "warn"].includes(lookOf(STATES[what]).tone);

/** @param {Api.EventView} event */
function matches(event) {
  const text = [titleOf(event), event.name, ...detailsOf(event)].join(" ").toLowerCase();
  const words = param("q").toLowerCase().split(/\s+/);
  return (!param("is") || isTrouble(event)) && words.every((word) => text.includes(word));
}

/** @param {number} troubles */
function toolbar(troubles) {
  /** @type {[string, string][]} */
  const choices = ["", ...Object.keys(KINDS)].map((kind) => [kind, capitalized(kind) || "All kinds"]);
  const props = { "aria-label": "Kind", value: chosenKind(), onchange: withValue((kind) => live.setParams({ kind })) };
  const trouble = [stateIcon("warn", ""), "Trouble ", h("span", { class: "muted" }, troubles)];
  return h(
    "div",
    { class: "toolbar below-tabs filters", key: "kinds" },
    searchField("Filter these events", param("q"), (q) => live.setParams({ q })),
    segments(
      "Events",
      [
        ["", "All"],
        ["trouble", trouble],
      ],
      param("is") && "trouble",
      (is) => live.setParams({ is }),
    ),
    h("label", { class: "input choice" }, select(choices, props)),
  );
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
      ["Name", subject],
      ["Details", details, "muted"],
      ["Time", ({ at }) => time(at, { seconds: true }), "num"],
    ],
  });
}

/** @param {Api.EventView} event */
const titleOf = ({ kind, what }) => `${capitalized(kind)} ${what.replaceAll("_", " ")}`;

/** @param {Api.EventView} event */
function happening(event) {
  const { kind, what, run } = event;
  const text = titleOf(event);
  return h(
    "span",
    { class: "row" },
    what in STATES ? stateIcon(STATES[what], "") : icon(KINDS[kind] ?? "log", "idle"),
    run ? h("a", { class: "link", href: href("run", run), "data-open": true }, text) : text,
  );
}

/** @param {Api.EventView} event */
function subject({ kind, what, name }) {
  const target = !["deleted", "left"].includes(what) && name && pageOfObject(kind === "run" ? "job" : kind, name);
  return target ? nameLink(name, target) : h("b", {}, name);
}

/** Return the further fields of an event in words, its reason first. @param {Api.EventView} event */
function detailsOf({ reason = "", ...event }) {
  return Object.entries({ reason: inNotation(reason), ...event })
    .filter(([name, value]) => !UNSAID.includes(name) && value !== "")
    .map(([name, value]) => `${WORDS[name] ?? name.replaceAll("_", " ")} ${value}`.trim());
}

/** @param {Api.EventView} event */
function details(event) {
  const title = Object.entries(event)
    .map(([name, value]) => `${name}: ${value}`)
    .join("\n");
  const parts = detailsOf(event);
  return parts.length > 0 && h("span", { title }, dotted(...parts));
}

/** @param {number} count of the events that the filter has left out */
function nothing(count) {
  const onclick = () => live.setParams(count ? { q: "", is: "" } : { kind: "" });
  const clear = button({ label: count ? "Clear the filter" : "Show all kinds", scope: "read", onclick });
  if (count) return empty({ title: `None of the last ${counted(count, "event")} matches the filter` }, clear);
  const text = "A node has the events since its last start or snapshot. New ones appear here as they happen.";
  return empty(
    { icon: "runs", title: chosenKind() ? "No events of this kind" : "No events yet", text },
    chosenKind() && clear,
  );
}
