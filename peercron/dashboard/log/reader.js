// The reading of one output: which lines are held, what is searched, and where the reader wants to be. Uses no DOM.

import { LineWindow } from "./line_window.js";
import { Search } from "./search.js";

/** @typedef {{line: number, place: "start" | "center"}} Target line 0: the error line, or else the last */

export class Reader {
  /** @type {Search | null} */
  search = null;
  /** The line that the reader has linked or gone to. 0: none. */
  chosen = 0;
  /** The line to scroll to as soon as it is held and drawn. @type {Target | null} */
  target = null;
  /** Why the last request failed. @type {Error | null} */
  problem = null;
  /** The long lines that are shown whole. @type {Set<number>} */
  expanded = new Set();
  /** The number of tasks that are under way or wait. */
  pending = 0;
  #queue = Promise.resolve();
  #running = new AbortController();
  #searchedBytes = 0;
  #requests;
  #onChange;

  /**
   * @param {Pick<import("./requests.js").LogRequests, "lines" | "matches">} requests
   * @param {() => void} onChange
   */
  constructor(requests, onChange) {
    this.#requests = requests;
    this.#onChange = onChange;
    this.window = new LineWindow((range, signal) => requests.lines(range, signal));
  }

  /** True: asking again cannot bring anything new. */
  get isSettled() {
    const { output, outage } = this.window;
    return Boolean(output?.ended) && !output?.missing && !outage && !this.problem;
  }

  /** Abort all that is under way or waits. */
  abort() {
    this.#running.abort();
    this.#running = new AbortController();
  }

  /**
   * Go to a line. This comes before anything that was asked for earlier.
   * @param {number} line
   * @param {Target["place"]} [place]
   */
  goTo(line, place = "center") {
    this.abort();
    this.target = { line, place };
    return this.#enqueue((signal) => this.#reach(signal));
  }

  /**
   * Search a text, and go to its match nearest to a line.
   * @param {string} text empty: end the search
   * @param {number} line 0: the error line, or else the last
   * @param {boolean} [staysAtTarget] true: the line that the reader goes to anyway matters more than a match
   */
  find(text, line, staysAtTarget = false) {
    const search = text ? new Search(text, (...given) => this.#requests.matches(...given)) : null;
    this.search = search;
    return this.#enqueue(async (signal) => {
      if (!search || search !== this.search) return;
      const { error_line, total = 1, bytes = 0 } = this.window.output ?? {};
      await search.start(line || error_line || total, signal);
      this.#searchedBytes = bytes;
      if (!staysAtTarget && search === this.search) await this.#reachMatch(signal);
    });
  }

  /** Go to the next or the previous match. @param {1 | -1} step */
  moveToMatch(step) {
    return this.#enqueue(async (signal) => {
      await this.search?.move(step, signal);
      await this.#reachMatch(signal);
    });
  }

  /** Hold more lines in one direction. @param {"earlier" | "later"} direction */
  extend(direction) {
    const { window } = this;
    return this.#enqueue((signal) => (direction === "later" ? window.loadLater(signal) : window.loadEarlier(signal)));
  }

  /** Learn what is new, and make up for what has failed. */
  refresh() {
    return this.#enqueue(async (signal) => {
      const { window, search } = this;
      if (window.output) await window.refresh(signal);
      await this.#reach(signal);
      const bytes = window.output?.bytes ?? 0;
      if (search && (!search.found || bytes !== this.#searchedBytes)) await search.refresh(signal);
      this.#searchedBytes = bytes;
    });
  }

  /** @param {AbortSignal} signal */
  async #reachMatch(signal) {
    const line = this.search?.current?.line;
    if (!line) return;
    [this.chosen, this.target] = [line, { line, place: "center" }];
    await this.#reach(signal);
  }

  /** Hold the line of the target. If it is not kept, the next line becomes the target, or else the last. */
  async #reach(/** @type {AbortSignal} */ signal) {
    const { window, target } = this;
    if (!target || window.lines.some(({ number }) => number === target.line)) return;
    await window.moveTo(target.line, signal);
    if (window.outage || !window.lines.length) return;
    const wanted = target.line || window.output?.error_line || window.last;
    target.line = window.lines.find(({ number }) => number >= wanted)?.number ?? window.last;
  }

  /** Tasks run one after the other, so that each response meets the lines for which it was asked. */
  #enqueue(/** @type {(signal: AbortSignal) => Promise<void>} */ task) {
    const { signal } = this.#running;
    this.pending++;
    this.#queue = this.#queue.then(async () => {
      try {
        if (!signal.aborted) await task(signal);
        if (!signal.aborted) this.problem = null;
      } catch (error) {
        if (!signal.aborted) this.problem = /** @type {Error} */ (error);
      }
      this.pending--;
      queueMicrotask(this.#onChange);
    });
    return this.#queue;
  }
}
