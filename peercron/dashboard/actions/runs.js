// Repeats and cancels runs. Both need the scope "run", and return whether the action was done.

import { part, write } from "../lib/api.js";
import { quoted, short } from "../lib/text.js";
import { moment } from "../lib/time.js";
import { ask } from "../parts/dialog.js";
import { checkbox } from "../parts/fields.js";
import { nameLink } from "../parts/status.js";
import { startedText } from "./jobs.js";

/** @typedef {{id: string, job: string, scheduled_for?: string | null, state?: string, shard_summary?: unknown}} Run */

/** @param {Run} run */
const slotText = (run) =>
  run.scheduled_for ? `the slot of ${moment(run.scheduled_for, { day: true })}` : "the same slot";

/** @param {Run} run @param {boolean} [alone] without the jobs that follow it */
export function runAgain(run, alone) {
  const hasFailedShards = Boolean(run.shard_summary) && run.state !== "succeeded";
  return ask({
    title: `Run ${short(run.job)} again?`,
    text: `It runs once more for ${slotText(run)}.${run.state === "succeeded" ? " That run has succeeded, so its work is done twice." : ""}`,
    content: hasFailedShards && checkbox("Only where it did not succeed", { name: "failed", checked: true }),
    verb: "Run again",
    command: ({ failed }) => `run retry ${quoted(run.id)}${failed ? " --failed" : ""}${alone ? " --alone" : ""}`,
    submit: async ({ failed }) =>
      startedText(run.job, await write(`/v1/runs/${part(run.id)}:retry`, { failed: Boolean(failed), alone })),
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
