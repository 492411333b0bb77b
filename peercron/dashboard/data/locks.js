// The locks that are in use, with their holders and waiters.

import { part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { capitalized, names, numberText, short } from "../lib/text.js";
import { button } from "../parts/buttons.js";
import { ask } from "../parts/dialog.js";
import { empty } from "../parts/states.js";
import { badge, muted, nameText, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";
import { EVERY_MS, keyOf, pageQuery, sharedData } from "./frame.js";

const WAITERS_SHOWN = 5;

/** @type {import("../parts/table.js").Column<Api.LockView>[]} */
const COLUMNS = [
  ["Lock", (lock) => h("span", { class: "name" }, nameText(keyOf(lock)))],
  ["Kind", ({ kind, permits }) => (kind === "semaphore" ? `Semaphore of ${permits}` : capitalized(kind ?? "–"))],
  [
    "Held by",
    (lock) =>
      h(
        "div",
        { class: "grow" },
        lock.holders.map((holder) => held(lock, holder)),
        lock.lost.map(lost),
      ),
  ],
  ["Waiting", waiters],
];

/** @returns {import("../lib/live.js").View<Api.LockList>} */
export function locksView() {
  const none = {
    icon: "data",
    title: "No lock is in use",
    text: "A job takes one with its key lock, a command with peercron lock acquire.",
  };
  return {
    title: "Locks",
    every: EVERY_MS,
    changedBy: ({ kind }) => kind === "lock",
    load: (signal) => read(`/v1/locks${pageQuery()}`, signal),
    draw: ({ locks, next }) =>
      sharedData(
        "locks",
        "lock list",
        locks.length
          ? table({ label: "Locks", columns: COLUMNS, rows: locks, key: keyOf, class: "flush" })
          : empty(none),
        pager(next),
      ),
  };
}

/** @param {Api.LockView} lock @param {Api.Holder} holder */
function held(lock, holder) {
  const text = h(
    "span",
    { class: "grow" },
    holder.owner,
    " ",
    muted(holder.shared && "shared, ", `token ${holder.token}, since `, time(holder.since)),
  );
  return h(
    "div",
    { class: "row" },
    text,
    button({
      label: "Release…",
      scope: "data",
      on: lock.namespace,
      class: "small quiet",
      onclick: () => release(lock, holder),
    }),
  );
}

/** @param {Api.LostHolder} holder */
const lost = ({ owner, free_at }) => h("div", {}, badge("lost"), ` ${owner} `, muted("free at ", time(free_at)));

/** @param {Api.LockView} lock */
function waiters({ line, waiting }) {
  const shown = line
    .slice(0, WAITERS_SHOWN)
    .map(({ owner, since }) => h("div", {}, owner, muted(" since ", time(since))));
  return h(
    "div",
    {},
    shown,
    waiting > shown.length && muted(`and ${numberText(waiting - shown.length)} more`),
    !waiting && muted("Nobody"),
  );
}

/** @param {Api.LockView} lock @param {Api.Holder} holder */
function release(lock, { owner, token }) {
  const key = keyOf(lock);
  return ask({
    title: `Release ${short(key)}?`,
    text: `The next waiter gets the lock at once, but ${owner} may still work as if it held the lock.`,
    verb: "Release",
    danger: true,
    command: `lock release ${names(key)} ${token}`,
    submit: () =>
      write(`/v1/locks/${part(lock.namespace)}/${part(lock.name)}:release`, { token }).then(
        () => `Released ${short(key)}`,
      ),
  });
}
