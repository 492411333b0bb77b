// The view of live and recent runs, and the view of one run with its attempts and its output.

import { button, h, number, quiet, section, table, text, to } from "./dom.js";
import { part, read } from "./api.js";
import { away, badge, clock, counted, short, SIGNS, took } from "./format.js";
import { Output } from "./run_output.js";
import { LOGS_MAX } from "./logs_view.js";
import { paged } from "./pagination.js";

const RUNS_SHOWN = 100;
/** States by which the list of runs can be filtered. */
const STATES = ["all", "running", "queued", "failed", "timed_out", "lost", "cancelled", "succeeded", "skipped", "missed"];
/** Periods by which the list can be filtered. Without a period, it has the newest runs of each job. */
const SINCE = { all: "newest of each job", "1h": "last hour", "8h": "last 8 hours", "24h": "last 24 hours", "168h": "last 7 days" };

export function runs(ui) {
  const pages = paged(ui);
  const chosen = new URLSearchParams(location.hash.split("?")[1] || "");
  const marked = new Set();
  const choose = (name) => (event) => {
    const value = event.target.value.trim();
    if (value && value !== "all") chosen.set(name, value);
    else chosen.delete(name);
    history.replaceState(history.state, "", `#/runs${chosen.size ? `?${chosen}` : ""}`);
    pages.first();
    ui.live.touch();
  };
  const select = (name, options) => h("select", { id: name, onchange: choose(name) }, options.map(([value, text]) => h("option", { value, selected: value === (chosen.get(name) || "all") }, text)));
  const nodes = () => (ui.live.status?.members || []).map((member) => [member.name, member.name]);
  return {
    line: "run list",
    kinds: ["run"],
    load(signal) {
      const filters = [...chosen].map(([name, value]) => `&${name}=${part(value)}`).join("");
      // Only the history has old runs and slots without a run, and only the history can filter by node.
      const isOld = chosen.has("since") || chosen.has("node") || ["skipped", "missed"].includes(chosen.get("state"));
      return read(`${isOld ? "/v1/history" : "/v1/runs"}?limit=${RUNS_SHOWN}${filters}${pages.query()}`, signal);
    },
    draw: (data) => [
      section(
        "choosing",
        h(
          "div",
          { class: "choosing" },
          h("label", {}, "Job ", h("input", { type: "search", id: "job", placeholder: "its full name", value: chosen.get("job"), onchange: choose("job") })),
          h("label", {}, "State ", select("state", STATES.map((state) => [state, `${SIGNS[state] || ""} ${state.replace("_", " ")}`]))),
          h("label", {}, "Node ", select("node", [["all", "all"], ...nodes()])),
          h("label", {}, "Time ", select("since", Object.entries(SINCE))),
          marked.size ? h("a", { href: `#/logs/${part([...marked].join(","))}` }, `Follow ${counted(marked.size, "output")}`) : null,
        ),
        (data.missing || []).map((each) => h("p", { class: "alarm warn" }, each.why)),
      ),
      section("runs", table_of_runs("Runs, the newest first", data.runs, true, "no runs", (row) => mark(ui, marked, row)), pages.buttons(data)),
    ],
  };
}

/** Draw the checkbox that selects a run. The outputs of all selected runs can be followed side by side. */
function mark(ui, marked, row) {
  const turn = (event) => {
    if (event.target.checked) marked.add(row.id);
    else marked.delete(row.id);
    ui.redraw();
  };
  return h("input", { type: "checkbox", "aria-label": `Follow the output of ${row.id}`, checked: marked.has(row.id), disabled: marked.size >= LOGS_MAX && !marked.has(row.id), onchange: turn });
}

export function table_of_runs(caption, rows, named, empty = "none yet", marked = null) {
  const columns = [
    ...(marked ? [["", marked, "mark"]] : []),
    ...(named ? [["Job", (row) => to("job", row.job, short(row.job))]] : []),
    ["Run", (row) => to("run", row.id)],
    ["State", (row) => ended(row.state, row.reason, disconnectedOf(row)), "last"],
    ["Scheduled for", (row) => [clock(row.scheduled_for), row.manual ? " manual" : ""]],
    ["Node", (row) => (isLarge(row) ? `${row.shard_summary?.total ?? row.nodes.length + row.more_nodes} nodes` : nodesOf(row).join(", ") || "–")],
    ["Attempts", (row) => attemptsOf(row) || "–", "number"],
    ["Took", tookOf, "number"],
  ];
  return table(caption, columns, rows, (row) => row.id, empty);
}

/** Rows of the history have `nodes`, and `attempts` is a number. In other rows, `attempts` is a list. */
function nodesOf(row) {
  if (row.nodes) return row.nodes;
  return row.shards ? [...new Set(row.shards.map((shard) => shard.node))].filter(Boolean) : row.attempts.slice(-1).map((attempt) => attempt.node);
}

function isLarge(row) {
  return row.more_nodes || row.shard_summary?.total > row.shards?.length;
}

function attemptsOf(row) {
  if (row.shard_summary) return row.shard_summary.attempts;
  return row.nodes ? row.attempts : (row.shards || []).reduce((sum, { attempt }) => sum + (attempt?.n || 0), row.attempts.length);
}

function tookOf(row) {
  const started = row.nodes ? row.started_at : row.attempts[0]?.started_at;
  return row.finished_at ? took(started || row.created_at, row.finished_at) || "–" : away(started || row.created_at || row.scheduled_for, true);
}

