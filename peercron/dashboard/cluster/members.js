// The card with the members.

import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, sizeText } from "../lib/text.js";
import { DAY, exactMoment, now, roughDuration, toMs } from "../lib/time.js";
import { isWell } from "../parts/alarms.js";
import { button } from "../parts/buttons.js";
import { meter } from "../parts/charts.js";
import { card } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { loaded } from "../parts/states.js";
import { dotted, muted, stateIcon } from "../parts/status.js";
import { table } from "../parts/table.js";
import { drainAction, memberActions } from "./host_actions.js";

/** From this share on, a disk is drawn as a warning. */
const DISK_FULL_SHARE = 0.9;

/** @param {Pick<Api.MemberList, "members"> | import("../lib/api.js").Problem} list has what the status lacks: since when each is up */
export function membersCard(list) {
  return card(
    { title: "Members", note: quorumText() },
    loaded(list, ({ members }) =>
      table({
        label: "Members",
        class: "hosts",
        rows: currentMembers().map((row) => ({ since: members.find(({ id }) => id === row.id)?.since, ...row })),
        key: memberKey,
        columns: [
          ["Name", memberName],
          ["Address", ({ address }) => address, "muted"],
          ["State", stateText],
          ["Running", runningText, "num"],
          ["Disk", disk],
          ["Version", ({ version }) => version || "–", "muted"],
          ["Actions", actions, "tight buttons"],
        ],
      }),
    ),
  );
}

/** Return the members of the newest status, by their names. */
export const currentMembers = () =>
  (live.status?.members ?? []).toSorted((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));

/** @param {Api.MemberView} member */
export const memberKey = ({ id, address }) => id ?? address;

function quorumText() {
  const { voters = 0, quorum = 0 } = live.status ?? {};
  if (voters === quorum)
    return voters === 1 ? "nothing takes over if it fails" : "the schedule stops if one voter fails";
  return `any ${quorum} of the ${voters} ${voters < currentMembers().length ? "voters " : ""}keep the schedule running`;
}

/** @param {Api.MemberView} member */
function lookOfMember(member) {
  if (member.state === "invited") return "waiting";
  if (member.state === "removed") return "idle";
  if (member.diverged) return "bad";
  if (!isWell(member)) return "warn";
  return member.drained ? "drained" : "ok";
}

/** @param {Api.MemberView} member */
export function memberName(member) {
  const { name, address, state, role } = member;
  const tags = [state === "leader" && "leader", role !== "voter" && role].filter(Boolean);
  return h(
    "span",
    { class: "row" },
    stateIcon(lookOfMember(member), ""),
    h("b", {}, name || address),
    tags.map((tag) => h("span", { class: "tag" }, tag)),
  );
}

/** @param {Api.MemberView} member */
export function stateText(member) {
  const { state = "unknown", since, silent_ms, drained, stopping, suspect, diverged, session_open } = member;
  const isUp = ["leader", "follower", "learner"].includes(state) && since && session_open;
  const main = isUp
    ? h("span", { title: `Since ${exactMoment(since)}` }, `Up ${age(now() - toMs(since))}`)
    : `${capitalized(state)}${silent_ms ? ` for ${roughDuration(silent_ms)}` : ""}`;
  return dotted(
    main,
    diverged && "has a different state",
    drained && "drained",
    stopping && "stopping",
    suspect && state !== "unreachable" && "suspect",
  );
}

/** @param {number} ms */
const age = (ms) => (ms < 2 * DAY ? roughDuration(ms) : counted(Math.floor(ms / DAY), "day"));

/** @param {{running?: number, disconnected?: number}} host */
export const runningText = ({ running, disconnected }) =>
  `${running ?? "–"}${disconnected ? ` (${disconnected} disconnected)` : ""}`;

/** @param {Api.MemberView} member */
function disk({ disk_used_bytes: used = 0, disk_free_bytes: free = 0 }) {
  if (used + free === 0) return muted("–");
  const share = used / (used + free);
  const [isFull, label] = [share >= DISK_FULL_SHARE, `${sizeText(free)} of ${sizeText(used + free)} are free`];
  return h(
    "span",
    { class: "row", title: label },
    meter(share, { tone: isFull ? "warn" : "idle", label, width: 80 }),
    h("span", { class: `num ${isFull ? "warn tone" : "muted"}` }, `${Math.ceil(share * 100)} %`),
    isFull && stateIcon("warn", "Nearly full"),
  );
}

/** A healthy member needs only its drain. The tab Details has all actions of each. @param {Api.MemberView} member */
function actions(member) {
  if (["leader", "follower", "learner"].includes(member.state ?? "") && !member.disconnected)
    return button({ ...drainAction("member", member), class: "quiet small" });
  return memberMenu(member);
}

/** @param {Api.MemberView} member */
export const memberMenu = (member) =>
  menuButton(`Actions for ${member.name || member.address}`, memberActions(member), { class: "square quiet small" });
