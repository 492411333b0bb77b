// The card "Duration": the usual durations of a job, and a chart of its runs with a mark for each revision.

import { href, param } from "../lib/address.js";
import { Problem, read } from "../lib/api.js";
import { h, svg } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText, sizeText } from "../lib/text.js";
import { durationTicks, timeTicks } from "../lib/ticks.js";
import { duration, MINUTE, moment, toMs } from "../lib/time.js";
import { segments } from "../parts/buttons.js";
import { chart, mark, measured, textWidth } from "../parts/charts.js";
import { card } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { dotted, lookOf, time } from "../parts/status.js";

/** @typedef {(at: number) => number} Scale returns the x of an instant */

/** @type {[string, string][]} */
const PERIODS = [
  ["24h", "24 h"],
  ["7d", "7 days"],
  ["90d", "90 days"],
];
const [HEIGHT, TOP, BASE] = [148, 16, 128];
const [BAR_MAX, ICON, TICK_PITCH] = [14, 12, 80];
/** With fewer ticks a week could have none, and with more they would be times without a day. */
const [TICKS_MIN, TICKS_MAX] = [4, 8];
/** The durations are read again after a run has ended, but at most once in this time. */
const SPACING_MS = 5000;

/** Without a choice, the chart shows the shortest period that has this many bars. */
const BARS_MIN = 5;
/** Without a choice, the chart of a job of at most this age begins at its creation. */
const NEW_MS = 180 * MINUTE;

/** @typedef {Api.JobDurations & {period: string}} Durations */

/** Return a function that reads the durations only when they may have changed. @param {string} path of the job */
export function durationsReader(path) {
  /** @type {{chosen: string, run?: string, readAt: number, durations: Durations} | undefined} */
  let known;
  /** @param {Api.JobView} job @param {AbortSignal} signal */
  return async (job, signal) => {
    const [chosen, run, readAt] = [param("period"), job.last?.run, performance.now()];
    if (known?.chosen !== chosen || readAt - known.readAt > (known.run === run ? MINUTE : SPACING_MS)) {
      known = { chosen, run, readAt, durations: await readDurations(path, job, chosen, signal) };
    }
    return known.durations;
  };
}

/** @param {string} path @param {Api.JobView} job @param {string} chosen @param {AbortSignal} signal */
async function readDurations(path, job, chosen, signal) {
  /** @param {string} period @returns {Promise<Durations>} */
  const readPeriod = async (period) => ({ ...(await read(`${path}/durations?since=${period}`, signal)), period });
  if (PERIODS.some(([period]) => period === chosen)) return readPeriod(chosen);
  let best = await readPeriod(PERIODS[0][0]);
  for (const [period] of PERIODS.slice(1)) {
    if (best.bars.length >= BARS_MIN) break;
    const longer = await readPeriod(period);
    if (longer.succeeded + longer.failed > best.succeeded + best.failed) best = longer;
  }
  // The runs of a new job would all fall into the last bar of a day.
  if (toMs(best.until) - toMs(job.created_at) > NEW_MS) return best;
  const young = await readPeriod(job.created_at);
  return young.succeeded + young.failed < best.succeeded + best.failed ? best : { ...young, period: PERIODS[0][0] };
}

/** @param {Api.JobView} job @param {Durations | Problem} result @param {Api.RevisionList | Problem} list */
export function durationsCard(job, result, list) {
  const shown = result instanceof Problem ? param("period") : result.period;
  const end = segments("Period", PERIODS, shown, (period) => live.setParams({ period }));
  const revisions = list instanceof Problem ? [] : list.revisions;
  const content = loaded(result, (durations) => {
    if (durations.succeeded + durations.failed === 0)
      return empty({ icon: "runs", title: "No run has ended in this period" });
    const gap = durations.missing.at(-1);
    return h(
      "div",
      { class: "body stack" },
      figures(job, durations),
      measured("durations", (width) => barChart(job, durations, revisions, width)),
      gap && h("p", { class: "small muted" }, dotted(["Runs before ", time(gap.to), " may be missing"], gap.why)),
    );
  });
  return card({ title: "Duration", end }, content);
}

/** @param {Api.JobView} job @param {Api.JobDurations} durations */
function figures(job, { median_ms, p95_ms, longest_ms, succeeded, failed, cpu_ms, peak_bytes }) {
  const used = [cpu_ms && `${duration(cpu_ms)} of CPU time`, peak_bytes && `${sizeText(peak_bytes)} of memory`];
  const rows = [
    [
      "Median",
      median_ms !== null && duration(median_ms),
      used
        .filter(Boolean)
        .map((text) => `Up to ${text}`)
        .join("\n"),
    ],
    ["95 % within", p95_ms !== null && duration(p95_ms), `Longest: ${duration(longest_ms ?? 0)}`],
    ["Succeeded", `${numberText(succeeded)} of ${numberText(succeeded + failed)}`],
    ["Timeout", job.timeout?.replace(/(\d+)([a-z]+)/g, (_, count, unit) => `${count} ${unit === "m" ? "min" : unit} `)],
  ];
  const shown = rows.map(([name, value, title]) => value && h("div", { title }, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: "figures" }, shown);
}

