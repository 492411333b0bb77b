// The view of all jobs: what is wrong, a search over all jobs, and one line for each.

import { button, h, may, quiet, section, table, to } from "./dom.js";
import { now, part, read } from "./api.js";
import { actions, next } from "./job_actions.js";
import { away, exactly, problemBadge, short, SIGNS, trigger } from "./format.js";

/** Problems whose count is the number of times that they happened. */
const COUNTED = ["failed", "missed", "flow", "unfinished"];
/** Problems that a retry of their run repairs. The run of another problem may be live, or lack an earlier step. */
const RETRIED = ["failed", "missed", "flow"];
/** ROWS_FIRST jobs are drawn at once, and ROWS_SHOWN when the user has typed nothing for PAUSE_MS. A search looks in all jobs. */
const ROWS_FIRST = 25;
const ROWS_SHOWN = 300;
const PAUSE_MS = 300;
/** All jobs are read again after this time. In between, only the jobs that events name are read. */
const ALL_MS = 60000;
const NAMES_MAX = 50;
const PROBLEMS_SHOWN = 50;
const STATES = {
  all: () => true,
  failing: (job) => job.last && !["succeeded", "skipped", "cancelled"].includes(job.last.outcome),
  running: (job) => job.running,
  waiting: (job) => job.queued,
  paused: (job) => job.paused,
};
/** Column -> the value of a job by which the column sorts, the lowest first. Other columns cannot be sorted. */
const ORDERS = {
  Job: (job) => job.key,
  Next: (job) => Date.parse(job.next) || Infinity,
  "Last runs": (job) => (STATES.failing(job) ? -11 : 0) - job.recent.filter(([, , outcome]) => !["succeeded", "skipped", "cancelled"].includes(outcome)).length,
  Last: (job) => -Date.parse(job.last?.at) || 0,
  Took: (job) => -(job.last_duration_ms ?? -1),
};

export function jobs(ui) {
  const chosen = new URLSearchParams(location.hash.split("?")[1] || "");
  const known = { rows: new Map(), at: 0, problems: [], shown: ROWS_FIRST, timer: 0 };
  const view = { line: "job list", title: "Jobs", kinds: ["job", "run"], names: new Set(), marked: new Set() };
  view.load = async (signal) => {
    const names = [...view.names].filter((name) => name);
    view.names.clear();
    const wantsAll = !ui.live.streaming || now() > known.at + ALL_MS || names.length > NAMES_MAX;
    if (!known.at) {
      // Read few jobs first, so that the page shows something at once. The next refresh reads all jobs.
      const { jobs, total } = await read(`/v1/overview/jobs?limit=${ROWS_FIRST}`, signal);
      [known.rows, known.at] = [new Map(jobs.map((job) => [job.key, searchable(job)])), total > jobs.length ? 1 : now()];
      if (total > jobs.length) ui.live.touch();
      known.problems = (await read("/v1/alerts", signal)).alerts;
      return known;
    }
    if (wantsAll) {
      const { jobs } = await read("/v1/overview/jobs", signal);
      [known.rows, known.at] = [new Map(jobs.map((job) => [job.key, searchable(job)])), now()];
    } else if (names.length) {
      const { jobs, total } = await read(`/v1/overview/jobs?names=${names.map(part).join(",")}`, signal);
      for (const name of names) if (!jobs.some((job) => job.key === name)) known.rows.delete(name);
      for (const job of jobs) known.rows.set(job.key, searchable(job));
      // The earlier answer may lack jobs, because the node had just started and did not know all jobs yet.
      if (total !== known.rows.size) known.at = 1; // the next refresh reads all jobs
    }
    if (wantsAll || names.length) known.problems = (await read("/v1/alerts", signal)).alerts;
    return known;
  };
  known.drawFewRows = () => {
    if (known.shown === Infinity) return;
    known.shown = ROWS_FIRST;
    clearTimeout(known.timer);
    known.timer = setTimeout(() => ((known.shown = ROWS_SHOWN), ui.redraw()), PAUSE_MS);
  };
  known.drawFewRows();
  view.close = () => clearTimeout(known.timer);
  view.draw = () => [section("problems", problems(ui, known)), section("jobs", list(ui, view, known, chosen))];
  return view;
}

