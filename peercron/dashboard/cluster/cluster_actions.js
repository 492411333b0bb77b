// What can be done to the whole cluster: add hosts, transfer the leadership, and pause or resume all schedules.

import { durationOf, endAndNoteFields, endOf } from "../actions/end_and_note.js";
import { send, write } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { quoted } from "../lib/text.js";
import { button, segments } from "../parts/buttons.js";
import { ask, inform } from "../parts/dialog.js";
import { field, input, select, withValue } from "../parts/fields.js";
import { time } from "../parts/status.js";
import { copy } from "../parts/transfer.js";

/** @typedef {[text: string, command: string][]} Steps */

/** A worker learns the other voters from the first that answers. */
const ADDRESSES_MAX = 3;

export const addHostsButton = () => button({ label: "Add hosts…", scope: "admin", icon: "plus", onclick: addHosts });

function addHosts() {
  const chosen = { kind: "workers", workers: "web", member: "", hasPin: false };
  const content = h("div", { class: "stack" });
  /** @param {Partial<typeof chosen>} changes */
  const show = (changes) => {
    const { kind, workers, member, hasPin } = Object.assign(chosen, changes);
    const [label, value, placeholder] =
      kind === "workers" ? ["Group", workers, "web"] : ["Address", member, "HOST:PORT"];
    const name = quoted(value.trim() || placeholder);
    const steps = kind === "workers" ? workerSteps(name, hasPin) : memberSteps(name);
    draw(
      content,
      h(
        "div",
        {},
        segments(
          "Kind of host",
          [
            ["workers", "Workers"],
            ["member", "A member"],
          ],
          kind,
          (kind) => show({ kind }),
        ),
      ),
      h("p", { class: "muted" }, kind === "workers" ? ABOUT_WORKERS : ABOUT_MEMBERS),
      field(label, input({ value, placeholder, oninput: withValue((text) => show({ [kind]: text })) })),
      steps.map(drawStep),
    );
  };
  show({});
  inform("Add hosts", content);
  if (location.protocol !== "https:") return;
  // Only a node with --tls auto has this route. Its tokens carry the pin of its authority.
  send("/v1/authority").then(
    () => show({ hasPin: true }),
    () => null,
  );
}

const ABOUT_WORKERS =
  "Workers run the jobs that name their group, and have no vote. The cluster needs a secret and access tokens, and TLS beyond loopback.";
const ABOUT_MEMBERS =
  "A member votes, holds the log and runs jobs. Three or five members let the cluster survive failures.";

/** @param {string} group @param {boolean} hasPin @returns {Steps} */
function workerSteps(group, hasPin) {
  const voters = live.status?.members.filter(({ role, http }) => role === "voter" && http) ?? [];
  const urls = voters.slice(0, ADDRESSES_MAX).map(({ http }) => `${location.protocol}//${http}`);
  const authority = location.protocol === "https:" && !hasPin ? " --cacert ca.pem" : "";
  return [
    [
      "1. Create a token for the group",
      `token create ${group}-hosts --scope worker --group ${group} --expires 7d --out ${group}.token`,
    ],
    [
      "2. Copy it to each host, and start a worker",
      `worker --addr ${quoted(urls.join(","))}${authority} --token-file ${group}.token`,
    ],
    ["3. Name the group in a job", `job add hello --workers ${group} --mode parallel --shell hostname`],
  ];
}

/** @param {string} address @returns {Steps} */
const memberSteps = (address) => [
  ["Invite the node. This prints the command that starts it.", `member add ${address}`],
];

/** @param {Steps[number]} step */
function drawStep([text, command]) {
  const line = `peercron ${command}`;
  const copying = { label: "Copy the command", icon: "copy", class: "square quiet small", onclick: () => copy(line) };
  const box = h(
    "p",
    { class: "row command-box" },
    h("code", { class: "grow" }, line),
    button({ scope: "read", ...copying }),
  );
  return h("div", { class: "gauge" }, h("b", {}, text), box);
}

const followers = () =>
  live.status?.members.filter(({ role, state }) => role === "voter" && state === "follower") ?? [];

/** @returns {import("../parts/menu.js").Item[]} */
export const clusterActions = () => [
  followers().length > 0 && { label: "Transfer leadership…", scope: "admin", onclick: () => transferLeadership() },
  live.status?.paused
    ? { label: "Resume all schedules…", scope: "admin", onclick: resumeAll }
    : { label: "Pause all schedules…", scope: "admin", onclick: pauseAll },
];

/** @param {string} [name] the new leader, unless the user chooses it in the dialog */
export function transferLeadership(name) {
  /** @type {[string, string][]} */
  const choices = followers().map((member) => [member.name, member.name]);
  return ask({
    title: name ? `Make ${name} the leader?` : "Transfer the leadership?",
    text: `${live.status?.leader} hands it over. Live runs go on, and changes wait for a moment.`,
    content:
      !name && field("New leader", select([["", "Any member that has the whole log"], ...choices], { name: "to" })),
    verb: "Transfer",
    command: ({ to = name }) => `member transfer${to ? ` ${quoted(to)}` : ""}`,
    async submit({ to = name }) {
      /** @type {Api.Leader} */
      const { leader } = await write("/v1/leader:transfer", { to: to || null }, { tries: 1 });
      return leader ? `${leader} is the leader` : "The leadership is handed over";
    },
  });
}

function pauseAll() {
  return ask({
    title: "Pause all schedules?",
    text: "Scheduled slots are skipped. Events, files and one-time jobs wait. Live and queued runs go on.",
    content: endAndNoteFields("When somebody resumes them", false),
    verb: "Pause all",
    danger: true,
    command: (values) => `pause${values.end && ` --for ${durationOf(values)}`}`,
    async submit(values) {
      const end = endOf(values);
      /** @type {Api.Status} */
      const { paused_until } = await write("/v1/cluster:pause", end ? { duration: durationOf(values) } : {});
      return ["All schedules are paused", paused_until && [" until ", time(paused_until)]];
    },
  });
}

function resumeAll() {
  return ask({
    title: "Resume all schedules?",
    text: "Waiting work begins, and schedules go on with their next slot. Jobs paused one by one stay paused.",
    verb: "Resume all",
    command: "resume",
    submit: () => write("/v1/cluster:resume", {}).then(() => "The schedules are resumed"),
  });
}
