"""Health checks: when a check begins to pass or to fail, which results are kept, and which nodes are eligible."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.core import placement
from peercron.core.apply import apply
from peercron.core.apply.members.health_results import drop_results_about
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.limits import CHECKED_JOBS_MAX
from peercron.core.model.event_log import EventLog
from peercron.core.model.health_checks import (
    Check,
    CheckProgress,
    CommandProbe,
    EndpointProbe,
    HealthReport,
    after_result,
)
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.placement_history import Wellness
from peercron.core.planner.planner import Planner
from peercron.core.queries.nodes.health_checks import health_problem
from peercron.core.reasons import words
from peercron.core.reconciler.health_checks import assigned_checks
from tests.core.builders import (
    NOW,
    cluster,
    complaint,
    definition,
    done,
    fired,
    info,
    job,
    node_of,
    only_run,
    put,
    refused,
)

WEB = Check("web", CommandProbe(("true",)), rise=2, fall=3)
PORT = Check("port", EndpointProbe("", 80))


def report(
    state: ClusterState,
    observer: str,
    subject: str,
    *,
    well: bool,
    check: str = "web",
    detail: str = "",
) -> int | str | None:
    result = HealthReport(job(state).uid, check, f"id-{subject}", well, detail)
    return done(state, ReportHealth(f"id-{observer}", 1, (result,))).value


def healthy_nodes(state: ClusterState) -> list[str]:
    return [member.info.name for member in placement.eligible(state, job(state).definition)]


def verdicts(check: Check, results: str) -> str:
    """Return the state of the check after each result. "+" means passing, and "-" means failing."""
    progress, states = CheckProgress(), ""
    for result in results:
        progress = after_result(progress, check, well=result == "+")
        states += "+" if progress.well else "-"
    return states


@pytest.mark.parametrize(
    ("results", "verdict"),
    [
        ("+", "+"),
        ("-", "-"),  # the first result counts at once
        ("+---", "+++-"),
        ("+--+--+", "+++++++"),  # a passing result in between restarts the count
        ("-++", "--+"),
        ("-+-+", "----"),
        ("+---++", "+++--+"),
    ],
)
def test_a_check_changes_its_state_after_rise_or_fall_results_in_a_row(results: str, verdict: str) -> None:
    assert verdicts(WEB, results) == verdict


@given(st.text("+-", max_size=40), st.integers(1, 4), st.integers(1, 4))
def test_the_state_of_a_check_matches_a_naive_implementation(results: str, rise: int, fall: int) -> None:
    """The naive implementation looks at the last `rise` or `fall` results each time."""
    check, expected, now = replace(WEB, rise=rise, fall=fall), "", ""
    for end in range(1, len(results) + 1):
        seen = results[:end]
        if not now:
            now = seen
        elif now == "-" and seen.endswith("+" * rise):
            now = "+"
        elif now == "+" and seen.endswith("-" * fall):
            now = "-"
        expected += now
    assert verdicts(check, results) == expected


def test_a_result_is_stored_with_the_time_of_its_last_change() -> None:
    state = cluster("a")
    put(state, checks=(WEB,))
    assert report(state, "a", "a", well=True, detail="fine") == 1
    assert report(state, "a", "a", well=True, detail="still fine") == 0
    (opinion,) = state.health[job(state).uid].values()
    assert (opinion.well, opinion.since_ms, opinion.detail) == (True, NOW, "fine")


def test_each_change_of_a_result_is_an_event() -> None:
    state = cluster("a", "b")
    put(state, checks=(WEB,))
    events = state.event_log = EventLog(state.index)
    for well, detail in ((True, "fine"), (True, "still fine"), (False, "exit code 1")):
        report(state, "b", "a", well=well, detail=detail)
    facts = {"job": "default/job", "check": "web", "observer": "b"}
    assert [(event.kind, event.what, event.name, dict(event.facts)) for event in events.last(9)] == [
        ("health", "good", "a", facts | {"detail": "fine"}),
        ("health", "bad", "a", facts | {"detail": "exit code 1"}),
    ]


def test_results_for_unknown_jobs_checks_and_nodes_are_ignored() -> None:
    state = cluster("a")
    put(state, checks=(WEB,))
    assert report(state, "a", "a", well=True, check="other") == 0
    assert report(state, "a", "nobody", well=True) == 0
    assert state.health == {}
    done(state, DeleteJob("default/job"))
    assert done(state, ReportHealth("id-a", 1, (HealthReport("gone", "web", "id-a", True),))).value == 0
    assert state.health == {}


def test_only_an_open_session_can_report() -> None:
    state = cluster("a", "b")
    put(state, checks=(WEB,))
    command = ReportHealth("id-a", 2, (HealthReport(job(state).uid, "web", "id-a", True),))
    assert refused(state, command) is Refusal.STALE_SESSION
    done(state, ExpireSession("id-a", 1))
    assert refused(state, replace(command, session=1)) is Refusal.STALE_SESSION


def test_results_are_dropped_when_the_observers_session_ends() -> None:
    state = cluster("a", "b")
    put(state, checks=(replace(PORT, observers=1),))
    report(state, "a", "a", well=True, check="port")
    report(state, "b", "a", well=False, check="port")
    assert "a" not in healthy_nodes(state)
    done(state, ExpireSession("id-b", 1))
    assert "a" in healthy_nodes(state)


@pytest.mark.parametrize("observers", [0, 1, 2, 3])
@pytest.mark.parametrize("against", ["abc", "bc"], ids=["all nodes report it", "only the peers report it"])
def test_failing_results_stay_while_their_observers_restart(observers: int, against: str) -> None:
    """Two of three observers restart. The last results of these observers count until they have probed again."""
    state = cluster("a", "b", "c")
    put(state, checks=(replace(PORT, observers=min(observers, len(against))),))
    for name in "abc":
        report(state, name, "a", well=name not in against, check="port")
    for name in "bc":
        done(state, OpenSession(info(name), 2))
        assert "a" not in healthy_nodes(state)
    for name in "bc":
        report_after_restart(state, name, "a", well=True)
    report(state, "a", "a", well=True, check="port")
    assert "a" in healthy_nodes(state)


def test_a_new_observer_counts_only_after_its_first_probe() -> None:
    """Two of the three observers that have probed report a failure. This is a majority until the fourth has probed."""
    state = cluster("a", "b", "c", "d")
    put(state, checks=(PORT,))
    done(state, ExpireSession("id-d", 1))
    for name in "abc":
        report(state, name, "a", well=name == "a", check="port")
    done(state, OpenSession(info("d"), 2))
    assert "a" not in healthy_nodes(state)
    report_after_restart(state, "d", "a", well=True)
    assert "a" in healthy_nodes(state)


def test_a_check_by_several_observers_counts_from_the_first_result_on() -> None:
    state = cluster("a", "b", "c")
    put(state, checks=(replace(PORT, observers=2),))
    report(state, "b", "a", well=False, check="port")
    assert healthy_nodes(state) == []


@pytest.mark.parametrize("replaced", [False, True], ids=["expired before", "replaced while open"])
def test_a_node_that_returns_must_pass_its_checks_again(replaced: bool) -> None:
    """When the session of a node expires, all passing results about the node are dropped.

    If the node restarts before that, the passing results that its peers have reported about it still count.
    """
    state = cluster("a", "b")
    put(state, checks=(WEB, PORT))
    for check in ("web", "port"):
        report(state, "b", "b", well=True, check=check)
    report(state, "a", "b", well=True, check="port")
    assert healthy_nodes(state) == ["b"]
    if not replaced:
        done(state, ExpireSession("id-b", 1))
    done(state, OpenSession(info("b"), 2))
    assert healthy_nodes(state) == []
    report_after_restart(state, "b", "b", well=True, check="web")
    assert healthy_nodes(state) == (["b"] if replaced else [])
    report_after_restart(state, "b", "b", well=True)
    assert healthy_nodes(state) == ["b"]


def report_after_restart(state: ClusterState, observer: str, subject: str, *, well: bool, check: str = "port") -> None:
    """Send a result in the second session of the observer."""
    result = HealthReport(job(state).uid, check, f"id-{subject}", well)
    done(state, ReportHealth(f"id-{observer}", 2, (result,)))


def test_editing_a_check_drops_its_results() -> None:
    state = cluster("a")
    put(state, checks=(WEB, PORT))
    report(state, "a", "a", well=True)
    report(state, "a", "a", well=True, check="port")
    put(state, checks=(replace(WEB, probe=CommandProbe(("false",))), PORT))
    assert [check for check, _, _ in state.health[job(state).uid]] == ["port"]
    put(state)
    assert state.health == {}
    assert state.listening == {}


def test_results_about_a_removed_member_are_dropped() -> None:
    state = cluster("a", "b")
    seats = tuple(Seat(f"id-{name}", name, f"{name}:7400") for name in "ab")
    configure(state, Configuration(seats))
    put(state, checks=(PORT,))
    report(state, "a", "b", well=True, check="port")
    done(state, ExpireSession("id-b", 1))
    configure(state, Configuration(seats[:1]))
    assert state.health == {}


def test_the_number_of_jobs_with_checks_is_limited() -> None:
    state = cluster("a")
    for number in range(CHECKED_JOBS_MAX):
        state.listening.setdefault("checks", {})[f"u{number}"] = 1
    verdict = apply(state, PutJob(definition(checks=(WEB,))), NOW)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.LIMIT
    put(state)


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({"name": "no good"}, "checks[0].name"),
        ({"interval_ms": 1}, "checks[0].interval"),
        ({"timeout_ms": 10**9}, "checks[0].timeout"),
        ({"rise": 0}, "checks[0].rise"),
        ({"fall": 1_000}, "checks[0].fall"),
        ({"observers": 2}, "checks[0].observers"),
        ({"probe": CommandProbe(())}, "checks[0].service.command"),
        ({"probe": EndpointProbe("", 0)}, "checks[0].endpoint"),
    ],
)
def test_an_invalid_check_is_refused(changes: dict[str, object], field: str) -> None:
    wrong = replace(WEB, **changes)  # type: ignore[arg-type]
    assert complaint(cluster("a"), PutJob(definition(checks=(wrong,)))) == field


def test_a_node_without_results_is_not_eligible_yet() -> None:
    state = cluster("a", "b")
    put(state, checks=(WEB,))
    assert healthy_nodes(state) == []
    assert "no result from node a yet" in words(health_problem(state, job(state).definition, state.members["id-a"]))
    report(state, "a", "a", well=True)
    assert healthy_nodes(state) == ["a"]


def test_results_of_other_nodes_count_only_for_checks_by_peers() -> None:
    state = cluster("a", "b")
    put(state, checks=(WEB,))
    report(state, "b", "a", well=True)
    assert healthy_nodes(state) == []


def test_a_node_that_fails_one_of_two_checks_is_not_eligible() -> None:
    state = cluster("a")
    put(state, checks=(WEB, PORT))
    report(state, "a", "a", well=True)
    report(state, "a", "a", well=False, check="port", detail="refused")
    assert words(health_problem(state, job(state).definition, state.members["id-a"])) == (
        "check port: refused (reported by 1 of 1 node)"
    )


@pytest.mark.parametrize(
    ("observers", "against", "is_fit"),
    [
        (0, "", True),
        (0, "b", True),
        (0, "bc", False),
        (1, "b", False),
        (3, "bc", True),
        (3, "abc", False),
        (9, "abc", False),
    ],
)
def test_the_configured_number_of_observers_must_agree(observers: int, against: str, is_fit: bool) -> None:
    """`observers = 0` means a majority. If `observers` is larger than the number of nodes, all nodes must agree."""
    state = cluster("a", "b", "c")
    put(state, checks=(replace(PORT, observers=observers),))
    for name in "abc":
        report(state, name, "a", well=name not in against, check="port")
    assert ("a" in healthy_nodes(state)) is is_fit


def test_a_run_waits_for_a_healthy_node() -> None:
    state = cluster("a", "b")
    planner = Planner(state)
    put(state, checks=(WEB,))
    fired(state, NOW + 1_000)
    assert only_run(state).id in state.unplaced
    assert planner.plan(NOW + 1_000) == []
    report(state, "b", "b", well=True)
    report(state, "a", "a", well=False)
    (place,) = planner.plan(NOW + 1_000)
    done(state, place)
    assert node_of(state, only_run(state)) == "b"


def test_a_member_runs_local_checks_for_itself_and_peer_checks_for_all_eligible_nodes() -> None:
    state = cluster("a", "b", "c")
    done(state, OpenSession(info("w", role=Role.WITNESS), 1))
    put(state, checks=(WEB, PORT), nodes=("a", "b"))
    assert [(duty.check.name, duty.address) for duty in assigned_checks(state, "id-a")] == [
        ("web", "a:7400"),
        ("port", "a:7400"),
        ("port", "b:7400"),
    ]
    for onlooker in ("id-c", "id-w"):
        assert [(duty.check.name, duty.subject) for duty in assigned_checks(state, onlooker)] == [
            ("port", "id-a"),
            ("port", "id-b"),
        ]


def test_the_list_of_checks_has_its_own_revision() -> None:
    state = cluster("a")
    put(state)
    assert state.watch_revision == 0
    put(state, checks=(WEB,))
    first = state.watch_revision
    put(state, "plain")
    assert state.watch_revision == first > 0
    put(state, checks=())
    assert state.watch_revision > first


#: All results that nodes a and b can report about themselves and each other: (observer, subject, passing).
RESULTS = [(observer, subject, well) for observer in "ab" for subject in "ab" for well in (True, False)]


def with_results() -> ClusterState:
    """Return a cluster whose job has one check for each result in RESULTS."""
    state = cluster("a", "b")
    put(state, checks=tuple([replace(PORT, name=f"c{n}") for n in range(len(RESULTS))]))
    for n, (observer, subject, well) in enumerate(RESULTS):
        report(state, observer, subject, well=well, check=f"c{n}")
    return state


def kept(state: ClusterState) -> list[tuple[str, str, bool]]:
    return [RESULTS[int(check[1:])] for check, _, _ in state.health.get(job(state).uid, ())]


def test_when_a_session_expires_its_reports_and_the_passing_results_about_the_node_are_dropped() -> None:
    state = with_results()
    assert kept(state) == RESULTS
    done(state, ExpireSession("id-a", 1))
    assert kept(state) == [("b", "a", False), ("b", "b", True), ("b", "b", False)]


def test_when_a_node_restarts_only_its_passing_results_about_itself_are_dropped() -> None:
    state = with_results()
    done(state, OpenSession(info("a"), 2))
    assert kept(state) == RESULTS[1:]


def test_when_a_node_is_removed_all_results_about_it_are_dropped() -> None:
    state = with_results()
    uid = job(state).uid
    state.edges = {uid: {"id-a": 1, "id-b": 1}, "other": {"id-a": 1}, "third": {"id-b": 0}}
    state.changed_jobs = {}
    drop_results_about(state, "id-a")
    assert kept(state) == [result for result in RESULTS if result[1] != "a"]
    assert state.edges == {uid: {"id-b": 1}, "third": {"id-b": 0}}
    assert list(state.changed_jobs) == [uid]


def test_a_node_that_becomes_unhealthy_for_a_job_has_failed_once() -> None:
    state = cluster("a", "b")
    put(state, checks=(WEB, PORT))
    for check in ("web", "port"):
        report(state, "a", "a", well=True, check=check)
    assert "id-a" not in state.wellness
    done(state, ReportHealth("id-a", 1, ()), NOW + 9)
    for check in ("web", "port"):
        report(state, "a", "a", well=False, check=check)
    assert state.wellness["id-a"] == Wellness(NOW, falls=1, fell_ms=NOW + 9)
