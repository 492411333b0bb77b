"""Placeholders: the rows that stand for founders which have not joined yet. See `node.membership.late_founders`.

For `apply`, a placeholder is an offline member, as it is for the previous release. Views show no row instead.
"""

from __future__ import annotations

from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.members import Member, MemberInfo

#: Marks a placeholder. Release 0.5.0 prints it as "c runs nothing yet".
PLACEHOLDER_VERSION: Final = "nothing yet"


def is_placeholder(info: MemberInfo) -> bool:
    return info.version == PLACEHOLDER_VERSION


def joined_member(state: ClusterState, member_id: str) -> Member | None:
    """Return the member's row, or None if the member has never opened a session itself."""
    member = state.members.get(member_id)
    return None if member is None or is_placeholder(member.info) else member


def joined_members(state: ClusterState) -> dict[str, Member]:
    """Return `state.members` without placeholders."""
    return {id_: member for id_, member in state.members.items() if not is_placeholder(member.info)}


def real_problems(state: ClusterState) -> list[OpenAlert]:
    """Return the stored problems without the loss of a placeholder, because no node was lost."""
    late = {member.info.name for member in state.members.values() if is_placeholder(member.info)}
    problems = list(state.problems.values())
    if not late:
        return problems
    return [each for each in problems if each.kind is not ProblemKind.NODE_LOST or each.subject not in late]
