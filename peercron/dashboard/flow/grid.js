// A row for each step: its outcome in the last flows, and when it ran in the chosen one.

import { stepName } from "../actions/flows.js";
import { href } from "../lib/address.js";
import { h, svg } from "../lib/dom.js";
import { capitalized } from "../lib/text.js";
import { timeTicks } from "../lib/ticks.js";
import { dateText, duration, moment, now, SECOND, timeOfDay, toMs } from "../lib/time.js";
import { chart, mark, textWidth } from "../parts/charts.js";
import { icon, lookOf } from "../parts/status.js";
import { LABEL_FONT, remarkOf } from "./graph.js";

/** @typedef {import("./view.js").FlowData} FlowData */

const [MARGIN, TOP, ROW, COLUMN, CELL] = [8, 74, 33, 22, 16];
/** With less room, the times get a chart of their own below the grid. */
const TIMES_WIDTH_MIN = 240;

/** Return whether no two of these flows have their slot on one day. @param {Api.ComparedFlow[]} flows */
const isDaily = (flows) =>
  flows.length > 1 && new Set(flows.map(({ scheduled_for }) => dateText(scheduled_for))).size === flows.length;

/** Return what one flow is called: "night", "day" or "flow". @param {Api.ComparedFlow[]} flows */
export function unitOf(flows) {
  const hour = new Date(flows[0].scheduled_for).getHours();
  return !isDaily(flows) ? "flow" : hour < 6 || hour >= 20 ? "night" : "day";
}

/** @param {string} state @param {number} x @param {number} y */
function cell(state, x, y) {
  const { tone, shape } = lookOf(state);
  const box = { x, y, width: CELL, height: CELL };
  if (shape === "ok") {
    return [
      svg("rect", { class: "ok soft", ...box, rx: 4 }),
      svg("path", { class: "glyph ok tone", d: `M${x + 4.8} ${y + 8.3}l2.2 2.2 4.2-4.8` }),
    ];
  }
  if (shape === "skip") {
    return [
      svg("rect", { class: "track", ...box, rx: 4 }),
      svg("rect", { class: "idle", x: x + 5, y: y + 7.3, width: 6, height: 1.4 }),
    ];
  }
  return svg("use", {
    href: `#i-${shape}`,
    class: tone,
    x: x - 1,
    y: y - 1,
    width: CELL + 2,
    height: CELL + 2,
    "pointer-events": "all",
  });
}

export function legend() {
  /** @param {string} state */
  const sample = (state) =>
    h("span", {}, svg("svg", { class: "chart", viewBox: "0 0 16 16", "aria-hidden": true }, cell(state, 0, 0)), state);
  const entries = [
    sample("succeeded"),
    h("span", {}, icon("warn", "warn"), "slow"),
    h("span", {}, icon("bad", "bad"), "failed"),
    sample("skipped"),
  ];
  return h("div", { class: "legend end" }, entries);
}

/** @param {FlowData} data @param {number} room */
export function grid(data, room) {
  const { flow, comparison, step: chosen } = data;
  const names = flow.steps.map(({ job }) => stepName(flow, job));
  const left = MARGIN + 10 + Math.max(70, ...names.map((name) => textWidth(name, LABEL_FONT)));
  const right = left + comparison.flows.length * COLUMN;
  const height = TOP + flow.steps.length * ROW + 4;
  /** @param {number} width @param {string} label @param {...import("../lib/dom.js").Child} marks */
  const withNames = (width, label, ...marks) =>
    chart(
      { width, height, label },
      svg("rect", { class: "live soft", y: TOP + flow.steps.indexOf(chosen) * ROW, width, height: ROW, rx: 6 }),
      flow.steps.map(({ job }, row) =>
        mark(
          job,
          href("flow", flow.id, { step: job }),
          svg("text", { class: "label", x: MARGIN, y: TOP + row * ROW + 21 }, names[row]),
        ),
      ),
      marks,
    );
  if (room - right >= TIMES_WIDTH_MIN)
    return withNames(room, "Outcomes and times", outcomes(data, comparison.flows, left), times(data, right + 20, room));
  // As many flows as fit, with the chosen one among them.
  const count = Math.max(1, Math.floor((room - left - MARGIN) / COLUMN));
  const first = Math.min(
    comparison.flows.findIndex(({ id }) => id === flow.id),
    Math.max(0, comparison.flows.length - count),
  );
  const fitting = comparison.flows.slice(first, first + count);
  const width = Math.max(room, left + TIMES_WIDTH_MIN - 40);
  return [
    withNames(Math.max(room, left + fitting.length * COLUMN), "Outcomes", outcomes(data, fitting, left)),
    withNames(width, "Times", times(data, left, width)),
  ];
}

