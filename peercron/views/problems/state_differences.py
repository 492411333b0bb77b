"""Decides from the digests of the members' states which member is the odd one."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.alerts import OpenAlert, ProblemKind, ProblemReport
from peercron.core.model.members import VOTING
from peercron.core.queries.member_names_and_sessions import name_of
from peercron.core.queries.streaks import problem_of
from peercron.views.name_lists import first_names

#: The problems that only a comparison opens and closes.
OF_COMPARISONS: Final = frozenset({ProblemKind.DIVERGED, ProblemKind.STATES_DIFFER})
#: Begins the reason of a tie among all members. Later leaders recognize such a tie by these words.
_ALL_ANSWERED: Final = "all members have answered, but "


def open_differences(state: ClusterState, cluster: str) -> list[OpenAlert]:
    """Return the open problems of comparisons."""
    found = [problem_of(state, ProblemKind.DIVERGED, member.info.name) for member in state.members.values()]
    return list(filter(None, [*found, problem_of(state, ProblemKind.STATES_DIFFER, cluster)]))


def judge(
    state: ClusterState, cluster: str, answers: Mapping[str, Mapping[str, int]], copies: Collection[str] = ()
) -> list[ProblemReport]:
    """Return the problems that a comparison opens or closes. `answers`: member id -> table -> its digest.

    Only a majority can name or clear a member. Voters without an answer count against it, because they could be on
    either side. So do the members in `copies`, which have a leader's snapshot, unless all members agree. The problem of
    a member without an answer stays as it is.
    """
    answers = {member: digests for member, digests in answers.items() if member in state.seats}
    by_name = {name_of(state, member): digests for member, digests in answers.items()}
    by_digests: dict[frozenset[tuple[str, int]], list[str]] = {}
    for name in sorted(by_name):
        by_digests.setdefault(frozenset(by_name[name].items()), []).append(name)
    all_agree = len(by_digests) == 1 and len(answers) == len(state.seats)
    deciding = {name_of(state, member) for member in answers if all_agree or member not in copies}
    groups = sorted(by_digests.values(), key=lambda group: len(deciding.intersection(group)), reverse=True)
    counted = sum(seat.role in VOTING or name_of(state, seat.id) in deciding for seat in state.seats.values())
    tie = problem_of(state, ProblemKind.STATES_DIFFER, cluster)
    if len(groups) > 1 and tie is not None and tie.reason.startswith(_ALL_ANSWERED):
        return []  # a new member proves nothing, because it can be a copy of the leader
    reports = []
    if groups and len(deciding.intersection(groups[0])) > counted // 2:
        for name, digests in sorted(by_name.items()):
            tables = _differing_tables(digests, by_name[groups[0][0]])
            reason = f"its state differs from that of {first_names(groups[0])} (tables: {tables})" if tables else ""
            reports.append(ProblemReport(ProblemKind.DIVERGED, name, bool(tables), reason=reason))
        if len(groups) > 1 or all_agree:  # otherwise the odd member may just be away
            reports.append(ProblemReport(ProblemKind.STATES_DIFFER, cluster, False))
    elif sum(not all(problem_of(state, ProblemKind.DIVERGED, name) for name in group) for group in groups) > 1:
        sides, tables = " against ".join(map(first_names, groups)), _differing_tables(*by_name.values())
        prefix = _ALL_ANSWERED if len(answers) == len(state.seats) else ""
        reason = f"{prefix}no majority shows which state is right: {sides} (tables: {tables})"
        if copied := sorted(by_name.keys() - deciding):
            reason += f"; {first_names(copied)} may only have a copy of a leader's state"
        reports.append(ProblemReport(ProblemKind.STATES_DIFFER, cluster, True, reason=reason))
    return [each for each in reports if each.is_open != (problem_of(state, each.kind, each.subject) is not None)]


def _differing_tables(first: Mapping[str, int], *others: Mapping[str, int]) -> str:
    return first_names(sorted({table for other in others for table, _ in first.items() ^ other.items()}))
