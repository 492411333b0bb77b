// The card of a rolling run: its progress, its failure budget, and its failures by error line.

import { cancelRun, runAgain } from "../actions/runs.js";
import { href, hrefWith } from "../lib/address.js";
import { h, svg } from "../lib/dom.js";
import { somewhere } from "../lib/rights.js";
import { capitalized, counted, numberText } from "../lib/text.js";
import { now, toMs } from "../lib/time.js";
import { button, linkButton } from "../parts/buttons.js";
import { measured } from "../parts/charts.js";
import { card } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { dotted, lookOf, nameLink, stateIcon, time } from "../parts/status.js";

/** @typedef {import("../lib/dom.js").Child} Child */

const NAMES_SHOWN = 3;
/** A larger budget is drawn as one bar. */
const SEGMENTS_MAX = 20;
const [BAR_HEIGHT, BAR_GAP, PART_MIN] = [8, 3, 4];
/** @type {Record<string, string>} */
const ORDINAL_ENDINGS = { one: "st", two: "nd", few: "rd", other: "th" };
const ordinals = new Intl.PluralRules("en-US", { type: "ordinal" });

/**
 * @param {Api.HostsOverview} hosts
 * @param {Api.RunOnHosts} [rolling]
 * @param {Api.RunHosts | import("../lib/api.js").Problem} [progress]
 */
export function rollingRunCard(hosts, rolling, progress) {
  if (!rolling || !progress) return noRollingRun();
  return h(
    "section",
    { class: "card rolling", key: "rolling" },
    h("header", {}, stateIcon(rolling.state), h("h2", { class: "grow" }, nameLink(rolling.job))),
    loaded(progress, (run) => [
      h("div", { class: "body stack" }, period(rolling, run), hostsGauge(run), budgetGauge(run)),
      h("ul", { class: "items" }, troubles(run)),
      h("footer", {}, buttons(run)),
    ]),
    otherRuns(hosts.rolling_runs.filter(({ id }) => id !== rolling.id)),
  );
}

function noRollingRun() {
  const text = "A job in mode parallel with a window or a failure budget goes over its hosts, a few at a time.";
  const step = linkButton("New job", href("new"), { ...somewhere("jobs"), icon: "plus" });
  return card({ title: "Rolling run" }, empty({ icon: "runs", title: "None in the last 24 hours", text }, step));
}

/** @param {Api.RunOnHosts} rolling @param {Api.RunHosts} run */
function period({ groups }, { started_at, finished_at, expected_end, state }) {
  const over = groups.length ? h("b", {}, groups.join(", ")) : "the members";
  const expected = expected_end && toMs(expected_end) > now() && [time(started_at), " to about ", time(expected_end)];
  const times = finished_at ? [time(started_at), " to ", time(finished_at)] : expected || ["since ", time(started_at)];
  const parts = [[finished_at ? "Rolled over " : "Rolls over ", over], started_at && times];
  return h("p", { class: "muted" }, dotted(...parts, finished_at && lookOf(state).word.toLowerCase()));
}

/** @param {Api.RunHosts} run @param {...Api.HostsWithOutcome["outcome"]} outcomes */
const namesWith = (run, ...outcomes) =>
  run.hosts.flatMap(({ outcome, names }) => (outcomes.includes(outcome) ? names : []));

/** @param {Api.RunHosts} run */
function hostsGauge(run) {
  const [done, running] = [namesWith(run, "succeeded").length, namesWith(run, "running", "disconnected").length];
  const ended = done + run.failures_counted;
  const title = run.finished_at ? "Hosts" : run.window ? `${numberText(run.window)} at a time` : "All at once";
  const count = h("span", { class: "end small muted" }, `${numberText(ended)} of ${counted(run.total, "host")}`);
  return gauge(title, count, [
    ["ok", done],
    ["bad", run.failures_counted],
    ["live", running],
    ["track", run.total - ended - running],
  ]);
}

