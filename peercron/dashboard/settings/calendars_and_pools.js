// Calendars, which name days, and pools, which limit the concurrent runs of several jobs.

import { Problem, part, read, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { ownNamespaces, somewhere, toChangeNamed } from "../lib/rights.js";
import { numberText } from "../lib/text.js";
import { ask } from "../parts/dialog.js";
import { field, input, textarea } from "../parts/fields.js";
import { card } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { muted } from "../parts/status.js";
import { table } from "../parts/table.js";
import { CREATE, deleteNamed, REPLACE, settings, smallButton } from "./frame.js";

const DAYS_SHOWN = 12;

/** @type {import("../parts/table.js").Column<Api.Calendar>[]} */
const CALENDAR_COLUMNS = [
  ["Calendar", ({ name }) => h("b", {}, name)],
  [
    "Days",
    ({ days }) => [
      days.slice(0, DAYS_SHOWN).join(", "),
      days.length > DAYS_SHOWN && muted(` and ${numberText(days.length - DAYS_SHOWN)} more`),
    ],
  ],
  [
    "Actions",
    (calendar) => [
      smallButton("Edit…", toChangeNamed(calendar.name), () => editCalendar(calendar)),
      smallButton("Delete…", toChangeNamed(calendar.name), () =>
        deleteNamed("calendar", calendar.name, "Its days cannot be brought back."),
      ),
    ],
    "buttons",
  ],
];

/** @type {import("../parts/table.js").Column<Api.Pool>[]} */
const POOL_COLUMNS = [
  ["Pool", ({ name }) => h("b", {}, name)],
  ["Running", ({ used, size }) => `${numberText(used)} of ${numberText(size)}`, "num"],
  ["Rate", ({ rate }) => rate ?? muted("None"), "num"],
  ["Waiting", ({ waiting, waiting_items = 0 }) => numberText(waiting.length + waiting_items), "num"],
  [
    "Actions",
    (pool) => [
      smallButton("Edit…", toChangeNamed(pool.name), () => editPool(pool)),
      smallButton("Delete…", toChangeNamed(pool.name), () =>
        deleteNamed("pool", pool.name, "Its limit no longer exists."),
      ),
    ],
    "buttons",
  ],
];

/** @returns {import("../lib/live.js").View<Api.CalendarList>} */
export function calendarsView() {
  const none = {
    icon: "jobs",
    title: "There are no calendars",
    text: "A calendar names the days on which jobs run or do not run.",
  };
  return {
    title: "Calendars",
    every: 60000,
    changedBy: ({ kind }) => kind === "calendar",
    load: (signal) => read("/v1/calendars", signal),
    draw({ calendars: rows }) {
      const list = rows.length
        ? table({ label: "Calendars", columns: CALENDAR_COLUMNS, rows, key: ({ name }) => name })
        : empty(none);
      return settings(
        "calendars",
        "calendar list",
        card(
          { title: "Calendars", end: smallButton("New calendar…", somewhere("jobs"), () => editCalendar(), "") },
          list,
        ),
      );
    },
  };
}

/** @returns {import("../lib/live.js").View<Api.PoolList>} */
export function poolsView() {
  const none = {
    icon: "runs",
    title: "There are no pools",
    text: "A pool lets several jobs share a limit on concurrent runs, and a rate.",
  };
  return {
    title: "Pools",
    changedBy: ({ kind }) => kind === "pool",
    load: (signal) => read("/v1/pools", signal),
    draw({ pools: rows }) {
      const list = rows.length
        ? table({ label: "Pools", columns: POOL_COLUMNS, rows, key: ({ name }) => name })
        : empty(none);
      return settings(
        "pools",
        "pool list",
        card({ title: "Pools", end: smallButton("New pool…", somewhere("jobs"), () => editPool(), "") }, list),
      );
    },
  };
}

function nameField() {
  const [own] = ownNamespaces("jobs");
  const hint = own && "It begins with your namespace and a dot.";
  return field("Name", input({ name: "name", required: true, value: own && `${own}.` }), { hint });
}

/** @param {Api.Calendar} [calendar] default: a new one */
function editCalendar(calendar) {
  const before = calendar?.days.join("\n");
  const hint = "One on each line: 2026-12-25, 2026-12-24..2027-01-01, 12-25 or sat";
  return ask({
    title: calendar ? `Edit the calendar ${calendar.name}` : "New calendar",
    content: [
      !calendar && nameField(),
      field("Days", textarea({ class: "mono", name: "days", value: before }), { hint }),
    ],
    verb: "Save",
    async submit({ name = calendar?.name ?? "", days }) {
      const path = `/v1/calendars/${part(name)}`;
      // A calendar has no revision for If-Match.
      if (calendar && (await read(path)).days.join("\n") !== before) {
        throw new Problem(
          412,
          "conflict",
          "somebody has changed this calendar meanwhile. Copy your days, and open it again.",
        );
      }
      await write(path, { days: days.split(/[\s,]+/).filter(Boolean) }, calendar ? REPLACE : CREATE);
      return `Saved the calendar ${name}`;
    },
  });
}

/** @param {Api.Pool} [pool] default: a new one */
function editPool(pool) {
  const size = input({ name: "size", type: "number", min: 0, required: true, value: pool?.size });
  return ask({
    title: pool ? `Edit the pool ${pool.name}` : "New pool",
    content: [
      !pool && nameField(),
      field("Concurrent runs", size, { hint: "With 0, no run of the pool starts." }),
      field("Rate", input({ name: "rate", placeholder: "None", value: pool?.rate }), {
        hint: "Most starts in any period, like 14/s or 100/15m.",
      }),
    ],
    verb: "Save",
    async submit({ name = pool?.name ?? "", size, rate }) {
      // An untouched field is not sent: somebody may have changed it.
      const change = rate.trim() === (pool?.rate ?? "") ? {} : { rate: rate.trim() || "none" };
      const body = change.rate && Number(size) === pool?.size ? change : { size: Number(size), ...change };
      const saved = await write(`/v1/pools/${part(name)}`, body, pool ? REPLACE : CREATE);
      return `The pool ${name} has the size ${saved.size}${saved.rate ? ` and the rate ${saved.rate}` : ""}`;
    },
  });
}
