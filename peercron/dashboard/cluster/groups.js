// The card with the groups of workers. An open group shows a mark for each host.

import { href, param } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText } from "../lib/text.js";
import { segments } from "../parts/buttons.js";
import { card } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { icon, muted, time } from "../parts/status.js";
import { addHostsButton } from "./cluster_actions.js";
import { byLoad, byOutcome, byVersion, hostGrid } from "./host_grid.js";

/** The value of the param `open` that closes all groups. No group can have this name. */
const NONE = "-";
const TITLE = "Worker groups";

/**
 * Return the groups, first those of the rolling run, and then the largest.
 * @param {Api.HostsOverview} hosts
 * @param {Api.RunOnHosts} [rolling]
 */
function inOrder({ groups }, rolling) {
  const rolls = (/** @type {Api.GroupOverview} */ { name }) => Number(Boolean(rolling?.groups.includes(name)));
  return groups.toSorted((one, other) => rolls(other) - rolls(one) || other.total - one.total);
}

/**
 * Return the names of the open groups. At first only the first group is open.
 * @param {Api.HostsOverview} hosts
 * @param {Api.RunOnHosts} [rolling]
 */
export function openGroups(hosts, rolling) {
  if (param("open")) return param("open") === NONE ? [] : param("open").split(",");
  return inOrder(hosts, rolling)
    .slice(0, 1)
    .map(({ name }) => name);
}

/**
 * @param {Api.HostsOverview} hosts
 * @param {Api.RunOnHosts} [rolling]
 * @param {Api.RunHosts} [progress]
 */
export function groupsCard(hosts, rolling, progress) {
  if (!hosts.groups.length) {
    const text = "Workers run jobs on further hosts. They have no vote, and open no port.";
    return card(
      { title: TITLE },
      empty({ icon: "cluster", title: "This cluster has no workers", text }, addHostsButton()),
    );
  }
  /** @type {[string, string][]} */
  const modes = [
    ["load", "Load"],
    ["version", "Version"],
  ];
  if (progress && rolling?.groups.length) modes.unshift(["rolling", "Rolling run"]);
  const [mode] = modes.find(([value]) => value === param("by")) ?? modes[0];
  const open = openGroups(hosts, rolling);
  const rows = inOrder(hosts, rolling).map((group) => {
    const run = mode === "rolling" && rolling?.groups.includes(group.name) ? progress : undefined;
    const workers = open.includes(group.name) && group.workers;
    const marks =
      workers && (run ? byOutcome(workers, run) : mode === "version" ? byVersion(workers) : byLoad(workers));
    return [groupRow(group, open), marks && hostGrid(group.name, marks)];
  });
  const unlisted = hosts.group_count - hosts.groups.length;
  return card(
    {
      title: TITLE,
      note: numberText(hosts.group_count),
      end: segments("Show the hosts by", modes, mode, (by) => live.setParams({ by })),
      foot: unlisted > 0 && `The tab Hosts has the workers of ${counted(unlisted, "smaller group")}.`,
    },
    rows,
  );
}

/** @param {Api.GroupOverview} group @param {string[]} open */
function groupRow({ name, total, online, drained, last_run }, open) {
  const isOpen = open.includes(name);
  const toggled = isOpen ? open.filter((each) => each !== name) : [...open, name];
  const toggle = h(
    "button",
    { class: "row", "aria-expanded": isOpen, onclick: () => live.setParams({ open: toggled.join(",") || NONE }) },
    icon(isOpen ? "down" : "right"),
    h("span", { class: "row wrap" }, h("b", {}, name), muted(counted(total, "host"))),
  );
  /** @param {number} count @param {string} state */
  const linkTo = (count, state) =>
    h("a", { href: href("cluster", "", { tab: "hosts", group: name, state }) }, `${numberText(count)} ${state}`);
  const presence = online < total ? h("span", { class: "warn tone" }, linkTo(total - online, "offline")) : "all online";
  const lastRun = last_run
    ? h("a", { href: href("run", last_run.id), title: last_run.job }, "last run ", time(last_run.at))
    : "no run yet";
  const cells = [
    h("td", {}, toggle),
    h("td", { class: "muted" }, presence, drained > 0 && [", ", linkTo(drained, "drained")]),
    h("td", { class: "num muted" }, lastRun),
  ];
  return h(
    "table",
    { class: "table groups", role: "presentation", key: name },
    h("tbody", {}, h("tr", { "data-row": true }, cells)),
  );
}
