// The fields of a pause and of a silence: until when, and why.

import { Problem } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { quoted } from "../lib/text.js";
import { fieldValue, HOUR, now, SECOND } from "../lib/time.js";
import { field, input, select, withValue } from "../parts/fields.js";

/** @typedef {import("../parts/dialog.js").Values} Values */

/** @type {[string, string][]} */
const ENDS = [
  ["1h", "In 1 hour"],
  ["4h", "In 4 hours"],
  ["8h", "In 8 hours"],
  ["24h", "In 1 day"],
  ["168h", "In 7 days"],
  ["time", "At a chosen time"],
];

/** @param {string} [endless] the label of the choice without an end, which is then the default */
export function endAndNoteFields(endless, hasNote = true) {
  const chosenTime = field("Time", input({ name: "time", type: "datetime-local", value: fieldValue(now() + HOUR) }));
  chosenTime.hidden = true;
  const oninput = withValue((end) => {
    chosenTime.hidden = end !== "time";
  });
  return h(
    "div",
    { class: "fields" },
    field("Ends", select(endless ? [["", endless], ...ENDS] : ENDS, { name: "end", oninput })),
    chosenTime,
    hasNote && field("Note", input({ name: "why", placeholder: "Tells others why" })),
  );
}

/** Return the chosen end in milliseconds since 1970, or null for none. @param {Values} values */
export function endOf({ end, time }) {
  if (end !== "time") return end ? now() + Number.parseInt(end, 10) * HOUR : null;
  const at = new Date(time).getTime();
  if (!(at > now())) throw new Problem(400, "invalid", "the end must be in the future. Choose a later time");
  return at;
}

/** Return the time until the chosen end, such as "4h", or "" for none. @param {Values} values */
export function durationOf({ end, time }) {
  return end === "time" ? `${Math.max(1, Math.ceil((new Date(time).getTime() - now()) / SECOND)) || 1}s` : end;
}

/** Return the flags of the command line for these values. @param {Values} values */
export function flagsOf(values) {
  const [length, why] = [durationOf(values), values.why.trim()];
  return `${length && ` --for ${length}`}${why && ` --why ${quoted(why)}`}`;
}
