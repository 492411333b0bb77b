// The node's clock, and the one notation of instants and durations: the reader's zone, 24 hours, at most two units.

const SAMPLES = 20;

/**
 * Recent differences between the node's clock and the browser's. The Date header is rounded down to whole seconds, so
 * the largest difference is the most accurate one.
 * @type {number[]}
 */
let offsets = [];

/** Return the node's time in milliseconds since 1970. */
export const now = () => Date.now() + (offsets.length ? Math.max(...offsets) : 0);

/** Take note of the Date header of a response that has just arrived. @param {string | null} date */
export function recordDate(date) {
  const at = Date.parse(date ?? "");
  if (at) offsets = [...offsets.slice(1 - SAMPLES), at - Date.now()];
}

/** @typedef {string | number} Instant RFC 3339, or milliseconds since 1970 */

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;
/** An instant is named by its weekday if it is at most this many days away. */
const WEEKDAY_DAYS = 6;
const WEEKDAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

export const readersZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;
/** Return "New York" for "America/New_York". @param {string} zone */
export const zoneName = (zone) => zone.slice(zone.lastIndexOf("/") + 1).replaceAll("_", " ");
/** @param {Instant} instant */
export const toMs = (instant) => (typeof instant === "number" ? instant : Date.parse(instant));
/** @param {number} number */
const twoDigits = (number) => String(number).padStart(2, "0");
/** Number of the calendar day. A day on which the clocks change counts as one, too. @param {Date} date */
const dayNumber = (date) => Date.UTC(date.getFullYear(), date.getMonth(), date.getDate()) / DAY;

/** Return "07:30" or "07:30:15". @param {Instant} instant */
export function timeOfDay(instant, seconds = false) {
  const date = new Date(instant);
  const parts = [date.getHours(), date.getMinutes(), date.getSeconds()];
  return parts
    .slice(0, seconds ? 3 : 2)
    .map(twoDigits)
    .join(":");
}

/** Return "2 Dec", with the year if that is more than half a year away. @param {Instant} instant */
export function dateText(instant, from = now()) {
  const date = new Date(instant);
  const needsYear = date.getFullYear() !== new Date(from).getFullYear() && Math.abs(+date - from) > 182 * DAY;
  return `${date.getDate()} ${MONTHS[date.getMonth()]}${needsYear ? ` ${date.getFullYear()}` : ""}`;
}

/**
 * Return "07:30" for today, "Wed 06:00" within six days, and else "2 Dec 14:20".
 * @param {Instant} instant
 * @param {{day?: boolean, seconds?: boolean, from?: number}} [options] `day`: also say "today" and "yesterday";
 *   `seconds`: only to tell apart the slots of a job that runs several times a minute
 */
export function moment(instant, { day = false, seconds = false, from = now() } = {}) {
  const date = new Date(instant);
  const days = dayNumber(date) - dayNumber(new Date(from));
  const time = timeOfDay(instant, seconds);
  if (days === 0) return day ? `today ${time}` : time;
  if (days === -1 && day) return `yesterday ${time}`;
  return `${Math.abs(days) <= WEEKDAY_DAYS ? WEEKDAYS[date.getDay()] : dateText(instant, from)} ${time}`;
}

/** Return the text of a tooltip: the whole instant with seconds, and in UTC. @param {Instant} instant */
export function exactMoment(instant) {
  const date = new Date(instant);
  const day = `${WEEKDAYS[date.getDay()]} ${date.getDate()} ${MONTHS[date.getMonth()]} ${date.getFullYear()}`;
  return `${day} ${timeOfDay(instant, true)} (${date.toISOString().slice(0, 19).replace("T", " ")} UTC)`;
}

/** Return the value for a field of type datetime-local. @param {Instant} instant */
export function fieldValue(instant) {
  const date = new Date(instant);
  return `${date.getFullYear()}-${twoDigits(date.getMonth() + 1)}-${twoDigits(date.getDate())}T${timeOfDay(instant)}`;
}

/** @type {[number, string][]} */
const UNITS = [
  [DAY, "d"],
  [HOUR, "h"],
  [MINUTE, "min"],
  [SECOND, "s"],
];

/** Return "85 ms", "1.2 s", "48 s", "1 min 14 s", "1 h 12 min" or "2 d 4 h". @param {number} ms */
export function duration(ms) {
  const length = Math.max(0, Math.round(ms));
  if (length < 100) return length ? `${length} ms` : "0 s";
  if (length < 9950) return `${Math.round(length / 100) / 10} s`;
  /** @param {number} rounded */
  const largest = (rounded) =>
    Math.min(
      UNITS.findIndex(([size]) => rounded >= size),
      UNITS.length - 2,
    );
  const step = UNITS[largest(length) + 1][0];
  const rounded = Math.round(length / step) * step;
  const [[size, unit], [smallSize, smallUnit]] = UNITS.slice(largest(rounded));
  const [whole, rest] = [Math.floor(rounded / size), (rounded % size) / smallSize];
  return [whole && `${whole} ${unit}`, rest && `${rest} ${smallUnit}`].filter(Boolean).join(" ");
}

/** Like `duration`, but without seconds from one minute on: "7 min". @param {number} ms */
export const roughDuration = (ms) => duration(ms < MINUTE ? ms : Math.round(ms / MINUTE) * MINUTE);

/** Return "in 18 min" or "41 s ago". @param {Instant} instant */
export function relative(instant, from = now()) {
  const left = Math.round((toMs(instant) - from) / SECOND) * SECOND;
  if (left === 0) return "now";
  return left > 0 ? `in ${roughDuration(left)}` : `${roughDuration(-left)} ago`;
}

/** An instant in UTC, or a duration such as "9m45s827ms", as a word of a sentence. */
const NODES_NOTATION =
  /(?<= )(?:(\d{4}-\d\d-\d\d)[T ]([\d:.]+)(?:Z| UTC)|\d+(?:ms|[dhms])(?: ?\d+(?:ms|[dhms]))*)(?=$|[ ,;)])/g;
/** @type {Record<string, number>} */
const UNIT_MS = { d: DAY, h: HOUR, m: MINUTE, s: SECOND, ms: 1 };

/**
 * Rewrite the times in a sentence of the node. What follows a colon may quote a program, and stays as it is.
 * @param {string} sentence
 */
export function inNotation(sentence, from = now()) {
  const [own] = sentence.split(": ", 1);
  const rewritten = own.replace(NODES_NOTATION, (found, day, time) => {
    if (day) return moment(`${day}T${time}Z`, { from });
    return duration(
      [...found.matchAll(/(\d+)([a-z]+)/g)].reduce((sum, [, count, unit]) => sum + Number(count) * UNIT_MS[unit], 0),
    );
  });
  return rewritten + sentence.slice(own.length);
}
