"""Finds the runs of a period that have succeeded with a note, in a node's history."""

from __future__ import annotations

from heapq import nlargest
from operator import attrgetter
from typing import Final, NamedTuple

from peercron.core.model.history_rows import NotedRuns
from peercron.node.history.queries import count_noted
from peercron.node.port import NodePort

#: Maximum number of jobs whose notes a report names. Those with the newest notes come first.
NOTES_NAMED: Final = 100


class Notes(NamedTuple):
    #: Number of all runs with a note.
    runs: int
    named: list[NotedRuns]


async def notes_since(node: NodePort, since_ms: int, now_ms: int) -> Notes:
    """Return the notes of a period. Raises Refused if this node cannot read its history."""
    found = await node.history.ask(lambda connection: count_noted(connection, since_ms, now_ms))
    return Notes(sum(each.runs for each in found), nlargest(NOTES_NAMED, found, key=attrgetter("ended_ms")))
