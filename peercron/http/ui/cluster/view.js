// The view Cluster: its header and its tabs.

import { href, param } from "../lib/address.js";
import { live } from "../lib/live.js";
import { capitalized, numberText } from "../lib/text.js";
import { health } from "../parts/alarms.js";
import { head, tabs } from "../parts/layout.js";
import { copyCommand, menuButton } from "../parts/menu.js";
import { badge, muted } from "../parts/status.js";
import { addHostsButton } from "./add_hosts.js";
import { clusterActions } from "./cluster_actions.js";
import { detailsTab } from "./details.js";
import { eventsTab } from "./events.js";
import { findingsTab } from "./findings.js";
import { hostsTab } from "./hosts.js";
import { overviewTab } from "./overview.js";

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
  /** @type {Record<string, Tab>} */
  const all = { "": overviewTab(), hosts: hostsTab, findings: findingsTab, events: eventsTab, details: detailsTab };
  const current = () => all[Object.hasOwn(all, param("tab")) ? param("tab") || firstTab : firstTab];
  return {
    title: "Cluster",
    get every() {
      return current().every;
    },
    changedBy: (event) => Boolean(current().changedBy?.(event)),
    load: (signal) => current().load(signal),
    draw: (data) => [header(current()), tabLinks(all, current()), current().draw(data)],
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
