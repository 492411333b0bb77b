"""The rows that returning members have recorded in another cluster, such as the old majority after a forced recovery.

A node that gives up its log keeps its history file, and notes its old member there. If it then joins another cluster,
the part of the file that the two clusters may not share is a fork. Each node copies each fork once, from any member
that has it; see `node.history.copies.history_merger`. The table `forks` lists those that the file has.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Recovery
from peercron.node.history.limits import FORKS_MAX
from peercron.node.history.ranges import Range

TABLE: Final = """CREATE TABLE IF NOT EXISTS forks (
  member TEXT PRIMARY KEY, from_ms INTEGER NOT NULL, through_ms INTEGER NOT NULL,
  first_index INTEGER NOT NULL, last_index INTEGER NOT NULL,
  lacks_runs_ms INTEGER NOT NULL, lacks_entries_ms INTEGER NOT NULL
) WITHOUT ROWID"""
FORK_LACKS: Final = "the members that have returned from the old cluster lacked them"
_OLD_KEYS: Final = ("old_cluster", "old_member")


class Author(NamedTuple):
    """The member that writes a history file: the id of its cluster, and its own. Empty: unknown."""

    cluster: str
    member: str


class Fork(NamedTuple):
    """The runs that ended in a period, and the audit entries with some indexes, that a member has brought."""

    member: str
    from_ms: int
    through_ms: int
    first_index: int
    last_index: int
    #: The member had gaps in its runs, or in its entries, up to these instants. Only another returning member can fill
    #: them. 0: it had none.
    lacks_runs_ms: int = 0
    lacks_entries_ms: int = 0

    @property
    def period(self) -> Range:
        return self.from_ms, self.through_ms

    @property
    def indexes(self) -> Range:
        return self.first_index, self.last_index

    @property
    def generation(self) -> int:
        """The last generation of the other cluster that the member has seen."""
        return (self.last_index >> GENERATION_SHIFT) + 1


def fork_of(member: str, through_ms: int, last_index: int, recoveries: Sequence[Recovery]) -> Fork:
    """Return the fork of a file that has followed another cluster up to an instant and an index.

    It begins where a recovery has left that cluster. If the state knows of none, it is the whole file.

    >>> recoveries = [Recovery(10, 100, 5_000), Recovery(150, 200, 8_000)]
    >>> fork_of("b", 9_500, 70, recoveries)[1:5], fork_of("b", 9_500, 270, recoveries)[1:5]
    ((5000, 9500, 10, 70), (0, 9500, 1, 270))
    """
    left = next((each for each in recoveries if last_index <= each.last_index), Recovery(1, 0, 0))
    return Fork(member, left.from_ms, through_ms, left.first_index, last_index)


def forks(connection: sqlite3.Connection) -> list[Fork]:
    """Return the forks whose rows the file has, the oldest first."""
    return [Fork(*values) for values in connection.execute("SELECT * FROM forks ORDER BY through_ms, member")]


def missing_forks(offered: Sequence[Fork], held: Sequence[Fork]) -> list[Fork]:
    """Return the offered forks that a node has yet to copy."""
    members = {fork.member for fork in held}
    return [fork for fork in offered if fork.member not in members]


def incomplete_forks(held: Sequence[Fork], lacks_ms: Callable[[Fork], int]) -> list[Fork]:
    """Return the forks that lack rows, unless a complete one with the same beginning covers that time."""
    whole = [fork for fork in held if not lacks_ms(fork)]
    return [
        fork
        for fork in held
        if lacks_ms(fork)
        and not any(each.from_ms == fork.from_ms and each.through_ms >= lacks_ms(fork) for each in whole)
    ]


def with_gaps(connection: sqlite3.Connection, fork: Fork) -> Fork:
    """Return the fork with `lacks_runs_ms` and `lacks_entries_ms` set to the ends of this file's last gaps in it."""
    query = """SELECT (SELECT MAX(through_ms) FROM gaps WHERE through_ms > :from_ms),
      (SELECT MAX(until_ms) FROM audit_gaps WHERE last >= :first_index)"""
    runs_ms, entries_ms = connection.execute(query, fork._asdict()).fetchone()
    return fork._replace(lacks_runs_ms=runs_ms or 0, lacks_entries_ms=entries_ms or 0)


def add_fork(connection: sqlite3.Connection, fork: Fork) -> None:
    """Record that the file has the rows of a fork. Call this in a transaction."""
    connection.execute("INSERT OR REPLACE INTO forks VALUES (?, ?, ?, ?, ?, ?, ?)", fork)
    connection.executemany("DELETE FROM forks WHERE member = ?", [each[:1] for each in forks(connection)[:-FORKS_MAX]])


def old_author(connection: sqlite3.Connection) -> Author | None:
    """Return the member that has written the file, if its node has given up its log and not added a row since."""
    found = dict(connection.execute("SELECT key, value FROM about WHERE key IN (?, ?)", _OLD_KEYS))
    return Author(*(found[key] for key in _OLD_KEYS)) if found else None


def set_old_author(connection: sqlite3.Connection, old: Author | None) -> None:
    """Store the member that `old_author` returns from now on. None clears it. Call this in a transaction."""
    connection.execute("DELETE FROM about WHERE key IN (?, ?)", _OLD_KEYS)
    connection.executemany("INSERT INTO about VALUES (?, ?)", zip(_OLD_KEYS, old or (), strict=False))
