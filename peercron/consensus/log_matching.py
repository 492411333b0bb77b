"""Log matching: decides which entries of an append message a follower takes, before pysyncobj sees the message.

On its own, pysyncobj cuts off and rewrites all entries after `prevLogIdx`, even those that match. It also accepts the
leader's commit index without proof that the two logs match. So this module selects the new entries, and pysyncobj gets
only these. The log is cut only at a conflict of terms, and never at or below the commit index (Raft, figure 2,
AppendEntries 3 and 4).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from peercron.consensus.log_entry import Entry
from peercron.core.struct_rows import as_struct


class SafetyViolation(Exception):
    """A guarantee of Raft is broken. The node stops, because its log may be wrong."""


class Log(Protocol):
    """The part of the journal that `reconcile` needs."""

    @property
    def base(self) -> tuple[int, int]: ...
    @property
    def last(self) -> tuple[int, int]: ...
    def term_at(self, index: int) -> int | None: ...


@as_struct
class Accept:
    """Result of `reconcile`: the kernel must append the new `entries` after index `previous` and acknowledge them."""

    previous: int
    previous_term: int
    entries: tuple[Entry, ...]
    commit: int


@as_struct
class Answer:
    """Result of `reconcile` if there is nothing to append: pass `commit` to the kernel, then answer the leader.

    `next_index`: the next entry that this member needs from the leader. `matched`: whether this member's log is known
    to match the leader's before that entry.
    """

    commit: int
    next_index: int
    matched: bool


def reconcile(log: Log, commit: int, message: dict[str, Any]) -> Accept | Answer:
    """Decide which entries of an append message to take, if any. The message must be of the current term.

    Args:
        log: this member's log.
        commit: this member's commit index.
        message: has the fields prevLogIdx, prevLogTerm, entries and commit_index. prevLogIdx is None if the leader must
            send a snapshot to bring this member up to date.

    Raises:
        SafetyViolation: the leader contradicts an entry that is committed here.
    """
    # The leader has every entry that is committed here, so it can always continue at commit + 1. That repairs a
    # diverged log at once. Going back by one entry at a time would take a round trip for each entry.
    mismatch = Answer(commit=commit, next_index=commit + 1, matched=False)
    previous, previous_term = message["prevLogIdx"], message["prevLogTerm"]
    if previous is None:
        return mismatch
    entries: Sequence[Entry] = message["entries"]
    base, base_term = log.base
    if previous < base:
        entries = [entry for entry in entries if entry[1] > base]
        previous, previous_term = base, base_term
        if not entries:
            return Answer(commit=commit, next_index=base + 1, matched=True)
    if log.term_at(previous) != previous_term:
        if previous <= commit:
            raise SafetyViolation(f"committed entry {previous} has another term in the leader's log")
        if previous > log.last[0]:
            # This log is probably correct, but shorter than the leader's. So ask for the entries after its end, not for
            # those after the commit index. After a restart, the commit index may be so low that the leader has already
            # dropped the entries that follow it.
            return Answer(commit=commit, next_index=log.last[0] + 1, matched=False)
        return mismatch
    held = _count_held(log, entries)
    matching = entries[-1][1] if entries else previous
    new_commit = max(commit, min(message["commit_index"], matching))
    if held == len(entries):
        return Answer(commit=new_commit, next_index=matching + 1, matched=True)
    first_new = entries[held][1]
    if first_new <= commit:
        raise SafetyViolation(f"the leader contradicts committed entry {first_new}")
    before = first_new - 1
    term_before = log.term_at(before)
    assert term_before is not None
    return Accept(before, term_before, tuple(entries[held:]), new_commit)


def _count_held(log: Log, entries: Sequence[Entry]) -> int:
    """Return how many of the entries, from the first on, are in the log already."""
    for position, (_, index, term) in enumerate(entries):
        if log.term_at(index) != term:
            return position
    return len(entries)
