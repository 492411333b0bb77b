// The view of what ran where in the last hours, and of what is planned for the next 24 hours.

import { button, h, quiet, section, table, to } from "./dom.js";
import { now, part, read } from "./api.js";
import { lanes, minutes } from "./charts.js";
import { away, clock, short, SIGNS } from "./format.js";

const HOUR_MS = 3600000;
const HOURS = [1, 8, 24, 168];
const RUNS_READ = 1000;
const JOBS_SHOWN = 300;
const MINUTES_SHOWN = 12;
const FAILED = ["failed", "timed_out", "lost"];

/** Members come first, and then the workers of the newest runs. */
const LANES_MAX = 64;

export function timeline(ui) {
  const chosen = new URLSearchParams(location.hash.split("?")[1] || "");
  let hours = HOURS.includes(Number(chosen.get("hours"))) ? Number(chosen.get("hours")) : 8;
  const choose = (count) => () => {
    hours = count;
    history.replaceState(history.state, "", `#/timeline?hours=${hours}`);
    ui.live.touch();
  };
  return {
    line: "job next",
    kinds: [],
    every: 10000,
    async load(signal) {
      const [past, next] = await Promise.all([read(`/v1/history?since=${hours}h&limit=${RUNS_READ}`, signal), read("/v1/overview/slots", signal)]);
      return { past, next, at: now() };
    },
    draw({ past, next, at }) {
      const nodes = [...new Set([...(ui.live.status?.members || []).map((member) => member.name), ...past.runs.flatMap((run) => run.nodes)])].filter(Boolean).slice(0, LANES_MAX).sort();
      const from = past.next ? Date.parse(past.runs.at(-1).finished_at) : at - hours * HOUR_MS;
      return [
        section(
          "past",
          h("div", { class: "choosing" }, h("h1", {}, "What ran where"), HOURS.map((count) => button(count < 48 ? `${count} h` : `${count / 24} days`, "", choose(count), { "aria-pressed": String(count === hours) }))),
          past.next ? h("p", { class: "quiet" }, `Only the ${RUNS_READ} newest runs are shown.`) : null,
          nodes.length === LANES_MAX ? h("p", { class: "quiet" }, `At most ${LANES_MAX} nodes are shown.`) : null,
          past.missing.map((each) => h("p", { class: "alarm warn" }, each.why)),
          lanes(nodes, past.runs, past.incidents, ui.live.status?.leader, from, at),
          h("p", { class: "legend" }, h("span", { class: "badge leads" }, "was the leader"), h("span", { class: "badge away" }, "was down")),
        ),
        section("matrix", matrix(nodes, past.runs)),
        section("next", h("h2", {}, "The next 24 hours"), minutes(next.minutes, at, Date.parse(next.until)), crowded(next.minutes)),
      ];
    },
  };
}

/** Draw the last outcome of each job on each node. Jobs that failed come first. */
function matrix(nodes, runs) {
  const jobs = new Map();
  for (const run of runs) {
    for (const node of run.nodes) {
      if (!jobs.has(run.job)) jobs.set(run.job, { job: run.job });
      jobs.get(run.job)[`on ${node}`] ??= { id: run.id, state: run.state, at: run.finished_at || run.started_at, reason: run.reason };
    }
  }
  const failed = (row) => Object.values(row).some((cell) => FAILED.includes(cell.state));
  const rows = [...jobs.values()].sort((one, other) => failed(other) - failed(one) || one.job.localeCompare(other.job));
  const cell = (found) => {
    if (!found) return quiet("·");
    const text = `${found.state.replaceAll("_", " ")}${found.reason ? `: ${found.reason}` : ""}`;
    return [h("a", { class: `slot ${found.state}`, href: `#/run/${part(found.id)}`, title: text, "aria-label": text }, SIGNS[found.state] || "·"), " ", found.at ? quiet(away(found.at)) : ""];
  };
  const columns = [["Job", (row) => to("job", row.job, short(row.job))], ...nodes.map((node) => [node, (row) => cell(row[`on ${node}`]), "outcome"])];
  return table("Last outcome of each job on each node", columns, rows.slice(0, JOBS_SHOWN), (row) => row.job, "nothing ran in this time");
}

/** Draw the minutes with the most slots. */
function crowded(rows) {
  const most = rows.toSorted((one, other) => other.slots - one.slots || one.at.localeCompare(other.at)).slice(0, MINUTES_SHOWN);
  const columns = [
    ["Minute", (row) => [clock(row.at), " ", quiet(away(row.at))]],
    ["Runs", (row) => row.slots, "number"],
    ["Jobs", (row) => [row.jobs.map((job, n) => [n ? ", " : "", to("job", job, short(job))]), row.slots > row.jobs.length ? " …" : ""]],
  ];
  return table("The most crowded minutes", columns, most, (row) => row.at, "nothing is scheduled in this time");
}
