// Draws a mark for each host of a group, by the outcome of a run, by its load or by its version; and the legend.

import { href } from "../lib/address.js";
import { classes, h, memo, svg } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { counted, numberText } from "../lib/text.js";
import { chart, mark, measured, textWidth } from "../parts/charts.js";

/**
 * @typedef {"done" | "running" | "full" | "failed" | "offline" | "waiting" | "paused" | "skipped"} Shape
 * @typedef {object} HostMark
 * @property {string} name
 * @property {Shape} shape
 * @property {string} label its word in the legend
 * @property {string} target
 * @property {string} [detail] the end of its tooltip
 */

/** @type {Record<Api.HostsWithOutcome["outcome"], Shape>} */
const SHAPE_OF_OUTCOME = {
  succeeded: "done",
  running: "running",
  disconnected: "offline",
  waiting: "waiting",
  failed: "failed",
  offline: "offline",
  cancelled: "skipped",
  skipped: "skipped",
};
/** The shapes of the versions that differ from that of the members. Further versions share the last. @type {Shape[]} */
const OTHER_VERSIONS = ["running", "full", "waiting"];

/** @param {string} name */
const hostTarget = (name) => href("cluster", "", { tab: "hosts", q: name });
/** @param {Api.EqualWorkers} workers */
const isOnline = ({ state }) => state === "online" || state === "stopping";

/**
 * @param {Api.EqualWorkers[]} rows
 * @param {(row: Api.EqualWorkers, name: string) => Omit<HostMark, "name" | "target"> & {target?: string}} markOf
 * @returns {HostMark[]} in the order of the names, in which a rolling run takes the hosts
 */
function marksOf(rows, markOf) {
  const kept = rows.filter(({ state }) => state !== "removed");
  const marks = kept.flatMap((row) =>
    row.names.map((name) => ({ name, target: hostTarget(name), ...markOf(row, name) })),
  );
  return marks.sort((one, other) => (one.name < other.name ? -1 : 1));
}

/** @param {Api.EqualWorkers[]} rows @param {Api.RunHosts} run */
export function byOutcome(rows, run) {
  const shards = new Map(
    run.hosts.flatMap(({ outcome, names, shards }) =>
      names.map((name, index) => [name, { outcome, number: shards[index] }]),
    ),
  );
  const errors = new Map(
    run.failures.flatMap(({ nodes, error, reason }) => nodes.map((name) => [name, error || reason])),
  );
  return marksOf(rows, (_, name) => {
    const shard = shards.get(name);
    if (!shard) return { shape: "paused", label: "left out" };
    const label = shard.outcome === "succeeded" ? "done" : shard.outcome;
    const target = href("run", `${run.id}#${shard.number}`);
    return { shape: SHAPE_OF_OUTCOME[shard.outcome], label, target, detail: errors.get(name) };
  });
}

/** @param {Api.EqualWorkers[]} rows */
export function byLoad(rows) {
  return marksOf(rows, (row) => {
    if (!isOnline(row)) return { shape: "offline", label: "offline", detail: row.state };
    const detail = `${row.running} of at most ${row.runs_max} runs`;
    if (row.drained) return { shape: "paused", label: "drained", detail };
    if (row.running >= row.runs_max) return { shape: "full", label: "full", detail };
    return row.running ? { shape: "running", label: "busy", detail } : { shape: "done", label: "idle", detail };
  });
}

/** @param {Api.EqualWorkers[]} rows */
export function byVersion(rows) {
  const own = live.status?.members.find(({ name }) => name === live.status?.node)?.version;
  const versions = new Set(rows.filter(isOnline).map(({ version }) => version));
  const others = [...versions].filter((version) => version !== own).sort();
  return marksOf(rows, (row) => {
    const label = row.version || "unknown";
    if (!isOnline(row)) return { shape: "offline", label: "offline", detail: `last with ${label}` };
    return { shape: row.version === own ? "done" : (OTHER_VERSIONS[others.indexOf(row.version)] ?? "waiting"), label };
  });
}

const SIZE = 13;
const ROW_HEIGHT = 17;
const [PITCH_MIN, PITCH_MAX] = [14.5, 20];
/** More hosts make the page scroll. It then reserves room for its scroll bar, or the grid would be drawn twice. */
const MANY_HOSTS = 600;
const LABEL_GAP = 8;
/** A row has a multiple of one of these numbers of hosts, so that its label is a round number. */
const ROUND_COUNTS = [10, 5, 1];
/** Longer names get no label beside their row. The tooltips have them. */
const LABEL_SHARE_MAX = 0.35;

