// Runs, pauses, resumes and deletes jobs. Each function that asks returns whether the action was done.

import { href } from "../lib/address.js";
import { ifMatch, part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted, names, quoted, short, splitKey } from "../lib/text.js";
import { moment } from "../lib/time.js";
import { affected, ask } from "../parts/dialog.js";
import { nameLink, time } from "../parts/status.js";
import { act, failureText, toast, undoLink } from "../parts/toasts.js";
import { endAndNoteFields, endOf, flagsOf } from "./end_and_note.js";
import { givenParams, paramFields } from "./run_params.js";
import { forEach, jobsLink, jobsText } from "./several.js";

/** @typedef {import("../parts/dialog.js").Values} Values */

/** @param {string[]} keys @param {string} state */
const listed = (keys, state) => keys.length > 1 && affected(keys.map((key) => [state, short(key)]));

/**
 * Read what a dialog must show. Returns null after an error, which a toast reports.
 * @param {string} path
 */
export const readForDialog = (path) => read(path).catch((error) => toast(failureText(error), "bad") ?? null);

/** Draw what has become of a new run. @param {string} key @param {Api.RunView | Api.RunId} run */
export function startedText(key, run) {
  const outcome =
    "state" in run && ["skipped", "missed"].includes(run.state) ? [" did not start: ", run.reason] : " was started";
  return [nameLink(key), outcome, " ", h("a", { class: "link", href: href("run", run.id) }, "Open the run")];
}

/** Ask for the params of a run, and start it. Needs the scope "run". @param {string} key */
export async function runJob(key) {
  /** @type {Api.JobView | null} */
  const job = await readForDialog(`/v1/jobs/${part(key)}`);
  if (!job) return null;
  return ask({
    title: `Run ${short(key)} now?`,
    text: `It runs ${job.in_words ? "in addition to its schedule" : "once"}.${job.running ? ` ${counted(job.running, "run is", "runs are")} still running.` : ""}`,
    content: paramFields(job),
    verb: "Run now",
    command: (values) =>
      `job run ${names(key)}${givenParams(job, values)
        .map((pair) => ` --param ${quoted(pair.join("="))}`)
        .join("")}`,
    submit: async (values) => {
      const params = Object.fromEntries(givenParams(job, values));
      return startedText(key, await write(`/v1/jobs/${part(key)}:run`, { params }));
    },
  });
}

/** Start a run of each job. Needs the scope "run". @param {string[]} keys */
export function runJobs(keys) {
  if (keys.length === 1) return runJob(keys[0]);
  /** @type {string[]} */
  const skipped = [];
  const runAll = forEach(keys, async (key) => {
    if ((await write(`/v1/jobs/${part(key)}:run`)).state === "skipped") skipped.push(key);
  });
  return ask({
    title: `Run ${jobsText(keys)} now?`,
    text: "Each runs once, in addition to its schedule.",
    content: listed(keys, "waiting"),
    verb: `Run ${jobsText(keys)}`,
    submit: (values, closed) => runAll(values, closed).then(() => startedSummary(keys.length, skipped)),
  });
}

/** @param {number} total @param {string[]} skipped keys of the jobs whose run was skipped */
export function startedSummary(total, skipped) {
  return `Started ${counted(total - skipped.length, "run")}${skipped.length ? `. Skipped: ${skipped.map(short).join(", ")}` : ""}`;
}

/** Draw how many runs of paused jobs go on, and the command that stops them. @param {string[]} keys @param {number} count */
function goesOn(keys, count) {
  const command = h("code", {}, `peercron run cancel --job ${keys.length === 1 ? names(keys[0]) : "NAME"}`);
  return count > 0 && [`. ${counted(count, "live run goes", "live runs go")} on. To cancel: `, command];
}

/** Ask for an end and a note, and pause the jobs. Needs the scope "run". @param {string[]} keys */
export function pauseJobs(keys) {
  let active = 0;
  const pauseAll = forEach(keys, async (key, /** @type {Api.PauseBody} */ body) => {
    /** @type {Api.JobView} */
    const { running, queued } = await write(`/v1/jobs/${part(key)}:pause`, body);
    active += running + queued;
  });
  return ask({
    title: `Pause ${jobsText(keys)}?`,
    text: "Planned runs are skipped. Events, files and calls wait. Live runs continue, with their retries.",
    content: [listed(keys, "paused"), endAndNoteFields("When somebody resumes it")],
    verb: keys.length === 1 ? "Pause" : `Pause ${jobsText(keys)}`,
    command: keys.length > 3 ? undefined : (values) => `job pause ${names(...keys)}${flagsOf(values)}`,
    async submit(values, closed) {
      const [end, why] = [endOf(values), values.why.trim()];
      await pauseAll({ ...(end && { until: new Date(end).toISOString() }), ...(why && { why }) }, closed);
      const until = end && [" until ", time(end)];
      return ["Paused ", jobsLink(keys), until, goesOn(keys, active), undoLink(() => resumeJobs(keys))];
    },
  });
}

/** Needs the scope "run". @param {string[]} keys */
export function resumeJobs(keys) {
  return act(async () => {
    await forEach(keys, (key) => write(`/v1/jobs/${part(key)}:resume`))(null);
    return ["Resumed ", jobsLink(keys)];
  });
}

/** Ask for the name, and delete the jobs. Needs the scope "jobs". @param {string[]} keys */
export async function deleteJobs(keys) {
  /** @type {Api.JobView | null | false} */
  const only = keys.length === 1 && (await readForDialog(`/v1/jobs/${part(keys[0])}`));
  if (only === null) return null;
  const options = { method: "DELETE", headers: only ? ifMatch(only.revision) : {} };
  const deleteAll = forEach(keys, (key) => write(`/v1/jobs/${part(key)}`, undefined, options));
  const next = only ? only.next : null;
  const never = next ? `It will not run at ${moment(next)} or later.` : "It will not run again.";
  return ask({
    title: `Delete ${jobsText(keys)}?`,
    text: only ? `${never} Its live runs are cancelled.` : "They will not run again. Their live runs are cancelled.",
    content: listed(keys, "cancelled"),
    typed: only ? splitKey(keys[0]).name : jobsText(keys),
    verb: only ? "Delete job" : `Delete ${jobsText(keys)}`,
    danger: true,
    command: keys.length > 3 ? undefined : `job rm ${names(...keys)}`,
    submit: (values, closed) => deleteAll(values, closed).then(() => `Deleted ${jobsText(keys)}`),
  });
}
