// The element in which the lines scroll. It keeps the reader's place while lines come and go around it.

import { draw, h } from "../lib/dom.js";

/** More lines are wanted when the reader is this close to the first or the last that is held, in pixels. */
const MARGIN = 800;
/** The height of the notes that stick to the edges. */
const NOTE_HEIGHT = 28;

export class Viewport {
  element = h("div", { class: "log", tabindex: 0, role: "log", "aria-label": "Output", "aria-live": "off" });
  /** True: the reader is at the end of the output, and stays there when it grows. */
  isFollowing = false;

  /** False while the element is not in the page, or hidden. */
  get isShown() {
    return this.element.clientHeight > 0;
  }

  get isNearTop() {
    return this.element.scrollTop < MARGIN;
  }

  get isNearBottom() {
    return this.#belowEdge < MARGIN;
  }

  get #belowEdge() {
    return this.element.scrollHeight - this.element.scrollTop - this.element.clientHeight;
  }

  /** Begin or end following, after the reader has scrolled. @param {boolean} holdsLastLine */
  noteScrolling(holdsLastLine) {
    this.isFollowing = this.#belowEdge < 4 && (this.isFollowing || holdsLastLine);
  }

  /** Scroll by the height between the notes, so that they hide no line from a reader. @param {1 | -1} step */
  turnPage(step) {
    this.element.focus();
    this.element.scrollTop += step * (this.element.clientHeight - 3 * NOTE_HEIGHT);
  }

  /** Return the numbers of the first and the last line that the reader sees. */
  visibleLines() {
    const { top, bottom } = this.element.getBoundingClientRect();
    const numberAt = (/** @type {number} */ y) => Number(this.#lineAt(y)?.dataset.line ?? 1);
    return {
      first: numberAt(this.element.scrollTop ? top + NOTE_HEIGHT + 1 : top),
      last: numberAt(bottom - NOTE_HEIGHT),
    };
  }

  /** Draw the content, without moving what the reader sees. @param {import("../lib/dom.js").Child} content */
  draw(content) {
    const anchor = this.#lineAt(this.element.getBoundingClientRect().top + NOTE_HEIGHT);
    const before = anchor?.getBoundingClientRect().top ?? 0;
    draw(this.element, content);
    const moved = anchor?.isConnected ? anchor.getBoundingClientRect().top - before : 0;
    if (this.isFollowing) this.element.scrollTop = this.element.scrollHeight;
    else if (moved) this.element.scrollTop += moved;
  }

  /** Change the layout of the lines, and keep the first one in its place. @param {() => void} change */
  reflow(change) {
    const { first } = this.visibleLines();
    change();
    if (!this.isFollowing) this.reveal(first, "start");
  }

  /**
   * Scroll to a line, or to the current match in it.
   * @param {number} number
   * @param {"start" | "center"} place "center" does not scroll if the reader sees it already
   */
  reveal(number, place) {
    const line = this.element.querySelector(`[data-line="${number}"]`);
    if (!line) return;
    const target = ((place === "center" && line.querySelector("mark[aria-current]")) || line).getBoundingClientRect();
    const { top, left } = this.element.getBoundingClientRect();
    const { clientHeight, clientWidth } = this.element;
    const [y, x] = [target.top - top, target.right - left];
    const isVisible = y >= NOTE_HEIGHT && y + target.height <= clientHeight - NOTE_HEIGHT;
    if (place === "start") this.element.scrollTop += y - NOTE_HEIGHT;
    else if (!isVisible) this.element.scrollTop += y - Math.max(NOTE_HEIGHT, (clientHeight - target.height) / 2);
    if (target.width < clientWidth / 2 && (x > clientWidth || x < target.width)) {
      this.element.scrollLeft += x - clientWidth / 2;
    }
  }

  /** Return the first line that reaches below a height in the window, or else the last. @param {number} y */
  #lineAt(y) {
    /** @type {NodeListOf<HTMLElement>} */
    const lines = this.element.querySelectorAll("[data-line]");
    let [low, high] = [0, lines.length - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (lines[middle].getBoundingClientRect().bottom > y) high = middle;
      else low = middle + 1;
    }
    return /** @type {HTMLElement | undefined} */ (lines[low]);
  }
}