/** @param {FlowData} data @param {Api.ComparedFlow[]} flows @param {number} left */
function outcomes({ flow, step: chosen }, flows, left) {
  const longest = Math.max(1, ...flows.map(({ duration_ms }) => duration_ms ?? 0));
  const byDay = isDaily(flows);
  const current = flows.findIndex(({ id }) => id === flow.id);
  const columns = flows.map(({ id, scheduled_for, state, duration_ms, steps, slow }, index) => {
    const [x, slot, isCurrent] = [left + index * COLUMN, moment(scheduled_for), index === current];
    const height = 6 + (36 * (duration_ms ?? 0)) / longest;
    const tone = state === "succeeded" && slow.length ? "warn" : lookOf(state).tone;
    const bar = svg("rect", { class: tone, x: x + 6, y: 46 - height, width: 10, height, rx: 2 });
    // A time of day is as wide as two columns.
    const label = byDay ? new Date(scheduled_for).getDate() : (index - current) % 2 === 0 && timeOfDay(scheduled_for);
    const cells = flow.steps.map(({ job }, row) => {
      const outcome = steps[job] === "succeeded" && slow.includes(job) ? "slow" : steps[job];
      return (
        outcome &&
        mark(
          `${slot} ${job}: ${lookOf(outcome).word}`,
          href("flow", id, { step: job }),
          cell(outcome, x + 3, TOP + row * ROW + 8.5),
        )
      );
    });
    return [
      mark(
        `${slot} ${lookOf(state).word}${duration_ms ? `, ${duration(duration_ms)}` : ""}`,
        href("flow", id, { step: chosen.job }),
        bar,
      ),
      label &&
        svg("text", { x: x + COLUMN / 2, y: 65, "text-anchor": "middle", class: isCurrent && "live tone" }, label),
      cells,
    ];
  });
  const month = new Date(flow.scheduled_for).toLocaleString("en", { month: "long" });
  return [
    svg("text", { x: MARGIN, y: 34 }, "Whole flow"),
    svg("text", { x: MARGIN, y: 65 }, byDay ? month : "Slot"),
    columns,
    svg("rect", {
      class: "cursor",
      x: left + current * COLUMN,
      y: 2,
      width: COLUMN,
      height: TOP + flow.steps.length * ROW - 2,
      rx: 6,
      "pointer-events": "none",
    }),
  ];
}

/** @param {FlowData} data @param {number} left @param {number} right */
function times({ flow, comparison, run }, left, right) {
  const start = toMs(flow.started_at ?? flow.created_at);
  /** @param {{started_at: string | null, finished_at: string | null}} ran */
  const spanOf = ({ started_at, finished_at }) => (started_at ? [toMs(started_at), toMs(finished_at ?? now())] : []);
  /** @param {Api.StepView} step */
  function usualSpan({ job }) {
    const { start_ms = null, took_ms = null } = comparison.steps[job] ?? {};
    return start_ms === null || took_ms === null ? [] : [start + start_ms, start + start_ms + took_ms];
  }
  const instants = [
    start,
    start + SECOND,
    ...flow.steps.flatMap((step) => (step.started_at ? spanOf(step) : usualSpan(step))),
  ];
  const [from, to] = [Math.min(...instants) - (Math.min(...instants) % SECOND), Math.max(...instants)];
  const [axisLeft, axisRight] = [left + 16, right - 30];
  /** @param {number} at */
  const xOf = (at) => axisLeft + ((at - from) / (1.1 * (to - from))) * (axisRight - axisLeft);
  const bottom = TOP + flow.steps.length * ROW;
  const margin = (to - from) / 20;
  const ticks = timeTicks(
    from - margin / 10,
    to + 2 * margin,
    Math.floor((axisRight - axisLeft) / (to - from > 300000 ? 42 : 62)),
  ).map(({ at, label }) => [
    svg("line", { x1: xOf(at), x2: xOf(at), y1: TOP - 2, y2: bottom }),
    svg("text", { x: xOf(at), y: 65, "text-anchor": "middle" }, label),
  ]);
  const rows = flow.steps.map((step, row) => {
    const y = TOP + row * ROW + 11;
    /** @param {number[]} span @param {string} look */
    const bar = ([begin, end], look) =>
      begin &&
      svg("rect", { class: look, x: xOf(begin), y, width: Math.max(3, xOf(end) - xOf(begin)), height: 11, rx: 2 });
    const [begin, end] = spanOf(step);
    if (!begin)
      return (
        usualSpan(step).length > 0 &&
        mark(`Usually at ${timeOfDay(usualSpan(step)[0])}`, null, bar(usualSpan(step), "usual"))
      );
    const { tone } = lookOf(step.state);
    const attempts = run?.id === step.run && run.attempts.length ? run.attempts : [step];
    const text = `${remarkOf(step)}${step.state === "failed" && step.attempts > 1 ? " failed" : ""}`;
    const fits = xOf(end) + 8 + textWidth(text, "560 11px") < right;
    const place = fits
      ? { x: Math.max(xOf(end), xOf(begin) + 3) + 7, y: y + 9.5 }
      : { x: xOf(end), y: y - 2, "text-anchor": "end" };
    const bars = attempts.map((attempt) => bar(spanOf(attempt), lookOf(attempt.state).tone));
    return [
      mark(`${moment(begin)}, ${duration(end - begin)}`, step.run && href("run", step.run), bars),
      svg("text", { ...place, class: tone === "bad" ? "bad tone" : "halo" }, text),
    ];
  });
  const day = moment(flow.scheduled_for, { day: true }).replace(/ \S+$/, "");
  return [
    svg("text", { x: left, y: 20, class: "label" }, `${capitalized(day)}, by time`),
    svg("rect", { class: "usual", x: left, y: 30, width: 16, height: 8, rx: 2 }),
    svg("text", { x: left + 22, y: 38 }, "when the step usually runs"),
    ticks,
    rows,
  ];
}
