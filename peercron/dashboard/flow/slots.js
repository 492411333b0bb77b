// Names the columns of the grid, which are the slots of some flows in their order.

import { DAY, dateText } from "../lib/time.js";

/** @typedef {{scheduled_for: string}} Slot */

/** Return the runs of neighbours that have the same name. @param {Slot[]} flows @param {(date: Date) => string} nameOf */
function runsOf(flows, nameOf) {
  /** @type {{name: string, date: Date, first: number, count: number}[]} */
  const runs = [];
  for (const [first, { scheduled_for }] of flows.entries()) {
    const [date, last] = [new Date(scheduled_for), runs.at(-1)];
    if (last?.name === nameOf(date)) last.count++;
    else runs.push({ name: nameOf(date), date, first, count: 1 });
  }
  return runs;
}

/** @param {Slot[]} flows */
const daysOf = (flows) => runsOf(flows, (date) => date.toDateString());

/**
 * Return the dates above the columns. Each label spans the flows of one day, and `title` names their months. If most
 * days have several flows, the columns need their times, too.
 * @param {Slot[]} flows
 */
export function datesOf(flows) {
  const days = daysOf(flows);
  const months = runsOf(flows, (date) => `${date.getFullYear()} ${date.getMonth()}`);
  const isMonthly = months.length > 2 && months.length === days.length;
  /** @param {Date} date */
  const monthOf = (date) => dateText(+date, +date).split(" ")[1];
  const ends = [days[0].date, days[days.length - 1].date];
  const span = [...new Set(ends.map((date) => (isMonthly ? date.getFullYear() : monthOf(date))))].join(" – ");
  return {
    title: months.length === 1 ? ends[0].toLocaleString("en", { month: "long" }) : span,
    labels: days.map(({ date, first, count }) => ({
      text: isMonthly ? monthOf(date) : `${date.getDate()}`,
      first,
      count,
    })),
    needTimes: 2 * days.filter(({ count }) => count > 1).length >= days.length,
  };
}

/** Return what one flow is called: "night", "day" or "flow". @param {Slot[]} flows */
export function unitOf(flows) {
  const days = daysOf(flows);
  const hour = days[0].date.getHours();
  const isSparse = days.length > 1 && +days[days.length - 1].date - +days[0].date > 2 * DAY * days.length;
  return flows.length === 1 || days.length < flows.length || isSparse
    ? "flow"
    : hour < 6 || hour >= 20
      ? "night"
      : "day";
}
