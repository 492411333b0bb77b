// The kinds of problems: how bad each is, its words, and the page of its subject.

import { href } from "../lib/address.js";
import { nameLink } from "../parts/status.js";

/** Kind -> the words after the name of its job. @type {Record<string, string>} */
const OF_JOBS = {
  failed: "failed",
  missed: "missed a slot",
  flow: "has a failed step",
  unfinished: "did not reach its end",
  flow_late: "has an overdue flow",
  late: "has not started in time",
  long: "is overdue",
  no_success: "has not succeeded in time",
  stalled: "is stalled",
  flapping: "fails and succeeds by turns",
  waiting: "waits for a node",
};
/** Kind -> the words before and after the name of its subject. @type {Record<string, [string, string]>} */
const OF_OTHERS = {
  node_lost: ["Node", "is offline"],
  lost: ["Node", "is offline"],
  disconnected: ["Host", "is lost, and its attempts may still run"],
  repeats: ["Node", "keeps causing repeated runs"],
  clock: ["Node", "has a wrong clock"],
  disk: ["Node", "is short of disk space"],
  certificate: ["Node", "needs a new certificate"],
  history: ["Node", "lacks a part of the history"],
  workers_lost: ["Group", "has lost workers"],
  workers_faulty: ["Group", "has faulty workers"],
  no_spare: ["Cluster", "stops if one more member fails"],
  not_planning: ["Cluster", "plans no slots"],
  time_ahead: ["Cluster", "is ahead of its clocks"],
  dead_letters: ["Queue", "has dead letters"],
};
const OUTAGES = ["not_planning", "time_ahead"];
const BAD = ["failed", "missed", "flow", "unfinished", "node_lost", "lost", "disconnected", ...OUTAGES];

/** Return the state whose icon stands for a kind. @param {string} kind */
export const stateOf = (kind) => (BAD.includes(kind) ? "failed" : "warning");

/** @param {string} kind @param {string} subject */
export function pageOf(kind, subject) {
  if (kind === "dead_letters") return href("queue", subject);
  if (kind === "repeats") return href("runs", "", { node: subject });
  if (kind === "disconnected") return href("cluster", "", { tab: "hosts", q: subject });
  if (kind === "workers_faulty") return href("cluster", "", { tab: "hosts", group: subject, state: "faulty" });
  if (subject.includes("/")) return href("job", subject);
  return href("cluster", "", kind === "workers_lost" ? { tab: "hosts", state: "lost" } : {});
}

/** Draw a sentence such as "infra/backup failed". @param {string} kind @param {string} subject */
export function sentence(kind, subject, words = OF_JOBS[kind]) {
  const [noun, rest] = OF_OTHERS[kind] ?? ["", words ?? `has a problem: ${kind.replaceAll("_", " ")}`];
  return [noun && `${noun} `, nameLink(subject, pageOf(kind, subject)), ` ${rest}`];
}
