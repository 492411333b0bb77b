// What ran where in the last hours, and what is planned for the next 24.

import { href, param } from "../lib/address.js";
import { orProblem, read } from "../lib/api.js";
import { h, svg } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { capitalized, counted, short } from "../lib/text.js";
import { timeTicks } from "../lib/ticks.js";
import { duration, HOUR, inNotation, MINUTE, moment, now, toMs } from "../lib/time.js";
import { segments } from "../parts/buttons.js";
import { chart, mark, measured, textWidth } from "../parts/charts.js";
import { card, foot, notice, page } from "../parts/layout.js";
import { empty, loaded } from "../parts/states.js";
import { lookOf, muted, nameLink, stateIcon, time } from "../parts/status.js";
import { table } from "../parts/table.js";
import { runsHeader } from "./list.js";

/** @typedef {{run: Api.EndedRun, node: string, state: string, from: number, to: number}} Bar */

/** @type {[string, string][]} */
const PERIODS = [
  ["1", "1 h"],
  ["8", "8 h"],
  ["24", "24 h"],
  ["168", "7 days"],
];
const [RUNS_READ, LANES_MAX, COLUMNS_MAX, JOBS_SHOWN, MINUTES_SHOWN] = [1000, 64, 8, 300, 12];
const LANE = 26;
/** The lane of runs on several nodes whose attempts are not known one by one. */
const SEVERAL = "several nodes";

const hours = () => PERIODS.find(([value]) => value === param("hours"))?.[0] ?? "8";

/** Return a bar for each attempt, so that a run that has moved is on one node at a time. @param {Api.EndedRun} run */
function barsOf(run) {
  const whole = { ...run, node: run.nodes.length > 1 ? SEVERAL : run.nodes[0] };
  return (run.spans ?? [whole]).flatMap(({ node, state, started_at, finished_at }) =>
    node && started_at ? { run, node, state, from: toMs(started_at), to: toMs(finished_at ?? now()) } : [],
  );
}

/** @returns {import("../lib/live.js").View<[Api.History, Api.UpcomingSlots | import("../lib/api.js").Problem]>} */
export function timelineView() {
  return {
    title: "Timeline",
    every: 30000,
    load: (signal) =>
      Promise.all([
        read(`/v1/history?since=${hours()}h&limit=${RUNS_READ}&spans=1`, signal),
        orProblem(read("/v1/overview/slots", signal)),
      ]),
    draw([past, upcoming]) {
      const bars = past.runs.flatMap(barsOf);
      const members = (live.status?.members ?? []).map(({ name }) => name).filter(Boolean);
      const nodes = [...new Set([...members, ...bars.map(({ node }) => node)])];
      // Members come first, and then the workers of the newest runs.
      const shown = [...nodes.slice(0, members.length).sort(), ...nodes.slice(members.length, LANES_MAX).sort()];
      const first = Math.min(...bars.map((bar) => bar.from));
      // The runs of a new cluster would be one line at the end of the axis.
      const isNew = !param("hours") && bars.length > 0 && first > now() - HOUR;
      const start = isNew ? first - MINUTE : now() - Number(hours()) * HOUR;
      const from = past.next ? toMs(past.runs.at(-1)?.finished_at ?? past.since) : start;
      const until = upcoming instanceof Error ? Infinity : toMs(upcoming.until);
      const coming = until < now() + 23 * HOUR ? `Planned until ${moment(until)}` : "The next 24 hours";
      const note = [
        past.next && `the ${counted(RUNS_READ, "newest run")}`,
        nodes.length > LANES_MAX && `${LANES_MAX} of ${nodes.length} nodes`,
      ];
      const end = segments("Period", PERIODS, hours(), (chosen) => live.setParams({ hours: chosen }));
      const drawing = measured("lanes", (width) => lanes(shown, bars, past.incidents, from, width));
      const legend = "A blue lane was the leader, an amber one was down. A failure is an exclamation mark.";
      return [
        runsHeader("timeline"),
        page(
          {},
          past.missing.map(({ why }) => notice("warn", capitalized(inNotation(why)))),
          card(
            { title: "What ran where", note: note.filter(Boolean).join(", "), end, foot: legend },
            h("div", { class: "body" }, drawing),
          ),
          card({ title: coming, note: "runs per minute" }, loaded(upcoming, planned)),
          card({ title: "Last outcome of each job on each node" }, matrix(nodes, bars)),
        ),
        foot("job next"),
      ];
    },
  };
}

