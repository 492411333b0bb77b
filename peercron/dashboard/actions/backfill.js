// Runs past slots of a job, and cancels such a backfill.

import { href } from "../lib/address.js";
import { part, write } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { counted, names, quoted, short } from "../lib/text.js";
import { DAY, fieldValue, moment, now } from "../lib/time.js";
import { affected, ask } from "../parts/dialog.js";
import { checkbox, field, input } from "../parts/fields.js";
import { notice } from "../parts/layout.js";
import { nameLink } from "../parts/status.js";

/** @param {string} local */
const instant = (local) => new Date(local).toJSON()?.replace(".000", "") ?? "";

/** @param {string} slot */
const slotText = (slot) => moment(slot, { day: true, seconds: Date.parse(slot) % 60000 > 0 });

/**
 * @param {string} slot @param {Api.Backfilled["same_day"]} sameDay
 * @returns {[string, string, string?]}
 */
function previewRow(slot, sameDay) {
  const success = sameDay?.find((each) => each.slot === slot);
  return success
    ? ["warn", slotText(slot), `already succeeded for ${slotText(success.succeeded_slot)}`]
    : ["waiting", slotText(slot)];
}

/**
 * Show the slots of a range, and run them. Needs the scope "run".
 * @param {string} key
 * @param {{from: string, to: string}} [range] default: ask for it
 */
export function backfill(key, range) {
  /** @param {import("../parts/dialog.js").Values} values */
  const bodyOf = ({ from, to, force }) => ({
    ...(range ?? { from: instant(from), to: instant(to) }),
    force: Boolean(force),
  });
  const path = `/v1/jobs/${part(key)}:backfill`;
  /** @param {string} label @param {string} name @param {number} at */
  const timeField = (label, name, at) =>
    field(label, input({ name, type: "datetime-local", value: fieldValue(at) }), { width: "half" });
  return ask({
    title: `Backfill ${short(key)}?`,
    text: "Past slots that have not succeeded run now, with the jobs that follow them.",
    content: !range && [
      h("div", { class: "fields" }, timeField("From", "from", now() - DAY), timeField("To", "to", now())),
      checkbox("Also slots that have succeeded", { name: "force" }),
    ],
    verb: "Backfill",
    command(values) {
      const { from, to, force } = bodyOf(values);
      return `job backfill ${names(key)} --from ${from} --to ${to}${force ? " --force" : ""}`;
    },
    async preview(values) {
      /** @type {Api.Backfilled} */
      const answer = await write(path, { ...bodyOf(values), dry_run: true }, { tries: 3 });
      const { slots, left_out, excluded, same_day, paused } = answer;
      const left = left_out.length
        ? ` ${counted(left_out.length, "slot has", "slots have")} succeeded or still run.`
        : "";
      const summary = h(
        "p",
        { class: "muted" },
        slots.length ? `${counted(slots.length, "slot")} will run.` : "No slot of this range needs to run.",
        left,
        excluded ? ` The job's calendars leave out ${counted(excluded.length, "day")}.` : "",
        paused ? " The backfill waits until the job or the cluster is resumed." : "",
      );
      const warning =
        same_day &&
        notice(
          "warn",
          `${counted(same_day.length, "slot is", "slots are")} on a day that had a success at another time.`,
        );
      const list = slots.length > 0 && affected(slots.map((slot) => previewRow(slot, same_day)));
      return {
        content: [summary, warning, list],
        verb: slots.length ? `Backfill ${counted(slots.length, "slot")}` : undefined,
        refused: !slots.length,
      };
    },
    async submit(values) {
      /** @type {Api.Backfilled} */
      const { runs } = await write(path, bodyOf(values));
      return [`Started ${counted(runs.length, "run")} of `, nameLink(key, href("job", key, { tab: "runs" }))];
    },
  });
}

/** @param {Api.BackfillView} row */
export function cancelBackfill(row) {
  const live = row.slots.filter(({ state }) => ["queued", "running"].includes(state));
  return ask({
    title: `Cancel this backfill of ${short(row.job)}?`,
    text: "Its running slots are stopped, and no further slot starts.",
    content: affected(live.map(({ state, slot }) => [state, slotText(slot)])),
    verb: "Cancel the backfill",
    danger: true,
    command: `backfill cancel ${quoted(row.id)}`,
    submit: () => write(`/v1/backfills/${part(row.id)}:cancel`).then(() => "The backfill is being cancelled"),
  });
}
