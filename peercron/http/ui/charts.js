// Draws charts: how long runs took, what ran on which node, how many slots are due in each minute, and the steps of a flow.

import { h, quiet, svg } from "./dom.js";
import { part } from "./api.js";
import { clockText, counted, exactly, short, SIGNS } from "./format.js";

const MINUTE_MS = 60000;
/** The minimum width of a run in a chart, in percent, so that short runs stay visible. */
const WIDTH_MIN = 0.15;
const TICKS = 6;

/** Sizes in the graph of a flow, in pixels: a box, and the distance from one to the next. */
const BOX = { width: 170, height: 28, right: 220, down: 40 };
const NAME_MAX = 19;

const percent = (share) => `${(100 * share).toFixed(3)}%`;

/** Draw how long the runs of a job took, the newest on the right, with the median and the 95th percentile. */
export function durations(rows) {
  const runs = rows.filter((run) => run.took_ms !== null && run.finished_at).toReversed();
  if (runs.length < 2) return null;
  const sorted = runs.map((run) => run.took_ms).sort((one, other) => one - other);
  const at = (share) => sorted[Math.ceil(share * sorted.length) - 1];
  const height = (ms) => ms / (sorted.at(-1) || 1);
  const bars = runs.map((run, n) => {
    const text = `${run.state}, ${clockText(run.scheduled_for)}: ${exactly(run.took_ms)}`;
    const size = { x: percent((n + 0.1) / runs.length), width: percent(0.8 / runs.length), y: percent(1 - height(run.took_ms)), height: percent(height(run.took_ms)) };
    return svg("a", { href: `#/run/${part(run.id)}`, tabindex: -1, "aria-label": text }, svg("rect", { ...size, class: `bar ${run.state}` }, svg("title", {}, text)));
  });
  const lines = [["median", 0.5], ["slow", 0.95]].map(([kind, share]) => svg("line", { x1: "0", x2: "100%", y1: percent(1 - height(at(share))), y2: percent(1 - height(at(share))), class: kind }));
  const words = `median ${exactly(at(0.5))}, 95 % within ${exactly(at(0.95))}, longest ${exactly(sorted.at(-1))}`;
  return h("figure", {}, h("figcaption", {}, `How long the last ${runs.length} runs took: ${words}`, quiet(used(runs))), svg("svg", { class: "durations", role: "group", "aria-label": words }, bars, lines));
}

function used(runs) {
  const good = runs.filter((run) => run.state === "succeeded").length;
  const [cpu, memory] = ["cpu_ms", "peak_bytes"].map((name) => Math.max(...runs.map((run) => run[name] || 0)));
  const most = [cpu && `${exactly(cpu)} of processor time`, memory && `${(memory / 1048576).toFixed(0)} MiB of memory`].filter(Boolean).join(" and ");
  return `. ${Math.round((100 * good) / runs.length)} % succeeded${most && `; a run needed up to ${most}`}.`;
}

/** Draw a line for each node: its runs, and behind them the times in which it was the leader or was away. */
export function lanes(names, runs, incidents, leader, from, to) {
  const place = (start, end) => {
    const [left, right] = [start, end].map((at) => Math.min(1, Math.max(0, (at - from) / (to - from))));
    return { x: percent(left), width: percent(Math.max(right - left, WIDTH_MIN / 100)) };
  };
  const past = incidents.toReversed();
  const elections = past.filter(({ what }) => what === "elected").map((event) => ({ ...event, since: Date.parse(event.at) }));
  // The last election may lack the node's name, because the cluster did not know it yet. So use the leader's name.
  if (leader) elections.splice(-1, 1, { name: leader, since: elections.at(-1)?.since ?? from });
  const periods = (node) => {
    const leads = elections.map((event, n) => event.name === node && ["leads", event.since, elections[n + 1]?.since ?? to]);
    const own = past.filter(({ kind, name }) => kind === "member" && name === node);
    const away = own.map((event, n) => event.what === "down" && ["away", Date.parse(event.at), own[n + 1] ? Date.parse(own[n + 1].at) : to]);
    return [...leads, ...away].filter(Boolean).map(([kind, start, end]) => svg("rect", { ...place(start, end), y: "0", height: "100%", class: kind }));
  };
  const bar = (run) => {
    const [start, end] = [Date.parse(run.started_at), run.finished_at ? Date.parse(run.finished_at) : to];
    const text = `${short(run.job)}: ${run.state.replaceAll("_", " ")}, ${clockText(run.started_at)}, ${exactly(end - start)}`;
    return svg("a", { href: `#/run/${part(run.id)}`, tabindex: -1, "aria-label": text }, svg("rect", { ...place(start, end), y: "20%", height: "60%", class: `bar ${run.state}` }, svg("title", {}, text)));
  };
  const lane = (node) => {
    const own = runs.filter((run) => run.started_at && run.nodes.includes(node));
    const failed = own.filter((run) => ["failed", "timed_out", "lost"].includes(run.state));
    // Failures are drawn last, so that no other run hides them.
    const inOrder = [...own.filter((run) => !failed.includes(run)), ...failed];
    const words = `${node}: ${counted(own.length, "run")}, ${failed.length} failed`;
    return [h("b", {}, node), svg("svg", { role: "group", "aria-label": words }, periods(node), inOrder.map(bar))];
  };
  return h("div", { class: "lanes" }, names.map(lane), h("span"), ticks(from, to));
}

