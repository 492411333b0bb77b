// The view of the members, and of what the doctor finds.

import { button, h, number, quiet, section, table, text } from "./dom.js";
import { now, part, read, write } from "./api.js";
import { quoted } from "./format.js";
import { page, WELL } from "./header.js";

/** The time between two reads of the doctor's findings. It is long, because a read takes much work in a large cluster. */
const DOCTOR_MS = 30000;

export function cluster(ui) {
  let [at, findings] = [0, null];
  return {
    line: "doctor",
    title: "Cluster",
    kinds: ["member", "cluster", "worker", "group"],
    load: async (signal) => {
      if (now() > at + DOCTOR_MS) [at, findings] = [now(), (await read("/v1/doctor", signal)).findings];
      return findings;
    },
    draw: () => [section("members", members(ui, ui.live.status), adding), ui.live.status?.workers ? section("workers", groups(ui.live.status.workers)) : null, section("doctor", doctor(findings))],
  };
}

const adding = h("p", {}, quiet("To add a node: "), h("code", {}, "peercron member add HOST:PORT"), quiet(" prints the command that starts it."));

/** Draw the buttons that drain a member, make it the leader, or remove it. */
function actions(ui, row) {
  if (row.state === "invited") return "";
  const path = `/v1/members/${part(row.name)}`;
  const line = (verb) => `peercron member ${verb} ${quoted(row.name)}`;
  const asked = (text, word, send, verb) => ui.ask([h("p", { id: "question" }, text), h("p", {}, h("code", {}, line(verb)))], word, () => ui.attempt(line(verb), send, () => `${row.name}: ${verb} `));
  const off = () => asked(`Is the host of ${row.name} really off? If it is only cut off, its runs will be alive twice, and their locks will have two holders.`, "Confirm down", () => write(`${path}:confirm-down`), "confirm-down");
  const confirmDown = row.disconnected ? [button("Confirm down", line("confirm-down"), off, { class: "danger" }), " "] : "";
  if (row.state === "removed") return confirmDown;
  const drain = () => asked(`Drain ${row.name}? It gets no new runs, and its live runs continue.`, "Drain", () => write(`${path}:drain`), "drain");
  const lead = () => asked(`Make ${row.name} the leader?`, "Transfer", () => write("/v1/leader:transfer", { to: row.name }, { tries: 1 }), "transfer");
  const remove = () => asked(`Remove ${row.name} from the cluster? It can only come back as a new member.`, "Remove", () => write(path, undefined, { method: "DELETE", tries: 1 }), "remove");
  return [
    confirmDown,
    row.drained ? button("Undrain", line("undrain"), () => ui.attempt(line("undrain"), () => write(`${path}:undrain`), () => `${row.name} gets runs again `)) : button("Drain", line("drain"), drain),
    " ",
    row.role === "voter" && row.state === "follower" ? [button("Make leader", line("transfer"), lead), " "] : "",
    row.state === "leader" ? "" : button("Remove", line("remove"), remove, { class: "danger" }),
  ];
}

function members(ui, status) {
  const columns = [
    ["Node", (row) => (row.http && row.name !== status.node ? h("a", { href: page(row), target: "_blank", rel: "opener" }, row.name) : [row.name || row.address, row.name === status.node ? quiet(" (here)") : ""])],
    text("Datacentre", "dc"),
    text("Role", "role"),
    ["State", (row) => [state(row), row.drained ? " drained" : "", row.stopping ? " stopping" : "", row.suspect && row.state !== "unreachable" ? " suspect" : ""], "last"],
    number("Behind", "behind"),
    ["Round trip", (row) => (typeof row.rtt_ms === "number" ? `${row.rtt_ms.toFixed(1)} ms` : "–"), "number"],
    ["Clock", (row) => (typeof row.clock_ms === "number" ? `${row.clock_ms > 0 ? "+" : ""}${row.clock_ms} ms` : "–"), "number"],
    ["Running", (row) => `${row.running ?? "–"}${row.disconnected ? ` (${row.disconnected} disconnected)` : ""}`, "number"],
    text("Version", "version"),
    ["Actions", (row) => actions(ui, row), "buttons"],
  ];
  return table("Members", columns, status?.members || [], (row) => row.id || row.address, "none");
}

function groups({ groups: rows, counts }) {
  const columns = [text("Group", "name"), ["Online", (row) => `${row.online} of ${row.total}`, "number"], number("Lost", "lost"), number("Stopped", "stopped"), number("Drained", "drained"), number("Running", "running")];
  return table(`Workers: ${counts.online} of ${counts.total} online`, columns, rows, (row) => row.name, "none");
}

const SEVERE = { critical: "✕", warning: "!" };

/** Draw the findings of `peercron doctor`, each with its advice. */
function doctor(findings) {
  const columns = [
    ["Severity", (found) => `${SEVERE[found.severity] || "·"} ${found.severity}`],
    text("Where", "where"),
    ["Finding", (found) => [found.what, h("div", { class: "reason" }, h("code", {}, found.advice))], "last"],
  ];
  return table("Findings of the doctor", columns, findings, (found) => `${found.check} ${found.where} ${found.what}`, "✓ no problems found");
}

const SIGN = { leader: "★", follower: "✓", learner: "↑", up: "·", connected: "·" };

function state(row) {
  const silent = row.silent_ms ? ` ${Math.round(row.silent_ms / 1000)} s` : "";
  return h("span", { class: `state ${WELL.includes(row.state) ? "healthy" : "degraded"}` }, `${SIGN[row.state] || "✕"} ${row.state}${silent}`);
}
