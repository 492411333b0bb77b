// The cards with the past and the next runs of a job.

import { href, param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { duration, relative } from "../lib/time.js";
import { segments } from "../parts/buttons.js";
import { card } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { dotted, lookOf, muted, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";

/**
 * @typedef {Pick<Api.EndedRun, "id" | "scheduled_for" | "manual" | "state" | "reason" | "attempts" | "nodes">
 *   & Partial<Api.EndedRun>} Run
 * @typedef {{runs: Run[], next?: string}} Runs
 */

const [BRIEF_ROWS, PAGE_ROWS, NODES_NAMED] = [6, 50, 3];
const FAILED = "failed,timed_out,lost,missed";

/**
 * Read the newest runs, or the page of the address. On a node without a history, the ledger has the ended ones.
 * @param {Api.JobView} job
 * @param {AbortSignal} signal
 * @param {boolean} isBrief
 * @returns {Promise<Runs>}
 */
export async function readRuns({ key }, signal, isBrief) {
  const [limit, state, after] = isBrief ? [BRIEF_ROWS] : [PAGE_ROWS, param("failed") && FAILED, param("after")];
  const history = await orProblem(
    read(`/v1/history${query({ job: key, since: "3650d", limit, state, after })}`, signal),
  );
  if (!(history instanceof Problem)) return history;
  /** @type {Api.Ledger} */
  const { ledger } = await read(`/v1/jobs/${part(key)}/ledger?last=${limit}`, signal);
  const runs = ledger.map((entry) => ({ ...entry, id: entry.run, state: entry.outcome, nodes: [entry.node ?? ""] }));
  return { runs: runs.reverse().filter((run) => !state || lookOf(run.state).tone === "bad") };
}

/** Return whether some slots are not on a whole minute. @param {string[]} slots */
const needSeconds = (slots) => slots.some((slot) => new Date(slot).getSeconds() > 0);

/** @param {Api.JobView} job @param {Runs | Problem} result @param {boolean} isBrief */
export function runsCard(job, result, isBrief) {
  /** @type {[string, string][]} */
  const filters = [
    ["", "All"],
    ["1", "Failed"],
  ];
  const end = isBrief
    ? h("a", { class: "link", href: href("job", job.key, { tab: "runs" }) }, "All runs")
    : segments("Outcome", filters, param("failed"), (failed) => live.setParams({ failed, after: "" }));
  const content = loaded(result, ({ runs, next }) => {
    if (isBrief && runs.length) return runsTable(runs.slice(0, BRIEF_ROWS));
    if (runs.length) return [runsTable(runs), pager(next)];
    const title = param("failed") ? "No run has failed" : "It has not run yet";
    return empty({ icon: "runs", title, text: job.next && ["Its next slot is ", time(job.next, { day: true }), "."] });
  });
  return card({ title: "Runs", end, class: "grow" }, content);
}

/** @param {Run[]} runs */
function runsTable(runs) {
  const seconds = needSeconds(runs.filter(({ manual }) => !manual).map((run) => run.scheduled_for));
  /** @param {Run} run */
  const slot = ({ id, state, scheduled_for }) =>
    h("a", { class: "row", href: href("run", id) }, stateIcon(state, ""), h("b", {}, time(scheduled_for, { seconds })));
  /** @param {Run} run */
  const nodes = ({ nodes, more_nodes = 0 }) =>
    nodes.length > NODES_NAMED ? `${nodes.length + more_nodes} nodes` : nodes.join(", ");
  return table({
    label: "Runs",
    rows: runs,
    key: (run) => run.id,
    columns: [
      ["Slot", slot, "slot"],
      ["Outcome", (run) => [lookOf(run.state).word, " ", muted(dotted(run.reason, run.manual && "by hand"))]],
      ["Node", nodes, "desk-only"],
      ["Attempts", (run) => run.attempts || "", "num desk-only"],
      ["Took", ({ took_ms }) => typeof took_ms === "number" && duration(took_ms), "num"],
      ["Revision", (run) => run.revision_number, "num"],
    ],
  });
}

/** @param {Api.Slots | Problem} result */
export function nextRunsCard(result) {
  const content = loaded(result, ({ next, paused }) => {
    if (!next.length) return empty({ icon: "jobs", title: "Nothing is scheduled" });
    const seconds = needSeconds(next.map((slot) => slot.scheduled_for));
    const items = next.map(({ slot, local, node, moved_from, left_out }) => {
      const remarks = dotted(node && `on ${node}`, moved_from && `moved from ${moved_from.join(", ")}`, left_out);
      return h(
        "li",
        { title: local },
        paused ? stateIcon("paused") : stateIcon(left_out ? "skipped" : "waiting"),
        h("b", {}, time(slot, { seconds })),
        muted(relative(slot)),
        remarks.length > 0 && h("span", { class: "below small muted" }, remarks),
      );
    });
    return h("ul", { class: "items" }, items);
  });
  return card({ title: "Next runs" }, content);
}
