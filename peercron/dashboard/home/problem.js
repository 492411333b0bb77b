// One problem: its cause, its error line, the jobs that have it, and the repair.

import { pageOfRepair, repairAllButton, repairButton } from "../actions/repairs.js";
import { cancelRun } from "../actions/runs.js";
import { silence } from "../actions/silence.js";
import { href, hrefWith, param } from "../lib/address.js";
import { h, memo } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { may, rightsStamp, toSilence, toSilenceProblem } from "../lib/rights.js";
import { capitalized, counted, numberText, short, splitKey } from "../lib/text.js";
import { now, roughDuration, toMs } from "../lib/time.js";
import { button, linkButton } from "../parts/buttons.js";
import { spark } from "../parts/charts.js";
import { dotted, nameLink, stateIcon, time } from "../parts/status.js";
import { pageOf, sentence, stateOf } from "./kinds.js";

/**
 * @typedef {Api.ProblemGroup} Group
 * @typedef {(problem: Group) => Promise<Api.AffectedJob[] | undefined>} AllJobs reads the jobs that a problem leaves out
 */

/** @type {Record<string, string>} */
const ENDINGS = { timed_out: "timed out", lost: "was lost" };

/** @param {Group} problem @param {AllJobs} allJobs */
export function problemBlock(problem, allJobs) {
  const { id, wording, last_line, silenced_until, repair } = problem;
  const command = repair?.kind === "replace_member" && [h("code", {}, repair.command), "; "]; // it has no button
  const note = repair?.note && ["repair: ", command, repair.note];
  const silenced = silenced_until && ["silenced until ", time(silenced_until)];
  return h(
    "article",
    { class: "problem", key: id, "data-row": true },
    stateIcon(problem.recovered ? "warning" : stateOf(wording)),
    h(
      "div",
      {},
      h("h3", {}, title(problem)),
      h("p", { class: "small muted" }, dotted(...details(problem), note, silenced)),
    ),
    h("div", { class: "actions" }, listsJobs(problem) ? groupActions(problem, allJobs) : singleActions(problem)),
    last_line && h("code", { class: "error-line" }, last_line),
    listsJobs(problem) && affectedJobs(problem),
  );
}

/** The subject of a disconnected attempt is its host, so even one job is listed. @param {Group} problem */
const listsJobs = ({ kind, job_count }) => job_count > 1 || kind === "disconnected";

/** @param {Group} problem */
function title({ kind, wording, subject, flow, jobs, job_count, recovered }) {
  if (kind === "disconnected") return sentence(kind, subject, wording);
  if (recovered) {
    const name = job_count > 1 ? h("b", {}, counted(job_count, "job")) : nameLink(subject);
    return [name, ` ${job_count > 1 ? "have" : "has"} left work undone`];
  }
  if (flow) {
    const { namespace, name } = splitKey(subject);
    const step = namespace === splitKey(flow.job).namespace ? name : subject;
    const place = h("b", {}, job_count > 1 ? counted(job_count, "step") : step);
    return [h("b", {}, "Flow"), " ", nameLink(flow.job, href("flow", flow.id)), " stopped at ", place];
  }
  const ending = kind === "failed" ? ENDINGS[jobs[0]?.outcome] : undefined;
  if (job_count <= 1) return sentence(kind, subject, wording, ending);
  return [h("b", {}, counted(job_count, "job")), kind === "missed" ? " missed slots" : " fail with the same error"];
}

/** Return the parts of the line below the title. @param {Group} problem */
function details({ kind, since, last, reason, last_line, flow, change, jobs: [job], job_count, recovered }) {
  const start = ["Since ", time(since, { day: toMs(since) < new Date(now()).setHours(0, 0, 0, 0) })];
  const changed = change && ["changed ", change.by && ["by ", h("b", {}, change.by), " "], "at ", time(change.at)];
  // The output need not name the cause, as after a failure in the background.
  const isInLine = last_line && (job_count > 1 || reason.endsWith(last_line) || last_line.includes(reason));
  const why = (!isInLine || recovered || job?.outcome !== "failed") && reason;
  if (kind === "time_ahead") return [capitalized(reason)]; // its start is unknown
  if (kind === "disconnected") return [start, "if the host is off, confirm that to move them now"];
  if (kind === "long" && job?.outcome === "running" && job.started_at) {
    const usual = job.usual_ms !== undefined && `usually ${roughDuration(job.usual_ms)}`;
    return [`Running for ${roughDuration(now() - toMs(job.started_at))}`, usual];
  }
  if (!job || job_count > 1 || !(flow || kind === "failed")) return [start, why, changed];
  const also = job.also.map((each) => `also ${each.replaceAll("_", " ")}`);
  const failed = job.failed_shards ?? (job.attempts > 1 && `${job.attempts} attempts`);
  const facts = flow
    ? [failed && `${failed} failed`, flow.skipped > 0 && `${counted(flow.skipped, "later step")} skipped`]
    : [
        job.count > 1 && job.count !== job.open_slots && counted(job.count, "time"),
        (job.open_slots ?? 0) > 1 && `${counted(job.open_slots ?? 0, "slot")} undone`,
        job.last_success && ["last success ", time(job.last_success, { day: true })],
      ];
  const place = !flow && job.nodes.length > 0 && ` on ${job.nodes.join(", ")}`;
  return [[time(last), place], why, ...facts, changed, ...also, job.live && "runs again now"];
}

