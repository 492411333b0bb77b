"""A node that keeps losing attempts is a problem, and one that dies once is not."""

import pytest

from peercron.alerts.details import Context, details_of
from peercron.core.commands.alerts import ReportProblems, RouteAlerts, SetChannel
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.commands.workers import RemoveWorker
from peercron.core.model.alerts import ChannelKind, NoticeKind, ProblemKind, ProblemReport
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState
from peercron.execution import reasons
from peercron.views.problems.repairs import Look
from peercron.views.problems.repeating_nodes import repair_of_node, repeating_nodes
from tests.core import builders
from tests.core.builders import HOUR, cluster, done, finished, info, place, put, started
from tests.core.worker_builders import expiry, with_workers

MINUTE = 60_000


def begin(state):
    run_id = done(state, RunJob("default/job")).value
    done(state, started(state.runs[run_id]))
    return run_id


def lose(state, run_id, after_ms=MINUTE, reason=reasons.LEASE_ENDED, **changes):
    """Lose the attempt of a run, and let the next one succeed."""
    done(state, finished(state.runs[run_id], AttemptState.LOST, reason=reason, **changes), state.now_ms + after_ms)
    place(state)
    done(state, finished(state.runs[run_id]))


def interrupted(state, times=3, **how):
    for _ in range(times):
        lose(state, begin(state), **how)
    return problems(state)


def problems(state, later_ms=0):
    return list(filter(None, repeating_nodes(state, state.now_ms + later_ms)))


@pytest.fixture
def state():
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW)
    return state


def test_the_third_interruption_is_a_problem_until_a_quiet_hour_has_passed(state) -> None:
    assert interrupted(state, 2) == []
    done(state, ExpireSession("id-a", 1))
    done(state, OpenSession(info("a"), 2))
    (problem,) = interrupted(state, 1)
    assert (problem.subject, problem.last_ms - problem.since_ms) == ("a", 2 * MINUTE)
    assert (problems(state, HOUR - 1), problems(state, HOUR)) == ([problem], [])
    assert interrupted(state, after_ms=HOUR) == []


def test_one_death_is_one_interruption_although_its_attempts_are_lost_minutes_apart(state) -> None:
    for run_id in [begin(state) for _ in range(4)]:
        lose(state, run_id)
    assert state.wellness["id-a"].interruptions.count == 1


def test_losses_within_seconds_are_one_interruption(state) -> None:
    assert interrupted(state, after_ms=1_000) == []


def test_an_attempt_that_never_started_is_no_interruption(state) -> None:
    assert interrupted(state, reason=reasons.not_started(reasons.NO_LEASE), started_ms=-1) == []


@pytest.mark.parametrize("reason", [reasons.NODE_STOPPED, reasons.LEASE_ENDED])
def test_deployments_do_not_interrupt_a_service_but_stalls_do(reason) -> None:
    put(state := cluster("a"), mode=Mode.STANDBY)
    run_id = begin(state)
    for _ in range(3):
        done(state, finished(state.runs[run_id], AttemptState.LOST, reason=reason))
        state.now_ms += MINUTE
        place(state)
        done(state, started(state.runs[run_id]), state.now_ms + MINUTE)
    assert bool(problems(state)) is (reason == reasons.LEASE_ENDED)


def test_an_older_level_stores_no_interruptions(monkeypatch) -> None:
    monkeypatch.setattr(builders, "LEVEL", 5)
    put(state := cluster("a"))
    assert interrupted(state) == []


@pytest.mark.parametrize(
    ("reason", "cause", "remedy"),
    [
        (reasons.LEASE_ENDED, "stalled", "lost_after"),
        (reasons.NODE_STOPPED, "was stopped", "drain a"),
        (reasons.APPLICATION_ENDED, reasons.APPLICATION_ENDED, "the log of a"),
    ],
)
def test_each_cause_has_its_remedy(state, reason, cause, remedy) -> None:
    assert cause in interrupted(state, reason=reason)[0].reason
    assert remedy in repair_of_node(state, "a").note


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_alert_of_a_worker_has_the_remedy_and_ends_even_after_its_removal(is_removed) -> None:
    state = with_workers("w")
    put(state, workers=("web",))
    done(state, SetChannel("ops", ChannelKind.COMMAND, "true"))
    done(state, RouteAlerts(("ops",)))
    assert [each.subject for each in interrupted(state)] == ["w"]
    done(state, ReportProblems((ProblemReport(ProblemKind.REPEATS, "w", True),)))
    (notice,) = state.notices["ops"].values()
    assert "network of w" in details_of(state, Context(""), notice, "").closing[0]
    if is_removed:
        done(state, expiry(state, "w.1"))
        done(state, RemoveWorker("w.1"))
        assert (problems(state), repair_of_node(state, "w")) == ([], Look())
    done(state, ReportProblems((ProblemReport(ProblemKind.REPEATS, "w", False),)), state.now_ms + HOUR)
    assert state.problems == {}
    assert [*state.notices["ops"].values()][-1].kind is (NoticeKind.ENDED if is_removed else NoticeKind.RECOVERED)