/**
 * Return the scale of a time axis, and its ticks.
 * @param {{from: number, to: number, left: number, width: number, bottom: number}} area
 */
function axis({ from, to, left, width, bottom }) {
  /** @param {number} at */
  const xOf = (at) => left + Math.min(1, Math.max(0, (at - from) / (to - from))) * (width - left - 20);
  const ticks = timeTicks(from, to, Math.floor((width - left) / 80)).map(({ at, label }) => [
    svg("line", { x1: xOf(at), x2: xOf(at), y2: bottom }),
    svg("text", { x: xOf(at), y: bottom + 15, "text-anchor": "middle" }, label),
  ]);
  return { xOf, ticks };
}

/**
 * @param {string[]} nodes
 * @param {Bar[]} bars
 * @param {Api.IncidentView[]} incidents
 * @param {number} from
 * @param {number} width
 */
function lanes(nodes, bars, incidents, from, width) {
  const longest = Math.max(...nodes.map((node) => textWidth(node, "520 12px"))) + 14;
  // A long name stands above its lane.
  const [left, pitch] = longest > width / 3 ? [20, LANE + 18] : [longest, LANE];
  const [to, bottom] = [now(), nodes.length * pitch];
  const { xOf, ticks } = axis({ from, to, left, width, bottom });
  /** @param {number} start @param {number} end */
  const extent = (start, end) => ({ x: xOf(start), width: Math.max(2, xOf(end) - xOf(start)) });
  const past = incidents.toReversed().map((incident) => ({ ...incident, since: toMs(incident.at) }));
  const elections = past.filter(({ what }) => what === "elected").map(({ name, since }) => ({ name, since }));
  // The last election may lack the node's name, because the cluster did not know it yet.
  if (live.status?.leader)
    elections.splice(-1, 1, { name: live.status.leader, since: elections.at(-1)?.since ?? from });
  const byNode = Map.groupBy(bars, ({ node }) => node);
  const rows = nodes.map((node, index) => {
    const y = (index + 1) * pitch - LANE;
    /** @param {string} text @param {string} tone @param {number} start */
    const band = (text, tone, start, end = to) =>
      mark(text, null, svg("rect", { class: `${tone} soft`, ...extent(start, end), y: y + 1, height: LANE - 2 }));
    const changes = past.filter(({ kind, name }) => kind === "member" && name === node);
    // Failures are drawn last, so that no other run hides them.
    const own = (byNode.get(node) ?? []).toSorted((one, other) => Number(isBad(one)) - Number(isBad(other)));
    return [
      svg("text", { class: "label", y: pitch > LANE ? y - 4 : y + 17 }, node),
      elections.map(
        ({ name, since }, n) => name === node && band(`${node} was the leader`, "live", since, elections[n + 1]?.since),
      ),
      changes.map(
        ({ what, since }, n) => what === "down" && band(`${node} was down`, "warn", since, changes[n + 1]?.since),
      ),
      own.map((bar) => {
        const { tone, word } = lookOf(bar.state);
        const shapes = (
          isBad(bar)
            ? [
                [2, 15],
                [19, 4],
              ]
            : [[7, 12]]
        ).map(([top, height]) => svg("rect", { class: tone, ...extent(bar.from, bar.to), y: y + top, height, rx: 1 }));
        return mark(
          `${short(bar.run.job)}: ${word}, ${moment(bar.from)}, ${duration(bar.to - bar.from)}`,
          href("run", bar.run.id),
          shapes,
        );
      }),
    ];
  });
  return chart({ width, height: bottom + 20, label: "Runs by node" }, ticks, rows);
}