/** @param {Api.JobView} job @param {Api.JobDurations} durations @param {Api.RevisionView[]} revisions @param {number} width */
function barChart(job, { since, until, step_ms, bars }, revisions, width) {
  const ticks = durationTicks(Math.max(...bars.map((bar) => bar.took_ms ?? 0)));
  const left = Math.max(...ticks.map((tick) => textWidth(duration(tick)))) + 8;
  const starts = bars.map((bar) => toMs(bar.at));
  const [from, to] = [Math.min(toMs(since), starts[0]), toMs(until)];
  const [first, last] = [left + BAR_MAX / 2, width - BAR_MAX / 2];
  /** @type {Scale} */
  const x = (at) => first + ((at - from) / (to - from)) * (last - first);
  /** @param {number} ms */
  const y = (ms) => BASE - (ms / ticks[ticks.length - 1]) * (BASE - TOP);
  // A single run off the schedule must not make all bars thin, so their width follows the usual distance.
  const distances = starts.slice(1).map((at, index) => at - starts[index]);
  const pitch = x(from + (distances.sort((one, other) => one - other)[distances.length >> 1] ?? to - from)) - first;
  const step = x(from + step_ms) - first;
  const barWidth = Math.max(1.5, Math.min(BAR_MAX, 0.6 * pitch, Math.max(step + 1, 7)));
  const grid = ticks.map((tick) => [
    svg("line", { x1: left, x2: width, y1: y(tick), y2: y(tick) }),
    svg("text", { x: left - 7, y: y(tick) + 4, "text-anchor": "end" }, tick ? duration(tick) : "0"),
  ]);
  const tickCount = Math.max(TICKS_MIN, Math.min(TICKS_MAX, Math.floor((width - left) / TICK_PITCH)));
  const times = timeTicks(from, to, tickCount)
    .filter(({ at, label }) => x(at) + textWidth(label) / 2 < width - textWidth("now") - 6)
    .map(({ at, label }) => svg("text", { x: x(at), y: HEIGHT - 3, "text-anchor": "middle" }, label));
  const shapes = bars.map((bar, index) => {
    const [centre, top] = [x(starts[index]), y(bar.took_ms ?? 0)];
    return mark(tooltip(bar), href("run", bar.run), barShapes(bar.state, centre, top, barWidth, pitch >= ICON - 2));
  });
  const changes = revisions.filter(({ at, number }) => number > 1 && at && toMs(at) > from);
  /** A revision stands after the bar of the step in which it was made. @type {Scale} */
  const afterBar = (at) => Math.max(x(at), x(starts.findLast((start) => start < at) ?? from) + barWidth / 2 + 2);
  const now = svg("text", { x: width, y: HEIGHT - 3, "text-anchor": "end" }, "now");
  const label = `Duration of the runs since ${moment(since)}`;
  return chart({ width, height: HEIGHT, label }, grid, revisionMarks(job, changes, afterBar, left), shapes, times, now);
}

/** @param {Api.DurationBar} bar */
function tooltip({ scheduled_for, state, took_ms, slots, failed }) {
  const run = `${moment(scheduled_for)} ${lookOf(state).word}${took_ms === null ? "" : `, ${duration(took_ms)}`}`;
  return slots > 1 ? `${run}\nOne of ${counted(slots, "run")}, of which ${numberText(failed)} failed` : run;
}

/**
 * Draw one bar. A failure ends in the icon of failures, or is an exclamation mark if the icon has no room.
 * @param {string} state
 * @param {number} centre
 * @param {number} top
 * @param {number} width
 * @param {boolean} hasRoom
 */
function barShapes(state, centre, top, width, hasRoom) {
  const { tone } = lookOf(state);
  /** @param {number} from @param {number} to */
  const rect = (from, to) =>
    svg("rect", {
      class: tone,
      x: centre - width / 2,
      y: from,
      width,
      height: to - from,
      rx: Math.min(1.5, width / 3),
    });
  if (tone !== "bad") return rect(Math.min(top, BASE - 2), BASE);
  if (!hasRoom) return [rect(Math.min(top, BASE - 18), BASE - 6), rect(BASE - 4, BASE)];
  const y = Math.min(top, BASE - ICON + 0.5);
  const icon = svg("use", { href: "#i-bad", class: tone, x: centre - ICON / 2, y, width: ICON, height: ICON });
  return [y + ICON < BASE && rect(y + ICON - 1, BASE), icon];
}

/**
 * Draw a line for each revision, the newest first. A line below the label of a newer one is shorter, and has none.
 * @param {Api.JobView} job
 * @param {Api.RevisionView[]} revisions
 * @param {Scale} x
 * @param {number} left
 */
function revisionMarks(job, revisions, x, left) {
  const places = revisions.map(({ at }) => x(toMs(at ?? 0)));
  let free = Infinity;
  return revisions.map(({ number, at, summary }, index) => {
    const [place, label] = [places[index], `revision ${number}`];
    const start = place - 6 - textWidth(label, "560 11px");
    const [isCovered, fits] = [place > free, start >= left];
    if (!isCovered && fits) free = start - 4;
    return mark(
      `Revision ${number}, ${moment(at ?? 0)}: ${summary}`,
      href("job", job.key, { tab: "revisions", to: number }),
      svg("line", { class: "guide", x1: place, x2: place, y1: isCovered ? TOP : 2, y2: BASE }),
      !isCovered && fits && svg("text", { class: "live tone", x: place - 6, y: 10, "text-anchor": "end" }, label),
    );
  });
}
