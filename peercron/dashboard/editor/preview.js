// The pane beside the form: when the draft would run, what it changes, and what speaks against saving it.

import { h, svg } from "../lib/dom.js";
import { capitalized, counted, numberText, short } from "../lib/text.js";
import { moment, relative, toMs } from "../lib/time.js";
import { chart, mark, measured } from "../parts/charts.js";
import { diff, facts } from "../parts/layout.js";
import { nameLink, stateIcon, time } from "../parts/status.js";
import { copy } from "../parts/transfer.js";
import { valueAt } from "./definitions.js";
import { isOptional } from "./form.js";
import { resolveConflict } from "./saving.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {import("./draft.js").Draft} Draft
 */

const QUARTERS = 96;
const RUNS_SHOWN = 4;

/** @param {Child} title @param {...Child} content */
const section = (title, ...content) => h("section", { class: "section" }, h("h2", {}, title), content);

/** @param {Draft} draft */
export function preview(draft) {
  const planned = draft.problem ? null : draft.planned;
  const { in_words, day, next = [], diff: lines = [] } = planned ?? {};
  const number = draft.base?.job.revision_number;
  return h(
    "aside",
    { class: "pane sunken", key: "preview", "aria-label": "Preview", tabindex: 0 },
    in_words && section(capitalized(in_words), day && slotsOfDay(day)),
    next.length > 0 &&
      section(
        "Next runs",
        facts(next.slice(0, RUNS_SHOWN).map((at) => [relative(at), time(at, { day: true, capital: true })])),
      ),
    draft.base &&
      !draft.theirs &&
      draft.hasChanges &&
      lines.length > 0 &&
      section(`Changes from revision ${number}`, diff(lines)),
    section("Checks", h("ul", { class: "reasons checks", "aria-live": "polite" }, checks(draft))),
  );
}

/** @param {NonNullable<Api.Change["day"]>} day */
function slotsOfDay({ from, to, slots, runs, runs_before, capped }) {
  const length = (toMs(to) - toMs(from)) / QUARTERS;
  const quarters = Map.groupBy(slots, (at) => Math.floor((at - toMs(from)) / length));
  /** @param {number} width */
  function drawAt(width) {
    const bars = Array.from({ length: QUARTERS }, (_, index) => {
      const [first, ...others] = quarters.get(index) ?? [];
      const size = first ? { class: "live", y: 0, height: 18 } : { class: "track", y: 14, height: 4 };
      const bar = svg("rect", { x: (index * width) / QUARTERS, width: (0.6 * width) / QUARTERS, rx: 1, ...size });
      return first ? mark(`${moment(first)}${others.length ? ` and ${others.length} more` : ""}`, null, bar) : bar;
    });
    const labels = ["00:00", "06:00", "12:00", "18:00", "24:00"].map((label, index) =>
      svg("text", { x: (index * width) / 4, y: 34, "text-anchor": { 0: "start", 4: "end" }[index] ?? "middle" }, label),
    );
    return chart({ width, height: 44, label: "Slots of the day of the next run" }, bars, labels);
  }
  const before = typeof runs_before === "number" && runs_before !== runs && ` instead of ${numberText(runs_before)}`;
  return [
    measured("day", drawAt),
    h("p", { class: "small muted" }, capped && "At least ", counted(runs, "run"), " a day", before),
  ];
}

/** @param {Draft} draft */
function checks(draft) {
  /** @param {string} state @param {...Child} text */
  const check = (state, ...text) => h("li", {}, stateIcon(state), h("span", { class: "grow" }, text));
  /** @param {string} label @param {() => unknown} onclick */
  const link = (label, onclick) => [" ", h("button", { type: "button", class: "link", onclick }, label)];
  const { problem, planned, base, theirs } = draft;
  const errors = problem?.errors.map(({ path, message }) => {
    const key = path.replace(/^jobs\[0\]\.?/, "");
    // The form may have no field for the key.
    const canRemove = draft.toml === null && isOptional(key) && valueAt(draft.definition, key) !== undefined;
    return [key && `${key}: `, message, canRemove && link(`Remove ${key}`, () => draft.set({ [key]: undefined }))];
  });
  const owner = base?.definition.owner;
  return [
    problem
      ? (errors?.length ? errors : [problem.message]).map((text) => check("bad", text))
      : planned && check("ok", "The definition is valid"),
    draft.repeatedNames.map((name) => check("bad", `${name} stands twice. Remove or rename one.`)),
    !problem && planned?.taken && check("bad", nameLink(planned.job), " exists already. Choose another name."),
    base && !theirs && check("ok", "Nobody else has changed it meanwhile"),
    base &&
      theirs === "deleted" &&
      check(
        "bad",
        `${short(base.job.key)} was deleted or moved meanwhile.`,
        link("Continue as a new job", () => draft.detach()),
      ),
    theirs &&
      theirs !== "deleted" &&
      check(
        "bad",
        h("b", {}, theirs.job.changed_by || "Somebody"),
        " has changed it meanwhile.",
        link("Merge…", () => resolveConflict(draft, theirs)),
      ),
    owner &&
      check(
        "warn",
        h("b", {}, owner),
        " owns this job. Its next apply undoes this edit.",
        link("Copy as TOML", () => copy(draft.toml ?? planned?.toml ?? "")),
      ),
    !problem && planned?.notes?.map((note) => check("warn", capitalized(note))),
  ];
}