/** @param {Bar} bar */
const isBad = ({ state }) => lookOf(state).tone === "bad";

/** Draw the last outcome of each job on each node. Jobs and nodes with failures come first. @param {string[]} nodes @param {Bar[]} bars */
function matrix(nodes, bars) {
  const jobs = [
    ...Map.groupBy(
      bars.toSorted((one, other) => one.to - other.to),
      ({ run }) => run.job,
    ),
  ].map(([job, own]) => {
    const last = new Map(own.map((bar) => [bar.node, bar]));
    return { job, last, failed: [...last.values()].filter(isBad).map(({ node }) => node) };
  });
  if (!jobs.length) return empty({ icon: "runs", title: "Nothing ran in this time" });
  jobs.sort((one, other) => other.failed.length - one.failed.length || one.job.localeCompare(other.job));
  const shown =
    nodes.length > COLUMNS_MAX
      ? [...new Set([...jobs.flatMap(({ failed }) => failed), ...nodes])].slice(0, COLUMNS_MAX)
      : nodes;
  /** @param {Bar | undefined} bar */
  const cell = (bar) =>
    bar && h("a", { class: "row nowrap", href: href("run", bar.run.id) }, stateIcon(bar.state), time(bar.from));
  /** @type {import("../parts/table.js").Column<typeof jobs[0]>[]} */
  const columns = [["Job", ({ job }) => nameLink(job)]];
  for (const node of shown) columns.push([node, ({ last }) => cell(last.get(node))]);
  const isCut = jobs.length > JOBS_SHOWN || shown.length < nodes.length;
  const rows = jobs.slice(0, JOBS_SHOWN);
  return [
    h("div", { class: "matrix" }, table({ label: "Last outcomes", columns, rows, key: ({ job }) => job })),
    isCut &&
      h(
        "footer",
        {},
        `${rows.length} of ${counted(jobs.length, "job")}, ${shown.length} of ${counted(nodes.length, "node")}`,
      ),
  ];
}

/** @param {Api.UpcomingSlots} upcoming */
function planned({ minutes, until }) {
  if (!minutes.length) return empty({ icon: "jobs", title: "Nothing is scheduled in this time" });
  const crowded = minutes.toSorted((one, other) => other.slots - one.slots).slice(0, MINUTES_SHOWN);
  /** @param {number} width */
  function drawAt(width) {
    const { xOf, ticks } = axis({ from: now(), to: toMs(until), left: 20, width, bottom: 60 });
    const bars = minutes.map(({ at, slots }) => {
      const height = 2 + (56 * slots) / crowded[0].slots;
      return mark(
        `${moment(at)}: ${counted(slots, "run")}`,
        null,
        svg("rect", { class: "live", x: xOf(toMs(at)), y: 60 - height, width: 2, height }),
      );
    });
    return chart({ width, height: 80, label: "Planned runs" }, ticks, bars);
  }
  /** @type {import("../parts/table.js").Column<Api.UpcomingMinute>[]} */
  const columns = [
    ["Most crowded", ({ at }) => time(at), "nowrap"],
    [
      "Jobs",
      ({ jobs, slots }) =>
        h(
          "span",
          {},
          jobs.map((job, index) => [index > 0 && ", ", nameLink(job)]),
          slots > jobs.length && muted(" …"),
        ),
    ],
    ["Runs", ({ slots }) => slots, "num"],
  ];
  return [
    h("div", { class: "body" }, measured("minutes", drawAt)),
    table({ label: "The most crowded minutes", columns, rows: crowded, key: ({ at }) => at }),
  ];
}
