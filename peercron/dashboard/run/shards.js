// A run that several nodes share: its failures by error line, and each shard with a link to its log.

import { href, param } from "../lib/address.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText } from "../lib/text.js";
import { segments } from "../parts/buttons.js";
import { empty, loaded } from "../parts/states.js";
import { badge, dotted, lookOf, muted, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";
import { section, took } from "./details.js";

/** Return some names, and the number of the others. @param {string[]} nodes @param {number} count */
const named = (nodes, count) =>
  nodes.join(", ") + (count > nodes.length ? ` and ${numberText(count - nodes.length)} more` : "");

const ELEMENT_CHARACTERS = 60;
/** The parts that the page of a flow lists for a step. */
const PARTS_LISTED = 12;

/** Shorten an element in its middle, since paths and URLs differ at their end. @param {string} element */
function elementText(element) {
  const [all, half] = [[...element], ELEMENT_CHARACTERS / 2];
  if (all.length > ELEMENT_CHARACTERS) return [...all.slice(0, half), "…", ...all.slice(-half)].join("");
  return element.trim() ? element : JSON.stringify(element);
}

/** Return whether the shards of a run are parts with elements. @param {Api.RunView} run */
export const hasElements = (run) => run.shards?.[0]?.element !== undefined;

/** @param {Api.ShardView} shard */
const shardLink = ({ id, n, node, element }) =>
  element === undefined
    ? h("a", { class: "name", href: href("run", id) }, h("span", {}, `#${n} `), node)
    : h("a", { class: "name element", href: href("run", id), title: element }, elementText(element));

/** Draw the parts of a step that most need attention. @param {Api.RunView} run @param {Api.ShardSummary} summary */
export function partsSection(run, summary) {
  /** @param {Api.ShardView} part */
  const rank = ({ state }) => (lookOf(state).tone === "bad" ? 0 : state === "running" ? 1 : state === "queued" ? 2 : 3);
  const listed = (run.shards ?? []).toSorted((one, other) => rank(one) - rank(other)).slice(0, PARTS_LISTED);
  const counts = Object.entries(summary.states).map(([state, count]) =>
    h("a", { class: "link", href: href("run", run.id, { state }) }, `${lookOf(state).word} ${numberText(count)}`),
  );
  const items = listed.map((part) =>
    h(
      "li",
      { key: part.id },
      stateIcon(part.state),
      shardLink(part),
      h("span", { class: "small muted" }, part.node),
      part.error
        ? h("code", { class: "below error-line" }, part.error)
        : part.reason && h("span", { class: "below small muted" }, part.reason),
    ),
  );
  return section(
    counted(summary.total, "part"),
    h("p", { class: "part-counts" }, dotted(...counts)),
    h("ul", { class: "items boxed" }, items),
  );
}

/** @param {import("./data.js").RunData} data @param {Api.ShardSummary} summary */
export function shardsPane({ run, shards }, summary) {
  const failures = summary.failures.map(({ state, reason, error, nodes, node_count, example, elements, count }) =>
    h(
      "li",
      {},
      stateIcon(state),
      h(
        "span",
        {},
        dotted(
          elements
            ? h("b", { class: "element" }, named(elements.map(elementText), count))
            : h("b", {}, named(nodes, node_count)),
          muted(reason),
        ),
      ),
      h("a", { class: "link", href: href("run", example) }, "Log"),
      error && h("code", { class: "below error-line" }, error),
    ),
  );
  const leftOut = summary.left_out_reasons.map(({ nodes, count, reason }) =>
    h("p", {}, dotted(named(nodes, count), muted(reason))),
  );
  /** @type {[string, string][]} */
  const states = Object.entries(summary.states).map(([state, count]) => [
    state,
    `${lookOf(state).word} ${numberText(count)}`,
  ]);
  const choose = (/** @type {string} */ state) => live.setParams({ state, after: null });
  const remarks = dotted(
    summary.failures_allowed !== null && `${counted(summary.failures_allowed, "shard")} may fail`,
    run.barrier_opened_at === null && !run.finished_at && "The shards wait for each other",
    Boolean(run.asked?.length) && `Waiting for the answer of ${run.asked?.join(", ")}`,
  );
  const filter = segments("State", [["", `All ${numberText(summary.total)}`], ...states], param("state"), choose);
  return [
    failures.length > 0 && section("Failures", h("ul", { class: "items boxed" }, failures)),
    leftOut.length > 0 && section(`${counted(summary.left_out, "node")} left out`, leftOut),
    section(hasElements(run) ? "Parts" : "Shards", h("div", { class: "row wrap" }, filter, muted(remarks))),
    shards && loaded(shards, (page) => [shardsTable(page.shards), pager(page.next)]),
  ];
}

/** @param {Api.ShardView[]} rows */
function shardsTable(rows) {
  if (!rows.length)
    return empty({ icon: "wait", title: param("state") ? "No shard is in this state" : "No shards yet" });
  /** @param {Api.ShardView} shard */
  const outcome = ({ reason, error, attempt }) => [
    attempt?.disconnected ? ["Moves at ", time(attempt.moves_at), " at the earliest"] : reason,
    error && h("code", { class: "bad tone" }, error),
  ];
  return table({
    label: "Shards",
    class: "flush",
    rows,
    key: ({ id }) => id,
    columns: [
      [rows[0].element === undefined ? "Log" : "Element", shardLink],
      ["State", ({ state, attempt }) => badge(attempt?.disconnected ? "disconnected" : state)],
      ["Outcome", (shard) => (shard.reason || shard.attempt?.disconnected) && h("div", {}, outcome(shard))],
      ["Took", ({ attempt }) => took(attempt?.started_at, attempt?.finished_at), "num"],
    ],
  });
}
