// The cards about what has run, what is running, and what runs next.

import { href } from "../lib/address.js";
import { classes, h, svg } from "../lib/dom.js";
import { counted, numberText } from "../lib/text.js";
import { numberTicks, timeTicks } from "../lib/ticks.js";
import { duration, MINUTE, moment, now, roughDuration, SECOND, timeOfDay, toMs } from "../lib/time.js";
import { chart, mark, measured, meter, textWidth } from "../parts/charts.js";
import { card } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { nameLink, stateIcon, time } from "../parts/status.js";

/** @typedef {Api.Activity | import("../lib/api.js").Problem} Result */

/** The top and the bottom of the bars, and the height of the chart. */
const [TOP, BASE, HEIGHT] = [18, 84, 102];
const TICK_WIDTH = 76;

/** @param {Result} result @returns {Partial<Api.Activity>} */
const known = (result) => (result instanceof Error ? {} : result);
/** @param {string} text */
const remark = (text) => h("p", { class: "body muted" }, text);

/**
 * @param {Result} result
 * @param {string} title
 * @param {number} [eveningMs] bars before this instant are pale
 */
export function chartCard(result, title, eveningMs) {
  const { step_ms, steps = [], missing } = known(result);
  const gap = missing?.at(-1);
  const content = loaded(result, (activity) =>
    activity.history_error
      ? empty({ icon: "warn", title: "The runs cannot be counted", text: activity.history_error })
      : h(
          "div",
          { class: "body" },
          measured("runs", (width) => bars(activity, width, eveningMs)),
        ),
  );
  return card(
    {
      title: step_ms && step_ms <= MINUTE ? `Last ${Math.round((steps.length * step_ms) / MINUTE)} minutes` : title,
      note: step_ms && `runs per ${duration(step_ms)}`,
      end: h("div", { class: "legend" }, h("span", {}, stateIcon("failed", ""), "with failures")),
      foot: gap && h("span", { class: "small" }, "Incomplete before ", time(gap.to), `: ${gap.why}`),
      class: "desk-only",
    },
    content,
  );
}

/** @param {Api.Activity} activity @param {number} width */
function bars({ steps, step_ms }, width, eveningMs = 0) {
  const ticks = numberTicks(Math.max(...steps.map(({ runs }) => runs)));
  const most = ticks[ticks.length - 1];
  const left = textWidth(numberText(most)) + 10;
  const [from, pitch] = [toMs(steps[0].at), (width - left) / steps.length];
  const x = (/** @type {number} */ at) => left + ((at - from) / step_ms) * pitch;
  const y = (/** @type {number} */ count) => BASE - (count / most) * (BASE - TOP);
  const grid = ticks.map((count) => [
    svg("line", { x1: left, x2: width, y1: y(count), y2: y(count) }),
    svg("text", { x: left - 7, y: y(count) + 4, "text-anchor": "end" }, numberText(count)),
  ]);
  const seconds = step_ms < MINUTE;
  const marks = steps.map(({ at, runs, failed }) => {
    const [start, end] = [toMs(at), toMs(at) + step_ms];
    const [middle, top, size] = [x(start) + pitch / 2, Math.min(y(runs), BASE - 2), Math.min(12, pitch)];
    const look = classes(failed === runs ? "bad" : "ok", end <= eveningMs && "pale");
    const period = {
      since: at,
      until: new Date(end).toISOString(),
      state: failed > 0 && "failed,timed_out,lost,missed",
    };
    return (
      runs > 0 &&
      mark(
        `${moment(start, { seconds })} to ${timeOfDay(end, seconds)}: ${counted(runs, "run")}, ${numberText(failed)} failed`,
        href("runs", "", period),
        svg("rect", {
          class: look,
          x: middle - 0.28 * pitch,
          y: top,
          width: 0.56 * pitch,
          height: BASE - top,
          rx: 1.5,
        }),
        failed > 0 &&
          svg("use", {
            href: "#i-bad",
            class: "bad",
            x: middle - size / 2,
            y: top - size - 2,
            width: size,
            height: size,
          }),
      )
    );
  });
  const labels = timeTicks(from, from + steps.length * step_ms, Math.ceil(width / TICK_WIDTH))
    .filter(({ at }) => x(at) < width - 46)
    .map(({ at, label }) => svg("text", { x: x(at), y: HEIGHT - 2, "text-anchor": "middle" }, label));
  const guide = eveningMs > from && [
    svg("line", { class: "guide", x1: x(eveningMs), x2: x(eveningMs), y1: 6, y2: BASE + 2 }),
    svg("text", { class: "halo", x: Math.min(x(eveningMs) + 6, width - 100), y: 13 }, "since last evening"),
  ];
  const end = svg("text", { x: width, y: HEIGHT - 2, "text-anchor": "end" }, "now");
  return chart({ width, height: HEIGHT, label: `Runs per ${duration(step_ms)}` }, grid, guide, marks, labels, end);
}

