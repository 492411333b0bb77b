// Round ticks for the axes of charts.

import { DAY, dateText, HOUR, MINUTE, SECOND, timeOfDay } from "./time.js";

const STEPS = [
  ...[10, 20, 50, 100, 200, 500],
  ...[1, 2, 5, 10, 15, 30].map((count) => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
  ...[1, 2, 3, 4, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 7, 14, 28].map((count) => count * DAY),
];

/** @param {number} least */
const roundDuration = (least) => STEPS.find((step) => step >= least) ?? Math.ceil(least / DAY) * DAY;
/** @param {number} largest @param {number} step */
const upTo = (largest, step) => Array.from({ length: Math.max(1, Math.ceil(largest / step)) + 1 }, (_, n) => n * step);

/** Return whole numbers from 0 to at least `largest`, in at most `steps` steps. @param {number} largest */
export function numberTicks(largest, steps = 2) {
  const least = Math.max(1, largest / steps);
  const power = 10 ** Math.floor(Math.log10(least));
  const sizes = [1, 1.5, 2, 2.5, 5, 7.5, 10].map((factor) => factor * power);
  return upTo(largest, sizes.find((size) => size >= least && Number.isInteger(size)) ?? 10 * power);
}

/** Return durations from 0 to at least `largestMs`, in at most `steps` steps. @param {number} largestMs */
export const durationTicks = (largestMs, steps = 3) => upTo(largestMs, roundDuration(largestMs / steps));

/**
 * Return round instants of the reader's zone between `from` and `to`, in at most `steps` steps.
 * @param {number} from
 * @param {number} to
 * @param {number} steps
 * @returns {{at: number, label: string}[]}
 */
export function timeTicks(from, to, steps) {
  const step = roundDuration(Math.max(SECOND, (to - from) / Math.max(1, steps)));
  // Count in the time of day, so that the ticks stay round when the clocks change.
  const wall = new Date(from - new Date(from).getTimezoneOffset() * MINUTE);
  const [year, month, day] = [wall.getUTCFullYear(), wall.getUTCMonth(), wall.getUTCDate()];
  const first = Math.floor((+wall % DAY) / step) * step;
  const instants = Array.from({ length: Math.ceil((to - from + HOUR) / step) + 2 }, (_, n) => first + n * step)
    .slice(0, 2 * steps + 4)
    .map((offset) => +new Date(year, month, day, 0, 0, 0, offset));
  return [...new Set(instants)]
    .filter((at) => at >= from && at <= to)
    .map((at) => ({ at, label: step >= DAY ? dateText(at) : timeOfDay(at, step < MINUTE) }));
}
