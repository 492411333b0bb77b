"""Compares the stored secrets of a snapshot with those of the cluster. It reads no value."""

from __future__ import annotations

from typing import NamedTuple

from peercron.core.cluster_state import ClusterState


class SecretChanges(NamedTuple):
    """The names, as "namespace/name" and in order, of the secrets that a restore changes."""

    #: They were set or deleted after the snapshot, and get their value of that time.
    going_back: list[str]
    vanishing: list[str]


def secret_changes(present: ClusterState, snapshot: ClusterState) -> SecretChanges:
    """Return the secrets that a restore changes. A new encryption of the same value is no change."""
    now, then = _times(present), _times(snapshot)
    return SecretChanges(sorted(name for name in then if now.get(name) != then[name]), sorted(now.keys() - then.keys()))


def _times(state: ClusterState) -> dict[str, int]:
    return {f"{space}/{name}": row.updated_ms for space, rows in state.secrets.items() for name, row in rows.items()}
