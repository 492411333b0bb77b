// Decides which mark each host gets in the grid: by the outcome of a run, by its load, or by its version.

import { href } from "../lib/address.js";
import { live } from "../lib/live.js";

/**
 * @typedef {"done" | "running" | "full" | "failed" | "offline" | "waiting" | "paused" | "skipped"} Shape
 * @typedef {object} HostMark
 * @property {string} name
 * @property {Shape} shape
 * @property {string} label its word in the legend
 * @property {string} target
 * @property {string} [detail] the end of its tooltip
 */

/** @type {Record<Api.HostsWithOutcome["outcome"], Shape>} */
const SHAPE_OF_OUTCOME = {
  succeeded: "done",
  running: "running",
  disconnected: "offline",
  waiting: "waiting",
  failed: "failed",
  offline: "offline",
  cancelled: "skipped",
  skipped: "skipped",
};
/** The shapes of the versions that differ from that of the members. Further versions share the last. @type {Shape[]} */
const OTHER_VERSIONS = ["running", "full", "waiting"];

/** @param {string} name */
const hostTarget = (name) => href("cluster", "", { tab: "hosts", q: name });
/** @param {Api.EqualWorkers} workers */
const isOnline = ({ state }) => state === "online" || state === "stopping";

/**
 * @param {Api.EqualWorkers[]} rows
 * @param {(row: Api.EqualWorkers, name: string) => Omit<HostMark, "name" | "target"> & {target?: string}} markOf
 * @returns {HostMark[]} in the order of the names, in which a rolling run takes the hosts
 */
function marksOf(rows, markOf) {
  const kept = rows.filter(({ state }) => state !== "removed");
  const marks = kept.flatMap((row) =>
    row.names.map((name) => ({ name, target: hostTarget(name), ...markOf(row, name) })),
  );
  return marks.sort((one, other) => (one.name < other.name ? -1 : 1));
}

/** @param {Api.EqualWorkers[]} rows @param {Api.RunHosts} run */
export function byOutcome(rows, run) {
  const shards = new Map(
    run.hosts.flatMap(({ outcome, names, shards }) =>
      names.map((name, index) => [name, { outcome, number: shards[index] }]),
    ),
  );
  const errors = new Map(
    run.failures.flatMap(({ nodes, error, reason }) => nodes.map((name) => [name, error || reason])),
  );
  return marksOf(rows, (_, name) => {
    const shard = shards.get(name);
    if (!shard) return { shape: "paused", label: "left out" };
    const label = shard.outcome === "succeeded" ? "done" : shard.outcome;
    const target = href("run", `${run.id}#${shard.number}`);
    return { shape: SHAPE_OF_OUTCOME[shard.outcome], label, target, detail: errors.get(name) };
  });
}

/** @param {Api.EqualWorkers[]} rows */
export function byLoad(rows) {
  return marksOf(rows, (row) => {
    if (!isOnline(row)) return { shape: "offline", label: "offline", detail: row.state };
    const detail = `${row.running} of at most ${row.runs_max} runs`;
    if (row.drained) return { shape: "paused", label: "drained", detail };
    if (row.running >= row.runs_max) return { shape: "full", label: "full", detail };
    return row.running ? { shape: "running", label: "busy", detail } : { shape: "done", label: "idle", detail };
  });
}

/** @param {Api.EqualWorkers[]} rows */
export function byVersion(rows) {
  const own = live.status?.members.find(({ name }) => name === live.status?.node)?.version;
  const versions = new Set(rows.filter(isOnline).map(({ version }) => version));
  const others = [...versions].filter((version) => version !== own).sort();
  return marksOf(rows, (row) => {
    const label = row.version || "unknown";
    if (!isOnline(row)) return { shape: "offline", label: "offline", detail: `last with ${label}` };
    return { shape: row.version === own ? "done" : (OTHER_VERSIONS[others.indexOf(row.version)] ?? "waiting"), label };
  });
}
