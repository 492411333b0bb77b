// The channels through which alerts are sent.

import { Problem, part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { has } from "../lib/rights.js";
import { counted } from "../lib/text.js";
import { ask } from "../parts/dialog.js";
import { field, input, select } from "../parts/fields.js";
import { card } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { dotted, muted, stateIcon, time } from "../parts/status.js";
import { table } from "../parts/table.js";
import { act, toast } from "../parts/toasts.js";
import { CREATE, deleteNamed, settings, smallButton } from "./frame.js";

/** @type {Api.ChannelKind[]} */
const KINDS = [
  "mail",
  "slack",
  "teams",
  "discord",
  "dingtalk",
  "feishu",
  "wecom",
  "ntfy",
  "pagerduty",
  "webhook",
  "command",
];
const TEST_MS = 150000;
const OF_CLUSTER = "the alerts of the cluster, and of jobs that have no channel of their own or of their team";

/** @returns {import("../lib/live.js").View<[Api.ChannelList, Api.AlertList]>} */
export function channelsView() {
  return {
    title: "Channels",
    load: (signal) => Promise.all([read("/v1/channels", signal), read("/v1/alerts", signal)]),
    draw([{ channels }, { cluster }]) {
      const list = table({ label: "Channels", columns: columns(cluster), rows: channels, key: ({ name }) => name });
      const none = empty({
        icon: "mute",
        title: "Nobody gets alerts",
        text: `${has("admin") ? "Create" : "Ask an administrator for"} a channel.`,
      });
      const end = smallButton("New channel…", "admin", create, "");
      const foot =
        has("admin") &&
        !cluster.length &&
        h(
          "span",
          {},
          `The cluster has no channel. To choose one for ${OF_CLUSTER}: `,
          h("code", {}, "peercron alert route cluster NAME"),
        );
      return settings(
        "settings",
        "channel list",
        card({ title: "Channels", note: "for alerts", end, foot }, channels.length ? list : none),
      );
    },
  };
}

/**
 * @param {string[]} ofCluster the channels of `alert route cluster`
 * @returns {import("../parts/table.js").Column<Api.ChannelView>[]}
 */
function columns(ofCluster) {
  return [
    [
      "Channel",
      ({ name, failing_since, sent_at }) =>
        h(
          "span",
          { class: "row" },
          stateIcon(failing_since ? "failing" : sent_at ? "ok" : "new"),
          h("b", {}, name),
          ofCluster.includes(name) && h("span", { class: "tag", title: `Gets ${OF_CLUSTER}` }, "cluster"),
        ),
    ],
    ["Kind", ({ kind }) => kind, "nowrap"],
    ["To", ({ target, file }) => (target ? h("code", {}, target) : muted(file ? `secret in ${file}` : "–"))],
    ["Last sent", delivery],
    [
      "Actions",
      ({ name }) => [
        smallButton("Test", "admin", () => test(name)),
        smallButton("Delete…", "admin", () => deleteNamed("channel", name, "No alert is sent through it any more.")),
      ],
      "buttons",
    ],
  ];
}

/** @param {Api.ChannelView} channel */
function delivery({ sent_at, waiting, dropped, failing_since, error }) {
  const counts = dotted(
    sent_at ? time(sent_at) : muted("never"),
    waiting && `${counted(waiting, "message")} waiting`,
    dropped && `${dropped} dropped`,
  );
  return h(
    "div",
    {},
    counts,
    failing_since && h("code", { class: "bad tone" }, "Fails since ", time(failing_since), `: ${error}`),
  );
}

/** @param {string} name */
function test(name) {
  toast(`A test message is on its way to ${name}`);
  return act(async () => {
    /** @type {Api.ChannelTested} */
    const { sent, node, answer } = await write(`/v1/channels/${part(name)}:test`, undefined, {
      tries: 1,
      timeout: TEST_MS,
    });
    if (!sent) throw new Problem(502, "error", `not sent by ${node}: ${answer}`);
    return `Sent by ${node}: ${answer}`;
  });
}

function create() {
  const fields = [
    field("Name", input({ name: "name", required: true, placeholder: "ops" }), { width: "half" }),
    field(
      "Kind",
      select(
        KINDS.map((kind) => [kind, kind]),
        { name: "kind" },
      ),
      { width: "half" },
    ),
    field("To", input({ name: "target", placeholder: "Mail addresses, a URL or a command" })),
    field("File with the secret", input({ name: "file" }), {
      hint: "For a secret URL or key. Each node needs this file.",
    }),
    field("File with the signing secret or token", input({ name: "token" }), {
      hint: "Only if a robot of DingTalk or Feishu checks signatures, or ntfy needs an access token.",
    }),
  ];
  return ask({
    title: "New channel",
    content: h("div", { class: "fields" }, fields),
    verb: "Create",
    async submit({ name, token, ...rest }) {
      const body = token ? { ...rest, token: { file: token } } : rest;
      await write(`/v1/channels/${part(name)}`, body, CREATE);
      return [`Created the channel ${name} `, h("button", { class: "link", onclick: () => test(name) }, "Test it")];
    },
  });
}
