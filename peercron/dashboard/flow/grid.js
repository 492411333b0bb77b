// A row for each step: its outcome in the last flows, and when it ran in the chosen one.

import { stepName } from "../actions/flows.js";
import { href } from "../lib/address.js";
import { h, memo, svg } from "../lib/dom.js";
import { capitalized } from "../lib/text.js";
import { timeTicks } from "../lib/ticks.js";
import { duration, moment, now, SECOND, timeOfDay, toMs } from "../lib/time.js";
import { chart, mark, textWidth } from "../parts/charts.js";
import { icon, lookOf } from "../parts/status.js";
import { LABEL_FONT, remarkOf } from "./graph.js";
import { stepHref } from "./links.js";
import { datesOf } from "./slots.js";

/**
 * @typedef {import("./view.js").FlowData} FlowData
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {{head: Child, rows: Child}} Part The head is a chart of its own, so that it stays while the rows scroll.
 */

const [MARGIN, ROW, COLUMN, CELL] = [8, 33, 22, 16];
/** The height of the head, and of its further line for the times of the slots. */
const [HEAD, LINE] = [74, 17];
/** With less room, the times get a chart of their own below the grid. */
const TIMES_WIDTH_MIN = 240;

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

/** Draw the grid, or two of them in a narrow window. @param {FlowData} data @param {number} room */
export function grid(data, room) {
  const { flow, comparison, steps, step: chosen } = data;
  const names = steps.map(({ job }) => stepName(flow, job));
  const left = MARGIN + 10 + Math.max(70, ...names.map((name) => textWidth(name, LABEL_FONT)));
  const right = left + comparison.flows.length * COLUMN;
  const top = HEAD + (datesOf(comparison.flows).needTimes ? LINE : 0);
  const chosenY = steps.findIndex(({ job }) => job === chosen.job) * ROW;
  /** @param {number} width @param {string} label @param {...Part} parts */
  function withNames(width, label, ...parts) {
    const labels = steps.map(({ job }, row) =>
      mark(job, stepHref(flow.id, job), svg("text", { class: "label", x: MARGIN, y: row * ROW + 21 }, names[row])),
    );
    const band = svg("rect", { class: "live soft chosen", y: chosenY, width, height: ROW, rx: 6 });
    const [heads, rows] = [parts.map((part) => part.head), parts.map((part) => part.rows)];
    return h(
      "div",
      { class: "slot-grid", key: label, tabindex: 0, role: "group", "aria-label": label },
      h("div", { class: "dates" }, chart({ width, height: top, label: "Slots" }, heads)),
      chart({ width, height: steps.length * ROW + 4, label: "Steps" }, band, labels, rows),
    );
  }
  if (room - right >= TIMES_WIDTH_MIN) {
    const parts = [outcomes(data, comparison.flows, { left, top }), times(data, { left: right + 20, right: room })];
    return withNames(room, "Outcomes and times", ...parts);
  }
  // As many flows as fit, with the chosen one among them.
  const count = Math.max(1, Math.floor((room - left - MARGIN) / COLUMN));
  const first = Math.min(
    comparison.flows.findIndex(({ id }) => id === flow.id),
    Math.max(0, comparison.flows.length - count),
  );
  const fitting = comparison.flows.slice(first, first + count);
  const width = Math.max(room, left + TIMES_WIDTH_MIN - 40);
  return [
    withNames(Math.max(room, left + fitting.length * COLUMN), "Outcomes", outcomes(data, fitting, { left, top })),
    withNames(width, "Times", times(data, { left, right: width })),
  ];
}

/**
 * Draw the date of each column, and below it the times if the grid has a line for them.
 * @param {Api.ComparedFlow[]} flows
 * @param {{left: number, top: number, current: number}} place
 */
function slotLabels(flows, { left, top, current }) {
  const { title, labels } = datesOf(flows);
  /** @param {number} column @param {number} y @param {string} text @param {string | false} look */
  const label = (column, y, text, look) =>
    svg("text", { x: left + column * COLUMN, y, "text-anchor": "middle", class: look }, text);
  const days = labels.map(({ text, first, count }) => {
    const [x1, x2] = [left + first * COLUMN + 4, left + (first + count) * COLUMN - 4];
    return [
      count > 1 && svg("path", { class: "edge", d: `M${x1} 66v3H${x2}v-3` }),
      label(first + count / 2, 65, text, first <= current && current < first + count && "live tone"),
    ];
  });
  // A time of day is as wide as two columns.
  const slots = flows.map(
    ({ scheduled_for }, index) =>
      (index - current) % 2 === 0 &&
      label(index + 0.5, 65 + LINE, timeOfDay(scheduled_for), index === current && "live tone halo"),
  );
  return [
    svg("text", { x: MARGIN, y: 65 }, title),
    days,
    top > HEAD && [svg("text", { x: MARGIN, y: 65 + LINE }, "Slot"), slots],
  ];
}

