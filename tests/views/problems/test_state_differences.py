"""Only a majority names or clears a member whose state differs."""

import pytest

from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import ReportProblems
from peercron.core.commands.members import OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat
from peercron.doctor.cluster.problems import finding_of
from peercron.views.findings import Severity
from peercron.views.problems.problem_list import problem_of_alert
from peercron.views.problems.state_differences import confirmed_members, judge, open_differences

ROLES = {"v": Role.VOTER, "w": Role.WITNESS, "l": Role.LEARNER}


def compared(roles, rounds):
    """Return the state of the members a, b, … after comparisons. Each has a digit for each member, or "-" for none."""
    state = ClusterState()
    seats = tuple(Seat(name, name, f"{name}:1", ROLES[role]) for name, role in zip("abcde", roles, strict=False))
    configure(state, Configuration(seats))
    for seat in seats:
        apply(
            state, OpenSession(MemberInfo(seat.id, seat.name, seat.address, "h:2", role=seat.role, level=LEVEL), 1), 1
        )
    for digits in rounds.split():
        answers = {n: {"index": 7, "jobs": int(d)} for n, d in zip("abcde", digits, strict=False) if d != "-"}
        apply(state, ReportProblems(tuple(judge(state, "all", answers))), 1)
        assert judge(state, "all", answers) == [], "the same result writes nothing"
    return state


@pytest.mark.parametrize(
    ("roles", "rounds", "named"),
    [
        ("vvv", "111 11- 1-- ---", ""),
        ("vvv", "211", "a"),
        ("vvv", "123", "all"),
        ("vvv", "112 11-", "c"),
        ("vvv", "112 1-2", "c"),
        ("vvv", "112 111", ""),
        ("vvw", "121", "b"),
        ("vvw", "12-", "all"),
        ("vvw", "12- 1-1", "all"),
        ("vvw", "12- 122", "a"),
        ("vv", "12 11", ""),
        ("vv", "112", ""),
        ("vl", "12", "all"),
        ("vvvll", "112--", "c"),
        ("vvvvv", "112--", "all"),
        ("vvvvv", "11123", "d e"),
    ],
)
def test_who_is_named(roles, rounds, named):
    assert [each.subject for each in open_differences(compared(roles, rounds), "all")] == named.split()


@pytest.mark.parametrize(("digits", "command"), [("112", "peercron member remove c"), ("12-", "peercron doctor")])
def test_a_difference_is_critical_and_only_a_majority_advises_a_removal(digits, command):
    state = compared("vvv", digits)
    (alert,) = open_differences(state, "all")
    finding = finding_of(state, problem_of_alert(state, alert, {}), 0, 1)
    assert (finding.severity, finding.repair.command) == (Severity.CRITICAL, command)
    assert finding.what.endswith("(tables: jobs)")


def test_a_new_member_decides_no_tie_if_it_is_a_copy_of_the_leader():
    state = compared("vvv", "")
    answers = {"a": {"jobs": 1}, "b": {"jobs": 2}, "c": {"jobs": 2}}
    (report,) = judge(state, "all", answers, {"c"})
    assert report.reason.endswith("a against b, c (tables: jobs); c may only have a copy of a leader's state")
    state.problems.update(compared("vv", "12").problems)
    assert judge(state, "all", answers, {"c"}) == []
    (report,) = judge(state, "all", answers | {"a": {"jobs": 2}}, {"c"})
    assert (report.kind, report.is_open) == ("states_differ", False)


@pytest.mark.parametrize(
    ("roles", "digits", "copies", "confirmed"),
    [
        ("vvv", "111", "bc", "abc"),
        ("vvv", "11-", "b", ""),
        ("vvv", "112", "b", ""),
        ("vvv", "112", "c", "ab"),
        ("vvvl", "111-", "c", "abc"),
        ("vvvll", "11222", "de", "ab"),
    ],
)
def test_a_copy_is_confirmed_by_a_majority_of_others_or_by_all(roles, digits, copies, confirmed):
    answers = {name: {"jobs": int(digit)} for name, digit in zip("abcde", digits, strict=False) if digit != "-"}
    assert confirmed_members(compared(roles, ""), answers, set(copies)) == set(confirmed)