/** Add the text that searches look in. It is built only once, so that a search in thousands of jobs is quick. */
function searchable(job) {
  job.text = `${job.key} ${job.mode} ${trigger(job)} ${job.task} ${job.owner} ${(job.tags || []).join(" ")}`.toLowerCase();
  return job;
}

/** Draw the open problems in a box of constant height. Problems with the same cause share a line. */
function problems(ui, { problems: alerts, rows }) {
  const causes = Object.entries(Object.groupBy(alerts, (alert) => `${alert.problem} ${alert.reason}`));
  const lines = causes.slice(0, PROBLEMS_SHOWN).map(([cause, some]) => {
    const [first] = some;
    const named = some.slice(0, 5).map((alert, n) => [n ? ", " : "", subject(alert)]);
    const more = some.length > 5 ? ` and ${some.length - 5} more` : "";
    const times = some.length === 1 && first.count > 1 && COUNTED.includes(first.problem) ? ` ${first.count} times` : "";
    return h(
      "li",
      { key: cause },
      problemBadge(first.problem), " ", named, more, times, quiet(" since ", away(first.since, true)), first.reason ? `: ${first.reason}` : "", " ",
      some.length === 1 && first.run ? [to("run", first.run, "log"), " ", RETRIED.includes(first.problem) && !rows.get(first.subject)?.application ? again(ui, first) : ""] : "",
    );
  });
  return h("ul", { class: "problems", "aria-label": "Open problems", tabindex: 0 }, lines.length ? lines : h("li", { class: "quiet" }, "✓ nothing is wrong"));
}

function again(ui, alert) {
  const line = `peercron run retry ${alert.run}`;
  return button("Run again", line, () => ui.act(`/v1/runs/${part(alert.run)}:retry`, line, (run) => [to("run", run.id, `run ${run.id}`), ` was started: ${run.state} `]), { "aria-label": `Run again: ${short(alert.subject)}` });
}

function subject(alert) {
  return alert.subject.includes("/") && alert.problem !== "dead_letters" ? to("job", alert.subject, short(alert.subject)) : short(alert.subject);
}

/** Return whether a job matches this word. `tag:night`, `owner:ops` and `namespace:etl` search only that field. */
function fits(job, word) {
  const [, place, value] = word.match(/^(tag|owner|namespace):(.+)$/) || [];
  if (place === "tag") return (job.tags || []).some((tag) => tag.toLowerCase() === value);
  if (place === "owner") return job.owner.toLowerCase().includes(value);
  if (place === "namespace") return job.key.toLowerCase().startsWith(`${value}/`);
  return job.text.includes(word);
}

function list(ui, view, known, chosen) {
  const words = (chosen.get("q") || "").toLowerCase().split(/\s+/).filter(Boolean);
  const found = [...known.rows.values()].filter((job) => words.every((word) => fits(job, word)));
  const state = STATES[chosen.get("is")] ? chosen.get("is") : "all";
  const rows = found.filter(STATES[state]);
  const order = ORDERS[chosen.get("sort")];
  if (order) rows.sort((a, b) => (order(a) < order(b) ? -1 : order(a) > order(b) ? 1 : 0));
  const columns = [
    ["", (job) => mark(ui, view, job), "mark"],
    ["Job", (job) => h("span", { title: job.task }, to("job", job.key, short(job.key)), " ", h("code", { class: "quiet" }, job.task)), "name"],
    ["Schedule", (job) => h("span", { title: trigger(job) }, trigger(job)), "code"],
    ["Next", next, "next"],
    ["Last runs", recent, "recent"],
    ["Last", (job) => last(job), "last"],
    ["Took", (job) => (job.last_duration_ms === null ? quiet("–") : exactly(job.last_duration_ms)), "took"],
    ["Actions", (job) => actions(ui, job), "buttons"],
  ].map(([name, cell, kind]) => [name, cell, kind, ORDERS[name] && sorting(ui, chosen, name)]);
  const empty = known.rows.size ? "no matching job" : ["no jobs yet: ", h("a", { href: "#/new" }, "create one")];
  const shown = rows.slice(0, known.shown).map((job) => ({ ...job, marked: view.marked.has(job.key) }));
  return [
    choosing(ui, view, known, chosen, found, state),
    table("Jobs", columns, shown, (job) => job.uid, empty, "jobs"),
    rows.length > known.shown && known.shown >= ROWS_SHOWN ? h("p", {}, button(`Show all ${rows.length} jobs`, "", () => ((known.shown = Infinity), ui.redraw()))) : null,
  ];
}

