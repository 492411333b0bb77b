// The row of one job.

import { backfill } from "../actions/backfill.js";
import { deleteJobs, pauseJobs, resumeJobs, runJob } from "../actions/jobs.js";
import { silence } from "../actions/silence.js";
import { go, href } from "../lib/address.js";
import { h, memo } from "../lib/dom.js";
import { rightsStamp } from "../lib/rights.js";
import { capitalized, names, short, splitKey } from "../lib/text.js";
import { MINUTE, moment, now, readersZone, roughDuration, SECOND, toMs, zoneName } from "../lib/time.js";
import { spark } from "../parts/charts.js";
import { copyCommand, menuButton } from "../parts/menu.js";
import { lookOf, muted, nameText, stateIcon, time } from "../parts/status.js";

/** @typedef {Api.JobSummary} Job */

/**
 * @param {Job} job
 * @param {import("./selection.js").Selection} selection
 * @param {boolean} withNamespace true if no heading names it
 */
export function jobRow(job, selection, withNamespace) {
  const isSelected = selection.has(job);
  // Times are named relative to the day, and the duration of a live run grows.
  const clock = Math.floor(now() / (job.running ? SECOND : MINUTE));
  const stamp = JSON.stringify([job, isSelected, withNamespace, clock, rightsStamp(job.key)]);
  return memo(job.uid, stamp, () => {
    const { key, condition, description, task } = job;
    const box = { type: "checkbox", "aria-label": `Select ${short(key)}`, checked: isSelected };
    const link = { class: "name", href: href("job", key), title: [description, task].filter(Boolean).join("\n") };
    const error =
      condition === "failing" &&
      (job.last_line || (lookOf(job.last?.outcome ?? "").tone === "bad" && job.last?.reason));
    return h(
      "tr",
      { "data-row": true, "aria-current": isSelected || null },
      h("td", { class: "tight" }, h("input", { ...box, onchange: () => selection.toggle(job) })),
      h("td", { class: "tight" }, stateIcon(condition)),
      h(
        "td",
        {},
        h("a", link, withNamespace ? nameText(key) : splitKey(key).name),
        error && h("code", { class: "bad tone" }, error),
      ),
      h(
        "td",
        { title: job.pause_note ?? job.schedule ?? job.after?.join(", ") },
        job.paused ? pause(job) : schedule(job),
      ),
      h("td", {}, spark(job.slots ?? [])),
      h("td", { class: "num", "data-name": "Last" }, last(job)),
      h("td", { class: "num muted" }, took(job)),
      h("td", { class: "num", "data-name": "Next" }, job.after && !job.next ? muted("with flow") : time(job.next)),
      h("td", { class: "tight" }, menu(job)),
    );
  });
}

/** @param {Job} job */
function pause({ paused_by, paused_until }) {
  return [
    `Paused${paused_by ? ` by ${paused_by.replace(/^token /, "")}` : ""} `,
    paused_until && muted("until ", time(paused_until)),
  ];
}

/** Draw what starts a job. @param {Job} job */
export function schedule(job) {
  const { in_words, timezone = "UTC", after, workers } = job;
  const [words, zone] = [job.at ? `once, at ${moment(job.at)}` : in_words, ` (${timezone})`];
  if (words) {
    const isForeign = words.includes(zone) && timezone !== readersZone();
    return [
      capitalized(words.replace(zone, "").replace(/^at \d\d:\d\d$/, "daily $&")),
      isForeign && [" ", muted(zoneName(timezone))],
    ];
  }
  if (after) return `After ${after.length > 1 ? `${after.length} jobs` : short(after[0])}`;
  if (job.on)
    return `On ${Object.entries(job.on)
      .flat()
      .filter((part) => typeof part === "string")
      .join(" ")}`;
  if (job.when) return `When ${job.when}`;
  if (job.webhook) return "By webhook";
  if (job.application) return [String(job.application.schedule), " ", muted("in its application")];
  if (job.queue && job.mode !== "queue") return `For items of ${short(job.queue)}`;
  return ["By hand ", workers && muted(`on group ${workers.join(", ")}`)];
}

/** @param {Job} job */
function last({ running_since, queued, last: ended, slots = [] }) {
  if (running_since) return time(running_since);
  if (queued) return muted("waiting");
  if (!ended) return muted("–");
  const hadRun = !["skipped", "missed"].includes(ended.outcome);
  const shown = hadRun ? time(slots.at(-1)?.at ?? ended.at) : muted(lookOf(ended.outcome).word.toLowerCase());
  return h("a", { href: href("run", ended.run), title: ended.reason || null, tabindex: -1 }, shown);
}

/** @param {Job} job */
function took({ running_since, last_duration_ms, condition }) {
  if (running_since) return roughDuration(Math.round((now() - toMs(running_since)) / SECOND) * SECOND);
  return last_duration_ms === null || condition === "skipped" ? "–" : roughDuration(last_duration_ms);
}

/** @param {Job} job */
function menu({ key, paused, application, schedule, every }) {
  // The application of a job defines it and starts its runs.
  const isOwn = !application;
  return menuButton(
    `Actions for ${short(key)}`,
    [
      isOwn && { label: "Run…", scope: "run", on: key, onclick: () => runJob(key) },
      paused
        ? { label: "Resume", scope: "run", on: key, onclick: () => resumeJobs([key]) }
        : { label: "Pause…", scope: "run", on: key, onclick: () => pauseJobs([key]) },
      { label: "Silence…", scope: "run", on: key, onclick: () => silence([key]) },
      isOwn && { label: "Edit", scope: "jobs", on: key, onclick: () => go(href("edit", key)) },
      isOwn && { label: "Clone", scope: "jobs", on: key, onclick: () => go(href("clone", key)) },
      isOwn &&
        Boolean(schedule ?? every) && { label: "Backfill…", scope: "run", on: key, onclick: () => backfill(key) },
      copyCommand(`job show ${names(key)}`),
      { label: "Delete…", scope: "jobs", on: key, danger: true, onclick: () => deleteJobs([key]) },
    ],
    { class: "square quiet small" },
  );
}
