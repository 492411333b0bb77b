// Turns the output of a program into lines of coloured text, as a terminal would show them. Uses no DOM.
//
// Only a line feed ends a line, and no sequence reaches beyond it. The server follows the same rules when it searches
// (`system/text/terminal_text.py`), and a test compares the two.

import { Style } from "./colours.js";
import { LineEditor } from "./line_editor.js";

/** @typedef {import("./line_editor.js").Span} Span */

/** A title, a hyperlink or an image that is longer, or that its line does not terminate, is shown as text. */
export const STRING_CHARS_MAX = 4096;

/** Control characters, other line ends, and changes of the direction of text. None of them is shown. */
const CONTROLS = String.raw`\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069`;
/** OSC, DCS, SOS, PM and APC, without the terminator. */
const STRING = String.raw`[\]PX^_][^\x07\x1b\n]{0,${STRING_CHARS_MAX}}`;
const TOKEN = new RegExp(
  [
    `(?<text>[^${CONTROLS}]+)`,
    String.raw`\x1b\[(?<parameters>[0-?]{0,256})(?<command>[ -/]{0,8}[@-~])?`,
    String.raw`\x1b${STRING}(?:\x07|\x1b\\)`,
    String.raw`\x1b[ -/]{0,4}[0-~]`,
    ".",
  ].join("|"),
  "gsu",
);
/** A sequence that the next chunk may continue. */
const UNFINISHED = new RegExp(String.raw`\x1b(?:\[[0-?]{0,256}[ -/]{0,8}|${STRING}\x1b?|[ -/]{0,4})$`, "uy");
/** These leave the row. So does the start of a string that is shown as text, which must not overwrite anything. */
const LEAVING = new Set(["\v", "\f", ...[..."8DEMc]PX^_"].map((final) => `\x1b${final}`)]);

/**
 * @param {Span[]} spans
 * @returns {string} the text of a line
 */
export function textOf(spans) {
  return spans.map((span) => span.text).join("");
}

/** Reads one output, in chunks that may end anywhere: also inside a character or a sequence. */
export class OutputParser {
  #decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  #style = new Style();
  #line = new LineEditor();
  #unfinished = "";

  /**
   * @param {Uint8Array | string} chunk
   * @returns {Span[][]} the lines that this chunk has completed
   */
  write(chunk) {
    return this.#read(typeof chunk === "string" ? chunk : this.#decoder.decode(chunk, { stream: true }), false);
  }

  /** @returns {Span[]} the line that has no line feed yet, as far as it is known */
  openLine() {
    return this.#line.spans();
  }

  /** @returns {Span[]} the text after the last line feed, now that no more comes */
  end() {
    this.#read(this.#decoder.decode(), true);
    return this.openLine();
  }

  /**
   * @param {string} text
   * @param {boolean} isLast
   */
  #read(text, isLast) {
    const input = this.#unfinished + text;
    const lines = [];
    this.#unfinished = "";
    for (const token of input.matchAll(TOKEN)) {
      UNFINISHED.lastIndex = token.index;
      if (!isLast && UNFINISHED.test(input)) {
        this.#unfinished = input.slice(token.index);
        break;
      }
      if (token[0] === "\n") {
        lines.push(this.#line.spans());
        this.#line = new LineEditor();
      } else if (token.groups?.text) this.#line.write(token[0], this.#style.classes);
      else if (token.groups?.command) this.#obey(token.groups.command, token.groups.parameters);
      else this.#control(token[0]);
    }
    return lines;
  }

  /**
   * @param {string} command
   * @param {string} parameters
   */
  #obey(command, parameters) {
    if (command === "m" && /^[\d;:]*$/.test(parameters)) this.#style.select(parameters);
    else if (/^[\d;]*$/.test(parameters)) this.#line.obey(command, Number(parameters.split(";")[0]));
  }

  /** @param {string} token */
  #control(token) {
    if (token === "\r") this.#line.obey("G", 1);
    else if (token === "\b") this.#line.obey("D", 1);
    else if (token === "\t") this.#line.tab();
    else if (LEAVING.has(token)) this.#line.leaveRow();
    if (token === "\x1bc") this.#style.select("0");
  }
}
