// The view of one job: its header, its tabs, and the data of the open tab.

import { href, param } from "../lib/address.js";
import { orProblem, part, read, readText } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { names, short } from "../lib/text.js";
import { page, tabs } from "../parts/layout.js";
import { muted } from "../parts/status.js";
import { definitionCard, detailsCard, header, notices } from "./about.js";
import { BACKFILLS_SHOWN, backfillsCard } from "./backfills.js";
import { durationsCard, durationsReader } from "./durations.js";
import { readReasons, reasonsCard } from "./reasons.js";
import { compareCard, readComparison, revisionsCard } from "./revisions.js";
import { nextRunsCard, readRuns, runsCard } from "./runs.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {(job: Api.JobView, signal: AbortSignal) => Promise<() => [main: Child, side: Child]>} Tab
 *   Reads the data of a tab, and returns the function that draws its two columns.
 */

const NEXT_SLOTS = 10;

/** @param {string} name @returns {import("../lib/live.js").View} */
export function jobView(name) {
  const path = `/v1/jobs/${part(name)}`;
  const readDurations = durationsReader(path);
  /** @param {AbortSignal} signal */
  const readBackfills = (signal) => orProblem(read(`/v1/backfills?job=${part(name)}&limit=${BACKFILLS_SHOWN}`, signal));
  /** @type {Record<string, Tab>} */
  const TABS = {
    async overview(job, signal) {
      const [durations, runs, reasons, revisions, backfills] = await Promise.all([
        orProblem(readDurations(job, signal)),
        orProblem(readRuns(job, signal, true)),
        orProblem(readReasons(job, signal)),
        orProblem(read(`${path}/revisions`, signal)),
        readBackfills(signal),
      ]);
      return () => [
        [backfillsCard(backfills, true), durationsCard(job, durations, revisions), runsCard(job, runs, true)],
        [reasonsCard(job, reasons), revisionsCard(job, revisions, true)],
      ];
    },
    async runs(job, signal) {
      const [runs, slots, backfills] = await Promise.all([
        orProblem(readRuns(job, signal, false)),
        orProblem(read(`${path}/next?n=${NEXT_SLOTS}`, signal)),
        readBackfills(signal),
      ]);
      return () => [[backfillsCard(backfills, false), runsCard(job, runs, false)], nextRunsCard(slots)];
    },
    async revisions(job, signal) {
      const [revisions, comparison] = await Promise.all([
        orProblem(read(`${path}/revisions`, signal)),
        orProblem(readComparison(job, signal)),
      ]);
      return () => [revisionsCard(job, revisions, false), compareCard(revisions, comparison)];
    },
    async definition(job, signal) {
      const toml = await orProblem(readText(`/v1/export?format=toml&name=${part(job.key)}`, signal));
      return () => [definitionCard(toml), detailsCard(job)];
    },
  };

  /** @param {AbortSignal} signal */
  async function load(signal) {
    const tab = Object.hasOwn(TABS, param("tab")) ? param("tab") : "overview";
    /** @type {Api.JobView} */
    const job = await read(path, signal);
    const [status, drawTab] = await Promise.all([readStatus(job, signal), TABS[tab](job, signal)]);
    return { job, tab, status, drawTab };
  }

  /** @param {Awaited<ReturnType<typeof load>>} data */
  function draw({ job, tab, status, drawTab }) {
    /** @type {[string, Child, string][]} */
    const entries = [
      ["overview", "Overview", "show"],
      ["runs", "Runs", "runs"],
      ["revisions", ["Revisions ", muted(job.revision_number)], "revisions"],
      ["definition", "Definition", "show"],
    ];
    const command = `job ${entries.find(([each]) => each === tab)?.[2]} ${names(job.key)}`;
    const columns = drawTab().map((cards) => h("div", { class: "stack" }, cards));
    return [
      header(job, status.summary, command),
      tabs(
        entries.map(([each, label]) => [label, href("job", name, { tab: each !== "overview" && each }), each === tab]),
      ),
      page({ key: tab }, notices(job, status), h("div", { class: "columns wide" }, columns)),
    ];
  }

  /** @param {Api.EventView} event */
  const changedBy = (event) => event.kind === "cluster" || short(event.name) === short(name);
  return { title: short(name), load, draw, changedBy, spacing: 1500 };
}

/**
 * Read the job's condition. Only a job in trouble needs the list of all open problems.
 * @param {Api.JobView} job
 * @param {AbortSignal} signal
 * @returns {Promise<import("./about.js").Status>}
 */
async function readStatus(job, signal) {
  /** @type {Api.JobSummaries} */
  const { jobs } = await read(`/v1/overview/jobs?names=${part(job.key)}`, signal);
  const isTroubled = ["failing", "overdue"].includes(jobs[0]?.condition);
  return { summary: jobs[0], alerts: isTroubled ? await read("/v1/alerts", signal) : undefined };
}