/** @param {Result} result */
export function runningCard(result) {
  const { running_count: count = 0, running = [], backlog_count: waiting } = known(result);
  const idle = waiting ? `Nothing runs. The work of ${counted(waiting, "job")} waits.` : "No run is live.";
  const end = h("a", { class: "link", href: href("runs") }, "All runs");
  const foot =
    count > running.length && h("span", { class: "small" }, `and ${numberText(count - running.length)} more`);
  return card(
    { title: "Running now", note: count > 0 && numberText(count), end, foot },
    loaded(result, () => (count ? h("ul", { class: "items" }, running.map(runningItem)) : remark(idle))),
  );
}

/** @param {Api.RunningRun} run */
function runningItem({ id, job, started_at, usual_ms, overdue, disconnected, shards, ended_shards, on_hosts }) {
  const took = Math.round((now() - toMs(started_at)) / SECOND) * SECOND;
  const text = shards
    ? `${numberText(ended_shards)} of ${counted(shards, on_hosts ? "host" : "shard")} · ${roughDuration(took)}`
    : `${roughDuration(took)}${usual_ms === null ? "" : `, usually ${roughDuration(usual_ms)}`}`;
  const share = shards ? ended_shards / shards : usual_ms ? took / usual_ms : null;
  const bar = share !== null && meter(share, { tone: overdue || disconnected ? "warn" : "live", label: "Progress" });
  return h(
    "li",
    { key: id, "data-row": true },
    stateIcon(disconnected ? "disconnected" : overdue ? "overdue" : "running"),
    nameLink(job, href("run", id)),
    h("span"),
    h(
      "span",
      { class: "below row small muted" },
      disconnected && "Disconnected · ",
      text,
      h("span", { class: "end" }, bar),
    ),
  );
}

/** @param {Result} result */
export function nextCard(result) {
  const { frequent = 0, next = [], backlogs = [], backlog_count = 0 } = known(result);
  const end = h("a", { class: "link", href: href("timeline") }, "Timeline");
  const without = `Without ${counted(frequent, "job that runs", "jobs that run")} every few minutes`;
  const seconds = next.some(({ at }) => toMs(at) % MINUTE && toMs(at) < now() + MINUTE);
  const items = next.map(({ job, at }) =>
    h(
      "li",
      { key: job, "data-row": true },
      h("span", { class: "num muted" }, time(at, { seconds })),
      nameLink(job),
      h("span"),
    ),
  );
  const more = backlog_count - backlogs.length;
  const lists = [
    backlogs.length > 0 && h("ul", { class: "items" }, backlogs.map(backlogItem)),
    more > 0 && remark(`and ${counted(more, "more job")} whose work waits`),
    items.length > 0 && h("ul", { class: "items plain" }, items),
  ];
  return card(
    { title: "Next up", end, foot: frequent > 0 && h("span", { class: "small" }, without), class: "grow" },
    loaded(result, () => (lists.some(Boolean) ? lists : remark("No run is planned."))),
  );
}

/** @param {Api.Backlog} backlog */
function backlogItem({ job, text, earliest_start }) {
  const when = earliest_start && [" · not before ", time(earliest_start)];
  const below = h("span", { class: "below small muted" }, text, when);
  return h("li", { key: job, "data-row": true }, stateIcon("waiting"), nameLink(job), h("span"), below);
}
