// The tab Overview: the groups of workers, a rolling run, and the members.

import { param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { page } from "../parts/layout.js";
import { groupsCard, openGroups } from "./groups.js";
import { membersCard } from "./members.js";
import { rollingRunCard } from "./rolling_run.js";

/**
 * @typedef {object} Overview
 * @property {Api.HostsOverview} hosts
 * @property {Api.RunOnHosts | undefined} rolling the rolling run that is shown
 * @property {Api.RunHosts | Problem | undefined} progress its hosts
 * @property {Api.MemberList | Problem} members
 */

/** The successes of a run on many hosts are no events, so a rolling run is polled. */
const ROLLING_MS = 4000;
const HOST_EVENTS = ["member", "worker", "group", "cluster"];

/** @returns {import("./view.js").Tab<Overview>} */
export function overviewTab() {
  /** The groups whose workers the last request has asked for. */
  let listed = "";
  /** @type {Api.RunOnHosts | undefined} */
  let rolling;
  /** @param {AbortSignal} signal @returns {Promise<Api.HostsOverview>} */
  const readHosts = (signal) => read(`/v1/overview/hosts${query({ workers: listed })}`, signal);
  return {
    title: "Overview",
    command: () => "status",
    get every() {
      return rolling?.state === "running" ? ROLLING_MS : undefined;
    },
    changedBy: ({ kind, name }) => HOST_EVENTS.includes(kind) || name === rolling?.job,
    async load(signal) {
      const [first, members] = await Promise.all([readHosts(signal), orProblem(read("/v1/members", signal))]);
      const shown = first.rolling_runs.find(({ id }) => id === param("run")) ?? first.rolling_runs.at(0);
      const [listedBefore, open] = [listed, openGroups(first, shown).join(",")];
      [rolling, listed] = [shown, open];
      const [hosts, progress] = await Promise.all([
        open === listedBefore ? first : readHosts(signal),
        shown && orProblem(read(`/v1/runs/${part(shown.id)}/hosts`, signal)),
      ]);
      return { hosts, rolling: shown, progress, members };
    },
    draw: drawOverview,
  };
}

/** @param {Overview} overview */
function drawOverview({ hosts, rolling, progress, members }) {
  const groups = groupsCard(hosts, rolling, progress instanceof Problem ? undefined : progress);
  if (!hosts.groups.length && !rolling) return page({ key: "overview" }, membersCard(members), groups);
  const columns = h("div", { class: "columns", key: "columns" }, groups, rollingRunCard(hosts, rolling, progress));
  return page({ key: "overview" }, columns, membersCard(members));
}