export function run(ui, id) {
  const path = `/v1/runs/${part(id)}`;
  const view = { line: `run show ${id}`, kinds: ["run"] };
  let [row, jobs, wanted, output] = [null, null, 0, null];
  const follow = (signal) => {
    const attempt = wanted || row.attempts.at(-1)?.n || 0;
    if (output?.attempt !== attempt) {
      output?.stop();
      output = new Output(path, attempt);
    }
    output.follow(signal);
  };
  view.load = async (signal) => {
    row = await read(path, signal);
    view.name = row.job;
    jobs ??= (await read(`/v1/overview/jobs?names=${part(row.job)}`, signal)).jobs;
    if (!row.shards) follow(signal);
    return row;
  };
  view.close = () => output?.stop();
  view.drawn = () => output?.show();
  view.draw = () => [
    section("run", h("h1", {}, "Run ", row.id), about(row), jobs[0]?.application ? null : actions(ui, row, path)),
    row.shards
      ? section("shards", shards(row))
      : [
          section("attempts", attempts(row)),
          section(`output ${id} ${output.attempt}`, outputView(row, output, (n) => ((wanted = n), ui.live.touch()))),
        ],
  ];
  return view;
}

/** Return the disconnected attempt of a run or of one of its shards, if there is one. */
function disconnectedOf(row) {
  return row.nodes ? undefined : [...row.attempts, ...(row.shards || []).map((shard) => shard.attempt)].find((attempt) => attempt?.disconnected);
}

/** Draw the mark of a disconnected attempt, with the time at which it moves. */
function disconnected(attempt) {
  return attempt?.disconnected ? [" ", h("span", { class: "state degraded" }, "! disconnected"), quiet(" earliest move ", away(attempt.moves_at))] : "";
}

export function ended(state, reason, attempt) {
  return [badge(state), disconnected(attempt), h("div", { class: "reason" }, reason)];
}

function about(row) {
  const params = Object.entries(row.params).map(([name, value]) => `${name}=${value}`);
  return [
    h("p", {}, badge(row.state), row.cancel_requested && !row.finished_at ? " cancelling" : "", row.reason ? ` ${row.reason}` : ""),
    h(
      "p",
      {},
      "of ", to("job", row.job, short(row.job)), row.mode ? ` (${row.mode})` : "", ", scheduled for ", clock(row.scheduled_for), row.manual ? " manual" : "",
      row.cause ? `, started by ${row.cause}` : "", row.parent ? [", shard of ", to("run", row.parent)] : "",
      row.flow ? [", in flow ", to("flow", row.flow)] : "",
      row.finished_at ? [", ended ", away(row.finished_at)] : [", created ", away(row.created_at)],
      row.not_before && Date.parse(row.not_before) > Date.parse(row.created_at) && !row.finished_at ? [", not before ", clock(row.not_before)] : "",
    ),
    params.length ? h("p", {}, quiet("params "), h("code", {}, params.join(" "))) : null,
  ];
}

function actions(ui, row, path) {
  const [cancel, retry] = [`peercron run cancel ${row.id}`, `peercron run retry ${row.id}`];
  const retried = (newRun) => [to("run", newRun.id, `run ${newRun.id}`), ` was started as a retry: ${newRun.state} `];
  return h(
    "p",
    { class: "buttons" },
    row.finished_at
      ? button("Run again", retry, () => ui.act(`${path}:retry`, retry, retried))
      : button("Cancel", cancel, () => ui.confirm(`Cancel run ${row.id} of ${short(row.job)}? Its processes will be killed.`, `${path}:cancel`, cancel, () => "the run is being cancelled "), { class: "danger" }),
  );
}

function attempts(row) {
  const columns = [
    number("Attempt", "n"),
    text("Node", "node"),
    number("Token", "token"),
    ["State", (attempt) => ended(attempt.state, [attempt.reason, attempt.note].filter(Boolean).join("; "), attempt), "last"],
    ["Started", (attempt) => clock(attempt.started_at)],
    ["Ended", (attempt) => clock(attempt.finished_at)],
    ["Took", (attempt) => took(attempt.started_at, attempt.finished_at) || "–", "number"],
    number("Exit code", "exit_code"),
    ["Why this node", (attempt) => attempt.why || "–", "reason"],
  ];
  return table("Attempts", columns, row.attempts, (attempt) => String(attempt.n), row.finished_at ? "none" : "none yet");
}

function shards(row) {
  const columns = [
    ["Shard", (shard) => to("run", shard.id, `#${shard.n}`)],
    text("Node", "node"),
    ["State", (shard) => ended(shard.state, shard.reason, shard.attempt), "last"],
    ["Token", (shard) => shard.attempt?.token ?? "–", "number"],
    ["Exit code", (shard) => shard.attempt?.exit_code ?? "–", "number"],
  ];
  const counts = Object.entries(row.shard_summary?.states || {}).map(([state, count]) => `${count} ${state}`);
  return table(isLarge(row) ? `Shards: ${counts.join(", ")}. ${row.shards.length} are shown` : "Shards", columns, row.shards, (shard) => shard.id, "none yet");
}

function outputView(row, output, choose) {
  const choices = row.attempts.length > 1 && row.attempts.map(({ n }) => button(`Attempt ${n}`, `peercron run logs ${row.id}`, () => choose(n), { "aria-pressed": String(n === output.attempt) }));
  const line = `peercron run logs ${row.id}`;
  const wrap = button("Wrap lines", "", () => (output.wrap(), ui.redraw()), { "aria-pressed": String(output.wraps) });
  const find = h("input", { type: "search", placeholder: "find in the output", "aria-label": "Find in the output", onkeydown: (event) => event.key === "Enter" && output.find(event.target.value) });
  return [
    h("div", { class: "choosing" }, h("h2", {}, "Output"), choices, find, wrap, button("Download", line, () => output.download(`${row.id.replace("/", "-")}.log`)), quiet(output.state)),
    h("div", { id: "output", "data-own": true }),
  ];
}
