"""Compares the output of a command with what a page shows for it.

Words and counts must be the same. Times, durations, ids, the names n1 to n3 and the width of columns may differ.
A line `...` stands for any lines, and `…` for any part of one line.
"""

from __future__ import annotations

import re

RUN_ID = re.compile(r"\b[0-9a-f]+(?:-[0-9a-f]+)?/(?:[a-z][0-9a-f]*\d|\d{10,})\b")
_DAY = r"(?:\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? )?(?:\d{4}-\d\d-\d\d[T ])?"
_DURATION = r"\d+(?:\.\d+)? ?(?:ms|s|min|m|h|d)(?![a-z])"
_VARYING = re.compile(
    "|".join((
        r"\b\d{8}T\d{6}Z-[\w.-]+\.snapshot\b",
        rf"{_DAY}\d\d:\d\d(?::\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:\d\d)?|(?= UTC))",
        r"(?:\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? )?\d{4}-\d\d-\d\d \d\d:\d\d",
        RUN_ID.pattern,
        r"\b[0-9a-f]{12,}\b",  # before durations, because an id may begin like one: 7552d9c0…
        rf"[+-]?\b{_DURATION}(?: ?{_DURATION})*",
        r"\b\d{10,}\b",
        r"\bpcr_[\w.-]+",
        r"\bn[1-3]\b",
    ))
)  # fmt: skip


def _lines(text: str) -> list[str]:
    lines = (_VARYING.sub("#", " ".join(line.split())) for line in text.splitlines())
    return [line for line in lines if line]


def is_shown(output: str, shown: str) -> bool:
    r"""Return whether a page that shows `shown` shows this output.

    >>> is_shown("run 7-0/m9  on n2 took 1m 3s\nok\n", "run 31-0/m40 on n1 took 20 ms\n...\n")
    True
    >>> is_shown("applied: 1 created\n", "applied: 2 created\n"), is_shown("a b c\n", "a …\n"), is_shown("a\n", "")
    (False, True, False)
    >>> is_shown("2027-01-04 ran\n", "2027-01-05 ran\n")
    False
    """
    lines = _lines(output)
    ends = {0}  # the numbers of lines that the shown ones so far can stand for
    for line in _lines(shown):
        if line == "...":
            ends = set(range(min(ends), len(lines) + 1)) if ends else ends
        else:
            pattern = re.compile(".*".join(re.escape(part.strip()) for part in line.split("…")))
            ends = {end + 1 for end in ends if end < len(lines) and pattern.fullmatch(lines[end])}
    return len(lines) in ends
