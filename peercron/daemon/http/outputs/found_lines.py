"""Drops the duplicates among the lines that several members have found. Each output is on two of them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from peercron.formats.api.history import FoundLine


class _Writers:
    """The attempts of one run that have written one text. Release 0.5 tells no token, so there the node decides."""

    def __init__(self) -> None:
        self._tokens: set[int] = set()
        self._nodes: set[str] = set()
        self._nodes_without_token: set[str] = set()

    def add(self, line: FoundLine) -> None:
        self._nodes |= {line["node"], ""}
        if "token" in line:
            self._tokens.add(line["token"])
        else:
            self._nodes_without_token |= {line["node"], ""}

    def __contains__(self, line: FoundLine) -> bool:
        if "token" not in line:
            return line["node"] in self._nodes
        return line["token"] in self._tokens or line["node"] in self._nodes_without_token


def without_duplicates(answers: Sequence[Sequence[FoundLine]]) -> list[list[FoundLine]]:
    """Return each answer without the lines that an earlier answer has from the same attempt.

    A line from a copy lacks its `node` if the state no longer records the attempt. Of two duplicates, the line with a
    `node` is kept.
    """
    kept: list[list[FoundLine]] = [[] for _ in answers]
    seen: defaultdict[tuple[str, str], _Writers] = defaultdict(_Writers)
    for has_node in (True, False):
        for lines, result in zip(answers, kept, strict=True):
            group = (line for line in lines if bool(line["node"]) is has_node)
            new = [line for line in group if line not in seen[line["run"], line["line"]]]
            for line in new:
                seen[line["run"], line["line"]].add(line)
            result.extend(new)
    return kept
