// The view Cluster: its header, its tabs, and the cards of the overview.

import { href, param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has } from "../lib/rights.js";
import { capitalized, numberText } from "../lib/text.js";
import { health } from "../parts/alarms.js";
import { head, page, tabs } from "../parts/layout.js";
import { copyCommand, menuButton } from "../parts/menu.js";
import { badge, muted } from "../parts/status.js";
import { addHostsButton, clusterActions } from "./cluster_actions.js";
import { detailsTab } from "./details.js";
import { eventsTab } from "./events.js";
import { findingsTab } from "./findings.js";
import { groupsCard, openGroups } from "./groups.js";
import { hostsTab } from "./hosts.js";
import { membersCard } from "./members.js";
import { rollingRunCard } from "./rolling_run.js";

/**
 * @typedef {object} Overview
 * @property {Api.HostsOverview} hosts
 * @property {Api.RunOnHosts | undefined} rolling the rolling run that is shown
 * @property {Api.RunHosts | Problem | undefined} progress its hosts
 * @property {Pick<Api.MemberList, "members"> | Problem} members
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
      const [first, members] = await Promise.all([
        readHosts(signal),
        has("read") ? orProblem(read("/v1/members", signal)) : { members: [] },
      ]);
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

/**
 * @template [Data=any]
 * @typedef {Pick<import("../lib/live.js").View<Data>, "title" | "load" | "draw" | "changedBy" | "every"> & {command: () => string}} Tab
 *   `command` returns the command line that shows the same
 */

export const clusterView = () => viewWithTabs("");
export const eventsView = () => viewWithTabs("events");

/**
 * @param {string} firstTab is shown if the address names none
 * @returns {import("../lib/live.js").View}
 */
function viewWithTabs(firstTab) {
  const overview = overviewTab();
  /** @returns {Record<string, Tab>} */
  const all = () => ({
    "": overview,
    hosts: hostsTab,
    ...(has("read") && { findings: findingsTab }),
    events: eventsTab,
    details: detailsTab,
  });
  const current = () => all()[Object.hasOwn(all(), param("tab")) ? param("tab") || firstTab : firstTab];
  return {
    title: "Cluster",
    get every() {
      return current().every;
    },
    changedBy: (event) => Boolean(current().changedBy?.(event)),
    async load(signal) {
      await live.knowRights(signal);
      const tab = current();
      return { tab, data: await tab.load(signal) };
    },
    draw: ({ tab, data }) => [header(tab), tabLinks(all(), tab), tab.draw(data)],
  };
}

/** @param {Tab} tab */
function header(tab) {
  const { state, word, details } = health();
  return head({
    title: "Cluster",
    beside: [badge(state, capitalized(word)), muted(details)],
    actions: [addHostsButton(), menuButton("More", [...clusterActions(), copyCommand(tab.command())])],
  });
}

/** @param {Record<string, Tab>} all @param {Tab} current */
function tabLinks(all, current) {
  const workers = live.status?.workers?.counts.total;
  return tabs(
    Object.entries(all).map(([name, tab]) => [
      [tab.title, name === "hosts" && workers ? [" ", muted(numberText(workers))] : null],
      href("cluster", "", { tab: name }),
      tab === current,
    ]),
  );
}