/** Return a job's run as the dialogs take it. @param {Api.AffectedJob} job */
function runOf({ key, run, outcome, slots }) {
  return { id: run, job: key, state: outcome || undefined, scheduled_for: slots.find((slot) => slot.run === run)?.at };
}

/** @param {Api.AffectedJob} job @param {string} [look] */
function logLink({ key, run, attempts, outcome }, look) {
  const label = attempts || !outcome ? "Log" : "Run";
  const props = { "aria-label": `${label} of ${short(key)}`, "data-open": true };
  return run && linkButton(label, href("run", run), { class: look, props });
}

/** @param {Group} problem */
const changeLink = ({ change }) => change && linkButton("See change", href("job", change.job, { tab: "revisions" }));

/**
 * @param {Group} problem
 * @param {string[]} known the subjects that the problem lists
 * @param {() => Promise<string[] | undefined>} [subjects] reads all of them
 */
function silenceButton({ kind, flow, silenced_until, recovered, wording }, known, subjects = async () => known) {
  async function onclick() {
    const keys = await subjects();
    // The job that begins a flow has an alert of its own.
    if (keys) await silence([...new Set([...keys, ...(flow ? [flow.job] : [])])]);
  }
  if (silenced_until || recovered || kind === "history" || kind === "time_ahead") return null;
  return button({
    label: "Silence…",
    ...toSilenceProblem([...known, ...(flow ? [flow.job] : [])], wording),
    icon: "mute",
    class: "square",
    onclick,
  });
}

/** @param {Group} problem */
function singleActions(problem) {
  const { kind, subject, jobs, repair } = problem;
  const job = jobs.at(0);
  const mute = silenceButton(problem, [subject]);
  if (!job?.run || ["flow_late", "no_success", "stalled"].includes(kind)) {
    const target = repair ? pageOfRepair(repair) : pageOf(kind, subject);
    const open = linkButton("Open", target, { props: { "aria-label": `Open ${short(subject)}` } });
    return [open, repairButton(repair), mute];
  }
  const isLive = ["running", "queued"].includes(job.outcome) && !job.application;
  return [
    changeLink(problem),
    logLink(job),
    repairButton(problem.change?.repair),
    repairButton(repair),
    isLive && button({ label: "Cancel…", scope: "run", on: job.key, onclick: () => cancelRun(runOf(job)) }),
    mute,
  ];
}

/** @param {Group} problem @param {AllJobs} allJobs */
function groupActions(problem, allJobs) {
  /** @param {Api.AffectedJob[]} jobs */
  const own = (jobs) => jobs.map(({ key }) => key).filter((key) => may(toSilence([key])));
  const mute =
    problem.kind === "disconnected"
      ? silenceButton(problem, [problem.subject])
      : own(problem.jobs).length > 0 &&
        silenceButton(problem, own(problem.jobs), () => allJobs(problem).then((jobs) => jobs && own(jobs)));
  return [changeLink(problem), repairAllButton(problem, () => allJobs(problem)), mute];
}

/** @param {Group} problem */
function affectedJobs(problem) {
  const isShared = problem.jobs.every(({ repair }) => repair?.command === problem.repair?.command);
  const shared = isShared ? problem.repair?.command : undefined;
  const around = [shared, live.canWrite, new Date(now()).getDate()];
  const rows = problem.jobs.map((job) =>
    memo(job.key, JSON.stringify([job, around, rightsStamp(job.key)]), () => affectedJob(job, shared)),
  );
  const left = problem.job_count - rows.length;
  const link = h("a", { class: "link", href: hrefWith({ open: problem.id }) }, "Show all");
  const more = h("p", { class: "small muted" }, `and ${numberText(left)} more `, param("open") !== problem.id && link);
  return [h("ul", { class: "affected" }, rows), left > 0 && more];
}

/** @param {Api.AffectedJob} job @param {string | undefined} shared the command of a repair that all jobs have */
function affectedJob(job, shared) {
  const times = job.count > 1 ? `${counted(job.count, "time")}, last ` : "once, at ";
  return h(
    "li",
    { "data-row": true },
    nameLink(job.key),
    h("span", { class: "desk-only" }, spark(job.slots, 12)),
    h("span", { class: "small muted num desk-only", title: capitalized(job.reason) }, times, time(job.last)),
    logLink(job, "quiet small"),
    job.repair?.command !== shared && repairButton(job.repair, { class: "quiet small desk-only", of: job.key }),
  );
}
