"""Preconditions of writes: the revision that an object must have, or whether it must exist."""

from __future__ import annotations

from typing import Final

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, refuse

#: As `if_revision`: the object must exist, with any revision.
ANY_REVISION: Final = -1


def is_expected(state: ClusterState, if_revision: int | None, revision: int) -> bool:
    """Return whether an object with this revision may be written. A missing object has revision 0."""
    if if_revision == ANY_REVISION:
        return revision > 0 and state.level in rules.PRECONDITIONS
    return if_revision is None or if_revision == revision


def refusal_of_existence(
    state: ClusterState, kind: str, name: str, *, if_exists: bool | None, exists: bool
) -> Refused | None:
    """Return why an object without revisions, such as a pool, may not be written, or None if it may."""
    if if_exists is None or if_exists is exists:
        return None
    return refuse(state.index, Refusal.CONFLICT, "exists_already" if exists else "does_not_exist", kind, name)