/**
 * @param {FlowData} data
 * @param {Api.ComparedFlow[]} flows
 * @param {{left: number, top: number}} place
 * @returns {Part}
 */
function outcomes({ flow, steps, step: chosen }, flows, { left, top }) {
  const longest = Math.max(1, ...flows.map(({ duration_ms }) => duration_ms ?? 0));
  const current = flows.findIndex(({ id }) => id === flow.id);
  const bars = flows.map(({ id, scheduled_for, state, duration_ms, slow }, index) => {
    const height = 6 + (36 * (duration_ms ?? 0)) / longest;
    const tone = state === "succeeded" && slow.length ? "warn" : lookOf(state).tone;
    return mark(
      `${moment(scheduled_for)} ${lookOf(state).word}${duration_ms ? `, ${duration(duration_ms)}` : ""}`,
      stepHref(id, chosen.job),
      svg("rect", { class: tone, x: left + index * COLUMN + 6, y: 46 - height, width: 10, height, rx: 2 }),
    );
  });
  const jobs = steps.map(({ job }) => job);
  const columns = flows.map((each, index) => {
    const x = left + index * COLUMN + 3;
    const stamp = JSON.stringify([each, jobs, x, stepHref(each.id), moment(each.scheduled_for)]);
    return memo(each.id, stamp, () => column(each, jobs, x));
  });
  // The frame of the chosen flow is one shape. Each of the two charts shows its part of it.
  /** @param {number} y */
  const cursor = (y) =>
    svg("rect", {
      class: "cursor",
      x: left + current * COLUMN,
      y,
      width: COLUMN,
      height: top + steps.length * ROW - 2,
      rx: 6,
    });
  return {
    head: [svg("text", { x: MARGIN, y: 34 }, "Whole flow"), bars, cursor(2), slotLabels(flows, { left, top, current })],
    rows: [svg("g", {}, columns), cursor(2 - top)],
  };
}

/** @param {Api.ComparedFlow} flow @param {string[]} jobs @param {number} x */
function column({ id, scheduled_for, steps, slow }, jobs, x) {
  const slot = moment(scheduled_for);
  const cells = jobs.map((job, row) => {
    const outcome = steps[job] === "succeeded" && slow.includes(job) ? "slow" : steps[job];
    return (
      outcome && mark(`${slot} ${job}: ${lookOf(outcome).word}`, stepHref(id, job), cell(outcome, x, row * ROW + 8.5))
    );
  });
  return svg("g", {}, cells);
}

/**
 * @param {FlowData} data
 * @param {{left: number, right: number}} place
 * @returns {Part}
 */
function times({ flow, steps, comparison, run }, { left, right }) {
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
  const margin = (to - from) / 20;
  /** @param {number} distance between two ticks, at least */
  const ticksAt = (distance) =>
    timeTicks(from - margin / 10, to + 2 * margin, Math.floor((axisRight - axisLeft) / distance));
  // Labels with seconds need more room.
  const ticks = ticksAt(42).some(({ label }) => label.length > "00:00".length) ? ticksAt(62) : ticksAt(42);
  const rows = steps.map((step, row) => {
    const y = row * ROW + 11;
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
  return {
    head: [
      svg("text", { x: left, y: 20, class: "label" }, `${capitalized(day)}, by time`),
      svg("rect", { class: "usual", x: left, y: 30, width: 16, height: 8, rx: 2 }),
      svg("text", { x: left + 22, y: 38 }, "when the step usually runs"),
      ticks.map(({ at, label }) => svg("text", { x: xOf(at), y: 65, "text-anchor": "middle" }, label)),
    ],
    rows: [ticks.map(({ at }) => svg("line", { x1: xOf(at), x2: xOf(at), y2: steps.length * ROW })), rows],
  };
}
