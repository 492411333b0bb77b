"""Decides from the digests of the members' states which member is the odd one."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind, ProblemReport
from peercron.core.model.members import VOTING
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from peercron.views.name_lists import first_names

#: The problems that only a comparison opens and closes.
OF_COMPARISONS: Final = frozenset({ProblemKind.DIVERGED, ProblemKind.STATES_DIFFER})
#: Member id -> table -> its digest.
Answers = Mapping[str, Mapping[str, int]]


def open_differences(state: ClusterState, cluster: str) -> list[OpenAlert]:
    """Return the open problems of comparisons."""
    found = [problem_of(state, ProblemKind.DIVERGED, member.info.name) for member in state.members.values()]
    return list(filter(None, [*found, problem_of(state, ProblemKind.STATES_DIFFER, cluster)]))


def confirmed_members(state: ClusterState, answers: Answers, copies: Collection[str] = ()) -> set[str]:
    """Return the ids of the members that have the state of a majority. Empty: no state has a majority.

    Voters without an answer count against a majority, because they could be on either side. So do the members in
    `copies`, which have a leader's snapshot, unless all members agree.
    """
    deciding = answers.keys() - set(copies)
    counted = sum(seat.role in VOTING or seat.id in deciding for seat in state.seats.values())
    for group in _equal_groups(state, answers):
        if len(group) == len(state.seats) or len(group & deciding) > counted // 2:
            return group
    return set()


def judge(state: ClusterState, cluster: str, answers: Answers, copies: Collection[str] = ()) -> list[ProblemReport]:
    """Return the problems that a comparison opens or closes.

    Only a majority can name or clear a member. The problem of a member without an answer stays as it is.
    """
    by_name = {name_of(state, member): digests for member, digests in answers.items() if member in state.seats}
    groups = sorted(_names(state, group) for group in _equal_groups(state, answers))
    reports = []
    if confirmed := _names(state, confirmed_members(state, answers, copies)):
        for name, digests in sorted(by_name.items()):
            tables = _differing_tables(digests, by_name[confirmed[0]])
            reason = f"its state differs from that of {first_names(confirmed)} (tables: {tables})" if tables else ""
            reports.append(ProblemReport(ProblemKind.DIVERGED, name, bool(tables), reason=reason))
        if len(groups) > 1 or len(confirmed) == len(state.seats):  # otherwise the odd member may just be away
            reports.append(ProblemReport(ProblemKind.STATES_DIFFER, cluster, False))
    elif sum(not all(problem_of(state, ProblemKind.DIVERGED, name) for name in group) for group in groups) > 1:
        sides, tables = " against ".join(map(first_names, groups)), _differing_tables(*by_name.values())
        reason = f"no majority shows which state is right: {sides} (tables: {tables})"
        if copied := _names(state, answers.keys() & state.seats.keys() & set(copies)):
            reason += f"; {first_names(copied)} may only have a copy of a leader's state"
        reports.append(ProblemReport(ProblemKind.STATES_DIFFER, cluster, True, reason=reason))
    return [each for each in reports if each.is_open != (problem_of(state, each.kind, each.subject) is not None)]


def _equal_groups(state: ClusterState, answers: Answers) -> list[set[str]]:
    """Return the ids of the current members that have answered, grouped by their states."""
    groups: dict[frozenset[tuple[str, int]], set[str]] = {}
    for member, digests in answers.items():
        if member in state.seats:
            groups.setdefault(frozenset(digests.items()), set()).add(member)
    return list(groups.values())


def _names(state: ClusterState, members: Collection[str]) -> list[str]:
    return sorted(name_of(state, member) for member in members)


def _differing_tables(first: Mapping[str, int], *others: Mapping[str, int]) -> str:
    return first_names(sorted({table for other in others for table, _ in first.items() ^ other.items()}))
