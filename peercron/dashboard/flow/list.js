// The newest flow of each chain of jobs, or all flows in which one job takes part.

import { stepName } from "../actions/flows.js";
import { href, param } from "../lib/address.js";
import { query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { names, short } from "../lib/text.js";
import { duration } from "../lib/time.js";
import { linkButton } from "../parts/buttons.js";
import { foot, head, page } from "../parts/layout.js";
import { empty } from "../parts/states.js";
import { lookOf, muted, nameLink, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";

const ROWS = 50;

/** Return "Failed at fx-rates" or "Running". @param {Api.FlowView} flow */
export function outcomeOf(flow) {
  const failed = flow.state === "failed" && flow.steps.find(({ state }) => lookOf(state).tone === "bad");
  return `${lookOf(flow.state).word}${failed ? ` at ${stepName(flow, failed.job)}` : ""}`;
}

/** Return "3 succeeded, 1 failed, 4 skipped". @param {Api.FlowView} flow */
export function stepCounts({ steps }) {
  const byState = [...Map.groupBy(steps, ({ state }) => state)];
  return byState.map(([state, { length }]) => `${length} ${state.replace("_", " ")}`).join(", ");
}

/** @type {import("../parts/table.js").Column<Api.FlowView>[]} */
const COLUMNS = [
  ["Flow", ({ id, job, state }) => h("span", { class: "row" }, stateIcon(state), nameLink(job, href("flow", id)))],
  ["Outcome", outcomeOf],
  ["Steps", stepCounts, "muted"],
  ["Slot", ({ scheduled_for }) => time(scheduled_for), "num"],
  ["Took", ({ duration_ms }) => (duration_ms === null ? muted("–") : duration(duration_ms)), "num"],
];

/** @returns {import("../lib/live.js").View<Api.FlowList>} */
export function flowsView() {
  return {
    title: "Flows",
    spacing: 3000,
    changedBy: ({ flow }) => Boolean(flow),
    load: (signal) =>
      read(
        `/v1/flows${query({ job: param("job"), newest: !param("job"), limit: ROWS, after: param("after") })}`,
        signal,
      ),
    draw({ flows, next }) {
      const job = param("job");
      const text = "A flow begins with each run of a job that other jobs name in their key after.";
      const none = empty(
        { icon: "flows", title: "There are no flows yet", text },
        linkButton("See the jobs", href("jobs")),
      );
      const list = table({ label: "Flows", columns: COLUMNS, rows: flows, key: ({ id }) => id, class: "flush" });
      return [
        head({ title: "Flows", beside: muted(job ? `with ${short(job)}` : "the newest of each chain") }),
        page({ class: "flush" }, flows.length ? list : none, pager(next)),
        foot(`flow list${job && ` --job ${names(job)}`}`),
      ];
    },
  };
}
