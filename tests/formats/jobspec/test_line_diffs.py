"""A diff of lines is right, and its work is bounded."""

from __future__ import annotations

import random
from difflib import SequenceMatcher

from peercron.formats.jobspec.line_diffs import STEPS_MAX, hunks


def sides(before, after):
    signed = [each for hunk in hunks(before, after, len(before) + len(after)) for each in hunk]
    return [line for sign, line in signed if sign != "+"], [line for sign, line in signed if sign != "-"]


def test_a_diff_has_both_texts_and_changes_only_what_differs():
    chance = random.Random(1)
    for _ in range(1_000):
        before, after = (chance.choices("abc", k=chance.randrange(8)) for _ in range(2))
        assert sides(before, after) == ((before, after) if before != after else ([], []))
        signs = [sign for hunk in hunks(before, after, 1) for sign, _ in hunk]
        assert signs.count("+") - signs.count("-") == len(after) - len(before)
        assert (signs.count("+") + signs.count("-") > 0) == (before != after)


def test_distant_changes_of_a_long_text_are_apart():
    before = list(range(5_000))
    after = [-line if line in (10, 4_000) else line for line in before]
    assert list(hunks(before, after, 1)) == [[(" ", n - 1), ("-", n), ("+", -n), (" ", n + 1)] for n in (10, 4_000)]


def test_the_work_is_bounded_if_every_other_line_differs(monkeypatch):
    searched, search = [], SequenceMatcher.find_longest_match

    def counted(self, alo, ahi, blo, bhi):
        searched.append(ahi - alo)
        return search(self, alo, ahi, blo, bhi)

    monkeypatch.setattr(SequenceMatcher, "find_longest_match", counted)
    before = list(range(10_000))
    after = [-line if line % 2 else line for line in before]
    assert sides(before, after) == (before, after)
    assert sum(searched) <= STEPS_MAX
