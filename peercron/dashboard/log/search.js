// The search in one output. The node counts all matches, and lists those near the current one. Uses no DOM.

/** @typedef {(text: string, line: number, signal?: AbortSignal) => Promise<Api.LogMatches>} FindMatches */

/** Return the pattern that finds a text as the node does: literally, and in any case. @param {string} text */
export const patternOf = (text) => new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "giu");

export class Search {
  /** @type {Api.LogMatches | null} */
  found = null;
  /** The position of the current match among all; the first is 0. */
  index = 0;
  #find;

  /**
   * @param {string} text
   * @param {FindMatches} find
   */
  constructor(text, find) {
    this.text = text;
    this.pattern = patternOf(text);
    this.#find = find;
  }

  /** The line of the current match, and its position among the matches of that line. */
  get current() {
    return this.#locate(this.index);
  }

  /**
   * Search, and choose the first match from a line on, or else the last one.
   * @param {number} line
   * @param {AbortSignal} [signal]
   */
  async start(line, signal) {
    this.#choose(await this.#find(this.text, line, signal), line, 0);
  }

  /** @param {Api.LogMatches} found @param {number} line @param {number} nth */
  #choose(found, line, nth) {
    const earlier = found.lines.reduce((sum, match) => sum + (match.line < line ? match.count : 0), found.before);
    [this.found, this.index] = [found, Math.max(0, Math.min(earlier + nth, found.count - 1))];
  }

  /** Count again, because the output has grown. @param {AbortSignal} [signal] */
  async refresh(signal) {
    const { line = 1, nth = 0 } = this.current ?? {};
    const found = await this.#find(this.text, line, signal);
    if (found.missing && !this.found?.missing) return; // the lines in the page stay, too
    this.#choose(found, line, nth); // earlier matches may have been dropped
  }

  /**
   * Choose the next or the previous match. The first follows the last.
   * @param {1 | -1} step
   * @param {AbortSignal} [signal]
   */
  async move(step, signal) {
    if (!this.found?.count) return;
    const { count, total } = this.found;
    const index = (this.index + step + count) % count;
    if (!this.#locate(index)) {
      const line = index === 0 ? 1 : index === count - 1 ? total : (this.current?.line ?? 1);
      const found = await this.#find(this.text, line, signal);
      if (found.missing && !this.found.missing) return;
      this.found = found;
    }
    this.index = index;
  }

  /** @param {number} index */
  #locate(index) {
    let nth = index - (this.found?.before ?? 0);
    for (const { line, count } of nth < 0 ? [] : (this.found?.lines ?? [])) {
      if (nth < count) return { line, nth };
      nth -= count;
    }
    return null;
  }
}
