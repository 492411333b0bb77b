"""The error line of a run is the text that a terminal shows. The tests of the dashboard compare with an emulator."""

import random

import pytest

from peercron.system.text.terminal_text import (
    COLUMNS_MAX,
    ROW_BREAK,
    LongLine,
    coloured_line,
    last_shown_line,
    printed_text,
    shown_line,
    shown_lines,
)

OUTPUTS = [
    "start\n\x1b[1;31mFATAL\x1b(B\x1b[m disk full\n",
    "FATAL disk full\n\x1b[0m\x1b[?25h\n",
    "FATAL \x1b]8;;file:///dev/sda\x1b\\disk\x1b]8;;\x1b\\ full",
    "copying 10 %\rcopying 20 %\r\x1b[KFATAL disk full\r\n",
    "layer 1\x1b[1A\rFATAL disk full\x1b[1B\r",
]


@pytest.mark.parametrize("output", OUTPUTS)
def test_the_error_line_has_no_sequences_and_nothing_that_was_overwritten(output):
    assert last_shown_line(output) == "FATAL disk full"


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("abc\b\bX", "aXc"),
        ("a\b\b\bX", "X"),
        ("ab\tc", "ab      c"),
        ("abcdef\x1b[3GX", "abXdef"),
        ("a\x1b[2Cb", "a  b"),
        ("abcdef\x1b[2DX", "abcdXf"),
        ("abcdef\x1b[3G\x1b[K", "ab"),
        ("abcdef\x1b[3G\x1b[1K", "   def"),
        ("abc\x1b[2KX", "   X"),
        ("abcdef\x1b[2G\x1b[2X", "a  def"),
        ("abcdef\x1b[2G\x1b[2P", "adef"),
        ("abcdef\x1b[2G\x1b[2@", "a  bcdef"),
        ("abc\x1b[2@d", "abcd"),
        ("日本語\rabcd", "abcd語"),
        ("e\u0301e\u0301\bX", "e\u0301X"),
    ],
)
def test_the_cursor_moves_and_edits_within_a_row_as_on_a_terminal(line, shown):
    assert shown_line(line) == shown


@pytest.mark.parametrize("move", ["\v", "\f", "\x1bM", "\x1b[A", "\x1b[2;1H", f"\x1b[{COLUMNS_MAX}C"])
def test_a_move_out_of_the_row_loses_nothing(move):
    assert shown_line(f"first{move}\x1b[2Ksecond") == "first\nsecond"


def test_a_row_that_a_terminal_would_have_wrapped_is_not_overwritten():
    full = "x" * COLUMNS_MAX
    assert shown_line(f"{full}\rab") == "ab" + full[2:]
    assert shown_line(f"{full}x\rab") == f"{full}x\nab"
    assert shown_line(f"{full}\r\x1b[@ab") == f" {full}\nab"


@pytest.mark.parametrize(("character", "columns"), [("x", 1), ("日", 2), ("e\u0301", 1), (" x", 2)])
def test_a_very_long_row_keeps_its_tab_stops_and_loses_its_last_spaces(character, columns):
    for count in range(3 * COLUMNS_MAX, 3 * COLUMNS_MAX + 8):
        text = character * count
        assert shown_line(f"{text} \tab") == text + " " * (8 - (count * columns + 1) % 8 + 1) + "ab"
        assert shown_line(f"{text}  \rab") == f"{text}\nab"


def test_a_long_line_with_tabs_shows_the_same_in_parts():
    parts, line = [f"{'x' * n}\ty" * 900 for n in range(9)], LongLine()
    assert "".join(map(line.feed, parts)) + line.feed("", is_last=True) == shown_line("".join(parts)) + ROW_BREAK


def test_each_part_of_a_line_has_the_colours_from_when_it_was_written():
    assert coloured_line("10 % done\r\x1b[31m20\x1b[m") == (["\x1b[31m", "\x1b[m"], [(1, "20"), (0, " % done")])
    assert coloured_line("\x1b[2C\x1b[1m日本") == (["\x1b[1m"], [(0, "  "), (1, "日本")])
    assert coloured_line("10 %\r20") == ([], [(0, "20 %")])


@pytest.mark.parametrize(
    ("line", "shown"),
    [("\x1b[32mok\x1b[m   ", "ok"), ("\x1b[1m日  \vb", "日\nb"), ("\x1b[1m  \vb", "b"), ("\x1b[1m   ", "")],
)
def test_colours_do_not_change_the_text_of_a_row_that_ends_with_spaces(line, shown):
    assert "".join(text for _, text in coloured_line(line)[1]) == shown_line(line) == shown


def test_the_printed_text_keeps_what_was_overwritten():
    assert printed_text("\x1b[31m10 %\r\x1b[K20\b\x07 %\tdone\x1b]0;title\x07\n") == "10 %\r20 %\tdone\n"


PARTS = [
    "ab",
    "cdef",
    " ",
    "\t",
    "\r",
    "\b",
    "\x07",
    "\f",
    "日本",
    "\x1b[31m",
    "\x1b[K",
    "\x1b[2K",
    "\x1b[1A",
    "\x1b[G",
]


def rows(line, separator):
    return [row.rstrip(" ") for row in line.split(separator) if row.strip(" ")]


def test_many_lines_at_once_show_the_same_as_each_alone():
    rng = random.Random(0)
    texts = [["x" * (COLUMNS_MAX + 1) + "\rab"]]
    texts += [["".join(rng.choices(PARTS, k=rng.randint(0, 6))) for _ in range(2)] for _ in range(2_000)]
    for lines in texts:
        shown = shown_lines("\n".join(lines), lambda _: True).split("\n")
        assert [rows(each, ROW_BREAK) for each in shown] == [rows(shown_line(each), "\n") for each in lines], lines


def test_lines_that_are_not_wanted_come_back_empty():
    assert shown_lines("a\rb\nc\rd", lambda _: False) == "\n"
    assert shown_lines("a\rb\nc\rd", lambda text: "d" in text) == "\nd"