/** Draw the header of a column as a button that sorts by this column. A second click ends the sorting. */
function sorting(ui, chosen, name) {
  const sorted = chosen.get("sort") === name;
  const sort = () => (choose(chosen, "sort", sorted ? "" : name), ui.redraw());
  return Object.assign(button(sorted ? `${name} ↓` : name, "", sort, { class: "sort" }), { sorted: sorted ? "ascending" : undefined });
}

/** Store a choice of the user in the address of the page. */
function choose(chosen, name, value) {
  if (value && value !== "all") chosen.set(name, value);
  else chosen.delete(name);
  history.replaceState(history.state, "", `#/${chosen.size ? `?${chosen}` : ""}`);
}

/** Draw the search, the buttons that count and filter the jobs by state, and the buttons for all marked jobs. */
function choosing(ui, view, known, chosen, found, state) {
  const filter = (name, value) => {
    choose(chosen, name, value);
    known.drawFewRows();
    ui.redraw();
  };
  const counts = Object.entries(STATES).map(([name, isIn]) =>
    button(`${name} ${known.at === 1 ? "…" : found.filter(isIn).length}`, "", () => filter("is", name), { "aria-pressed": String(name === state) }),
  );
  const marked = [...view.marked];
  const fitting = found.filter(STATES[state]);
  const markAll = () => (fitting.forEach((job) => view.marked.add(job.key)), ui.redraw());
  const all = (verb, danger) =>
    button(`${verb[0].toUpperCase()}${verb.slice(1)} ${marked.length}`, `peercron job ${verb === "delete" ? "rm" : verb} …`, () => ui.actOnAll(marked, verb, () => (view.marked.clear(), ui.redraw())), { class: danger });
  return h(
    "div",
    { class: "choosing" },
    h("input", { type: "search", id: "filter", "aria-label": "Search all jobs", placeholder: "search, also tag:… owner:… namespace:…", value: chosen.get("q"), oninput: (event) => filter("q", event.target.value) }),
    h("span", { class: "counts", role: "group", "aria-label": "State" }, counts),
    marked.length ? h("span", { class: "counts", role: "group", "aria-label": "Marked jobs" }, button(`Mark all ${fitting.length}`, "", markAll), all("run"), all("pause"), all("resume"), all("delete", "danger")) : may("jobs") && h("a", { href: "#/new", class: "new" }, "New job"),
  );
}

function mark(ui, view, job) {
  const turn = (event) => {
    if (event.target.checked) view.marked.add(job.key);
    else view.marked.delete(job.key);
    ui.redraw();
  };
  return h("input", { type: "checkbox", "aria-label": `Mark ${short(job.key)}`, checked: job.marked, onchange: turn });
}

/** Draw the outcomes of the last slots, one cell each, the newest on the right. */
function recent(job) {
  return job.recent.map(([name, slot, outcome]) =>
    h("a", { class: `cell ${outcome}`, href: `#/run/${part(`${job.uid}/${name || slot}`)}`, title: outcome.replaceAll("_", " "), tabindex: -1, "aria-label": outcome }, SIGNS[outcome] || "·"),
  );
}

function last(job) {
  const doing = [job.running && `▸ ${job.running} running`, job.queued && `… ${job.queued} waiting`, job.paused && "‖ paused"].filter(Boolean).join(", ");
  if (!job.last) return doing || quiet("–");
  const { at, outcome, reason } = job.last;
  const text = doing || (outcome === "succeeded" ? "" : reason || outcome.replaceAll("_", " "));
  return h("span", { title: reason }, quiet(away(at)), text ? ` ${text}` : "");
}
