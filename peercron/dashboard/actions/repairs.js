// The buttons and dialogs of repairs. The node decides which repair a problem has; see `Api.RepairView`.

import { href } from "../lib/address.js";
import { part, write } from "../lib/api.js";
import { has, may } from "../lib/rights.js";
import { counted, numberText, short } from "../lib/text.js";
import { moment } from "../lib/time.js";
import { button } from "../parts/buttons.js";
import { affected, ask } from "../parts/dialog.js";
import { backfill } from "./backfill.js";
import { confirmDown } from "./confirm_down.js";
import { retryFlow } from "./flows.js";
import { readForDialog, runJob, startedSummary } from "./jobs.js";
import { moveCalls, queuePath, replayDeadLetters } from "./queues.js";
import { restoreRevision } from "./revisions.js";
import { rewind } from "./rewind.js";
import { runAgain } from "./runs.js";
import { forEach } from "./several.js";

/**
 * @typedef {Required<Api.RepairView>} Repair each kind has the fields that it needs
 * @typedef {object} Kind
 * @property {string} label
 * @property {Api.Scope} scope
 * @property {(repair: Repair) => unknown} ask opens its dialog
 * @property {(repair: Repair) => string} [remark] says in a list of repairs what this one does
 * @property {(repair: Repair) => Promise<any>} [send] does it without a dialog; missing: it needs its own
 */

/** @param {Repair} repair @param {boolean} hasShards */
async function askToRetry({ run: id, alone }, hasShards) {
  /** @type {Api.RunView | null} */
  const run = await readForDialog(`/v1/runs/${part(id)}`);
  return run && runAgain({ ...run, shard_summary: hasShards }, alone);
}

/** @param {Repair} repair */
async function askToRestore({ job, revision_number }) {
  const found = await readForDialog(`/v1/jobs/${part(job)}`);
  return found && restoreRevision(found, revision_number);
}

/** @param {Repair} repair */
const rangeOf = ({ first_slot, last_slot }) => ({ from: first_slot, to: last_slot });

/** @type {Record<Exclude<Api.RepairView["kind"], "look" | "replace_member">, Kind>} */
const KINDS = {
  retry_run: {
    label: "Run again…",
    scope: "run",
    ask: (repair) => askToRetry(repair, false),
    remark: () => "repeats its failed run",
    send: ({ run, alone }) => write(`/v1/runs/${part(run)}:retry`, { alone }),
  },
  retry_failed_parts: {
    label: "Retry failed shards…",
    scope: "run",
    ask: (repair) => askToRetry(repair, true),
    remark: () => "repeats the shards that did not succeed",
    send: ({ run, alone }) => write(`/v1/runs/${part(run)}:retry`, { failed: true, alone }),
  },
  retry_flow: {
    label: "Retry from step…",
    scope: "run",
    ask: ({ flow }) => retryFlow(flow),
    remark: () => "repeats the steps that did not succeed",
    send: ({ flow }) => write(`/v1/flows/${part(flow)}:retry`, {}),
  },
  backfill: {
    label: "Backfill…",
    scope: "run",
    ask: (repair) => backfill(repair.job, rangeOf(repair)),
    remark: ({ first_slot }) => `runs its undone slots since ${moment(first_slot, { day: true })}`,
    send: (repair) => write(`/v1/jobs/${part(repair.job)}:backfill`, rangeOf(repair)),
  },
  run_job: {
    label: "Run now…",
    scope: "run",
    ask: ({ job }) => runJob(job),
    remark: () => "gets a new run",
    send: ({ job }) => write(`/v1/jobs/${part(job)}:run`, {}),
  },
  replay_queue: {
    label: "Replay dead letters…",
    scope: "data",
    ask: ({ queue }) => replayDeadLetters([queue]),
    remark: () => "gets its dead letters again",
    send: ({ queue }) => write(`${queuePath(queue)}:replay`),
  },
  move_calls: { label: "Move calls…", scope: "data", ask: moveCalls },
  confirm_down: {
    label: "Confirm down…",
    scope: "admin",
    ask: ({ node, node_kind }) => confirmDown(node_kind, { name: node }),
  },
  restore_revision: { label: "Restore…", scope: "jobs", ask: askToRestore },
  rewind: { label: "Rewind…", scope: "admin", ask: rewind },
};

/** @param {Api.RepairView | null | undefined} repair @returns {Kind | undefined} */
const kindOf = (repair) =>
  repair && repair.kind !== "look" && repair.kind !== "replace_member" ? KINDS[repair.kind] : undefined;

