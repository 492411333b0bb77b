// One flow: its graph, the flows around it, and the log of the chosen step.

import { backfill } from "../actions/backfill.js";
import { cancelFlow, dismissFlow, retryFlow, stepName } from "../actions/flows.js";
import { schedule } from "../jobs/row.js";
import { go, href, hrefWith, param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { h, memo } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { toRunFlow } from "../lib/rights.js";
import { briefJson, counted, names, quoted, short } from "../lib/text.js";
import { duration, MINUTE, now, roughDuration, SECOND, toMs } from "../lib/time.js";
import { Log } from "../log/log.js";
import { button, segments } from "../parts/buttons.js";
import { measured } from "../parts/charts.js";
import { facts, foot, head, keyHints } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { badge, dotted, lookOf, muted, nameText, stateIcon, time } from "../parts/status.js";
import { chosenAttempt, hasLog } from "../run/data.js";
import { hasElements, partsSection } from "../run/shards.js";
import { graph } from "./graph.js";
import { grid, legend } from "./grid.js";
import { withoutSucceeded } from "./layout.js";
import { stepHref } from "./links.js";
import { outcomeOf, stepCounts } from "./list.js";
import { dragToScroll, revealChosen } from "./scrolling.js";
import { unitOf } from "./slots.js";

/**
 * @typedef {object} FlowData
 * @property {Api.FlowView} flow
 * @property {Api.FlowComparison} comparison
 * @property {Api.StepView[]} steps those that are shown
 * @property {Api.StepView} step the chosen one
 * @property {boolean} isFitted
 * @property {Api.RunView} [run] the run of that step, if the cluster has it
 * @property {Api.JobSummary} [job] the first job, unless it was deleted
 */

/** The heights for a graph. A small window leaves the rest to the grid. */
const [GRAPH_HEIGHT_MIN, GRAPH_SHARE] = [230, 0.34];
/** Steps that a fact of the chosen one links to. */
const LINKS_MAX = 5;
/** In a larger flow, the steps before the chosen one may be out of sight. */
const SMALL_FLOW = 12;

/** @param {Api.StepView} step */
const hasFailed = ({ state }) => lookOf(state).tone === "bad";

/** Return the step that the address names, or else the one that needs attention. @param {Api.FlowView} flow */
function chosenStep({ steps }) {
  return (
    steps.find(({ job }) => job === param("step")) ??
    steps.find(hasFailed) ??
    steps.find(({ state }) => state === "running") ??
    steps.find(({ state }) => !["succeeded", "not_needed"].includes(state)) ??
    steps[0]
  );
}

/**
 * @param {string} id
 * @returns {import("../lib/live.js").View<FlowData>}
 */
export function flowView(id) {
  const log = new Log({ narrow: true });
  const shown = () => /** @type {FlowData | undefined} */ (live.data);
  /** What was shown when the chosen step was last scrolled into sight. After that, the user scrolls. */
  let revealed = "";
  /** @param {"earlier" | "later"} side */
  function openFlow(side) {
    const other = shown()?.comparison[side];
    if (other) go(stepHref(other, shown()?.step.job));
  }
  /** @param {number} by */
  function moveStep(by) {
    const steps = shown()?.steps ?? [];
    const next = steps[steps.findIndex(({ job }) => job === (param("step") || shown()?.step.job)) + by];
    if (next) live.setParams({ step: next.job, attempt: "", line: "", q: "" });
  }
  return {
    title: "Flow",
    changedBy: ({ kind, name }) => kind === "run" && Boolean(shown()?.flow.steps.some(({ job }) => job === name)),
    keys: {
      ...log.keys,
      ArrowLeft: () => openFlow("earlier"),
      ArrowRight: () => openFlow("later"),
      ArrowUp: () => moveStep(-1),
      ArrowDown: () => moveStep(1),
    },
    close: () => log.close(),
    async load(signal) {
      const path = `/v1/flows/${part(id)}`;
      /** @type {[Api.FlowView, Api.FlowComparison]} */
      const [flow, comparison] = await Promise.all([read(path, signal), read(`${path}:compare`, signal)]);
      const step = chosenStep(flow);
      /** @type {[Api.JobSummaries, Api.RunView | Problem | undefined]} */
      const [{ jobs }, found] = await Promise.all([
        read(`/v1/overview/jobs${query({ names: flow.job })}`, signal),
        step.run && (step.attempts || !step.finished_at)
          ? orProblem(read(`/v1/runs/${part(step.run)}`, signal))
          : undefined,
      ]);
      const run = found instanceof Problem ? undefined : found;
      if (run && hasLog(run)) log.show(run.id, chosenAttempt(run));
      this.title = `Flow ${short(flow.job)}`;
      const steps = param("hide") ? withoutSucceeded(flow.steps, step.job) : flow.steps;
      return { flow, comparison, steps, step, run, job: jobs[0], isFitted: Boolean(param("fit")) };
    },
    drawn() {
      const wanted = [shown()?.step.job, param("fit"), param("hide")].join();
      if (wanted === revealed) return;
      revealed = wanted;
      for (const box of document.querySelectorAll(".graph, .slot-grid")) revealChosen(box);
      const link = document.querySelector(".graph:focus-within [aria-current]");
      if (link instanceof SVGElement) link.focus({ preventScroll: true });
    },
    draw(data) {
      const { flow, comparison, run } = data;
      const unit = unitOf(comparison.flows);
      return [
        header(data),
        h(
          "div",
          { class: "split wide flow" },
          h("div", { class: "pane" }, graphSection(data, openFlow), gridSection(data, unit)),
          h(
            "aside",
            { class: "pane", "aria-label": "Step" },
            stepFacts(data),
            run && hasLog(run) && log.draw(),
            run?.shard_summary && hasElements(run) && partsSection(run, run.shard_summary),
          ),
        ),
        foot(
          `flow show ${comparison.later ? quoted(id) : names(flow.job)}`,
          keyHints([
            [["←", "→"], unit],
            [["↑", "↓"], "step"],
          ]),
        ),
      ];
    },
  };
}

/**
 * Draw a chart again only if it can have changed, since that of a large flow has thousands of elements.
 * @param {FlowData} data
 * @param {(width: number) => import("../lib/dom.js").Child} drawAt
 */
function chartOf(data, drawAt) {
  const clock = Math.floor(now() / (data.flow.finished_at ? MINUTE : SECOND));
  return measured("chart", (width) =>
    memo("content", JSON.stringify([data, width, innerHeight, clock, param("hide")]), () =>
      h("div", {}, drawAt(width)),
    ),
  );
}

/** @param {FlowData} data @param {(side: "earlier" | "later") => void} openFlow */
function graphSection(data, openFlow) {
  const { flow, comparison } = data;
  /** @param {string} label @param {"earlier" | "later"} side */
  const turn = (label, side) =>
    button({ label, scope: "read", class: "small", disabled: !comparison[side], onclick: () => openFlow(side) });
  /** @param {string} label @param {string} name of its param @param {string} value */
  function toggle(label, name, value) {
    const onclick = () => live.setParams({ [name]: param(name) ? "" : value });
    return button({
      label,
      scope: "read",
      class: `small ${name}`,
      onclick,
      props: { "aria-pressed": Boolean(param(name)) },
    });
  }
  const canHide = param("hide") || new Set(flow.steps.map(({ state }) => state === "succeeded")).size === 2;
  const room = () => Math.max(GRAPH_HEIGHT_MIN, Math.floor(GRAPH_SHARE * innerHeight));
  const slot = h("h2", {}, time(flow.scheduled_for, { day: true, capital: true }));
  const tools = h(
    "div",
    { class: "row graph-tools" },
    toggle("Fit", "fit", "1"),
    canHide && toggle("Hide succeeded", "hide", "succeeded"),
  );
  const buttons = h("div", { class: "row wrap end" }, tools, turn("Earlier", "earlier"), turn("Later", "later"));
  return h(
    "section",
    { class: "section" },
    h("header", { class: "row" }, slot, muted(stepCounts(flow)), buttons),
    h(
      "div",
      { class: "graph", onpointerdown: dragToScroll },
      chartOf(data, (width) => graph(data, { width, height: room() })),
    ),
  );
}

/** @param {FlowData} data @param {string} unit */
function gridSection(data, unit) {
  const { flows, later } = data.comparison;
  const title = h("h2", {}, `${later ? "" : "Last "}${counted(flows.length, unit)}`);
  return h(
    "section",
    { class: "section grid" },
    h("header", { class: "row" }, title, legend()),
    chartOf(data, (width) => grid(data, width)),
  );
}

/** @param {FlowData} data */
function header({ flow, comparison, step, job }) {
  const isLate = flow.within_ms && (flow.duration_ms ?? 0) > flow.within_ms;
  const about = dotted(
    counted(flow.steps.length, "step"),
    job && schedule(job),
    flow.state === "succeeded" && flow.duration_ms !== null && `took ${roughDuration(flow.duration_ms)}`,
    comparison.usual_ms !== null && `usually ${roughDuration(comparison.usual_ms)}`,
    isLate && `longer than its limit of ${duration(flow.within_ms ?? 0)}`,
  );
  // Without a step, a retry repeats all steps that did not succeed.
  const from = flow.retry.includes(step.job) || !step.attempts ? "" : step.job;
  return head({
    crumbs: [["Flows", href("flows")], [time(flow.scheduled_for, { day: true, capital: true })]],
    title: nameText(flow.job),
    beside: [badge(flow.state, outcomeOf(flow)), muted(about)],
    actions: [
      job && button({ label: "Backfill…", scope: "run", on: flow.job, onclick: () => backfill(flow.job) }),
      !flow.finished_at && button({ label: "Cancel…", ...toRunFlow(flow), onclick: () => cancelFlow(flow) }),
      flow.unrepaired && button({ label: "Dismiss…", ...toRunFlow(flow), onclick: () => dismissFlow(flow) }),
      (flow.finished_at || flow.retry.length > 0) &&
        button({
          label: "Retry from step…",
          ...toRunFlow(flow),
          icon: "retry",
          class: "primary",
          onclick: () => retryFlow(flow.id, flow.finished_at ? from : ""),
        }),
      menuButton("More", [
        { label: `Open the job ${stepName(flow, step.job)}`, scope: "read", onclick: () => go(href("job", step.job)) },
        { label: "All flows of this chain", scope: "read", onclick: () => go(href("flows", "", { job: flow.job })) },
      ]),
    ],
  });
}

/** Return the steps that did not run because of this one. @param {Api.FlowView} flow @param {Api.StepView} step */
function blockedBy({ steps }, step) {
  const blocked = new Set(hasFailed(step) ? [step.job] : []);
  for (const { job, state, after } of steps)
    if (state === "skipped" && after.some((key) => blocked.has(key))) blocked.add(job);
  return [...blocked].slice(1);
}

/** Draw links to the other steps that have failed, the later ones first. @param {Api.FlowView} flow @param {Api.StepView} step */
function otherFailures(flow, step) {
  const place = flow.steps.indexOf(step);
  const failed = [...flow.steps.slice(place + 1), ...flow.steps.slice(0, place)].filter(hasFailed);
  return stepLinks(
    flow,
    failed.map(({ job }) => job),
  );
}

/** @param {Api.FlowView} flow @param {string[]} jobs */
function stepLinks(flow, jobs) {
  const links = jobs
    .slice(0, LINKS_MAX)
    .map((job, index) => [
      index > 0 && ", ",
      h("a", { class: "link", href: stepHref(flow.id, job) }, stepName(flow, job)),
    ]);
  return jobs.length > 0 && [links, jobs.length > LINKS_MAX && ` and ${jobs.length - LINKS_MAX} more`];
}

/** @param {FlowData} data */
function stepFacts({ flow, comparison, step, run }) {
  const attempt = run && chosenAttempt(run);
  const { started_at, finished_at } = attempt ?? step;
  const nodes = attempt?.node ?? step.nodes.join(", ");
  const took = started_at && finished_at && `, for ${duration(toMs(finished_at) - toMs(started_at))}`;
  const [blocked, ...later] = blockedBy(flow, step);
  const same = comparison.steps[step.job]?.same_error;
  /** @type {[string, string][]} */
  const attempts = run?.attempts.map(({ n }) => [`${n}`, n === attempt?.n ? `Attempt ${n}` : `${n}`]) ?? [];
  const choice =
    attempts.length > 1 &&
    segments("Attempt", attempts, `${attempt?.n}`, (n) => go(hrefWith({ attempt: n, line: "" })), "end");
  /** @param {object | null} values */
  const pairs = (values) =>
    Object.entries(values ?? {}).map(([name, value]) => h("div", { class: "mono" }, `${name} = ${briefJson(value)}`));
  return h(
    "section",
    { class: "section" },
    h(
      "header",
      { class: "row" },
      stateIcon(step.state),
      h("h2", {}, h("a", { href: href("job", step.job) }, stepName(flow, step.job))),
      choice,
    ),
    facts([
      ["Ran", started_at && [time(started_at), nodes && ` on ${nodes}`, took]],
      [lookOf(step.state).word, !step.reason_code.startsWith("exit") && step.reason],
      flow.steps.length > SMALL_FLOW && ["After", stepLinks(flow, step.after)],
      [
        "Blocks",
        blocked && `${stepName(flow, blocked)}${later.length ? ` and ${counted(later.length, "later step")}` : ""}`,
      ],
      [hasFailed(step) ? "Also failed" : "Failed steps", otherFailures(flow, step)],
      ["Same error", same && h("a", { href: stepHref(same.id, step.job) }, time(same.scheduled_for))],
      Boolean(step.result) && ["Result", pairs(step.result)],
      Object.keys(flow.params).length > 0 && ["Params", pairs(flow.params)],
      ["Run", step.run && !(run && hasLog(run)) && h("a", { class: "link", href: href("run", step.run) }, "Open")],
    ]),
  );
}