/** @param {string} look @param {number} size @param {number} rx */
const square = (look, size, rx) => {
  const inset = (SIZE - size) / 2;
  return svg("rect", { class: look, x: inset, y: inset, width: size, height: size, rx });
};
/** @param {string} name @param {string} tone */
const symbol = (name, tone) => svg("use", { href: `#i-${name}`, class: tone, width: SIZE, height: SIZE });
/** Lets the pointer hit a small shape anywhere in its cell. */
const cell = () => svg("rect", { class: "cell", width: SIZE, height: SIZE });

/** In the order of the legend. @type {Record<HostMark["shape"], SVGElement[]>} */
const SHAPES = {
  done: [square("ok pale", SIZE, 3)],
  running: [square("live soft", SIZE + 1, SIZE), square("live", 8, 4)],
  full: [square("live", SIZE, 3)],
  failed: [square("bad", SIZE, 3.5), svg("path", { class: "glyph", d: "M4 4l5 5m0-5l-5 5" })],
  offline: [cell(), symbol("warn", "warn")],
  waiting: [cell(), square("idle", 4, 2)],
  paused: [cell(), symbol("pause", "idle")],
  skipped: [cell(), symbol("skip", "idle")],
};
/** @param {HostMark["shape"]} shape */
const copyOf = (shape) => SHAPES[shape].map((element) => element.cloneNode());

/** @param {string} group @param {HostMark[]} marks */
export function hostGrid(group, marks) {
  const look = classes("body stack", marks.length > MANY_HOSTS && "many-hosts");
  const drawing = measured("grid", (width) => grid(group, marks, width));
  return h("div", { class: look, key: `hosts of ${group}` }, drawing, legend(marks));
}

/** @param {string} group @param {HostMark[]} marks @param {number} width */
function grid(group, marks, width) {
  const longest = marks.reduce((found, { name }) => (name.length > found.length ? name : found), "");
  const widest = textWidth(longest.replaceAll(/\d/g, "0"), "560 11px") + LABEL_GAP;
  const labelWidth = widest > width * LABEL_SHARE_MAX ? 0 : widest;
  const room = width - labelWidth - SIZE;
  const fitting = Math.max(1, Math.floor(room / PITCH_MIN) + 1);
  const step = ROUND_COUNTS.find((count) => fitting >= 2 * count) ?? 1;
  const columns = fitting - (fitting % step);
  const pitch = Math.min(PITCH_MAX, room / Math.max(1, columns - 1));
  const rows = Array.from({ length: Math.ceil(marks.length / columns) }, (_, index) => {
    const hosts = marks.slice(index * columns, (index + 1) * columns);
    // The page is drawn with each status, and thousands of marks should only be made when they have changed.
    const stamp = JSON.stringify([labelWidth, pitch, hosts]);
    return memo(String(index), stamp, () => gridRow(hosts, { y: 2 + index * ROW_HEIGHT, labelWidth, pitch }));
  });
  const label = `${counted(marks.length, "host")} of group ${group}`;
  return chart({ width, height: rows.length * ROW_HEIGHT, label }, rows);
}

/** @param {HostMark[]} hosts @param {{y: number, labelWidth: number, pitch: number}} place */
function gridRow(hosts, { y, labelWidth, pitch }) {
  const isBusy = hosts.some(({ label }) => label === "running");
  const marks = hosts.map(({ name, shape, label, target, detail }, column) => {
    const drawn = mark(`${name}: ${label}${detail ? ` · ${detail}` : ""}`, target, copyOf(shape));
    drawn.setAttribute("transform", `translate(${(labelWidth + column * pitch).toFixed(1)} ${y})`);
    return drawn;
  });
  const rowLabel = labelWidth > 0 && svg("text", { y: y + 10.5, class: isBusy ? "live tone" : null }, hosts[0].name);
  return svg("g", {}, rowLabel, marks);
}

/** @param {HostMark[]} marks */
function legend(marks) {
  const order = Object.keys(SHAPES);
  const kinds = [...Map.groupBy(marks, ({ label }) => label).values()];
  kinds.sort(([one], [other]) => order.indexOf(one.shape) - order.indexOf(other.shape));
  const entries = kinds.map(({ 0: { shape, label }, length }) =>
    h(
      "span",
      {},
      svg("svg", { class: "chart", viewBox: `0 0 ${SIZE} ${SIZE}`, "aria-hidden": true }, copyOf(shape)),
      h("b", {}, numberText(length)),
      ` ${label}`,
    ),
  );
  return h("div", { class: "legend" }, entries);
}
