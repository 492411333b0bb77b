// The tab Hosts: the list of workers.

import { href, hrefWith, param } from "../lib/address.js";
import { query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, quoted } from "../lib/text.js";
import { button, linkButton } from "../parts/buttons.js";
import { searchField, select, withValue } from "../parts/fields.js";
import { foot, page } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { empty } from "../parts/states.js";
import { dotted, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";
import { addHostsButton } from "./cluster_actions.js";
import { removeOfflineAction, workerActions } from "./host_actions.js";
import { runningText } from "./members.js";

const PAGE_ROWS = 50;
const STATES = ["online", "offline", "stopping", "stopped", "lost", "drained", "faulty", "removed"];

/** @type {import("./view.js").Tab<Api.WorkerList>} */
export const hostsTab = {
  title: "Hosts",
  command,
  changedBy: ({ kind }) => ["worker", "group", "member"].includes(kind),
  load: (signal) => read(`/v1/workers${query({ ...filters(), after: param("after"), limit: PAGE_ROWS })}`, signal),
  draw: (list) => [
    live.status?.workers && toolbar(list),
    page(
      { key: `hosts ${param("after")}`, class: "flush" },
      list.workers.length ? workersTable(list) : nothing(),
      pager(list.next),
    ),
    foot(command(), counted(list.matching, "worker")),
  ],
};

/** Return the filters of the address as the route takes them. The search has a part of a name, and `tag:KEY=VALUE`. */
function filters() {
  const words = param("q").split(/\s+/).filter(Boolean);
  const tag = words.find((word) => word.startsWith("tag:"))?.slice("tag:".length);
  const name = words.filter((word) => !word.startsWith("tag:")).join("*");
  const state = STATES.includes(param("state")) ? param("state") : "";
  return { group: param("group"), state, name: name && `*${name}*`, tag };
}

function command() {
  const flags = Object.entries(filters()).flatMap(([flag, value]) => (value ? [`--${flag} ${quoted(value)}`] : []));
  return `worker list ${flags.join(" ") || "--all"}`;
}

/** @param {Api.WorkerList} list */
function toolbar(list) {
  const groups = new Set([...(live.status?.workers?.groups ?? []).map(({ name }) => name), param("group")]);
  const chosen = list.groups.find(({ name }) => name === param("group"));
  return h(
    "div",
    { class: "toolbar below-tabs", key: "toolbar" },
    searchField("Filter by name or tag:", param("q"), (q) => live.setParams({ q, after: "" })),
    choice(
      "group",
      [...groups].filter(Boolean).map((name) => [name, name]),
    ),
    choice(
      "state",
      STATES.map((state) => [state, capitalized(state)]),
    ),
    chosen && chosen.online < chosen.total && button(removeOfflineAction(chosen)),
  );
}

/** @param {string} name of the param @param {[string, string][]} choices */
function choice(name, choices) {
  const onchange = withValue((value) => live.setParams({ [name]: value, after: "" }));
  const props = { "aria-label": capitalized(name), value: param(name), onchange };
  return h("label", { class: "input choice" }, select([["", `All ${name}s`], ...choices], props));
}

/** @param {Api.WorkerList} list */
function workersTable({ workers }) {
  return table({
    label: "Workers",
    class: "flush hosts",
    rows: workers,
    key: ({ id }) => id,
    columns: [
      ["Host", hostName],
      ["Group", ({ group }) => group],
      [
        "State",
        ({ state, drained, ephemeral }) => dotted(capitalized(state), drained && "drained", ephemeral && "ephemeral"),
      ],
      workers.some(({ faults }) => faults.length) && ["Fault", faultsOf],
      ["Since", ({ since }) => time(since), "num"],
      ["Running", runningText, "num"],
      ["Version", ({ version }) => version || "–", "muted"],
      workers.some((worker) => tagsOf(worker).length) && ["Tags", (worker) => tagsOf(worker).join(", "), "muted"],
      [
        "Actions",
        (worker) => menuButton(`Actions for ${worker.name}`, workerActions(worker), { class: "square quiet small" }),
        "tight buttons",
      ],
    ],
  });
}

/** @param {Api.WorkerView} worker */
const tagsOf = ({ dc, tags }) => [...(dc ? [`in ${dc}`] : []), ...Object.entries(tags).map((tag) => tag.join("="))];

/** @param {Api.WorkerView} worker */
function faultsOf({ faults }) {
  const title = faults.map(({ cause, remedy }) => `${capitalized(cause)}; ${remedy}`).join("\n");
  return h("span", { title }, faults.map(({ kind }) => capitalized(kind)).join(", ") || "–");
}

/** @param {Api.WorkerView} worker */
function hostName({ name, state, drained, faults }) {
  const well = state === "online" ? (drained ? "drained" : "ok") : "idle";
  const look = state === "lost" || faults.length ? "warn" : well;
  const link = h("a", { class: "name", href: href("runs", "", { node: name }), title: `The runs on ${name}` }, name);
  return h("span", { class: "row" }, stateIcon(look, ""), link);
}

function nothing() {
  if (live.status?.workers) {
    const all = hrefWith({ q: "", group: "", state: "", after: "" });
    return empty({ title: "No worker matches" }, linkButton("Clear the filter", all));
  }
  const text = "All jobs run on the members, which the tab Overview lists.";
  return empty({ icon: "cluster", title: "This cluster has no workers", text }, addHostsButton());
}
