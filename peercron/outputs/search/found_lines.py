"""Drops the duplicates among the lines that several members have found. Each output is on two of them."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.formats.api.history import FoundLine


def without_duplicates(answers: Sequence[Sequence[FoundLine]]) -> list[list[FoundLine]]:
    """Return each answer without the lines that an earlier answer has from the same attempt.

    A line from a copy lacks its `node` if the state no longer records the attempt. Of two duplicates, the line with a
    `node` is kept.
    """
    kept: list[list[FoundLine]] = [[] for _ in answers]
    seen: set[tuple[str, str, int | None]] = set()
    for has_node in (True, False):
        for lines, result in zip(answers, kept, strict=True):
            new = [line for line in lines if bool(line["node"]) is has_node and _identity(line) not in seen]
            seen.update(map(_identity, new))
            result.extend(new)
    return kept


def _identity(line: FoundLine) -> tuple[str, str, int | None]:
    return line["run"], line["line"], line.get("token")
