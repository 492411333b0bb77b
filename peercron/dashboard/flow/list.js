// The newest flow of each chain of jobs, all flows, or those in which one job takes part.

import { backfill } from "../actions/backfill.js";
import { cancelFlow, retryFlow, stepName } from "../actions/flows.js";
import { schedule } from "../jobs/row.js";
import { go, href, hrefWith, param } from "../lib/address.js";
import { query, read } from "../lib/api.js";
import { h, svg } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { toRunFlow } from "../lib/rights.js";
import { capitalized, counted, names, quoted, short } from "../lib/text.js";
import { duration, now, roughDuration, toMs } from "../lib/time.js";
import { button, linkButton, segments } from "../parts/buttons.js";
import { foot, head, keyHints, page } from "../parts/layout.js";
import { copyCommand, menuButton } from "../parts/menu.js";
import { empty } from "../parts/states.js";
import { dotted, lookOf, muted, nameLink, stateIcon, time } from "../parts/status.js";
import { pager, table } from "../parts/table.js";

/**
 * @typedef {object} FlowsData
 * @property {Api.FlowList} list
 * @property {Map<string, Api.JobSummary>} jobs the first job of each flow
 */

const ROWS = 50;
/** More names could make an address too long for a proxy. */
const NAMES_PER_REQUEST = 25;
const BAR_WIDTH = 132;
/** The choices of the filter, and the states of flows that each selects. @type {Record<string, string>} */
const STATES = { failed: "failed", running: "queued,running", succeeded: "succeeded" };

/** @param {Api.FlowView} flow */
const failedStep = ({ steps }) => steps.find(({ state }) => lookOf(state).tone === "bad");

/** Return "Failed at fx-rates" or "Running". @param {Api.FlowView} flow */
export function outcomeOf(flow) {
  const failed = flow.state === "failed" && failedStep(flow);
  return `${lookOf(flow.state).word}${failed ? ` at ${stepName(flow, failed.job)}` : ""}`;
}

/** Return "3 succeeded, 1 failed, 4 skipped". @param {Api.FlowView} flow */
export function stepCounts({ steps }) {
  const byState = [...Map.groupBy(steps, ({ state }) => state)];
  return byState.map(([state, { length }]) => `${length} ${state.replace("_", " ")}`).join(", ");
}

const chosenState = () => (Object.hasOwn(STATES, param("state")) ? param("state") : "");
const isNewest = () => !param("job") && !param("all");

/** @returns {import("../lib/live.js").View<FlowsData>} */
export function flowsView() {
  return {
    title: "Flows",
    spacing: 3000,
    changedBy: ({ flow }) => Boolean(flow),
    async load(signal) {
      const filter = { job: param("job"), newest: isNewest(), state: STATES[chosenState()], after: param("after") };
      /** @type {Api.FlowList} */
      const list = await read(`/v1/flows${query({ ...filter, limit: ROWS })}`, signal);
      const keys = list.flows.map((flow) => flow.job);
      return { list, jobs: await summariesOf(keys, signal) };
    },
    draw({ list: { flows, next }, jobs }) {
      const [job, state] = [param("job"), STATES[chosenState()]];
      const rows = table({
        label: "Flows",
        columns: columns(jobs),
        rows: flows,
        key: ({ id }) => id,
        class: "flush flows",
      });
      return [
        head({
          title: "Flows",
          beside: job && muted(`with ${short(job)}`),
          actions: job && linkButton("All chains", hrefWith({ job: "", after: "" })),
        }),
        toolbar(),
        page({ key: param("after"), class: "flush" }, flows.length ? rows : nothing(), pager(next)),
        foot(
          `flow list${job && ` --job ${names(job)}`}${state ? ` --state ${state}` : ""}`,
          keyHints([
            [["j", "k"], "move"],
            [["?"], "all keys"],
          ]),
        ),
      ];
    },
  };
}

/** @param {string[]} keys @param {AbortSignal} signal */
async function summariesOf(keys, signal) {
  const groups = Map.groupBy(new Set(keys), (_, index) => Math.floor(index / NAMES_PER_REQUEST));
  /** @type {Api.JobSummaries[]} */
  const answers = await Promise.all(
    Array.from(groups.values(), (group) => read(`/v1/overview/jobs${query({ names: group.join(",") })}`, signal)),
  );
  return new Map(answers.flatMap(({ jobs }) => jobs).map((job) => [job.key, job]));
}

