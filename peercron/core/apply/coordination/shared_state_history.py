"""The change history of the shared state. It is the same on all members, so a watcher can resume on any member."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import CHANGE_BYTES_MIN, CHANGES_KEPT, CHANGES_KEPT_BYTES
from peercron.core.model.shared_state import Change


def note_change(state: ClusterState, namespace: str, key: str, value: bytes | None) -> None:
    """Record that the current command has written the key, or deleted it (`value` None).

    Drops the oldest changes if the history exceeds its limits.
    """
    state.notify("key", namespace, key)
    if state.level not in rules.KEY_CHANGES:
        return
    change = Change(state.index, namespace, key, value)
    state.changes[state.change_count] = change
    state.change_count += 1
    state.changes_bytes += size_of(change)
    while len(state.changes) > CHANGES_KEPT or state.changes_bytes > CHANGES_KEPT_BYTES:
        oldest = state.changes.pop(state.change_count - len(state.changes))
        state.changes_bytes -= size_of(oldest)
        state.changes_floor = oldest.revision


def forget_changes(state: ClusterState) -> None:
    """Drop the change history. A watcher that resumes from an older index must list the keys again."""
    if state.level in rules.KEY_CHANGES:
        state.changes, state.changes_bytes, state.changes_floor = {}, 0, state.index


def size_of(change: Change) -> int:
    """Return how many bytes the change counts toward the limit CHANGES_KEPT_BYTES."""
    return CHANGE_BYTES_MIN + len(change.key) + len(change.value or b"")
