// Home: what needs attention, what has run, and what runs next.

import { readForDialog } from "../actions/jobs.js";
import { address, href, hrefWith, param } from "../lib/address.js";
import { orProblem, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { somewhere } from "../lib/rights.js";
import { counted, numberText } from "../lib/text.js";
import { DAY, HOUR, MINUTE, now, SECOND } from "../lib/time.js";
import { health, noteVerdict } from "../parts/alarms.js";
import { linkButton, segments } from "../parts/buttons.js";
import { head, page } from "../parts/layout.js";
import { knownNamespaces } from "../parts/navigation.js";
import { phoneSearch } from "../parts/palette.js";
import { empty } from "../parts/states.js";
import { dotted, nameLink, stateIcon, time } from "../parts/status.js";
import { chartCard, nextCard, runningCard } from "./activity.js";
import { pageOf } from "./kinds.js";
import { problemBlock } from "./problem.js";

/** @typedef {{found: Api.Problems, activity: import("./activity.js").Result}} Data */

/** @type {[string, string][]} */
const PERIODS = [
  ["", "Since last evening"],
  ["24h", "24 h"],
  ["7d", "7 days"],
];
const EVENING_HOUR = 18;
const PROBLEMS_MAX = 200;
const ENDED_NAMED = 3;
/** What happened at the time that an ended problem names. @type {Record<string, string>} */
const LAST = { failed: "last failed", missed: "last missed", away: "away from" };
/** A shorter chart needs this many runs, and has this many steps. */
const [BUSY_RUNS, SHORT_STEPS] = [5, 60];

/** Return the chosen period: its start, and how its chart is divided. */
function period() {
  const [name] = PERIODS.find(([value]) => value === param("period")) ?? PERIODS[0];
  const [length, step] = name === "7d" ? [7 * DAY, 3 * HOUR] : [DAY, 30 * MINUTE];
  const today = new Date(now());
  const evening = +new Date(today.getFullYear(), today.getMonth(), today.getDate() - 1, EVENING_HOUR);
  const since = name ? `${length / HOUR}h` : evening;
  return { name, from: name ? +today - length : evening, since, length, step };
}

/** @param {number} length @param {number} step @param {AbortSignal} signal @returns {Promise<Api.Activity>} */
function readSteps(length, step, signal) {
  const today = new Date(now());
  // The steps begin at round times of the reader's zone.
  const since = +today - ((+today - today.getTimezoneOffset() * MINUTE) % step) + step - length;
  return read(`/v1/overview/activity${query({ since, step: `${step / SECOND}s` })}`, signal);
}

/** Read the activity. A new cluster gets a shorter chart, or its runs would be one bar. @param {AbortSignal} signal */
async function readActivity(signal) {
  const { name, length, step } = period();
  const total = (/** @type {Api.ActivityStep[]} */ steps) => steps.reduce((sum, { runs }) => sum + runs, 0);
  const whole = await readSteps(length, step, signal);
  const count = total(whole.steps);
  if (name || count < BUSY_RUNS || total(whole.steps.slice(0, -3))) return whole;
  for (const short of [5 * SECOND, 15 * SECOND, MINUTE]) {
    const recent = await readSteps(SHORT_STEPS * short, short, signal);
    if (total(recent.steps) >= count) return recent;
  }
  return whole;
}

/** @param {import("../lib/address.js").Params} more */
const problemsPath = (more) => `/v1/problems${query({ since: period().since, ...more })}`;

/** @type {import("./problem.js").AllJobs} */
async function allJobs({ id, jobs, job_count }) {
  return jobs.length === job_count ? jobs : (await readForDialog(problemsPath({ id })))?.problems[0]?.jobs;
}

/** @returns {import("../lib/live.js").View<Data>} */
export function homeView() {
  // The list of jobs had this address, with these params.
  const { params } = address();
  if (["q", "is", "sort"].some((name) => params.has(name))) location.replace(`#/jobs?${params}`);
  return {
    title: "Home",
    spacing: 3 * SECOND,
    changedBy: ({ kind }) => ["run", "job", "flow", "member", "group"].includes(kind),
    async load(signal) {
      /** @type {[Api.Problems, Api.Problems | "", Data["activity"]]} */
      const [found, opened, activity] = await Promise.all([
        read(problemsPath({ limit: param("all") && PROBLEMS_MAX }), signal),
        param("open") && read(problemsPath({ id: param("open") }), signal),
        orProblem(readActivity(signal)),
      ]);
      noteVerdict(found.verdict);
      const whole = opened ? opened.problems[0] : undefined;
      found.problems = found.problems.map((problem) => (problem.id === whole?.id ? whole : problem));
      return { found, activity };
    },
    draw,
  };
}

/** @param {Data} data */
function draw({ found, activity }) {
  const { name, from } = period();
  const { state, word, sentence, details } = health();
  const since = () => ["Since ", time(from, { day: true })];
  const meta = [
    h("span", { class: "desk-only" }, h("span", {}, dotted(since(), countsText(found)))),
    h("span", { class: "phone-only" }, h("span", {}, dotted(since(), `cluster ${word}`, repeatsText(found)))),
  ];
  const periods = segments("Period", PERIODS, name, (period) => live.setParams({ period }), "desk-only");
  const chart = chartCard(activity, name === "7d" ? "Last 7 days" : "Last 24 hours", name ? undefined : from);
  return [
    head({ title: headline(found), meta, actions: [periods, phoneSearch()] }),
    page(
      { class: "stack home" },
      h(
        "div",
        { class: "columns" },
        h("div", { class: "stack" }, problemsCard(found), chart),
        h("div", { class: "stack" }, runningCard(activity), nextCard(activity)),
      ),
    ),
    h(
      "footer",
      { class: "foot tall" },
      stateIcon(state, ""),
      h("span", {}, h("b", {}, `${sentence}. `), details),
      h("a", { class: "link end", href: href("cluster") }, "Cluster"),
    ),
  ];
}

/** Return why not all is well although no problem is open, or "" if all is. @param {Api.Problems} found */
function reservation({ silenced, recovered, history_error }) {
  const { isUp, word, sentence } = health();
  if (!isUp && !(word === "degraded" && silenced)) return sentence;
  if (live.status?.paused) return "All schedules are paused";
  if (live.viewProblem) return "This page is not up to date";
  if (silenced) return `${counted(silenced, "problem is", "problems are")} silenced`;
  if (recovered) return "Some work was left undone";
  return history_error && "The history cannot be read";
}

/** @param {Api.Problems} found */
function headline(found) {
  if (found.total) return `${counted(found.total, "problem needs", "problems need")} attention`;
  return reservation(found) || "Nothing needs attention";
}

/** @param {Api.Problems} found */
function repeatsText({ repeated }) {
  const { certain = 0, possible = 0 } = repeated ?? {};
  if (!certain) return possible > 0 && `${counted(possible, "run")} may have begun more than once`;
  return `${counted(certain, "run")} began more than once${possible ? `, ${numberText(possible)} more may have` : ""}`;
}

/** @param {Api.Problems} found */
function countsText(found) {
  const { counts, retries_asked = 0, history_error } = found;
  const { succeeded = 0, failed = 0, timed_out = 0, lost = 0, missed = 0, skipped = 0 } = counts;
  const failures = failed - retries_asked + timed_out + lost;
  const parts = [
    `${counted(succeeded, "run")} succeeded`,
    failures && `${numberText(failures)} failed`,
    retries_asked && `${numberText(retries_asked)} asked for a retry`,
    missed && `${counted(missed, "was", "were")} missed`,
    skipped && `${counted(skipped, "was", "were")} skipped`,
    repeatsText(found),
  ];
  return history_error || parts.filter(Boolean).join(", ");
}

/** @param {Api.Problems} found */
function problemsCard(found) {
  const { problems, more } = found;
  const showMore = !param("all") && h("a", { class: "link", href: hrefWith({ all: 1 }) }, "Show more");
  return h(
    "section",
    { class: "card grow", "aria-label": "Problems" },
    h("h2", { class: "unseen" }, "Problems"),
    problems.length ? problems.map((problem) => problemBlock(problem, allJobs)) : noProblems(found),
    more > 0 &&
      h(
        "p",
        { class: "row pager muted" },
        `${counted(more, "more problem is", "more problems are")} not shown.`,
        showMore,
      ),
    h("footer", { key: "ended" }, ended(found), h("a", { class: "link end", href: href("alerts") }, "All alerts")),
  );
}

/** @param {Api.Problems} found */
function noProblems(found) {
  const hasRuns = Object.values(found.counts).some(Boolean);
  if (reservation(found)) return empty({ icon: "warn", title: "No alert is open", text: `${reservation(found)}.` });
  const text = hasRuns ? `${countsText(found)} in this period.` : "No run has ended in this period.";
  return empty(
    { icon: "ok", title: "No problem is open", text },
    !hasRuns &&
      (knownNamespaces().length
        ? linkButton("Show the jobs", href("jobs"))
        : linkButton("Create a job", href("new"), somewhere("jobs"))),
  );
}

/** @param {Api.Problems} found */
function ended({ ended: all, ended_count: count, more_ended }) {
  if (!count) return null;
  const named = all
    .slice(0, ENDED_NAMED)
    .map(({ kind, subject, run, at, reason }, index) => [
      index > 0 && ", ",
      h(
        "span",
        { title: reason },
        nameLink(subject, run ? href("run", run) : pageOf(kind, subject)),
        ` (${LAST[kind] ?? kind} `,
        time(at),
        ")",
      ),
    ]);
  const words = `${more_ended ? "At least " : ""}${counted(count, "problem is", "problems are")} over: `;
  return [
    stateIcon("ok", ""),
    h("span", {}, words, named, count > named.length && ` and ${numberText(count - named.length)} more`),
  ];
}
