// Repeats and cancels runs. Both need the scope "run", and return whether the action was done.

import { part, write } from "../lib/api.js";
import { counted, quoted, short } from "../lib/text.js";
import { moment } from "../lib/time.js";
import { affected, ask } from "../parts/dialog.js";
import { checkbox } from "../parts/fields.js";
import { nameLink } from "../parts/status.js";
import { startedSummary, startedText } from "./jobs.js";
import { forEach } from "./several.js";

/** @typedef {{id: string, job: string, scheduled_for?: string | null, state?: string, shard_summary?: unknown}} Run */

/** @param {Run} run */
const slotText = (run) =>
  run.scheduled_for ? `the slot of ${moment(run.scheduled_for, { day: true })}` : "the same slot";

/** @param {Run} run */
export function runAgain(run) {
  const hasFailedShards = Boolean(run.shard_summary) && run.state !== "succeeded";
  return ask({
    title: `Run ${short(run.job)} again?`,
    text: `It runs once more for ${slotText(run)}.${run.state === "succeeded" ? " That run has succeeded, so its work is done twice." : ""}`,
    content: hasFailedShards && checkbox("Only where it did not succeed", { name: "failed", checked: true }),
    verb: "Run again",
    command: ({ failed }) => `run retry ${quoted(run.id)}${failed ? " --failed" : ""}`,
    submit: async ({ failed }) =>
      startedText(run.job, await write(`/v1/runs/${part(run.id)}:retry`, failed && { failed: true })),
  });
}

/** Repeat one run of each of several jobs. @param {Run[]} runs */
export function runAllAgain(runs) {
  if (runs.length === 1) return runAgain(runs[0]);
  const ids = new Map(runs.map(({ job, id }) => [job, id]));
  /** @type {string[]} */
  const skipped = [];
  const retryAll = forEach([...ids.keys()], async (job) => {
    if ((await write(`/v1/runs/${part(ids.get(job) ?? "")}:retry`)).state === "skipped") skipped.push(job);
  });
  return ask({
    title: `Run ${counted(ids.size, "job")} again?`,
    text: "Each repeats its last failed run.",
    content: affected(runs.map((run) => [run.state ?? "failed", short(run.job), `for ${slotText(run)}`])),
    verb: `Run ${counted(ids.size, "job")}`,
    submit: (values, closed) => retryAll(values, closed).then(() => startedSummary(ids.size, skipped)),
  });
}

/** @param {Run} run */
export function cancelRun(run) {
  return ask({
    title: `Cancel this run of ${short(run.job)}?`,
    text: `${run.scheduled_for ? `It runs for ${slotText(run)}. ` : ""}Its processes are stopped, and it is not tried again.`,
    verb: "Cancel the run",
    danger: true,
    command: `run cancel ${quoted(run.id)}`,
    async submit() {
      await write(`/v1/runs/${part(run.id)}:cancel`);
      return ["The run of ", nameLink(run.job), " is being cancelled"];
    },
  });
}
