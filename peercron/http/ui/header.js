// The top of every page: the status of the cluster, and its problems.

import { h, quiet } from "./dom.js";
import { away, clockText, counted } from "./format.js";

/** Draw the header: cluster, leader, term, voters. */
export function head(live, actions) {
  const { status, problem } = live;
  if (!status) return [h("strong", { class: "name" }, "peercron"), quiet(problem ? problem.message : "…")];
  const [sign, word] = health(status, problem);
  return [
    h("strong", { class: "name" }, status.cluster),
    h("span", { class: `state ${word}`, id: "health" }, `${sign} ${word}`),
    fact("leader", status.leader || "none"),
    fact("term", status.term),
    fact("voters", `${status.voters}, quorum ${status.quorum}`),
    fact("survives", counted(status.survives, "more failure")),
    fact("this page is from node", status.node),
    h("span", { class: "quiet live" }, live.streaming ? "● live" : "○ polling"),
    ...actions,
  ];
}

function fact(name, value) {
  return h("span", { class: "fact" }, quiet(`${name} `), h("b", {}, String(value)));
}

/** Return the health of the cluster as a symbol and a word. */
export function health(status, problem) {
  if (problem) return ["✕", "unknown"];
  if (!status.leader) return ["✕", "no leader"];
  if (status.healthy && status.workers?.counts.lost) return ["!", "degraded"];
  return status.healthy ? ["✓", "healthy"] : ["!", "degraded"];
}

/** Draw the alarms: no response, no leader, a pause, unhealthy members, and notes of the node. */
export function banner(live) {
  const { status, problem } = live;
  const alarms = [];
  if (problem) {
    const since = live.answeredAt ? h("span", { "aria-live": "off" }, "The data below was loaded ", away(new Date(live.answeredAt).toISOString()), ". ") : "";
    alarms.push(alarm("bad", `${status ? `${status.node}: ` : ""}${problem.message}. The page reconnects by itself.`, [since, others(status)]));
  } else if (status && !status.leader) {
    alarms.push(alarm("bad", "No leader: no job starts, except in mode slice, and nothing can be changed until a majority of the voters is connected.", [missing(status), others(status)]));
  }
  if (!problem && status) {
    if (status.paused) alarms.push(alarm("warn", `All schedules are paused: planned runs are skipped until ${status.paused_until ? clockText(status.paused_until) : "`peercron resume`"}.`));
    const unwell = status.leader ? status.members.filter(({ state }) => !WELL.includes(state)) : [];
    for (const member of unwell) alarms.push(alarm("warn", `${member.name || member.address} is ${member.state}${risk(status)}`));
    const shown = status.leader ? ["member_unreachable"] : ["no_leader"];
    status.notes.forEach((note, n) => shown.includes(status.note_codes[n]) || alarms.push(alarm("warn", note)));
  }
  return alarms;
}

/** States of healthy members. */
export const WELL = ["leader", "follower", "learner", "invited", "removed"];

/** Return what the node knows about the missing leader. */
function missing(status) {
  const n = status.note_codes.indexOf("no_leader");
  return n < 0 ? "" : `Reported by ${status.node}: ${status.notes[n]}. `;
}

function risk(status) {
  return status.survives ? "" : ": if one more voter fails, the cluster stops";
}

function alarm(kind, text, more = []) {
  return h("p", { class: `alarm ${kind}`, key: text }, h("b", {}, kind === "bad" ? "✕ " : "! "), text, " ", more);
}

/** Draw links to this page on the other nodes. */
function others(status) {
  const rows = (status?.members || []).filter((member) => member.http && member.name !== status.node && member.state !== "unreachable");
  if (!rows.length) return [];
  return ["Open this page on ", rows.map((member, n) => [n ? ", " : "", h("a", { href: page(member), target: "_blank", rel: "opener" }, member.name)]), "."];
}

/** Return the address of this page on another member. */
export function page(member) {
  return `${location.protocol}//${member.http}/${location.hash}`;
}
