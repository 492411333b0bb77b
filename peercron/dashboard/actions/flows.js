// Repeats steps of a flow, and cancels or dismisses a flow. All need the scope "run", and return whether the action was done.

import { href } from "../lib/address.js";
import { part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted, names, quoted, short, splitKey } from "../lib/text.js";
import { moment, roughDuration } from "../lib/time.js";
import { affected, ask } from "../parts/dialog.js";
import { lookOf, nameLink } from "../parts/status.js";
import { readForDialog } from "./jobs.js";

/** Return the name of a step, without the namespace of its flow. @param {Api.FlowView} flow @param {string} key */
export function stepName(flow, key) {
  return splitKey(key).namespace === splitKey(flow.job).namespace ? splitKey(key).name : key;
}

/** @param {Api.FlowView} flow @param {{job: string, state: string}[]} steps */
function listed(flow, steps) {
  /** @param {string} state */
  const remark = (state) =>
    `${["skipped", "cancelled", "lost", "missed", "not_needed"].includes(state) ? "was " : ""}${lookOf(state).word.toLowerCase()}`;
  return affected(steps.map(({ job, state }) => [state, stepName(flow, job), remark(state)]));
}

/**
 * @param {string} id
 * @param {string} [from] the job of the first step to repeat; default: the steps that did not succeed
 */
export async function retryFlow(id, from = "") {
  const path = `/v1/flows/${part(id)}`;
  /** @type {Api.FlowView | null} */
  const flow = await readForDialog(path);
  if (!flow) return null;
  const first = from || flow.retry[0];
  let runsNothing = false;
  return ask({
    title: `Retry ${short(flow.job)}${first ? ` from ${stepName(flow, first)}` : ""}?`,
    verb: "Retry",
    command: `flow retry ${quoted(id)}${from && ` --from ${names(from)}`}`,
    async preview() {
      /** @type {Api.RetriedSteps} */
      const { again, kept } = await write(`${path}:retry`, { from, dry_run: true }, { tries: 3 });
      runsNothing = !again.length;
      if (runsNothing)
        return {
          content: h("p", { class: "muted" }, "No step runs: each has succeeded for this slot, or is not due."),
          verb: "Update the flow",
        };
      const runs = `${counted(again.length, "step runs", "steps run")} for the slot of ${moment(flow.scheduled_for, { day: true })}.`;
      const keep = kept.length
        ? ` The other ${kept.length === 1 ? "one keeps its result" : `${kept.length} keep their results`}.`
        : "";
      // A job that has joined the chain since runs too.
      const steps = again.map((job) => flow.steps.find((step) => step.job === job) ?? { job, state: "new" });
      const usual = await usualLength(path, again);
      const warning = warningOf(flow, again, from);
      return {
        content: [
          h("p", { class: "muted" }, runs, keep),
          listed(flow, steps),
          warning && h("p", {}, warning),
          usual && h("p", { class: "muted" }, usual),
        ],
        verb: `Retry ${counted(again.length, "step")}`,
      };
    },
    async submit() {
      await write(`${path}:retry`, { from });
      return ["The flow ", nameLink(flow.job, href("flow", id)), runsNothing ? " is updated" : " runs again"];
    },
  });
}

/**
 * Return what a retry of these steps repeats or needs, beyond what their list shows, or "".
 * @param {Api.FlowView} flow @param {string[]} again @param {string} from
 */
function warningOf(flow, again, from) {
  const { kind, job = "", command, note } = flow.repair ?? {};
  if (kind === "retry_failed_parts" && again.includes(job))
    return `${stepName(flow, job)} runs on all its shards. To repeat only those that did not succeed: ${command}`;
  return note && !from ? `Note: ${note}.` : "";
}

/** Return how long these steps usually take, or "" if that is not known. @param {string} path @param {string[]} jobs */
async function usualLength(path, jobs) {
  /** @type {Api.FlowComparison | null} */
  const comparison = await read(`${path}:compare`).catch(() => null);
  const usual = jobs.map((job) => comparison?.steps[job]);
  const starts = usual.map((step) => step?.start_ms ?? Number.NaN);
  const length =
    Math.max(...usual.map((step, index) => starts[index] + (step?.took_ms ?? Number.NaN))) - Math.min(...starts);
  return length > 0
    ? `${jobs.length === 1 ? "This step usually takes" : "These steps usually take"} ${roughDuration(length)}.`
    : "";
}

/** @param {Api.FlowView} flow */
export function cancelFlow(flow) {
  return ask({
    title: `Cancel this flow of ${short(flow.job)}?`,
    text: "The processes of its live steps are stopped, and no further step starts.",
    content: listed(
      flow,
      flow.steps.filter(({ state }) => ["running", "queued", "waiting"].includes(state)),
    ),
    verb: "Cancel the flow",
    danger: true,
    command: `flow cancel ${quoted(flow.id)}`,
    submit: () => write(`/v1/flows/${part(flow.id)}:cancel`).then(() => "The flow is being cancelled"),
  });
}

/** @param {Api.FlowView} flow */
export function dismissFlow(flow) {
  return ask({
    title: `Dismiss this flow of ${short(flow.job)}?`,
    text: "These steps stay undone, and the flow is no problem any more.",
    content: listed(
      flow,
      flow.steps.filter(({ job }) => flow.retry.includes(job)),
    ),
    verb: "Dismiss the flow",
    danger: true,
    command: `flow dismiss ${quoted(flow.id)}`,
    submit: () => write(`/v1/flows/${part(flow.id)}:dismiss`).then(() => "The flow is dismissed"),
  });
}
