// The log of an attempt, as a part of a view. It loads and draws itself.
//
//   const log = new Log();                     once for each view
//   log.show(run.id, attempt);                 in `load`
//   h("section", { class: "pane" }, log.draw())
//   keys: log.keys, close: () => log.close()

import { href, param, replaceParams } from "../lib/address.js";
import { classes, draw, h, kept, memo, svg } from "../lib/dom.js";
import { live } from "../lib/live.js";
import { Poller } from "../lib/poller.js";
import { skeleton } from "../parts/states.js";
import { act } from "../parts/toasts.js";
import { download } from "../parts/transfer.js";
import { drawBar } from "./bar.js";
import { drawLine } from "./line.js";
import { LINES_MAX } from "./line_window.js";
import { drawMap, lineOfClick, MAP_HEIGHT, MAP_WIDTH } from "./map.js";
import { bottomNote, gapNote, topNote, withoutLines } from "./notes.js";
import { Reader } from "./reader.js";
import { LogRequests } from "./requests.js";
import { Viewport } from "./viewport.js";

/** How often a growing output is asked for, and one that has ended but is out of reach. */
const FOLLOW_MS = 1000;
const RETRY_MS = 5000;
const TYPING_MS = 150;
const SKELETON_MS = 300;
/** A line number beyond the end of any output. */
const END = 1e14;
const PLACES_KEPT = 100;

/** The first visible line of logs that were left, by entry of the history. Back returns there. @type {Map<string, number>} */
const places = new Map();

export class Log {
  /** The text in the search field. */
  typed = "";
  wraps = true;
  showsTimes = false;
  /** How the attempt has ended, such as "exit code 1". */
  outcome = "";
  /** The keys of the log, for `View.keys`. */
  keys = {
    n: () => this.moveToMatch(1),
    N: () => this.moveToMatch(-1),
    e: () => this.goToError(),
    Home: () => this.goToStart(),
    End: () => this.goToEnd(),
    PageUp: () => this.#viewport.turnPage(-1),
    PageDown: () => this.#viewport.turnPage(1),
  };

