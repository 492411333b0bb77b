"""Replacing digits changes nothing that a search finds."""

import random
import re

import pytest

from peercron.system.text import terminal_search
from peercron.system.text.terminal_search import shown_for_search
from peercron.system.text.terminal_text import ROW_BREAK, shown_line

PARTS = [*"0123456789ab ;[DGKm\r\b\t\x10\x1b", "日", "\x1b[", "\x1b7", "\x1b8", "\x1b(0", "\x1b[31m", "\x1b]0;1\x07"]
PARTS += [f"\x1b[{number}{command}" for number in ("", 0, 1, 2, "03", 12, "2;5", ";2") for command in "G`CaDKJXP@A"]


def rows(line, separator, sought):
    masked = re.sub("[0-9]", lambda digit: digit[0] if digit[0] in sought else "#", line)
    return [row.rstrip(" ") for row in masked.split(separator) if row.strip(" ")]


@pytest.mark.parametrize("sought", ["a", "0", "a 17", "01234567", "0123456789"])
def test_all_but_the_other_digits_is_shown_as_in_each_line_alone(sought, monkeypatch):
    monkeypatch.setattr(terminal_search, "MOVES_MAX", 3)
    rng = random.Random(0)
    for _ in range(1_000):
        parts = ["ab", *rng.sample(PARTS[:30], 5), *rng.sample(PARTS, 4)]
        lines = rng.choices(["".join(rng.choices(parts, k=rng.randint(0, 12))) for _ in range(3)], k=3)
        shown = shown_for_search("\n".join(lines).encode(), sought, lambda _: True).split("\n")
        expected = [rows(shown_line(each), "\n", sought) for each in lines]
        assert [rows(each, ROW_BREAK, sought) for each in shown] == expected, lines


def test_lines_of_one_template_are_shown_once():
    asked = []
    data = b"\n".join(b"%d left\x1b[2Dx" % number for number in range(100, 1_000))
    shown_for_search(data, "lex", lambda text: asked.append(text) or True)
    assert set(asked) == {"000 left\x1b[2Dx"}
