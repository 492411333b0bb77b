// Reads a run, and what the page tells about it besides. Only the run itself is needed: the rest is left out if it fails.

import { param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { SECOND, toMs } from "../lib/time.js";

export const RECENT_RUNS = 20;
/** With fewer successes, no duration counts as usual. */
const SUCCESSES_MIN = 5;

/**
 * @typedef {object} RunData
 * @property {Api.RunView} run
 * @property {Api.AttemptView} [attempt] the one whose log is shown
 * @property {Api.JobSummary} [job] missing if it was deleted
 * @property {Api.FlowView} [flow]
 * @property {Api.Alert[]} alerts the open problems whose last run this is
 * @property {Api.EndedRun[]} successes other runs of the job, the newest first
 * @property {Api.EndedRun} [old] the row of the history, if the cluster no longer has the attempts
 * @property {Api.ShardList | Problem} [shards] the chosen page of them
 */

/** Return whether a run has, or may have, an output of its own. @param {Api.RunView} run */
export const hasLog = (run) =>
  !run.shards && (run.attempts.length > 0 || (Boolean(run.finished_at) && !["skipped", "missed"].includes(run.state)));

/** Return the attempt that the address names, or else the newest. @param {Api.RunView} run */
export const chosenAttempt = (run) =>
  run.attempts.find(({ n }) => String(n) === param("attempt")) ?? run.attempts.at(-1);

/** Return the median duration of the successes, or 0. @param {Api.EndedRun[]} successes */
export function usualDuration(successes) {
  const durations = successes.flatMap(({ took_ms }) => took_ms ?? []).sort((one, other) => one - other);
  return durations.length < SUCCESSES_MIN ? 0 : durations[durations.length >> 1];
}

/**
 * @param {Api.RunView} run
 * @param {AbortSignal} signal
 * @returns {Promise<RunData>}
 */
export async function readAround(run, signal) {
  /** @type {(isWanted: unknown, path: string) => Promise<any>} */
  const optional = async (isWanted, path) => {
    const answer = isWanted ? await orProblem(read(path, signal)) : undefined;
    return answer instanceof Problem ? undefined : answer;
  };
  const history = (/** @type {Parameters<typeof query>[0]} */ more) => `/v1/history${query({ job: run.job, ...more })}`;
  const end = toMs(run.finished_at ?? 0);
  const shardsPath = `/v1/runs/${part(run.id)}/shards${query({ state: param("state"), after: param("after") })}`;
  /** @type {[Api.JobSummaries?, Api.FlowView?, Api.AlertList?, Api.History?, Api.History?, RunData["shards"]?]} */
  const [jobs, flow, alerts, successes, ended, shards] = await Promise.all([
    optional(true, `/v1/overview/jobs${query({ names: run.job, slots: RECENT_RUNS })}`),
    optional(run.flow, `/v1/flows/${part(run.flow)}`),
    optional(run.state !== "succeeded", "/v1/alerts"),
    optional(true, history({ state: "succeeded", since: "3650d", limit: RECENT_RUNS })),
    optional(hasLog(run) && !run.attempts.length, history({ since: end - SECOND, until: end + SECOND })),
    run.shards && orProblem(read(shardsPath, signal)),
  ]);
  return {
    run,
    attempt: chosenAttempt(run),
    job: jobs?.jobs[0],
    flow,
    alerts: alerts?.alerts.filter((alert) => alert.run && [run.id, run.flow].includes(alert.run)) ?? [],
    successes: successes?.runs.filter(({ id }) => id !== run.id) ?? [],
    old: ended?.runs.find(({ id }) => id === run.id),
    shards,
  };
}
