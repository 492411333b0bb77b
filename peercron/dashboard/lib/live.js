// Keeps the data of the page up to date: events say what has changed, and polling finds what no event reports.
// A hidden page sends no requests.

import { replaceParams } from "./address.js";
import { Problem, read } from "./api.js";
import { EventStream } from "./event_stream.js";
import { Poller } from "./poller.js";
import { now } from "./time.js";

/**
 * A view lives while the word and the name of the address stay the same. When its params change, it loads again.
 * @template [Data=any]
 * @typedef {object} View
 * @property {string} title for the tab of the browser
 * @property {(signal: AbortSignal) => Promise<Data>} load
 * @property {(data: Data) => import("./dom.js").Child} draw returns the header, the content and the foot
 * @property {(event: Api.EventView) => boolean} [changedBy] true: the event makes the view load again soon
 * @property {number} [every] without such an event it loads again after this time; default: 10 s
 * @property {number} [spacing] minimum time between two loads that the user has not asked for; default: 1 s
 * @property {Record<string, () => unknown>} [keys] its own keys, by `KeyboardEvent.key`
 * @property {() => void} [drawn] called after each drawing
 * @property {() => boolean} [hasDraft] true: leaving the view asks first
 * @property {() => void} [close] called when the user has left it
 */

const STATUS_MS = 2000;
const VIEW_MS = 10000;
/** While the pointer moves over rows, the view waits, so that no click hits the wrong row. It waits HELD_MS at most. */
const STEADY_MS = 1500;
const HELD_MS = 6000;

class Live {
  /** @type {Api.Status | null} */
  status = null;
  /** When the node last answered, in milliseconds since 1970. */
  answeredAt = 0;
  /** Why the status cannot be read. @type {Problem | null} */
  problem = null;
  /** @type {View | null} */
  view = null;
  /** The result of the view's `load`; undefined until there is one. @type {unknown} */
  data;
  /** Why the last `load` failed. @type {Problem | null} */
  viewProblem = null;
  /** True: the params have changed since `data` was loaded, so the view is not drawn. */
  isOutdated = false;
  /** True: the reader has signed out, and only a reload starts the page again. */
  hasEnded = false;
  /** Draw the page with the data that it has. main.js sets this function and the next. */
  redraw = () => {};
  /** @type {(problem: Problem) => void} */
  onDenied = () => {};

  stream = new EventStream(
    (event) => this.#onEvent(event),
    () => this.#status.soon(),
  );
  #status = new Poller(
    (signal) => this.#loadStatus(signal),
    () => (this.canWrite ? STATUS_MS : STATUS_MS / 2),
  );
  #view = new Poller(
    (signal) => this.#loadView(signal),
    () => (this.viewProblem ? STATUS_MS : (this.view?.every ?? (this.stream.isConnected ? VIEW_MS : STATUS_MS))),
    (endedAt) =>
      Math.max(endedAt + (this.view?.spacing ?? 0), Math.min(this.#pointedAt + STEADY_MS, endedAt + HELD_MS)),
  );
  /** Pollers for data outside the view. @type {Poller[]} */
  others = [];
  #following = new AbortController();
  #isStarted = false;
  #pointedAt = -STEADY_MS;

  constructor() {
    document.addEventListener("pointermove", ({ target }) => {
      if (target instanceof Element && target.closest("tbody, .items, .problem")) this.#pointedAt = performance.now();
    });
    document.addEventListener("visibilitychange", () => (document.hidden ? this.stop() : this.start()));
  }

  /** False without a connection or without a leader. */
  get canWrite() {
    return !this.problem && Boolean(this.status?.leader);
  }

  /** True: the node knows the reader, but lets them read nothing. */
  get hasNoAccess() {
    return this.problem?.status === 403;
  }

  /** Wait until the reader's rights are known. Throws Problem. @param {AbortSignal} [signal] */
  async knowRights(signal) {
    this.status ??= await read("/v1/status", signal);
  }

  start() {
    this.stop();
    if (document.hidden || this.hasEnded) return;
    [this.#following, this.#isStarted] = [new AbortController(), true];
    this.stream.follow(this.#following.signal);
    for (const poller of [this.#status, this.#view, ...this.others]) poller.start();
  }

  stop() {
    this.#following.abort();
    this.#isStarted = false;
    for (const poller of [this.#status, this.#view, ...this.others]) poller.stop();
  }

  /** Stop for good, and drop the data. */
  end() {
    this.stop();
    this.view?.close?.();
    [this.hasEnded, this.view, this.data, this.status, this.stream.events] = [true, null, undefined, null, []];
  }

  /** @param {View} view */
  show(view) {
    this.view?.close?.();
    [this.view, this.data, this.viewProblem] = [view, undefined, null];
    this.reload();
  }

  /** Load the view now. It is not drawn until the data has come. */
  reload() {
    this.isOutdated = true;
    if (this.#isStarted) this.#view.start();
  }

  /** Change params of the address, and load the view for them. @param {import("./address.js").Params} changes */
  setParams(changes) {
    replaceParams(changes);
    this.reload();
  }

  /** Load everything now, because the user has changed something or asks for it. */
  refresh() {
    if (this.#isStarted) for (const poller of [this.#status, this.#view, ...this.others]) poller.start();
  }

  /** @param {AbortSignal} signal */
  async #loadStatus(signal) {
    try {
      /** @type {Api.Status} */
      const status = await read("/v1/status", signal);
      if (this.problem) this.#view.soon();
      [this.status, this.problem, this.answeredAt] = [status, null, now()];
    } catch (error) {
      this.problem = this.#problemOf(error);
      if (this.hasNoAccess) [this.status, this.data] = [null, this.view?.hasDraft?.() ? this.data : undefined];
    }
    this.redraw();
  }

  /** @param {AbortSignal} signal */
  async #loadView(signal) {
    try {
      const data = await this.view?.load(signal);
      if (signal.aborted) return;
      [this.data, this.viewProblem] = [data, null];
    } catch (error) {
      if (signal.aborted) return;
      this.viewProblem = this.#problemOf(error);
      if (this.isOutdated) this.data = undefined; // it belongs to other params
    }
    this.isOutdated = false;
    this.redraw();
  }

  /** @param {unknown} error */
  #problemOf(error) {
    if (!(error instanceof Problem)) throw error;
    if (error.status !== 401) return error;
    this.onDenied(error);
    return null;
  }

  /** @param {Api.EventView} event */
  #onEvent(event) {
    if (["member", "leader", "cluster"].includes(event.kind)) this.#status.soon();
    if (this.view?.changedBy?.(event)) this.#view.soon();
  }
}

export const live = new Live();
