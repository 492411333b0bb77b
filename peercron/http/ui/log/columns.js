// The number of columns that a character takes on a terminal.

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
