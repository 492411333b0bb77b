// The pane beside the log: the attempts, the facts of the run, why its node was chosen, and the recent runs of its job.

import { href, hrefWith } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { briefJson, capitalized, sizeText } from "../lib/text.js";
import { duration, now, toMs } from "../lib/time.js";
import { spark } from "../parts/charts.js";
import { facts } from "../parts/layout.js";
import { dotted, nameLink, stateIcon, time } from "../parts/status.js";
import { RECENT_RUNS, usualDuration } from "./data.js";

/**
 * @typedef {import("./data.js").RunData} RunData
 * @typedef {import("../lib/dom.js").Child} Child
 */

/** @param {string} title @param {...Child} content */
export const section = (title, ...content) => h("section", { class: "section" }, h("h2", {}, title), content);

/** @param {Child} text @param {string} target */
const link = (text, target) => h("a", { class: "link", href: target }, text);

/** Return how long something took, or has taken so far. @type {(start?: string | null, end?: string | null) => string} */
export const took = (start, end) => (start ? duration((end ? toMs(end) : now()) - toMs(start)) : "");

/** Return the address of the log of an attempt. @param {Api.AttemptView} attempt */
export const attemptLink = (attempt) => hrefWith({ attempt: attempt.n, line: null });

/** @param {RunData} data */
export function details(data) {
  const { run, attempt, job, successes } = data;
  const slots = job?.slots ?? [];
  const recent = h(
    "section",
    { class: "section" },
    h(
      "header",
      { class: "row" },
      h("h2", {}, slots.length === 1 ? "Last run" : `Last ${slots.length} runs`),
      h("span", { class: "end" }, spark(slots, RECENT_RUNS)),
    ),
    successes[0] && run.state !== "succeeded"
      ? link("Open the last good log", href("run", successes[0].id))
      : link("All runs of this job", href("job", run.job, { tab: "runs" })),
  );
  const attempts = run.attempts.map((each) => attemptItem(each, each === attempt)).reverse();
  return [
    attempt && section("Attempts", h("ul", { class: "items boxed" }, attempts)),
    section("This run", runFacts(data)),
    attempt?.why && section(`Why on ${attempt.node}`, h("p", { class: "muted" }, `${capitalized(attempt.why)}.`)),
    slots.length > 0 && recent,
    attempt && h("details", { class: "section" }, h("summary", {}, "More of this attempt"), attemptFacts(attempt)),
  ];
}

/** @param {Api.AttemptView} attempt @param {boolean} isShown */
function attemptItem(attempt, isShown) {
  const { n, node, state, started_at, assigned_at, finished_at, reason, note, disconnected } = attempt;
  const where = [time(started_at ?? assigned_at), ` on ${node}`];
  return h(
    "li",
    { key: n, "aria-current": isShown || null },
    stateIcon(disconnected ? "disconnected" : state),
    h("a", { class: "name", href: attemptLink(attempt) }, `Attempt ${n}`),
    h("span", { class: "small muted" }, took(started_at, finished_at)),
    h("span", { class: "below small muted" }, dotted(where, reason, note, disconnected && "disconnected")),
  );
}

/** @param {Api.AttemptView} attempt */
function attemptFacts({ started_at, finished_at, exit_code, cpu_ms, peak_bytes, token }) {
  return facts([
    ["Started", started_at && time(started_at, { seconds: true })],
    ["Ended", finished_at && time(finished_at, { seconds: true })],
    ["Exit code", exit_code],
    ["CPU time", cpu_ms ? duration(cpu_ms) : null],
    ["Memory", peak_bytes ? sizeText(peak_bytes) : null],
    ["Fencing token", String(token)],
  ]);
}

/** @param {RunData} data */
function runFacts(data) {
  const { run, job, flow, old, successes } = data;
  const startedAt = run.attempts.find(({ started_at }) => started_at)?.started_at ?? run.started_at ?? old?.started_at;
  const usual = usualDuration(successes);
  const result = flow?.steps.find((step) => step.run === run.id)?.result;
  const revision = run.revision_number ?? old?.revision_number;
  const params = Object.entries(run.params).map(([name, value]) => h("code", { class: "param" }, `${name}=${value}`));
  const { payload } = run;
  return facts([
    ["Started by", startedBy(data)],
    ["Element", run.element && h("code", { class: "param" }, run.element)],
    [
      run.element === undefined ? "Shard of" : "Part of",
      run.parent && link(`Run ${run.parent}`, href("run", run.parent)),
    ],
    ["Slot", time(run.scheduled_for, { day: true, capital: true })],
    ["Ran on", old && [old.nodes.join(", "), old.more_nodes ? ` and ${old.more_nodes} more` : ""].join("")],
    [run.finished_at ? "Took" : "Running for", took(startedAt, run.finished_at)],
    ["Usually", usual ? duration(usual) : null],
    ["Mode", run.mode !== "single" && run.mode],
    ["Revision", revision && job ? h("a", { href: href("job", run.job, { tab: "revisions" }) }, revision) : revision],
    ["Notified", notified(data)],
    ["Params", params.length > 0 && params],
    ["Queue", run.queue && [link(run.queue, href("queue", run.queue)), run.item ? `, item ${run.item}` : ""]],
    ["Payload", payload && dotted(payload.event, sizeText(payload.bytes), !payload.kept && "no longer kept")],
    ["Checkpoint", run.checkpoint_bytes ? sizeText(run.checkpoint_bytes) : null],
    ["Result", result && resultOf(result)],
    ["Run id", h("code", {}, run.id)],
  ]);
}

/** Draw a result. One with a long list is folded. @param {unknown} result */
function resultOf(result) {
  const text = JSON.stringify(result);
  const whole = h("code", {}, text);
  return briefJson(result) === text ? whole : h("details", {}, h("summary", {}, "Show"), whole);
}

/** @param {RunData} data */
function startedBy({ run, flow }) {
  if (run.cause) return capitalized(run.cause);
  if (flow && flow.job !== run.job) return nameLink(flow.job, href("flow", flow.id, { step: run.job }));
  return run.manual ? "A request" : !run.parent && !run.queue && !run.flow && "Its schedule";
}

/** The cluster knows the channels only while the problem is open, and not when each got its message. */
function notified(/** @type {RunData} */ { alerts }) {
  const told = [...new Set(alerts.flatMap((alert) => alert.told))];
  const waiting = [...new Set(alerts.flatMap((alert) => alert.waiting))].filter((name) => !told.includes(name));
  return [told.join(", "), waiting.length > 0 && `${waiting.join(", ")}: not sent yet`].filter(Boolean).join("; ");
}
