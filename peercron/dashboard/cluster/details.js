// The tab Details: the consensus, and what each member knows.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText } from "../lib/text.js";
import { pageOn } from "../parts/alarms.js";
import { card, facts, foot, page } from "../parts/layout.js";
import { muted } from "../parts/status.js";
import { table } from "../parts/table.js";
import { currentMembers, memberKey, memberMenu, memberName, runningText, stateText } from "./members.js";

const COMMAND = "member list -o wide";

/** The status has all of it. @type {import("./view.js").Tab<null>} */
export const detailsTab = {
  title: "Details",
  command: () => COMMAND,
  load: async () => null,
  draw: () => [page({ key: "details" }, live.status && [factCards(live.status), membersCard()]), foot(COMMAND)],
};

/** @param {Api.Status} status */
function factCards(status) {
  const consensus = facts([
    ["Cluster", status.cluster],
    ["Leader", status.leader ?? "none"],
    ["Term", numberText(status.term)],
    ["Voters", `${status.voters}, quorum ${status.quorum}`],
    ["Survives", counted(status.survives, "more failure")],
  ]);
  const node = facts([
    ["Runs as", status.runs_as],
    ["State index", numberText(status.index)],
    ["Feature level", status.level],
    ["Time zone data", status.tzdata],
    ["Updates of this page", live.stream.isConnected ? "live" : "by polling"],
    ["Halted", status.halted],
  ]);
  return h(
    "div",
    { class: "columns halves" },
    card({ title: "Consensus" }, h("div", { class: "body" }, consensus)),
    card({ title: `This page is from ${status.node}` }, h("div", { class: "body" }, node)),
  );
}

/** @param {number | null | undefined} value @param {(value: number) => string} text */
const known = (value, text = numberText) => (typeof value === "number" ? text(value) : "–");

function membersCard() {
  const members = currentMembers();
  return card(
    { title: "Members" },
    table({
      label: "Members in detail",
      class: "hosts",
      rows: members,
      key: memberKey,
      columns: [
        ["Name", memberName],
        ["Dashboard", dashboardLink],
        members.some(({ dc }) => dc) && ["Data centre", ({ dc }) => dc],
        ["State", stateText],
        ["Behind", ({ behind }) => known(behind), "num"],
        ["Round trip", ({ rtt_ms }) => known(rtt_ms, (ms) => `${ms.toFixed(1)} ms`), "num"],
        ["Clock", ({ clock_ms }) => known(clock_ms, (ms) => `${ms > 0 ? "+" : ""}${ms} ms`), "num"],
        ["Running", runningText, "num"],
        ["Level", ({ level }) => known(level), "num"],
        ["Actions", memberMenu, "tight buttons"],
      ],
    }),
  );
}

/** @param {Api.MemberView} member */
function dashboardLink(member) {
  if (!member.http || member.name === live.status?.node) return muted(member.http ? "this page" : "–");
  return h("a", { class: "link", href: pageOn(member), target: "_blank" }, member.http);
}
