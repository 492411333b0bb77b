// The card with the backfills of a job.

import { cancelBackfill } from "../actions/backfill.js";
import { Problem } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { button } from "../parts/buttons.js";
import { card } from "../parts/layout.js";
import { dotted, lookOf, muted, stateIcon, time } from "../parts/status.js";
import { table } from "../parts/table.js";

export const BACKFILLS_SHOWN = 5;

/**
 * Draw the card, or nothing if the job has no backfill.
 * @param {Api.BackfillList | Problem} result
 * @param {boolean} onlyLive
 */
export function backfillsCard(result, onlyLive) {
  const rows = result instanceof Problem ? [] : result.backfills.filter((row) => !(onlyLive && row.finished_at));
  if (!rows.length) return null;
  /** @param {Api.BackfillView} row */
  const range = ({ state, slots }) =>
    h(
      "span",
      { class: "row" },
      stateIcon(state, ""),
      h("b", {}, time(slots[0].slot), slots.length > 1 && [" to ", time(slots.at(-1)?.slot)]),
    );
  /** @param {Api.BackfillView} row */
  const cancel = (row) =>
    !row.finished_at && button({ label: "Cancel…", scope: "run", on: row.job, onclick: () => cancelBackfill(row) });
  return card(
    { title: "Backfills" },
    table({
      label: "Backfills",
      rows,
      key: (row) => row.id,
      columns: [
        ["Slots", range, "slot"],
        ["Progress", (row) => h("span", {}, dotted(lookOf(row.state).word, muted(counts(row).join(", "))))],
        ["Actions", cancel, "buttons"],
      ],
    }),
  );
}

/** Return how many slots are in each state. @param {Api.BackfillView} row */
function counts({ slots }) {
  const states = slots.map(({ state }) => state);
  return [...new Set(states)].map(
    (state) => `${states.filter((each) => each === state).length} ${lookOf(state).word.toLowerCase()}`,
  );
}
