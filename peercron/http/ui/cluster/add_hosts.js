// The dialog with the commands that add workers or a member.

import { draw, h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { quoted } from "../lib/text.js";
import { button, segments } from "../parts/buttons.js";
import { inform } from "../parts/dialog.js";
import { field, input, withValue } from "../parts/fields.js";
import { copy } from "../parts/transfer.js";

/** @typedef {[text: string, command: string][]} Steps */

/** A worker learns the other voters from the first that answers. */
const ADDRESSES_MAX = 3;

export const addHostsButton = () => button({ label: "Add hosts…", scope: "admin", icon: "plus", onclick: addHosts });

function addHosts() {
  const chosen = { kind: "workers", workers: "web", member: "" };
  const content = h("div", { class: "stack" });
  /** @param {Partial<typeof chosen>} changes */
  const show = (changes) => {
    const { kind, workers, member } = Object.assign(chosen, changes);
    const [label, value, placeholder] =
      kind === "workers" ? ["Group", workers, "web"] : ["Address", member, "HOST:PORT"];
    const steps = (kind === "workers" ? workerSteps : memberSteps)(quoted(value.trim() || placeholder));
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
}

const ABOUT_WORKERS =
  "Workers run the jobs that name their group, and have no vote. The cluster needs a secret and access tokens, and TLS beyond loopback.";
const ABOUT_MEMBERS =
  "A member votes, holds the log and runs jobs. Three or five members let the cluster survive failures.";

/** @param {string} group @returns {Steps} */
function workerSteps(group) {
  const voters = live.status?.members.filter(({ role, http }) => role === "voter" && http) ?? [];
  const urls = voters.slice(0, ADDRESSES_MAX).map(({ http }) => `${location.protocol}//${http}`);
  const authority = location.protocol === "https:" ? " --cacert ca.pem" : "";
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
