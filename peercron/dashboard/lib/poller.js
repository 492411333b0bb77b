// Calls a function again and again, one call at a time.

/** Minimum time between two calls, unless the user asks for one. */
const SPACING_MS = 1000;
/** Calls may take this share of the time, so that a slow one is repeated less often. */
const SHARE = 0.1;
const SPACING_MAX_MS = 5000;

export class Poller {
  #running = new AbortController();
  #timer = 0;
  #isBusy = false;
  #isWanted = false;
  #endedAt = 0;
  #cost = 0;

  /**
   * @param {(signal: AbortSignal) => Promise<void>} call
   * @param {() => number} interval time after which the next call is due if nobody has asked for it
   * @param {(endedAt: number) => number} [notBefore] the earliest time for the next call, as of `performance.now`
   */
  constructor(call, interval, notBefore = () => 0) {
    this.call = call;
    this.interval = interval;
    this.notBefore = notBefore;
    this.stop();
  }

  /** Call now. A call that is under way is aborted, because its result would be outdated. */
  async start() {
    this.stop();
    this.#running = new AbortController();
    const { signal } = this.#running;
    const began = performance.now();
    [this.#isBusy, this.#isWanted] = [true, false];
    try {
      await this.call(signal);
    } catch (error) {
      if (!signal.aborted) reportError(error); // a bug in this page: keep updating
    }
    if (signal.aborted) return;
    [this.#isBusy, this.#endedAt, this.#cost] = [false, performance.now(), performance.now() - began];
    this.#plan();
  }

  stop() {
    this.#running.abort();
    clearTimeout(this.#timer);
  }

  /** Call as soon as the spacing allows, because the data has probably changed. */
  soon() {
    if (this.#isWanted || this.#running.signal.aborted) return;
    this.#isWanted = true;
    if (!this.#isBusy) this.#plan();
  }

  #plan() {
    const spacing = Math.max(SPACING_MS, Math.min(this.#cost / SHARE, SPACING_MAX_MS));
    const due = this.#endedAt + (this.#isWanted ? spacing : Math.max(spacing, this.interval()));
    const wait = Math.max(due, this.notBefore(this.#endedAt)) - performance.now();
    clearTimeout(this.#timer);
    if (wait > 0) this.#timer = setTimeout(() => this.#plan(), wait);
    else this.start();
  }
}
