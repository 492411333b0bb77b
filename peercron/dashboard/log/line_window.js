// The consecutive lines of an output that the page holds. Uses no DOM.
//
// Lines are always asked for by number. So none is lost or doubled, however often a request fails.

import { OutputParser } from "./parser.js";

/**
 * @typedef {{number: number, spans: import("./parser.js").Span[], size: number, time: number | null, gap: Api.LogGap | null}} Line
 *   `size`: its length as written; `gap`: the gap that ended at this line when the line was read
 * @typedef {(range: import("./requests.js").Range, signal?: AbortSignal) => Promise<Api.LogLines>} ReadLines
 */

/** One request asks for this many lines in each direction. */
export const PAGE_LINES = 200;
/** Beyond these limits, lines are dropped at the end that the reader moves away from. */
export const LINES_MAX = 1000;
const SIZE_MAX = 400_000;
/** So many lines stay in any case, because the reader may see them. */
const LINES_MIN = PAGE_LINES + 100;

/**
 * @param {Api.LogLines} page
 * @returns {Line[]}
 */
function parse({ numbers, times, gap, lost = [], lines, style, total, ended }) {
  const parser = new OutputParser();
  parser.write(style);
  return lines.map((text, index) => {
    const number = numbers[index];
    const mayGrow = !ended && number === total;
    const [spans = parser.openLine()] = parser.write(mayGrow ? text : `${text}\n`);
    const before = [gap, ...lost].find((each) => each?.line === number) ?? null;
    return { number, spans, size: text.length, time: times[index], gap: before };
  });
}

export class LineWindow {
  /** @type {Line[]} */
  lines = [];
  /** The newest response whose numbers agree with `lines`. @type {Api.LogLines | null} */
  output = null;
  /** Why no further lines can be had now, although the output was whole before. Empty: they can. */
  outage = "";
  /** If the last line was the last of a growing output: the size of the output then. @type {number | null} */
  #openAtBytes = null;
  #read;

  /** @param {ReadLines} read */
  constructor(read) {
    this.#read = read;
  }

  get first() {
    return this.lines[0]?.number ?? 1;
  }

  get last() {
    return this.lines.at(-1)?.number ?? 0;
  }

  /** True: the output has text before what is held. */
  get hasEarlier() {
    return this.first - (this.lines[0]?.gap?.lines ?? 0) > 1;
  }

  /** True: the output has text after what is held. */
  get hasLater() {
    const { total = 0, bytes = 0 } = this.output ?? {};
    return this.last < total || (this.#openAtBytes !== null && this.#openAtBytes !== bytes);
  }

  /** True: the last line that is held is the last that the attempt has written, and no more can come. */
  get hasEnd() {
    return Boolean(this.output?.ended) && !this.hasLater && !this.outage;
  }

  /**
   * Hold the lines around one line instead.
   * @param {number} line 0: the error line, or else the last
   * @param {AbortSignal} [signal]
   */
  async moveTo(line, signal) {
    const page = await this.#read({ line, before: PAGE_LINES, limit: PAGE_LINES }, signal);
    if (this.#isOutage(page)) return;
    this.lines = [];
    this.#append(page);
  }

  /** Learn whether the output has grown or ended. @param {AbortSignal} [signal] */
  async refresh(signal) {
    await this.#readMore({ line: 1, before: 0, limit: 0 }, signal);
  }

  /** @param {AbortSignal} [signal] */
  async loadEarlier(signal) {
    const page = await this.#readMore({ line: this.first, before: PAGE_LINES, limit: 0 }, signal);
    if (!page) return;
    this.lines = [...parse(page), ...this.lines];
    if (this.#shorten(() => this.lines.pop())) this.#openAtBytes = null;
  }

  /** @param {AbortSignal} [signal] */
  async loadLater(signal) {
    const line = this.#openAtBytes === null ? this.last + 1 : this.last;
    const page = await this.#readMore({ line, before: 0, limit: PAGE_LINES }, signal);
    if (!page) return;
    this.#append(page);
    this.#shorten(() => this.lines.shift());
  }

  /**
   * Return a page that fits the lines that are held, or null.
   * @param {import("./requests.js").Range} range
   * @param {AbortSignal} [signal]
   */
  async #readMore(range, signal) {
    const page = await this.#read(range, signal);
    if (this.#isOutage(page)) return null;
    const known = this.output;
    if (known?.missing && (!page.missing || page.bytes !== known.bytes)) {
      await this.moveTo(0, signal); // the numbers so far have counted only the end of the output
      return null;
    }
    this.output = page;
    return page;
  }

  /** Return whether a page knows less than the lines that are held. @param {Api.LogLines} page */
  #isOutage(page) {
    const isWhole = this.lines.length > 0 && !this.output?.missing;
    const hasShrunk = page.bytes < (this.output?.bytes ?? 0);
    this.outage = isWhole ? page.missing || (hasShrunk ? "its file is gone" : "") : "";
    return Boolean(this.outage);
  }

  /** @param {Api.LogLines} page */
  #append(page) {
    this.lines = [...this.lines.filter(({ number }) => number < page.first), ...parse(page)];
    this.output = page;
    this.#openAtBytes = !page.ended && this.last > 0 && this.last === page.total ? page.bytes : null;
  }

  /** Drop lines while there are too many, and return whether one was dropped. @param {() => Line | undefined} drop */
  #shorten(drop) {
    const count = this.lines.length;
    let size = this.lines.reduce((sum, line) => sum + line.size, 0);
    while (this.lines.length > (size > SIZE_MAX ? LINES_MIN : LINES_MAX)) size -= drop()?.size ?? 0;
    return this.lines.length < count;
  }
}
