// The list of runs, and the header and filters that it shares with the timeline and the search of logs.

import { href, param } from "../lib/address.js";
import { query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, quoted } from "../lib/text.js";
import { duration, inNotation, moment } from "../lib/time.js";
import { button, linkButton } from "../parts/buttons.js";
import { searchField, select, withValue } from "../parts/fields.js";
import { foot, head, keyHints, notice, page, tabs } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { dotted, lookOf, muted, nameLink, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";

const ROWS = 100;
const NODES_NAMED = 3;
/** So many logs can be followed beside each other. */
export const LOGS_MAX = 4;
const STATES = ["running", "queued", "failed", "timed_out", "lost", "cancelled", "succeeded", "skipped", "missed"];
/** @type {[string, string][]} */
export const PERIODS = [
  ["1h", "Last hour"],
  ["8h", "Last 8 hours"],
  ["", "Last 24 hours"],
  ["168h", "Last 7 days"],
  ["3650d", "Any time"],
];

/** @param {"runs" | "timeline" | "logs"} current @param {import("../lib/dom.js").Child} [actions] */
export function runsHeader(current, actions) {
  const titles = Object.entries({ runs: "List", timeline: "Timeline", logs: "Search of logs" });
  return [head({ title: "Runs", actions }), tabs(titles.map(([word, title]) => [title, href(word), word === current]))];
}

/**
 * Draw a filter for a param of the address.
 * @param {string} label
 * @param {string} name
 * @param {[string, string][]} choices
 * @param {string} [other] the label for a value that a link has set, and that is not among the choices
 */
export function filter(label, name, choices, other = param(name)) {
  const value = param(name) === "24h" ? "" : param(name);
  const oninput = withValue((chosen) =>
    live.setParams({ [name]: chosen, after: "", ...(name === "since" && { until: "" }) }),
  );
  /** @type {[string, string][]} */
  const all = choices.some(([known]) => known === value) ? choices : [...choices, [value, other]];
  return h("label", { class: "input" }, select(all, { "aria-label": label, value, oninput }));
}

/** @param {Api.EndedRun} run */
function outcome({ state, reason, last_line, manual }) {
  const { word, tone } = lookOf(state);
  const line = tone === "bad" && last_line && h("code", { class: "bad tone" }, last_line);
  return h("div", {}, word, " ", muted(dotted(reason, manual && "by hand")), line);
}

/** @returns {import("../lib/live.js").View<Api.History>} */
export function runsView() {
  /** @type {Set<string>} */
  const selected = new Set();
  /** @param {Api.EndedRun} run */
  function checkbox({ id, job }) {
    const onchange = () => (selected.delete(id) || selected.add(id)) && live.redraw();
    const disabled = selected.size >= LOGS_MAX && !selected.has(id);
    return h("input", {
      type: "checkbox",
      "aria-label": `Select this run of ${job}`,
      checked: selected.has(id),
      disabled,
      onchange,
    });
  }
  /** @type {import("../parts/table.js").Column<Api.EndedRun>[]} */
  const columns = [
    [
      "Job",
      (run) =>
        h("span", { class: "row" }, checkbox(run), stateIcon(run.state, ""), nameLink(run.job, href("run", run.id))),
    ],
    ["Outcome", outcome],
    [
      "Node",
      ({ nodes, more_nodes = 0 }) =>
        nodes.length > NODES_NAMED ? counted(nodes.length + more_nodes, "node") : nodes.join(", "),
    ],
    ["Slot", ({ slot, manual }) => time(slot, { seconds: !manual && slot % 60000 > 0 }), "num"],
    ["Attempts", ({ attempts }) => attempts || "", "num desk-only"],
    ["Took", ({ took_ms }) => took_ms !== null && duration(took_ms), "num"],
  ];
  return {
    title: "Runs",
    spacing: 3000,
    changedBy: ({ kind }) => kind === "run",
    load(signal) {
      const filters = Object.fromEntries(
        ["job", "state", "node", "since", "until", "after"].map((name) => [name, param(name).trim()]),
      );
      return read(`/v1/history${query({ ...filters, limit: ROWS })}`, signal);
    },
    draw({ runs, next, missing }) {
      const flags = ["job", "state", "node"].map((name) => param(name) && ` --${name} ${quoted(param(name))}`);
      const clear = () => live.setParams({ job: "", state: "", node: "", since: "3650d", until: "", after: "" });
      const none = empty(
        { title: "No run matches" },
        button({ label: "Clear the filters", scope: "read", onclick: clear }),
      );
      const list = table({ label: "Runs", columns, rows: runs, key: ({ id }) => id, class: "flush" });
      return [
        runsHeader(
          "runs",
          selected.size > 0 &&
            linkButton(`Follow ${counted(selected.size, "log")}`, href("logs", [...selected].join()), { icon: "log" }),
        ),
        filters(),
        page(
          { class: "flush", key: param("after") },
          missing.map(({ why }) => notice("warn", capitalized(inNotation(why)))),
          runs.some(({ node_unknown }) => node_unknown) &&
            notice("warn", `For older runs on more than 32 nodes, it is not known whether ${param("node")} took part`),
          runs.length || next ? list : none,
          pager(next),
        ),
        foot(
          `run list${flags.join("")} --since ${quoted(param("since") || "24h")}`,
          keyHints([
            [["j", "k"], "move"],
            [["x"], "select"],
          ]),
        ),
      ];
    },
  };
}

function filters() {
  /** @type {[string, string][]} */
  const nodes = (live.status?.members ?? []).map(({ name }) => [name, name]);
  /** @type {[string, string][]} */
  const states = STATES.map((state) => [state, lookOf(state).word]);
  const [since, until] = [param("since"), param("until")];
  return h(
    "div",
    { class: "toolbar run-filters", key: "toolbar" },
    searchField("Full name of a job", param("job"), (job) => live.setParams({ job, after: "" })),
    filter("Outcome", "state", [["", "Any outcome"], ["failed,timed_out,lost,missed", "Any failure"], ...states]),
    filter("Node", "node", [["", "Any node"], ...nodes]),
    filter("Period", "since", PERIODS, until ? `${moment(since)} to ${moment(until)}` : since),
  );
}