function toolbar() {
  /** @type {[string, import("../lib/dom.js").Child][]} */
  const states = Object.keys(STATES).map((state) => [state, [stateIcon(state, ""), capitalized(state)]]);
  /** @type {[string, string][]} */
  const ranges = [
    ["", "Newest of each chain"],
    ["1", "All slots"],
  ];
  return h(
    "div",
    { class: "toolbar filters", key: "toolbar" },
    segments("Outcome", [["", "All"], ...states], chosenState(), (state) => live.setParams({ state, after: "" })),
    !param("job") && segments("Slots", ranges, param("all") && "1", (all) => live.setParams({ all, after: "" }), "end"),
  );
}

function nothing() {
  if (chosenState() || param("job")) {
    const onclick = () => live.setParams({ state: "", job: "", after: "" });
    const title = `No ${isNewest() ? "newest " : ""}flow matches the filter`;
    return empty({ icon: "flows", title }, button({ label: "Clear the filter", scope: "read", onclick }));
  }
  const text = "A flow begins with each run of a job that other jobs name in their key after.";
  return empty({ icon: "flows", title: "There are no flows yet", text }, linkButton("See the jobs", href("jobs")));
}

/**
 * @param {FlowsData["jobs"]} jobs
 * @returns {(import("../parts/table.js").Column<Api.FlowView> | false)[]}
 */
function columns(jobs) {
  return [
    ["Flow", (flow) => title(flow, jobs)],
    ["Steps", (flow) => h("div", {}, stepsBar(flow), h("span", { class: "small muted" }, stepCounts(flow)))],
    ["Slot", ({ scheduled_for }) => time(scheduled_for), "num"],
    ["Took", took, "num muted"],
    isNewest() && ["Next", ({ job }) => time(jobs.get(job)?.next), "num"],
    ["Actions", (flow) => actions(flow, jobs.has(flow.job)), "buttons"],
  ];
}

/** @param {Api.FlowView} flow @param {FlowsData["jobs"]} jobs */
function title(flow, jobs) {
  const [first, step] = [jobs.get(flow.job), failedStep(flow)];
  const error = step && (step.error || step.reason);
  const about = dotted(outcomeOf(flow), counted(flow.steps.length, "step"), isNewest() && first && schedule(first));
  return h(
    "div",
    { class: "row grow" },
    stateIcon(flow.state, ""),
    h(
      "div",
      { class: "grow" },
      nameLink(flow.job, href("flow", flow.id)),
      h("p", { class: "small muted" }, about),
      error && h("code", { class: "bad tone" }, error),
    ),
  );
}

/** Draw a bar with a part for each kind of outcome. One step among hundreds is still seen. @param {Api.FlowView} flow */
function stepsBar({ steps }) {
  const [gap, least] = [2, 4];
  const byTone = Map.groupBy(steps, ({ state }) => lookOf(state).tone);
  const free = BAR_WIDTH + gap - byTone.size * (least + gap);
  let x = 0;
  const parts = /** @type {const} */ (["ok", "bad", "warn", "live", "idle"]).map((tone) => {
    const count = byTone.get(tone)?.length;
    if (!count) return null;
    const place = { x, width: least + (free * count) / steps.length };
    x += place.width + gap;
    return svg("rect", { class: tone === "idle" ? "track" : tone, ...place, height: 6, rx: 2 });
  });
  return svg("svg", { class: "spark", width: BAR_WIDTH, height: 9, "aria-hidden": true }, parts);
}

/** @param {Api.FlowView} flow */
function took({ duration_ms, started_at, finished_at }) {
  if (duration_ms !== null) return duration(duration_ms);
  return started_at && !finished_at ? h("span", { class: "live tone" }, roughDuration(now() - toMs(started_at))) : "–";
}

/** @param {Api.FlowView} flow @param {boolean} hasJob false: its first job was deleted */
function actions(flow, hasJob) {
  const props = { "aria-label": `Retry… ${short(flow.job)}` };
  return [
    flow.state === "failed" &&
      flow.retry.length > 0 &&
      button({ label: "Retry…", ...toRunFlow(flow), class: "small", props, onclick: () => retryFlow(flow.id) }),
    menuButton(
      `More for ${short(flow.job)}`,
      [
        !flow.finished_at && { label: "Cancel…", ...toRunFlow(flow), onclick: () => cancelFlow(flow) },
        hasJob && { label: "Backfill…", scope: "run", on: flow.job, onclick: () => backfill(flow.job) },
        hasJob && { label: "Open the first job", scope: "read", onclick: () => go(href("job", flow.job)) },
        { label: "All flows of this chain", scope: "read", onclick: () => go(href("flows", "", { job: flow.job })) },
        copyCommand(`flow show ${quoted(flow.id)}`),
      ],
      { class: "square quiet small" },
    ),
  ];
}
