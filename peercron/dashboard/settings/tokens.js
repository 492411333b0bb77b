// Access tokens, and who changed what.

import { token } from "../lib/access_token.js";
import { param } from "../lib/address.js";
import { part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { has } from "../lib/rights.js";
import { quoted } from "../lib/text.js";
import { ask, inform } from "../parts/dialog.js";
import { checkbox, field, input } from "../parts/fields.js";
import { card } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { badge, dotted, muted, time } from "../parts/status.js";
import { table } from "../parts/table.js";
import { copy } from "../parts/transfer.js";
import { auditCard, auditCommand, loadAuditLog } from "./audit_log.js";
import { settings, smallButton } from "./frame.js";

const SCOPES = {
  metrics: "get /metrics alone, for Prometheus",
  read: "read jobs, runs, output and data",
  run: "run, cancel, pause and silence jobs",
  data: "use locks, queues and state",
  jobs: "define jobs, which can run any command",
  admin: "everything",
};

/** @type {import("../parts/table.js").Column<Api.TokenView>[]} */
const TOKEN_COLUMNS = [
  ["Token", ({ name, user }) => (user ? dotted(h("b", {}, user), muted("personal")) : h("b", {}, name))],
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

/** @returns {import("../lib/live.js").View<[Api.TokenList | false, import("./audit_log.js").AuditLog]>} */
export function tokensView() {
  return {
    title: "Tokens",
    every: 60000,
    changedBy: ({ kind }) => kind === "token" || kind === "audit",
    async load(signal) {
      await live.knowRights(signal);
      return Promise.all([has("read") && read("/v1/tokens", signal), loadAuditLog(signal)]);
    },
    draw([all, changes]) {
      const tokens = all ? all.tokens : [];
      const isOpen = all && !tokens.length;
      // The first token is made on the command line: it locks out everybody who lacks it.
      const text = [
        "Only a node's own user and root have access, from its host. Create the first token with ",
        h("code", {}, "peercron token create NAME --scope admin"),
        ".",
      ];
      const list = table({ label: "Tokens", columns: TOKEN_COLUMNS, rows: tokens, key: ({ name }) => name });
      const end = tokens.length > 0 && smallButton("New token…", "admin", create, "");
      return settings(
        "access",
        all && !param("by") ? "token list" : auditCommand(),
        !isOpen && ownCard(),
        all && card({ title: "Access tokens", end }, tokens.length ? list : empty({ title: "No access tokens", text })),
        auditCard(changes, isOpen),
      );
    },
  };
}

/** Draw who the reader is and what they may do. A person who has signed in at a proxy can get a token here. */
function ownCard() {
  const { caller, scopes = [], namespace_scopes = {} } = live.status ?? {};
  const isSignedIn = caller?.startsWith("user ") && !token.get();
  const confined = Object.entries(namespace_scopes);
  if (!isSignedIn && !confined.length) return null;
  const rows = [...Object.entries(scopes.length ? { "All namespaces": scopes } : {}), ...confined.sort()];
  const list = table({
    label: "Your scopes",
    rows,
    key: ([name]) => name,
    columns: [
      ["Namespace", ([name]) => h("b", {}, name)],
      ["Scopes", ([, own]) => own.join(", ")],
    ],
  });
  const end = isSignedIn && smallButton("Command-line token…", "read", createOwn, "");
  return card({ title: "Your access", note: caller, end }, list);
}

async function createOwn() {
  let lines = "";
  const created = await ask({
    title: "Create a token for the command line?",
    text: "It has your name and your rights, and lasts 12 hours. If you have one already, that one ends now.",
    verb: "Create",
    async submit() {
      /** @type {Api.PersonalTokenMade} */
      const made = await write("/v1/tokens:personal");
      lines = `export PEERCRON_ADDR=${quoted(made.urls.join())}\nexport PEERCRON_TOKEN=${made.token}`;
      return "Created your token";
    },
  });
  if (created) showOnce("Paste this into your shell", lines);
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
    checkbox(h("span", {}, h("b", {}, name), " ", muted(meaning)), { name }),
  );
  let secret = "";
  const created = await ask({
    title: "New access token",
    content: [
      h("div", { class: "fields" }, fields),
      boxes,
      field("Only in the namespaces", input({ name: "namespaces", placeholder: "shop, billing; empty: in all" })),
    ],
    verb: "Create",
    async submit({ name, expires, namespaces, ...chosen }) {
      const ends = namespaces.match(/[^\s,]+/g)?.map((namespace) => `@${namespace}`) ?? [""];
      const scopes = Object.keys(chosen).flatMap((scope) => ends.map((end) => scope + end));
      secret = (await write("/v1/tokens", { name, scopes, expires: expires || null })).token;
      return `Created the token ${name}`;
    },
  });
  if (!created) return;
  if (!secret) return inform("The token cannot be shown", "Its response was lost. Revoke it, and create another one.");
  showOnce(`Copy the token ${created.name} now`, secret);
}

/** @param {string} title @param {string} secret */
function showOnce(title, secret) {
  inform(
    title,
    h("p", { class: "muted" }, "It is not shown again."),
    secret.split("\n").map((line) => h("code", {}, line)),
    smallButton("Copy", "read", () => copy(secret), ""),
  );
}
