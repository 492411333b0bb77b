import assert from "node:assert/strict";
import { test } from "node:test";
import { OutputParser, STRING_CHARS_MAX, textOf } from "../../../peercron/dashboard/log/parser.js";

/** @param {(string | Uint8Array)[]} chunks */
function parse(...chunks) {
  const parser = new OutputParser();
  return [...chunks.flatMap((chunk) => parser.write(chunk)), parser.end()];
}

/** @type {[string, string, string[]][]} claim, output, lines */
const TEXTS = [
  ["a hyperlink with BEL shows its text", "\x1b]8;;file:///a\x07a\x1b]8;;\x07\nFATAL", ["a", "FATAL"]],
  ["a hyperlink with ST shows its text", "\x1b]8;;file:///a\x1b\\a\x1b]8;;\x1b\\ b", ["a b"]],
  ["DCS, SOS, PM and APC show nothing", "a\x1bPq#0\x1b\\b\x1bXs\x1b\\c\x1b^p\x1b\\d\x1b_G\x1b\\e", ["abcde"]],
  ["an unterminated title swallows nothing", "\x1b]0;title\nFATAL\x07\nend", ["0;title", "FATAL", "end"]],
  ["an unterminated title at the end is shown", "a\x1b]0;FATAL", ["a\n0;FATAL"]],
  ["an unterminated control sequence ends with its line", "a\x1b[31\nFATAL\x1b\nend", ["a", "FATAL", "end"]],
  ["tput sgr0 leaves nothing", "\x1b[1mbold\x1b(B\x1b[m plain\x0f", ["bold plain"]],
  ["private modes leave nothing", "\x1b[?25la\x1b[>4;2m\x1b[2 q\x1b=b\x1b[?25h", ["ab"]],
  ["a carriage return overwrites", " 10 %\r 50 %\r100 %\r\nlonger\rab", ["100 %", "abnger"]],
  ["a backspace overwrites, and stops at the start", "a|\b/\b-\b\b\bb", ["b-"]],
  ["erasing in the line", "longer\r\x1b[Kab\nabcd\b\b\x1b[1K\nabc\x1b[2Kd", ["ab", "   d", "   d"]],
  ["characters are erased, deleted and inserted", "abcdef\r\x1b[X\x1b[2C\x1b[P\x1b[2@", [" b  def"]],
  ["the cursor moves in the row", "a\x1b[3Cb\x1b[2Dc\x1b[2Gd", ["ad cb"]],
  ["a move to another row loses nothing", "one\ntwo\x1b[A\rnew\x1b[2J\x1b[Htop", ["one", "two\nnew\ntop"]],
  ["tabs stop every eight columns, and erase nothing", "a\tb\n123456789\r\tx", ["a       b", "12345678x"]],
  ["a wide character takes two columns", "日本語\rab\n🎉x\r12", ["ab本語", "12x"]],
  ["a combining character takes none", "e\u0301x\ra\ne\u0301x\b!", ["ax", "e\u0301!"]],
  ["bidi controls cannot reorder text", "a\u202eb\u2066c\u2069\0\x07\x7f\x9b", ["abc"]],
  ["a far move makes no huge line", "a\x1b[999999999Cb", ["a\nb"]],
];

for (const [claim, output, lines] of TEXTS) {
  test(claim, () => {
    assert.deepEqual(parse(output).map(textOf), lines);
    const bytes = [...new TextEncoder().encode(output)].map((byte) => Uint8Array.of(byte));
    assert.deepEqual(parse(...bytes), parse(output), "byte by byte");
  });
}

/** @type {[string, string][]} parameters, classes */
const COLOURS = [
  ["31", "ansi-1"],
  ["1;92", "ansi-2 ansi-bold"],
  ["90", "ansi-dim"],
  ["2", "ansi-dim"],
  ["1;2;31;22;39", ""],
  ["31;", ""],
  ["38;5;196", "ansi-1"],
  ["38;5;31", "ansi-6"],
  ["38;5;208", "ansi-3"],
  ["38;5;4;1", "ansi-4 ansi-bold"],
  ["38;5;244", "ansi-dim"],
  ["38;5;231", "ansi-7"],
  ["38;2;0;200;31", "ansi-2"],
  ["38:2::200:0:200;1", "ansi-5 ansi-bold"],
  ["38:5:21", "ansi-4"],
  ["4:3;58;5;31", ""],
  ["97;41", "ansi-1"],
  ["32;48;5;1", "ansi-2"],
  ["38;5;999", ""],
];

for (const [parameters, classes] of COLOURS) {
  test(`the colour ${parameters} has the classes "${classes}"`, () => {
    assert.deepEqual(parse(`\x1b[${parameters}mx`), [[{ text: "x", classes }]]);
  });
}

test("a colour lasts beyond its line", () => {
  assert.deepEqual(parse("\x1b[31ma\nb\x1b[mc")[1], [
    { text: "b", classes: "ansi-1" },
    { text: "c", classes: "" },
  ]);
});

test("a sequence that is not complete is held back, but only up to a limit", () => {
  const parser = new OutputParser();
  parser.write(`a\x1b]${"x".repeat(STRING_CHARS_MAX)}`);
  assert.equal(textOf(parser.openLine()), "a");
  parser.write("x");
  assert.equal(textOf(parser.openLine()).length, STRING_CHARS_MAX + 3);
});

test("bytes that are no UTF-8 are marked", () => {
  assert.deepEqual(parse(Uint8Array.of(97, 0xff, 10, 0xe2, 0x82)).map(textOf), ["a\ufffd", "\ufffd"]);
});
