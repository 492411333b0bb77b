// Formats times, durations, outcomes and triggers.

import { h } from "./dom.js";
import { now } from "./api.js";

/** Outcome or state -> a symbol, so that no information depends on colour alone. */
export const SIGNS = {
  succeeded: "✓", failed: "✕", timed_out: "T", cancelled: "C", lost: "?", skipped: "–", missed: "M",
  running: "▸", queued: "…", assigned: "…", ready: "…", started: "▸", refused: "–", waiting: "…", not_needed: "·",
};

/** Draw an outcome or a state. */
export function badge(word) {
  return h("span", { class: `badge ${SIGNS[word] ? word : ""}` }, `${SIGNS[word] || "·"} ${word.replaceAll("_", " ")}`);
}

/** Draw the kind of an open problem. A kind that is no outcome is drawn as a warning, so that none looks harmless. */
export function problemBadge(kind) {
  return SIGNS[kind] ? badge(kind) : h("span", { class: "badge missed" }, `! ${kind.replaceAll("_", " ")}`);
}

/** Format a duration: "12 s", "4 min 10 s", "3 h 5 min", "2 d 4 h". */
export function lasting(ms) {
  const s = Math.round(Math.abs(ms) / 1000);
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`;
}

/** Format a duration exactly: "85 ms", "1.3 s", "4 min 10 s". */
export function exactly(ms) {
  return ms < 1000 ? `${ms} ms` : ms < 60000 ? `${(ms / 1000).toFixed(1)} s` : lasting(ms);
}

/** Format the time between two instants. */
export function took(from, to) {
  const ms = Date.parse(to) - Date.parse(from);
  return ms >= 0 ? exactly(ms) : "";
}

function relative(instant, bare) {
  const left = Date.parse(instant) - now();
  if (bare) return lasting(left);
  return Math.abs(left) < 500 ? "now" : left > 0 ? `in ${lasting(left)}` : `${lasting(left)} ago`;
}

/** Draw the time from or until an instant; `tick` keeps it current. `bare`: without "in" and "ago". */
export function away(instant, bare = false) {
  return h("time", { datetime: instant, class: bare ? "away bare" : "away", title: instant }, relative(instant, bare));
}

/** Update everything that `away` has drawn. */
export function tick() {
  for (const element of document.querySelectorAll("time.away")) {
    const text = relative(element.dateTime, element.classList.contains("bare"));
    if (element.firstChild.nodeValue !== text) element.firstChild.nodeValue = text;
  }
}

const formats = new Map();

function format(zone, day) {
  const key = `${zone} ${day}`;
  const made = (timeZone) => new Intl.DateTimeFormat("en-GB", { hourCycle: "h23", hour: "2-digit", minute: "2-digit", second: "2-digit", ...(day && { day: "numeric", month: "short" }), timeZone });
  try {
    if (!formats.has(key)) formats.set(key, made(zone));
  } catch {
    formats.set(key, made("UTC")); // the browser does not know this time zone
  }
  return formats.get(key);
}

/** Return an instant as text in a time zone, with its date if it is more than 12 hours away. */
export function clockText(instant, zone) {
  const at = Date.parse(instant);
  return format(zone, Math.abs(at - now()) > 12 * 3600 * 1000).format(at);
}

/** Draw an instant, with its date if it is more than 12 hours away. The default time zone is the browser's. `brief`: without ":00" seconds. */
export function clock(instant, zone, brief = false) {
  if (!instant) return "–";
  const whole = clockText(instant, zone);
  const text = brief ? whole.replace(/(:\d\d):00$/, "$1") : whole;
  return h("time", { datetime: instant, title: instant }, zone ? `${text} ${zone.split("/").pop().replaceAll("_", " ")}` : text);
}

/** Return "1 run" or "2 runs". */
export const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** Return a name as on the command line, without the namespace "default". */
export function short(key) {
  return key.replace(/^default\//, "");
}

/** Quote a word for a command line if it needs quotes. */
export function quoted(word) {
  return /^[\w./:@%+=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Describe the trigger of a job, as in jobs.toml. */
export function trigger(job) {
  if (job.schedule) return job.schedule;
  const word = ["every", "at", "when"].find((key) => job[key]);
  if (word) return `${word} ${job[word]}`;
  if (job.after) return `after ${job.after.map(short).join(", ")}`;
  if (job.on) return `on ${Object.entries(job.on).map(([key, value]) => `${key} ${value.url?.replace(/(\/\/[^/:]*:)[^/]*@/, "$1***@") || value}`).join(" ")}`;
  if (job.webhook) return "webhook";
  if (job.application) return job.application.schedule;
  if (job.queue && job.mode !== "queue") return `queue ${job.queue}`;
  return "manual";
}