/** @param {Api.RunHosts} run */
function budgetGauge(run) {
  const { failures_allowed: allowed, failures_counted: used } = run;
  if (allowed === null)
    return run.finished_at && run.reason && h("p", { class: "small muted" }, capitalized(run.reason));
  /** @type {[string, number][]} */
  const parts =
    allowed <= SEGMENTS_MAX
      ? Array.from({ length: Math.max(1, allowed) }, (_, index) => [index < used ? "bad" : "track", 1])
      : [
          ["bad", used],
          ["track", allowed - used],
        ];
  const count = `${numberText(used)} of ${numberText(allowed)} used`;
  const last = `${numberText(allowed + 1)}${ORDINAL_ENDINGS[ordinals.select(allowed + 1)]}`;
  const kind = namesWith(run, "offline").length ? "failed or offline" : "failed";
  const rule = used > allowed ? "It has stopped: no further host starts." : `It stops at the ${last} ${kind} host.`;
  const end = h("span", { class: `end small ${used ? "bad tone" : "muted"}` }, count);
  return gauge("Failure budget", end, parts, h("p", { class: "small muted" }, rule));
}

/**
 * @param {string} title
 * @param {Child} count
 * @param {[look: string, size: number][]} parts of the bar
 * @param {Child} [remark]
 */
function gauge(title, count, parts, remark) {
  const shown = parts.filter(([, size]) => size > 0);
  const total = shown.reduce((sum, [, size]) => sum + size, 0);
  const bar = measured("bar", (width) => {
    const room = width + BAR_GAP - shown.length * (BAR_GAP + PART_MIN);
    let x = 0;
    const rectangles = shown.map(([look, size]) => {
      const length = PART_MIN + (room * size) / total;
      const rectangle = svg("rect", { class: look, x, width: length, height: BAR_HEIGHT, rx: 2 });
      x += length + BAR_GAP;
      return rectangle;
    });
    return svg("svg", { class: "spark", width, height: BAR_HEIGHT, "aria-hidden": true }, rectangles);
  });
  return h("div", { class: "gauge" }, h("p", { class: "row" }, h("b", {}, title), count), bar, remark);
}

/** Draw "web-001, web-002, web-003 and 27 more". @param {string[]} names */
function someNames(names, count = names.length) {
  const shown = names.slice(0, NAMES_SHOWN);
  return h("b", {}, shown.join(", "), count > shown.length && ` and ${numberText(count - shown.length)} more`);
}

/** @param {Api.RunHosts} run */
function troubles(run) {
  const failures = run.failures.map(({ nodes, node_count, count, error, reason, example }) =>
    h(
      "li",
      { key: example },
      stateIcon("failed"),
      someNames(nodes, node_count),
      h(
        "a",
        { class: "link", href: href("run", example), title: `The log of ${nodes[0]}` },
        count > 1 ? "First log" : "Log",
      ),
      h("code", { class: "below bad tone" }, error || reason),
    ),
  );
  const unlisted = namesWith(run, "failed").length - run.failures.reduce((sum, { count }) => sum + count, 0);
  /** @param {string} state @param {Child} names @param {string} remark */
  const row = (state, names, remark) =>
    h("li", { key: remark }, stateIcon(state, ""), names, h("span", { class: "small muted" }, remark));
  /** @param {string} state @param {string[]} names */
  const hostsRow = (state, names, remark = state) => names.length > 0 && row(state, someNames(names), remark);
  return [
    failures,
    unlisted > 0 && row("failed", h("b", {}, counted(unlisted, "more host")), "other errors"),
    hostsRow("disconnected", namesWith(run, "disconnected")),
    hostsRow("offline", namesWith(run, "offline")),
    hostsRow("drained", run.left_out, "left out"),
  ];
}

/** @param {Api.RunHosts} run */
function buttons(run) {
  const look = { class: "end", scope: /** @type {const} */ ("run"), on: run.job };
  const label = run.cancel_requested ? "Stopping" : "Stop…";
  const isComplete = namesWith(run, "succeeded").length === run.total;
  // A run within its budget has succeeded, but its failed hosts can be repeated all the same.
  const retry = () => runAgain({ id: run.id, job: run.job, shard_summary: true });
  return [
    linkButton("Open the run", href("run", run.id)),
    run.finished_at
      ? !isComplete && button({ ...look, label: "Run again…", icon: "retry", onclick: retry })
      : button({ ...look, label, disabled: run.cancel_requested, onclick: () => cancelRun(run) }),
  ];
}

/** @param {Api.RunOnHosts[]} runs */
function otherRuns(runs) {
  const rows = runs.map(({ id, job, state, at }) =>
    h(
      "li",
      { key: id },
      stateIcon(state),
      nameLink(job, hrefWith({ run: id, open: "" })),
      h("span", { class: "small muted" }, time(at)),
    ),
  );
  return rows.length > 0 && h("ul", { class: "items", "aria-label": "Other rolling runs" }, rows);
}
