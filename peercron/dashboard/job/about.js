// What a job is and how it is doing: its header with the actions, its notices, and its definition.

import { backfill } from "../actions/backfill.js";
import { deleteJobs, pauseJobs, resumeJobs, runJob } from "../actions/jobs.js";
import { repairButton } from "../actions/repairs.js";
import { endSilence, silence } from "../actions/silence.js";
import { schedule } from "../jobs/row.js";
import { go, href } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { capitalized, counted, short, splitKey } from "../lib/text.js";
import { button, linkButton } from "../parts/buttons.js";
import { card, facts, head } from "../parts/layout.js";
import { copyCommand, menuButton } from "../parts/menu.js";
import { loaded } from "../parts/states.js";
import { badge, dotted, icon, muted, stateIcon, time } from "../parts/status.js";
import { copy } from "../parts/transfer.js";

/**
 * @typedef {import("../lib/api.js").Problem} Problem
 * @typedef {{summary?: Api.JobSummary, alerts?: Api.AlertList}} Status
 */

/** @param {Api.JobView} job @param {Api.JobSummary | undefined} summary @param {string} command */
export function header(job, summary, command) {
  const { namespace, name } = splitKey(job.key);
  const trigger = job.after ? `After ${job.after.join(", ")}` : summary && schedule(summary);
  return head({
    title: name,
    crumbs: [
      ["Jobs", href("jobs")],
      [namespace, href("jobs", "", { namespace })],
    ],
    beside: summary && badge(summary.condition),
    meta: [
      job.description && h("span", {}, job.description),
      trigger && h("span", {}, icon(job.after ? "flows" : "jobs"), h("span", {}, trigger)),
      job.tags?.map((tag) => h("span", { class: "tag" }, tag)),
    ],
    actions: actions(job, command),
  });
}

/** The application of an application job runs it, so the page cannot. @param {Api.JobView} job @param {string} command */
function actions({ key, paused, application }, command) {
  const remove = async () => (await deleteJobs([key])) && go(href("jobs"));
  return [
    paused
      ? button({ label: "Resume", scope: "run", on: key, icon: "play", onclick: () => resumeJobs([key]) })
      : button({
          label: "Pause…",
          scope: "run",
          on: key,
          icon: "pause",
          class: "plain",
          onclick: () => pauseJobs([key]),
        }),
    linkButton("Edit", href("edit", key), { scope: "jobs", on: key, icon: "edit", class: "plain" }),
    !application &&
      button({ label: "Run now…", scope: "run", on: key, icon: "play", class: "primary", onclick: () => runJob(key) }),
    menuButton("Clone, backfill, delete", [
      !application && { label: "Clone", scope: "jobs", on: key, onclick: () => go(href("clone", key)) },
      !application && { label: "Backfill…", scope: "run", on: key, onclick: () => backfill(key) },
      { label: "Silence…", scope: "run", on: key, onclick: () => silence([key]) },
      copyCommand(command),
      { label: "Delete…", scope: "jobs", on: key, danger: true, onclick: remove },
    ]),
  ];
}

/** Draw a notice for each open problem of the job, and one for its pause. @param {Api.JobView} job @param {Status} status */
export function notices(job, { summary, alerts }) {
  const open = alerts?.alerts.filter(({ subject }) => subject === job.key) ?? [];
  const silenced = alerts?.silences.find(({ pattern }) => short(pattern) === short(job.key));
  const silencing = silenced
    ? [
        muted("Silenced until ", time(silenced.until)),
        button({
          label: "End the silence",
          scope: "run",
          on: job.key,
          class: "small",
          onclick: () => endSilence([silenced.pattern]),
        }),
      ]
    : button({ label: "Silence…", scope: "run", on: job.key, class: "small", onclick: () => silence([job.key]) });
  /** @type {(tone: string, title: import("../lib/dom.js").Child, line: string, run: string, repair?: Api.RepairView) => HTMLElement} */
  const trouble = (tone, title, line, run, repair) =>
    h(
      "div",
      { class: `notice trouble ${tone}` },
      stateIcon(tone, ""),
      h("b", {}, title),
      h("code", { class: "tone grow" }, line),
      run && linkButton("Log", href("run", run), { class: "small" }),
      repairButton(repair, { class: "small" }),
      silencing,
    );
  const problems = open.map(({ problem, count, since, last_line, reason, run, repair }) => {
    const what = problem === "failed" ? counted(count, "failure") : capitalized(summary?.condition ?? problem);
    const tone = summary?.condition === "failing" ? "bad" : "warn";
    return trouble(tone, [what, " since ", time(since)], last_line || reason, run, repair);
  });
  // A job can fail before its `notify.after` opens a problem.
  const last = !open.length && summary?.condition === "failing" && job.last;
  const pause = [job.paused_by && ` by ${job.paused_by}`, job.paused_until && [" until ", time(job.paused_until)]];
  return [
    problems,
    last &&
      trouble("bad", ["Failed ", time(last.decided_at, { day: true })], summary.last_line ?? last.reason, last.run),
    job.paused &&
      h(
        "div",
        { class: "notice idle" },
        stateIcon("paused", ""),
        h("span", { class: "grow" }, dotted(h("b", {}, "Paused", pause), job.pause_note)),
      ),
  ];
}

/** @param {string | Problem} toml */
export function definitionCard(toml) {
  const end =
    typeof toml === "string" &&
    button({ label: "Copy as TOML", scope: "read", icon: "copy", class: "small", onclick: () => copy(toml) });
  const content = loaded(toml, (text) => h("pre", { class: "body definition" }, text));
  return card({ title: "jobs.toml", end }, content);
}

/** @param {Api.JobView} job */
export function detailsCard(job) {
  const rows = facts([
    ["Revision", job.revision_number],
    ["Changed", job.changed_at && [time(job.changed_at), job.changed_by && ` by ${job.changed_by}`]],
    ["Created", time(job.created_at)],
    ["Owner", job.owner],
    ["Mode", job.mode],
    ["Id", h("code", {}, job.uid)],
  ]);
  return card({ title: "Details" }, h("div", { class: "body" }, rows));
}