/** @param {Api.RepairView} repair @returns {import("../lib/rights.js").Need} */
const needOf = (repair) => ({
  scope: kindOf(repair)?.scope ?? "run",
  on: [repair.queue ?? repair.job ?? "", ...(repair.other_namespaces ?? [])],
});

/**
 * Draw the button of a repair. One that only shows something has none; see `pageOfRepair`.
 * @param {Api.RepairView | null | undefined} repair
 * @param {import("../parts/buttons.js").Look & {of?: string}} [look] `of`: names its subject for screen readers
 */
export function repairButton(repair, { of, ...look } = {}) {
  const kind = kindOf(repair);
  if (!repair || !kind) return null;
  const { label } = kind;
  const props = {
    title: repair.command + (repair.note ? ` (${repair.note})` : ""),
    "aria-label": of && `${label} ${short(of)}`,
  };
  const icon = look.class?.includes("small") ? undefined : repair.kind === "confirm_down" ? "warn" : "retry";
  return button({
    label,
    ...needOf(repair),
    icon,
    props,
    onclick: () => kind.ask(/** @type {Repair} */ (repair)),
    ...look,
  });
}

/** Return the address of the page that shows what a repair concerns. @param {Api.RepairView} repair */
export function pageOfRepair({ kind, run, flow, job, queue, node, node_kind, group, faulty }) {
  if (run || flow) return run ? href("run", run) : href("flow", flow);
  if (job || queue) return job ? href("job", job) : href("queue", queue);
  if (group) return href("cluster", "", { tab: "hosts", group, state: faulty ? "faulty" : "lost" });
  if (node && kind !== "replace_member")
    return href("cluster", "", node_kind === "worker" ? { tab: "hosts", q: node } : {});
  return href("cluster", "", has("read") ? { tab: "findings" } : {});
}

/** Return the repairs of these jobs that the user may start together, each once. @param {Api.AffectedJob[]} jobs */
function sendable(jobs) {
  const byCommand = new Map(jobs.map(({ repair }) => [repair?.command, /** @type {Repair} */ (repair)]));
  return [...byCommand.values()].filter((repair) => kindOf(repair)?.send && may(needOf(repair)));
}

/**
 * Draw the one button that repairs several jobs.
 * @param {Api.ProblemGroup} problem
 * @param {() => Promise<Api.AffectedJob[] | undefined>} allJobs reads also the jobs that the problem leaves out
 */
export function repairAllButton({ jobs, job_count, repair }, allJobs) {
  const known = sendable(jobs);
  if (!known.length || (known.length === 1 && jobs.length === job_count)) return repairButton(known[0] ?? repair);
  const count = job_count === 2 ? "both" : `all ${numberText(job_count)}`;
  const label = known.length === jobs.length ? `Repair ${count}…` : "Repair…";
  const onclick = async () => repairAll(sendable((await allJobs()) ?? []));
  return button({ label, ...needOf(known[0]), icon: "retry", onclick });
}

/** @param {Repair} repair */
const remarkOf = (repair) => [kindOf(repair)?.remark?.(repair), repair.note].filter(Boolean).join("; ");

/** @param {Repair[]} repairs */
function repairAll(repairs) {
  if (repairs.length < 2) return kindOf(repairs[0])?.ask(repairs[0]);
  /** A job can have several repairs, such as those of two flows. @type {Map<string, Repair[]>} */
  const byName = new Map();
  for (const repair of repairs) {
    const name = repair.job ?? repair.queue;
    byName.set(name, [...(byName.get(name) ?? []), repair]);
  }
  /** @type {string[]} */
  const skipped = [];
  const sendAll = forEach([...byName.keys()], async (name) => {
    for (const left = byName.get(name) ?? []; left.length; left.shift()) {
      if ((await kindOf(left[0])?.send?.(left[0]))?.state === "skipped") skipped.push(name);
    }
  });
  return ask({
    title: `Repair ${counted(byName.size, "job")}?`,
    text: repairs.some(({ note }) => note) ? "" : "Work that has succeeded is not repeated.",
    content: affected(repairs.map((each) => ["failed", short(each.job ?? each.queue), remarkOf(each)])),
    verb: `Repair ${counted(byName.size, "job")}`,
    submit: (values, closed) => sendAll(values, closed).then(() => startedSummary(byName.size, skipped)),
  });
}
