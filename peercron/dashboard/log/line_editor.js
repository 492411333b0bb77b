// One line of an output while it is written: its cells, and the cursor that moves over them.
//
// A move to another row begins a new row of the same line, because a log must not lose what was written before.

const NO_COLUMN = /[\p{Mn}\p{Me}\p{Cf}]/u;
const EMOJI = /\p{Emoji_Presentation}/u;
const HALF_OF_FLAG = /\p{Regional_Indicator}/u;
/** The blocks of East Asian Width "W" and "F", for which regular expressions have no property. */
const WIDE_BLOCKS = [
  [0x1100, 0x115f],
  [0x2e80, 0x303e],
  [0x3041, 0xa4cf],
  [0xac00, 0xd7a3],
  [0xf900, 0xfaff],
  [0xfe30, 0xfe6f],
  [0xff01, 0xff60],
  [0xffe0, 0xffe6],
  [0x20000, 0x3fffd],
];

/**
 * @param {string} character one code point
 * @returns {number} 0 for a combining character, 2 for a wide one, else 1
 */
export function columnsOf(character) {
  const code = character.codePointAt(0) ?? 0;
  if (code < 0x80) return 1;
  if (NO_COLUMN.test(character)) return 0;
  if (EMOJI.test(character)) return HALF_OF_FLAG.test(character) ? 1 : 2;
  return WIDE_BLOCKS.some(([first, last]) => first <= code && code <= last) ? 2 : 1;
}

/** @typedef {{text: string, classes: string}} Span Text of one look. */

/** A terminal would have wrapped a longer row. So nothing in it is overwritten. */
const COLUMNS_MAX = 1000;
const TAB_COLUMNS = 8;
/** The commands of control sequences that leave the row. */
const LEAVING_COMMANDS = new Set("ABEFHLMSTdefru");
/** @type {Span} */
const BLANK = { text: " ", classes: "" };

/**
 * Add the cells of a row to the spans of a line. Blanks at its end are left out.
 * @param {Span[]} spans
 * @param {Span[]} cells
 */
function appendRow(spans, cells) {
  let end = cells.length;
  while (end && (cells[end - 1].text === " " || cells[end - 1].text === "")) end--;
  if (end && spans.length) spans.push({ text: "\n", classes: "" });
  for (const cell of cells.slice(0, end)) {
    const last = spans.at(-1);
    if (last?.classes === cell.classes) last.text += cell.text;
    else spans.push({ ...cell });
  }
}

export class LineEditor {
  /** @type {Span[]} the rows that the cursor has left */
  #spans = [];
  /** @type {Span[]} one for each column; the second column of a wide character is empty */
  #cells = [];
  #column = 0;
  /** False: the column that a terminal would have is unknown. The row then only grows. */
  #isPlaced = true;

  /** @returns {Span[]} the line as it is now; line feeds separate its rows */
  spans() {
    const spans = this.#spans.map((span) => ({ ...span }));
    appendRow(spans, this.#cells);
    return spans;
  }

  /**
   * @param {string} text without control characters
   * @param {string} classes
   */
  write(text, classes) {
    const cells = this.#cells;
    while (cells.length < this.#column) cells.push(BLANK);
    for (const character of text) {
      const columns = columnsOf(character);
      if (columns || !this.#column) {
        cells[this.#column++] = { text: character, classes };
        if (columns === 2) cells[this.#column++] = { text: "", classes };
      } else {
        const base = cells[this.#column - 1];
        cells[this.#column - 1] = { ...base, text: base.text + character };
      }
    }
    if (cells.length > COLUMNS_MAX) this.#isPlaced = false;
  }

  tab() {
    this.#column += TAB_COLUMNS - (this.#column % TAB_COLUMNS);
  }

  /**
   * Obey a control sequence that moves the cursor or edits the row. Others are ignored.
   * @param {string} command its last character
   * @param {number} number its first parameter; 0 if it has none
   */
  obey(command, number) {
    const count = Math.min(number || 1, COLUMNS_MAX);
    if (LEAVING_COMMANDS.has(command)) this.leaveRow();
    else if (command === "G" || command === "`") this.#moveTo(count - 1, true);
    else if (command === "C" || command === "a") this.#moveTo(this.#column + count, false);
    else if (command === "D") this.#moveTo(this.#column - count, false);
    else if (this.#isPlaced) this.#edit(command, number, count);
  }

  leaveRow() {
    appendRow(this.#spans, this.#cells);
    [this.#cells, this.#column, this.#isPlaced] = [[], 0, false];
  }

  /**
   * @param {string} command
   * @param {number} number
   * @param {number} count
   */
  #edit(command, number, count) {
    const [cells, column] = [this.#cells, this.#column];
    if ((command === "K" || command === "J") && number === 0) cells.splice(column);
    else if (command === "K" && number === 1) cells.fill(BLANK, 0, column + 1);
    else if (command === "K" && number === 2) cells.length = 0;
    else if (command === "X") cells.fill(BLANK, column, column + count);
    else if (command === "P") cells.splice(column, count);
    else if (command === "@" && column < cells.length) {
      cells.splice(column, 0, ...Array(count).fill(BLANK));
      if (cells.length > COLUMNS_MAX) this.leaveRow();
    }
  }

  /**
   * @param {number} column
   * @param {boolean} isAbsolute whether the column does not depend on the one before
   */
  #moveTo(column, isAbsolute) {
    if (column > COLUMNS_MAX) this.leaveRow();
    else if (this.#isPlaced || (column >= this.#column && !isAbsolute)) this.#column = Math.max(0, column);
    else {
      this.leaveRow();
      [this.#column, this.#isPlaced] = [isAbsolute ? column : 0, isAbsolute];
    }
  }
}
