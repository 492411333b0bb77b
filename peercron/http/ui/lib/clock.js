// The clock of the node, so that a wrong clock of the browser does not make runs seem late or early.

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
