// The requests for the output of one attempt.

import { part, query, read, send } from "../lib/api.js";

/** @typedef {{line: number, before: number, limit: number}} Range see the route of lines */

export class LogRequests {
  /**
   * @param {string} run its id
   * @param {number} attempt 0: the newest
   */
  constructor(run, attempt) {
    this.path = `/v1/runs/${part(run)}/log`;
    this.attempt = attempt;
  }

  /**
   * @param {Range} range
   * @param {AbortSignal} [signal]
   * @returns {Promise<Api.LogLines>}
   */
  lines(range, signal) {
    return read(`${this.path}/lines${query({ attempt: this.attempt, gaps: 1, lost: 1, ...range })}`, signal);
  }

  /**
   * @param {string} text
   * @param {number} line matches around this line are listed
   * @param {AbortSignal} [signal]
   * @returns {Promise<Api.LogMatches>}
   */
  matches(text, line, signal) {
    return read(`${this.path}/matches${query({ attempt: this.attempt, gaps: 1, lost: 1, text, line })}`, signal);
  }

  /** Return the whole output, as it was written. */
  async file() {
    return (await send(`${this.path}${query({ attempt: this.attempt, consistency: "stale" })}`)).blob();
  }
}
