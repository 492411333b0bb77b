// One flow: its graph, the flows around it, and the log of the chosen step.

import { backfill } from "../actions/backfill.js";
import { cancelFlow, retryFlow, stepName } from "../actions/flows.js";
import { schedule } from "../jobs/row.js";
import { go, href, hrefWith, param } from "../lib/address.js";
import { orProblem, Problem, part, query, read } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, names, quoted, short } from "../lib/text.js";
import { duration, roughDuration, toMs } from "../lib/time.js";
import { Log } from "../log/log.js";
import { button, segments } from "../parts/buttons.js";
import { measured } from "../parts/charts.js";
import { facts, foot, head, keyHints } from "../parts/layout.js";
import { menuButton } from "../parts/menu.js";
import { badge, dotted, lookOf, muted, nameText, stateIcon, time } from "../parts/status.js";
import { chosenAttempt, hasLog } from "../run/data.js";
import { graph } from "./graph.js";
import { grid, legend, unitOf } from "./grid.js";
import { outcomeOf, stepCounts } from "./list.js";

/**
 * @typedef {object} FlowData
 * @property {Api.FlowView} flow
 * @property {Api.FlowComparison} comparison
 * @property {Api.StepView} step the chosen one
 * @property {Api.RunView} [run] the run of that step, if the cluster has it
 * @property {Api.JobSummary} [job] the first job, unless it was deleted
 */

/** Return the step that the address names, or else the one that needs attention. @param {Api.FlowView} flow */
function chosenStep({ steps }) {
  /** @param {string} tone */
  const first = (tone) => steps.find(({ state }) => lookOf(state).tone === tone);
  return steps.find(({ job }) => job === param("step")) ?? first("bad") ?? first("live") ?? steps[0];
}

/**
 * @param {string} id
 * @returns {import("../lib/live.js").View<FlowData>}
 */
export function flowView(id) {
  const log = new Log({ narrow: true });
  const shown = () => /** @type {FlowData | undefined} */ (live.data);
  /** @param {"earlier" | "later"} side */
  function openFlow(side) {
    const other = shown()?.comparison[side];
    if (other) go(href("flow", other, { step: shown()?.step.job }));
  }
  /** @param {number} by */
  function moveStep(by) {
    const steps = shown()?.flow.steps ?? [];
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
        step.run && step.attempts ? orProblem(read(`/v1/runs/${part(step.run)}`, signal)) : undefined,
      ]);
      const run = found instanceof Problem ? undefined : found;
      if (run && hasLog(run)) log.show(run.id, chosenAttempt(run));
      this.title = `Flow ${short(flow.job)}`;
      return { flow, comparison, step, run, job: jobs[0] };
    },
    draw(data) {
      const { flow, comparison, step, run } = data;
      const unit = unitOf(comparison.flows);
      /** @param {string} label @param {"earlier" | "later"} side */
      const turn = (label, side) =>
        button({ label, scope: "read", class: "small", disabled: !comparison[side], onclick: () => openFlow(side) });
      const slot = h("h2", {}, time(flow.scheduled_for, { day: true, capital: true }));
      const steps = h(
        "section",
        { class: "section" },
        h(
          "header",
          { class: "row" },
          slot,
          muted(stepCounts(flow)),
          h("span", { class: "end" }),
          turn("Earlier", "earlier"),
          turn("Later", "later"),
        ),
        h(
          "div",
          { class: "graph" },
          measured("graph", (width) => graph(flow, step.job, width)),
        ),
      );
      const others = h(
        "section",
        { class: "section" },
        h(
          "header",
          { class: "row" },
          h("h2", {}, `${comparison.later ? "" : "Last "}${counted(comparison.flows.length, unit)}`),
          legend(),
        ),
        h(
          "div",
          { class: "nights", tabindex: 0, role: "group", "aria-label": "Steps by slot" },
          measured("grid", (width) => grid(data, width)),
        ),
      );
      return [
        header(data),
        h(
          "div",
          { class: "split wide flow" },
          h("div", { class: "pane" }, steps, others),
          h("aside", { class: "pane", "aria-label": "Step" }, stepFacts(data), run && hasLog(run) && log.draw()),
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
      job && button({ label: "Backfill…", scope: "run", onclick: () => backfill(flow.job) }),
      !flow.finished_at && button({ label: "Cancel…", scope: "run", onclick: () => cancelFlow(flow) }),
      (flow.finished_at || flow.retry.length > 0) &&
        button({
          label: "Retry from step…",
          scope: "run",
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
  const blocked = new Set(lookOf(step.state).tone === "bad" ? [step.job] : []);
  for (const { job, state, after } of steps)
    if (state === "skipped" && after.some((key) => blocked.has(key))) blocked.add(job);
  return [...blocked].slice(1);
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
    Object.entries(values ?? {}).map(([name, value]) =>
      h("div", { class: "mono" }, `${name} = ${JSON.stringify(value)}`),
    );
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
      [
        "Blocks",
        blocked && `${stepName(flow, blocked)}${later.length ? ` and ${counted(later.length, "later step")}` : ""}`,
      ],
      ["Same error", same && h("a", { href: href("flow", same.id, { step: step.job }) }, time(same.scheduled_for))],
      Boolean(step.result) && ["Result", pairs(step.result)],
      Object.keys(flow.params).length > 0 && ["Params", pairs(flow.params)],
      ["Run", step.run && !(run && hasLog(run)) && h("a", { class: "link", href: href("run", step.run) }, "Open")],
    ]),
  );
}