/** Draw the times below a chart. */
function ticks(from, to) {
  const at = (n) => new Date(from + ((to - from) * n) / TICKS).toISOString();
  return h("div", { class: "ticks" }, Array.from({ length: TICKS + 1 }, (_, n) => quiet(clockText(at(n)))));
}

/** Draw the number of slots in each minute. */
export function minutes(rows, from, to) {
  const most = Math.max(1, ...rows.map((row) => row.slots));
  const width = percent(Math.max(MINUTE_MS / (to - from), 0.0012));
  const bars = rows.map((row) => {
    const text = `${clockText(row.at)}: ${counted(row.slots, "run")}`;
    const size = { x: percent((Date.parse(row.at) - from) / (to - from)), y: percent(1 - row.slots / most), width, height: percent(row.slots / most) };
    return svg("rect", { ...size, class: "bar" }, svg("title", {}, text));
  });
  return h("div", { class: "lanes" }, h("b", {}, `up to ${most}`), svg("svg", { role: "img", "aria-label": `up to ${counted(most, "run")} in a minute` }, bars), h("span"), ticks(from, to));
}

/** Draw the steps of a flow from left to right, with lines from each step to those that wait for it. */
export function graph(steps) {
  const places = new Map();
  const rows = [];
  for (const step of steps) {
    const column = Math.max(-1, ...step.after.map((job) => places.get(job)?.column ?? -1)) + 1;
    rows[column] = (rows[column] || 0) + 1;
    places.set(step.job, { column, x: column * BOX.right + 1, y: (rows[column] - 1) * BOX.down + 1 });
  }
  if (rows.length < 2) return null;
  const lines = steps.flatMap((step) => step.after.filter((job) => places.has(job)).map((job) => {
    const [from, to] = [places.get(job), places.get(step.job)];
    const [x, y, bend] = [from.x + BOX.width, from.y + BOX.height / 2, (BOX.right - BOX.width) / 2];
    return svg("path", { d: `M${x} ${y}C${x + bend} ${y} ${to.x - bend} ${to.y + BOX.height / 2} ${to.x} ${to.y + BOX.height / 2}` });
  }));
  const boxes = steps.map((step) => {
    const [{ x, y }, name] = [places.get(step.job), short(step.job)];
    const text = `${name}: ${step.state.replaceAll("_", " ")}${step.reason ? `, ${step.reason}` : ""}`;
    const label = `${SIGNS[step.state] || "·"} ${name.length > NAME_MAX ? `${name.slice(0, NAME_MAX - 1)}…` : name}`;
    const size = { x, y, width: BOX.width, height: BOX.height, rx: 4 };
    const href = step.attempts ? `#/run/${part(step.run)}` : `#/job/${part(step.job)}`;
    return svg("a", { href, class: step.state, "aria-label": text }, svg("title", {}, text), svg("rect", size), svg("text", { x: x + 8, y: y + 19 }, label));
  });
  const size = { width: rows.length * BOX.right, height: Math.max(...rows) * BOX.down };
  return h("div", { class: "table" }, svg("svg", { class: "graph", role: "group", "aria-label": "Steps", ...size }, lines, boxes));
}
