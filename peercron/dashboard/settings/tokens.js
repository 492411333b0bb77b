// Access tokens, and who changed what.

import { part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { newestEvents } from "../lib/event_stream.js";
import { capitalized, quoted } from "../lib/text.js";
import { ask, inform } from "../parts/dialog.js";
import { checkbox, field, input } from "../parts/fields.js";
import { card } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { badge, dotted, muted, time } from "../parts/status.js";
import { table } from "../parts/table.js";
import { copy } from "../parts/transfer.js";
import { settings, smallButton } from "./frame.js";

const SCOPES = {
  read: "read everything",
  run: "run, cancel and pause jobs",
  data: "use locks, queues and state",
  jobs: "define jobs, which can run any command",
  admin: "everything",
};

/** @type {import("../parts/table.js").Column<Api.TokenView>[]} */
const TOKEN_COLUMNS = [
  ["Token", ({ name }) => h("b", {}, name)],
  [
    "Scopes",
    ({ scopes, group, namespace }) =>
      dotted(scopes.join(", "), group && `group ${group}`, namespace && `namespace ${namespace}`),
  ],
  ["Created", ({ created_at }) => time(created_at), "num"],
  [
    "Expires",
    ({ expired, expires_at }) => (expired ? badge("expired") : expires_at ? time(expires_at) : muted("never")),
    "num",
  ],
  ["Actions", ({ name }) => smallButton("Revoke…", "admin", () => revoke(name)), "buttons"],
];

/** @type {import("../parts/table.js").Column<Api.EventView>[]} */
const CHANGE_COLUMNS = [
  ["Time", ({ at }) => time(at), "nowrap"],
  ["Who", ({ by }) => by || muted("–")],
  ["Change", ({ what }) => capitalized(what.replaceAll("_", " "))],
  ["Object", ({ name }) => name || muted("–")],
];

/** @returns {import("../lib/live.js").View<[Api.TokenList, Api.EventView[]]>} */
export function tokensView() {
  return {
    title: "Tokens",
    every: 60000,
    changedBy: ({ kind }) => kind === "token" || kind === "audit",
    load: (signal) => Promise.all([read("/v1/tokens", signal), newestEvents("audit", signal)]),
    draw([{ tokens }, changes]) {
      // The first token is made on the command line: it locks out everybody who lacks it.
      const text = [
        "Anyone who reaches a node can run commands on all nodes. Create the first token with ",
        h("code", {}, "peercron token create NAME --scope admin"),
        ".",
      ];
      const list = table({ label: "Tokens", columns: TOKEN_COLUMNS, rows: tokens, key: ({ name }) => name });
      const audit = table({
        label: "Changes",
        columns: CHANGE_COLUMNS,
        rows: changes.toReversed(),
        key: ({ id }) => `${id}`,
      });
      const unknown = {
        title: "No change is on record",
        text: "Without tokens, the cluster only knows which runs and webhooks made changes.",
      };
      const end = tokens.length > 0 && smallButton("New token…", "admin", create, "");
      return settings(
        "access",
        "token list",
        card(
          { title: "Access tokens", end },
          tokens.length ? list : empty({ icon: "warn", title: "No token is required", text }),
        ),
        card({ title: "Who changed what", note: "the newest first" }, changes.length ? audit : empty(unknown)),
      );
    },
  };
}

/** @param {string} name */
function revoke(name) {
  return ask({
    title: `Revoke the token ${name}?`,
    text: "Programs that use it are refused from then on.",
    typed: name,
    verb: "Revoke",
    danger: true,
    command: `token revoke ${quoted(name)}`,
    submit: () =>
      write(`/v1/tokens/${part(name)}`, undefined, { method: "DELETE" }).then(() => `Revoked the token ${name}`),
  });
}

async function create() {
  const fields = [
    field("Name", input({ name: "name", required: true }), { width: "half" }),
    field("Valid for", input({ name: "expires", placeholder: "90d; empty: for ever" }), { width: "half" }),
  ];
  const boxes = Object.entries(SCOPES).map(([name, meaning]) =>
    checkbox([h("b", {}, name), muted(meaning)], { name, checked: name === "read" }),
  );
  let secret = "";
  const created = await ask({
    title: "New access token",
    content: [h("div", { class: "fields" }, fields), boxes],
    verb: "Create",
    async submit({ name, expires, ...chosen }) {
      secret = (await write("/v1/tokens", { name, scopes: Object.keys(chosen), expires: expires || null })).token;
      return `Created the token ${name}`;
    },
  });
  if (!created) return;
  if (!secret) return inform("The token cannot be shown", "Its response was lost. Revoke it, and create another one.");
  inform(
    `Copy the token ${created.name} now`,
    h("p", { class: "muted" }, "It is not shown again."),
    h("code", {}, secret),
    smallButton("Copy", "read", () => copy(secret), ""),
  );
}
