// Does one action for several jobs, and says for which of them it has failed.

import { Problem } from "../lib/api.js";
import { counted, short } from "../lib/text.js";
import { nameLink } from "../parts/status.js";

const NAMED_MAX = 12;

/** Return the name of one job, or "3 jobs". @param {string[]} keys */
export const jobsText = (keys) => (keys.length === 1 ? short(keys[0]) : counted(keys.length, "job"));

/** Like `jobsText`, with a link to one job. @param {string[]} keys */
export const jobsLink = (keys) => (keys.length === 1 ? nameLink(keys[0]) : jobsText(keys));

/**
 * Return a function that does `work` for each key, in order. After an error it can be called again, and then leaves
 * out the keys that are done, so that nothing is done twice. After `cancelled` has aborted, it begins no further key.
 * @template Values
 * @param {string[]} keys
 * @param {(key: string, values: Values) => Promise<unknown>} work
 */
export function forEach(keys, work) {
  const left = new Set(keys);
  return async (/** @type {Values} */ values, /** @type {AbortSignal | null} */ cancelled = null) => {
    /** @type {[string, Problem][]} */
    const failures = [];
    for (const key of [...left]) {
      try {
        if (cancelled?.aborted) throw new Problem(499, "cancelled", "cancelled");
        await work(key, values);
        left.delete(key);
      } catch (error) {
        if (!(error instanceof Problem) || keys.length === 1) throw error;
        failures.push([key, error]);
        if (error.isUnknown || [401, 499, 503].includes(error.status)) break; // the others would fail in the same way
      }
    }
    if (failures.length) throw summary(keys.length, [...left], failures);
  };
}

/**
 * @param {number} total
 * @param {string[]} left
 * @param {[string, Problem][]} failures
 */
function summary(total, left, failures) {
  const [, last] = failures[failures.length - 1];
  const causes = failures.map(([key, { message }]) => `${short(key)}: ${message}`);
  const untried = left.slice(failures.length).map(short);
  if (untried.length) causes.push(`not tried: ${untried.length > NAMED_MAX ? jobsText(untried) : untried.join(", ")}`);
  const problem = new Problem(
    last.status,
    last.code,
    `done for ${total - left.length} of ${total}; ${causes.join("; ")}`,
  );
  return Object.assign(problem, { isUnknown: last.isUnknown });
}
