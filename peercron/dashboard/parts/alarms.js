// Notices above every view: no connection, no leader, a pause of all schedules, and a refresh that has failed.

import { NO_CONNECTION } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, numberText } from "../lib/text.js";
import { button, linkButton } from "./buttons.js";
import { notice } from "./layout.js";
import { reloadButton } from "./sign_in.js";
import { time, withCode } from "./status.js";

/** States of members that need no attention. */
const WELL = ["leader", "follower", "learner", "invited", "removed"];
const GRAVE_NOTES = ["not_planning", "time_ahead", "diverged", "states_differ"];

/** @param {Api.MemberView} member */
export const isWell = (member) => WELL.includes(member.state ?? "");

/** Return the address of this page on another member. @param {Api.MemberView} member */
export const pageOn = (member) => `${location.protocol}//${member.http}/${location.hash}`;

/** Verdict -> a state for `badge`, its words, and a sentence. @type {Record<string, [string, string, string]>} */
const VERDICTS = {
  healthy: ["ok", "healthy", "The cluster is healthy"],
  attention: ["warn", "needs attention", "The cluster needs attention"],
  degraded: ["warn", "degraded", "The cluster is degraded"],
  no_leader: ["bad", "without a leader", "The cluster has no leader"],
  not_planning: ["bad", "plans no slots", "The cluster plans no slots"],
  unknown: ["warn", "unknown", "The state of the cluster is unknown"],
};

/** The last verdict of the node; null: it has given none yet. @type {string | null} */
let verdict = null;

/** @param {string | undefined} given */
export function noteVerdict(given) {
  verdict = given ?? verdict;
}

/** Return how the cluster is doing. `isUp`: all its hosts are well. `details` is about members and workers. */
export function health() {
  const { status, problem } = live;
  /** @param {string} name @param {string} details */
  function described(name, details) {
    const [state, word, sentence] = VERDICTS[name] ?? VERDICTS.unknown;
    return { state, word, sentence, details, isUp: name === "healthy" || name === "attention" };
  }
  if (!status || problem) return described("unknown", "This page has no connection to its node");
  if (!status.leader) return described("no_leader", "No majority of the members is connected");
  if (status.time_ahead_ms) return described("not_planning", "Its time is ahead of the clocks");
  if (status.planning === false) return described("not_planning", `The leader ${status.leader} cannot plan`);
  const members = status.members.filter(({ state }) => state !== "invited" && state !== "removed");
  const up = `${members.filter(isWell).length} of ${counted(members.length, "member")} ${members.length === 1 ? "is" : "are"} up`;
  const workers = status.workers?.counts;
  const online = workers
    ? ` · ${numberText(workers.online)} of ${counted(workers.total, "worker is", "workers are")} online`
    : "";
  const details = `${up}, ${status.survives || "none"} may fail${online}`;
  // The status is read more often than the verdict.
  const isOutdated = verdict === "no_leader" || verdict === "not_planning";
  return described(status.healthy ? ((isOutdated ? null : verdict) ?? "unknown") : "degraded", details);
}

export function alarms() {
  const { status, problem, viewProblem } = live;
  const tryNow = button({ label: "Try now", scope: "read", onclick: () => live.refresh(), class: "small" });
  // A reader without access is told so in place of the view, unless that has a draft.
  if (live.hasNoAccess && !live.view?.hasDraft?.()) return null;
  if (problem) {
    const age = live.answeredAt > 0 && [" This is the state of ", time(live.answeredAt), "."];
    const effect = [age, " Changes are switched off.", otherNodes()];
    if (problem.code === NO_CONNECTION) return noConnection(effect);
    const cause = problem.status
      ? `${capitalized(problem.message)}.`
      : `${status?.node ?? "The node"} does not answer.`;
    return notice("warn", [h("b", {}, cause), effect], tryNow);
  }
  if (!status) return null;
  const isOld = viewProblem && viewProblem.status !== 404 && live.data !== undefined;
  const until = status.paused_until ? time(status.paused_until) : "somebody resumes them";
  return [
    !status.leader && noLeader(status),
    status.leader && status.members.some((member) => !isWell(member)) && missingMembers(status),
    status.paused &&
      notice("warn", [h("b", {}, "All schedules are paused"), " until ", until, ". Planned runs are skipped."]),
    status.notes.map((note, index) => {
      const code = status.note_codes[index];
      if (["no_leader", "member_unreachable"].includes(code)) return null;
      return notice(GRAVE_NOTES.includes(code) ? "bad" : "warn", withCode(capitalized(note)));
    }),
    isOld && notice("warn", [h("b", {}, "This page is not up to date. "), capitalized(viewProblem.message)], tryNow),
  ];
}

/**
 * Only a page that loads anew lets the user accept a certificate. A new tab does that too, and keeps what the user has typed.
 * @param {import("../lib/dom.js").Child} effect
 */
function noConnection(effect) {
  const hasInput = live.view?.hasDraft?.();
  const cause = h("b", {}, `The browser cannot connect to ${live.status?.node ?? "the node"}.`);
  const advice = hasInput
    ? "accept the certificate in a new tab, so that your changes stay."
    : "reload the page, and accept the certificate.";
  return notice(
    "warn",
    [cause, " The node is down, or has a new certificate. If it runs, ", advice, effect],
    hasInput ? linkButton("New tab", "./", { class: "small", props: { target: "_blank" } }) : reloadButton("small"),
  );
}

/** @param {Api.Status} status */
function noLeader(status) {
  const note = status.notes[status.note_codes.indexOf("no_leader")];
  const effect = " No job starts, except in mode slice, and nothing can be changed until a majority is connected.";
  return notice("bad", [h("b", {}, "No leader."), effect, note && ` ${status.node} reports: ${note}.`, otherNodes()]);
}

/** @param {Api.Status} status */
function missingMembers(status) {
  const missing = status.members.filter((member) => !isWell(member));
  const states = missing.map(({ name, address, state }) => `${name || address} is ${state}`).join(", ");
  return notice("warn", [
    h("b", {}, `${states}.`),
    !status.survives && " If one more member fails, the cluster stops.",
  ]);
}

/** Draw links to this page on the other members. */
function otherNodes() {
  const others = live.status?.members.filter(
    ({ http, name, state }) => http && name !== live.status?.node && state !== "unreachable",
  );
  if (!others?.length) return null;
  const links = others.map((member, index) => [
    index > 0 && ", ",
    h("a", { class: "link", href: pageOn(member), target: "_blank" }, member.name),
  ]);
  return [" Open this page on ", links, "."];
}