  #run = "";
  #requests = new LogRequests("", 0);
  reader = new Reader(this.#requests, () => {});
  #viewport = new Viewport();
  #bar = h("div", { class: "log-bar" });
  #map = svg("svg", {
    class: "log-map spark",
    viewBox: `0 0 ${MAP_WIDTH} ${MAP_HEIGHT}`,
    preserveAspectRatio: "none",
    "aria-hidden": true,
    onclick: (event) => this.#goTo(lineOfClick(event, this.reader.window.output)),
  });
  #body = h("div", { class: "log-body" }, this.#viewport.element, this.#map);
  #poller = new Poller(
    async () => (document.hidden || this.reader.isSettled || this.reader.pending ? undefined : this.reader.refresh()),
    () => (this.reader.window.output?.ended ? RETRY_MS : FOLLOW_MS),
  );
  #resizing = new ResizeObserver(() => requestAnimationFrame(() => this.#redraw()));
  #typing = 0;
  #shownAt = 0;
  #placeKey = "";
  #firstVisible = 1;
  /** The params of the address, as the log last read or wrote them. */
  #address = { line: 0, q: "" };
  #usesAddress;

  /**
   * @param {{narrow?: boolean, address?: boolean}} [options] `narrow`: small, with a link to the full log. `address`:
   *   false if the params `line` and `q` of the address do not belong to this log
   */
  constructor({ narrow = false, address = true } = {}) {
    this.isNarrow = narrow;
    this.#usesAddress = address;
    this.#map.classList.toggle("absent", narrow);
    const { element } = this.#viewport;
    element.onscroll = () => {
      this.#viewport.noteScrolling(!this.reader.window.hasLater);
      this.#redraw();
    };
    element.onkeydown = (event) => this.#onKey(event);
    this.#resizing.observe(element);
  }

  get isFollowing() {
    return this.#viewport.isFollowing;
  }

  /**
   * Show the output of an attempt. Calling this again for the same attempt keeps the reader's place.
   * @param {string} run its id
   * @param {Api.AttemptView | null} [attempt] none: the last attempt of a run that only the history has
   */
  show(run, attempt) {
    const isOther = run !== this.#run || (attempt?.n ?? 0) !== this.#requests.attempt;
    const wanted = this.#usesAddress ? { line: lineParam(), q: param("q") } : { line: 0, q: this.#address.q };
    this.outcome = attempt
      ? attempt.reason || (attempt.exit_code === null ? "" : `exit code ${attempt.exit_code}`)
      : "";
    if (isOther) this.#open(run, attempt?.n ?? 0);
    const isLinked = this.#usesAddress && (wanted.line !== this.#address.line || wanted.q !== this.#address.q);
    this.#placeKey = `${history.state} ${run} ${this.#requests.attempt}`;
    if (isOther || isLinked) {
      const place = places.get(this.#placeKey);
      [this.#address, this.typed, this.reader.chosen] = [wanted, wanted.q, wanted.line];
      this.#viewport.isFollowing = false;
      this.reader.goTo(place ?? wanted.line, place ? "start" : "center");
      this.reader.find(wanted.q, wanted.line, Boolean(place || wanted.line));
    }
    this.#redraw();
  }

  /** Return the bar and the body, which belong into an element of class "pane". */
  draw() {
    return [kept("log bar", this.#bar), kept("log body", this.#body)];
  }

  close() {
    this.#leave();
    this.#resizing.disconnect();
  }

  /** Return the address of a line in the view of the run. @param {number} line */
  linkTo(line) {
    return href("run", this.#run, {
      attempt: this.#requests.attempt || null,
      q: this.reader.search?.text,
      line: line || null,
    });
  }

  focus() {
    this.#viewport.element.focus();
  }

  goToStart() {
    this.#goTo(1);
    this.focus();
  }

  goToEnd() {
    this.#goTo(END);
    this.focus();
  }

  goToError() {
    const line = this.reader.window.output?.error_line;
    if (!line) return;
    this.reader.chosen = line;
    this.#goTo(line);
  }

  /** @param {1 | -1} step */
  moveToMatch(step) {
    this.reader.moveToMatch(step);
  }

  /** Search a text, as soon as the reader stops typing. @param {string} text */
  type(text) {
    this.typed = text;
    clearTimeout(this.#typing);
    this.#typing = setTimeout(() => this.#find(), TYPING_MS);
  }

  /** Search the typed text now, or go to another match if that was done. @param {1 | -1} step */
  submitSearch(step) {
    if (this.typed === (this.reader.search?.text ?? "")) this.moveToMatch(step);
    else this.#find();
  }

  tryAgain() {
    this.reader.refresh();
  }

  toggleWrap() {
    this.wraps = !this.wraps;
    this.#viewport.reflow(() => this.#setClasses());
    this.#redraw();
  }

  toggleTimes() {
    this.showsTimes = !this.showsTimes;
    this.#redraw();
  }

  download() {
    const name = `${this.#run.replace(/[/#]/g, "-")}-attempt-${this.reader.window.output?.attempt}.log`;
    return act(async () => {
      download(name, await this.#requests.file());
      return `Saved as ${name}`;
    });
  }

  /** @param {string} run @param {number} attempt */
  #open(run, attempt) {
    this.#leave();
    [this.#run, this.#requests, this.#shownAt] = [run, new LogRequests(run, attempt), performance.now()];
    let bytes = -1;
    const reader = new Reader(this.#requests, () => {
      if (reader !== this.reader || !this.#run) return;
      this.#writeAddress();
      this.#redraw();
      if (bytes !== reader.window.output?.bytes) live.redraw(); // the view may show the size
      bytes = reader.window.output?.bytes ?? -1;
    });
    this.reader = reader;
    this.#setClasses();
    this.#poller.start();
    setTimeout(() => this.#redraw(), SKELETON_MS);
  }

  #leave() {
    places.delete(this.#placeKey);
    if (this.reader.window.lines.length && !this.isFollowing) places.set(this.#placeKey, this.#firstVisible);
    if (places.size > PLACES_KEPT) places.delete([...places.keys()][0]);
    this.#run = "";
    this.#poller.stop();
    this.reader.abort();
    clearTimeout(this.#typing);
  }

  /** @param {number} line */
  #goTo(line) {
    this.#viewport.isFollowing = false;
    this.reader.goTo(line);
  }

  #find() {
    clearTimeout(this.#typing);
    this.reader.find(this.typed, this.#viewport.visibleLines().first);
  }

  /** @param {number} line */
  #choose(line) {
    this.reader.chosen = line;
    this.#writeAddress();
    this.#redraw();
  }

  /** Home and End reach beyond the lines that are held. `j` and `k` choose a line. @param {KeyboardEvent} event */
  #onKey(event) {
    const step = { j: 1, k: -1 }[event.key];
    if (event.key === "Home") this.goToStart();
    else if (event.key === "End") this.goToEnd();
    else if (step && !event.ctrlKey && !event.metaKey && !event.altKey) {
      const { first, last } = this.#viewport.visibleLines();
      const { chosen, window } = this.reader;
      const next = window.lines[window.lines.findIndex(({ number }) => number === chosen) + step]?.number;
      const line = first <= chosen && chosen <= last ? (next ?? chosen + step) : step > 0 ? first : last;
      this.reader.chosen = Math.max(1, Math.min(line, window.output?.total ?? 1));
      this.#goTo(this.reader.chosen);
    } else return;
    event.preventDefault();
  }

  #writeAddress() {
    const { chosen, search, window } = this.reader;
    const now = { line: window.output?.missing ? this.#address.line : chosen, q: search?.text ?? "" };
    if (now.line === this.#address.line && now.q === this.#address.q) return;
    this.#address = now;
    // A line belongs to one attempt, and the run may get another.
    const ofLine = now.line ? { line: now.line, attempt: this.#requests.attempt || null } : { line: null };
    if (this.#usesAddress && this.#placeKey.startsWith(`${history.state} `)) replaceParams({ q: now.q, ...ofLine });
  }

  #setClasses() {
    this.#viewport.element.className = classes("log", this.isNarrow && "narrow", !this.wraps && "unwrapped") ?? "";
  }

  #redraw() {
    if (!this.#run) return;
    const { window, search, target } = this.reader;
    draw(this.#bar, drawBar(this));
    if (!window.lines.length) {
      const isSlow = performance.now() >= this.#shownAt + SKELETON_MS;
      this.#viewport.draw(withoutLines(this) ?? (isSlow && skeleton()));
      draw(this.#map);
      return this.#loadMore();
    }
    this.#drawLines();
    if (!this.#viewport.isShown || !window.output) return;
    if (target && window.lines.some(({ number }) => number === target.line)) {
      this.reader.target = null;
      this.#viewport.reveal(target.line, target.place);
      this.#viewport.noteScrolling(!window.hasLater);
    }
    const visible = this.#drawLines();
    draw(this.#map, drawMap(window.output, visible, search?.found?.parts ?? []));
    this.#loadMore();
  }

  /** Draw the lines with the notes for the place at which the reader was before, and return that place. */
  #drawLines() {
    const { window, search, chosen, expanded } = this.reader;
    const visible = this.#viewport.visibleLines();
    const current = search?.current;
    const actions = {
      choose: (/** @type {number} */ number) => this.#choose(number),
      expand: (/** @type {number} */ number) => {
        expanded.add(number);
        this.#viewport.isFollowing = false;
        this.#redraw();
        this.focus();
      },
    };
    const isNumbered = !window.output?.missing;
    const pattern = search?.found ? search.pattern : undefined;
    const lines = window.lines.map((line, index) => {
      const look = {
        isError: line.number === window.output?.error_line,
        showsTime: this.showsTimes,
        isChosen: line.number === chosen,
        isExpanded: expanded.has(line.number),
        currentMatch: line.number === current?.line ? current.nth : -1,
      };
      const stamp = [line.size, line.spans.length, isNumbered, pattern, ...Object.values(look)].join();
      const make = () =>
        drawLine(line, { ...look, pattern, link: isNumbered ? this.linkTo(line.number) : null }, actions);
      return [gapNote(window.lines[index - 1], line), memo(`${this.#shownAt} ${line.number}`, stamp, make)];
    });
    this.#viewport.draw([topNote(this, visible.first), lines, bottomNote(this, visible.last)]);
    if (this.#viewport.isShown) this.#firstVisible = visible.first;
    return visible;
  }

  /** Ask for the lines that the reader is about to reach. After a failure, the poller asks first. */
  #loadMore() {
    const { window, pending, problem } = this.reader;
    if (pending || problem || window.outage || !this.#viewport.isShown) return;
    const isFarBehind = this.isFollowing && (window.output?.total ?? 0) - window.last > LINES_MAX;
    if (isFarBehind) this.reader.goTo(END);
    else if (window.hasLater && this.#viewport.isNearBottom) this.reader.extend("later");
    else if (window.hasEarlier && this.#viewport.isNearTop) this.reader.extend("earlier");
  }
}

function lineParam() {
  return /^\d{1,14}$/.test(param("line")) ? Number(param("line")) : 0;
}
