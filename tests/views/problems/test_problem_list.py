"""Which problems the list has, how much each asks of people, and which one covers which."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, PutQueue, TakeItem
from peercron.core.commands.runs import ExtendAttempt, RunJob
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.history_rows import Incident
from peercron.core.model.members import Seat
from peercron.core.model.policies import Backoff, Concurrency, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.doctor.cluster.problems import finding_of
from peercron.views.problems.advice import advice_for, repair_of_alert
from peercron.views.problems.problem import Standing, error_of, verdict_of
from peercron.views.problems.problem_list import WAITING_MS_MIN, problem_of_time, with_running_members, with_time_ahead
from peercron.views.problems.repairs import ConfirmDown, Look, ReplayQueue, RetryFlow
from tests.core.builders import (
    HOUR,
    NOW,
    attempt_of,
    cluster,
    done,
    finished,
    fired,
    info,
    only_run,
    place,
    put,
    started,
)
from tests.views.listed_problems import end_attempts, listed, run_slots, troubles_of


def shown(state, now_ms=NOW, **past):
    found = [each for each in listed(state, now_ms, **past) if each.is_shown]
    return [(each.kind, each.subject, advice_for(state, each, 0).repair) for each in found]


def verdict(state, **past):
    return verdict_of(listed(state, **past), has_leader=True, members_are_well=True)


def test_a_failure_is_open_then_recovered_then_expected_and_over_when_its_job_is_gone() -> None:
    state = cluster("a")
    put(state)
    (run_id,) = run_slots(state, "x")

    def standing(troubles):
        (problem,) = listed(state, troubles=troubles)
        return problem.standing, problem.notes, verdict(state, troubles=troubles)

    assert standing(troubles_of(state)) == (Standing.OPEN, (), "attention")
    run_slots(state, ".", 2)
    troubles = troubles_of(state)
    assert standing(troubles) == (Standing.RECOVERED, ("a later slot succeeded",), "healthy")
    done(state, RunJob("default/job", again=run_id))
    assert standing(troubles)[:2] == (Standing.EXPECTED, ("a later slot succeeded", "runs again now"))
    end_attempts(state)
    done(state, DeleteJob("default/job"))
    assert standing(troubles)[:2] == (Standing.OVER, ("a later slot succeeded", "the job has been deleted"))
    put(state)
    assert standing(troubles)[0] is Standing.OVER, "the new job with this name has not failed"


def test_a_later_run_does_the_work_of_one_that_was_started_by_hand() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger())
    for at_ms in (NOW, NOW + 1):
        done(state, RunJob("default/job"), at_ms)
        end_attempts(state, lambda run: run.slot_ms == NOW)
    (problem,) = listed(state, troubles=troubles_of(state))
    assert (problem.standing, advice_for(state, problem, 0).repair) == (Standing.OVER, None)


def test_a_failure_is_open_although_the_cluster_stores_no_alert_of_it() -> None:
    state = cluster("a")
    put(state)
    run_slots(state, "x")
    state.problems.clear()
    assert [each.standing for each in listed(state, troubles=troubles_of(state))] == [Standing.OPEN]


def test_the_error_line_comes_from_the_history_if_the_state_has_dropped_the_run() -> None:
    state = cluster("a")
    put(state)
    run_slots(state, "x")
    troubles = troubles_of(state)
    state.ended_runs.clear()
    assert [error_of(state, each)[:2] for each in listed(state, troubles=troubles)] == [("fatal: no disk", True)]
    assert [error_of(state, each).text for each in listed(state)] == [""]


def test_the_output_of_a_run_that_timed_out_is_no_cause() -> None:
    state = cluster("a")
    put(state)
    done(state, RunJob("default/job"))
    done(state, finished(only_run(state), AttemptState.TIMED_OUT, output_tail="error: slow"))
    assert [error_of(state, each)[:2] for each in listed(state)] == [("error: slow", False)]


def test_a_failed_step_covers_its_flow_and_a_failure_covers_what_follows_from_it() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger())
    put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    flow = str(done(state, RunJob("default/job")).value)
    end_attempts(state, lambda run: run.job_key == "default/step")
    state.problems["no_success default/step"] = OpenAlert(ProblemKind.NO_SUCCESS, "default/step", NOW, NOW, 1)
    repair = RetryFlow("default/job", flow)
    assert shown(state) == shown(state, troubles=troubles_of(state, "step")) == [("failed", "default/step", repair)]
    assert {repair_of_alert(state, each.kind, each.subject, NOW) for each in state.problems.values()} == {repair}
    del state.problems["failed default/step"]
    assert shown(state) == [("flow", "default/job", repair), ("no_success", "default/step", Look(job="default/step"))]
    assert repair_of_alert(state, ProblemKind.FAILED, "default/step", NOW) is None


def test_a_failing_consumer_covers_its_dead_letters_until_it_succeeds() -> None:
    state = cluster("a")
    done(state, PutQueue("default", "mail", 60_000, 2, "rejects"))
    keys = {"queue": "default/mail", "retry": Retry(base_ms=0), "concurrency": Concurrency(per_node=1)}
    uid = put(state, trigger=ManualTrigger(), **keys).uid

    def after_a_run(at_ms, *, fails):
        done(state, TakeItem(uid), at_ms)
        end_attempts(state, lambda run: fails)
        return shown(state, troubles=troubles_of(state))

    done(state, PutItem("default", "mail", b"1"))
    assert after_a_run(NOW, fails=True) == [("failed", "default/job", Look(job="default/job"))]
    assert after_a_run(NOW + 1, fails=True) == [("failed", "default/job", ReplayQueue("default/mail", "default/job"))]
    assert shown(state) == shown(state, troubles=troubles_of(state))
    done(state, PutItem("default", "mail", b"2"))
    assert after_a_run(NOW + 2, fails=False) == [("dead_letters", "default/mail", ReplayQueue("default/mail"))]
    assert verdict(state) == "attention"


def test_a_lost_node_and_its_disconnected_attempts_are_two_problems() -> None:
    state = cluster("a", "b")
    put(state, nodes=("b",))
    done(state, RunJob("default/job"))
    run = only_run(state)
    done(state, started(run))
    done(state, ExtendAttempt(run.id, attempt_of(run).token, HOUR))
    done(state, ExpireSession("id-b", 1))
    assert shown(state) == [("node_lost", "b", Look(node="b")), ("disconnected", "b", ConfirmDown("b", "member"))]
    assert verdict(state) == "degraded"
    running = [with_running_members(each, {"b"}) for each in listed(state)]
    assert [each.known_repair for each in running] == [Look(), ConfirmDown("b", "member")]
    assert finding_of(state, running[0], 0, NOW).advice == "see the log of the node"
    state.seats = {"id-a": Seat("id-a", "a", "a:1")}
    assert {repair for _, _, repair in shown(state)} == {ConfirmDown("b", "member")}, "b cannot be started or removed"


def test_the_advice_for_a_lost_member_does_not_assume_how_it_was_started() -> None:
    command, _, advice = Look(node="b").command.partition("    # ")
    assert command == "peercron member list"
    assert advice == "start b again; if it is gone for good: peercron member remove b"


@pytest.mark.parametrize(("has_leader", "expected"), [(False, "no_leader"), (True, "degraded")])
def test_the_consensus_decides_the_verdict_before_the_state_has_a_problem(has_leader, expected) -> None:
    assert verdict_of([], has_leader=has_leader, members_are_well=False) == expected


def test_only_an_absence_that_has_ended_is_listed_as_such() -> None:
    whats = [(0, "down", "a"), (1, "drained", "a"), (HOUR, "up", "a"), (HOUR, "up", "a"), (HOUR, "down", "b")]
    whats += [(HOUR, "down", "c"), (HOUR + 300, "up", "b"), (HOUR, "incomplete", "web"), (2 * HOUR, "complete", "web")]
    found = listed(cluster("a"), incidents=[Incident(NOW + ms, "member", what, name) for ms, what, name in whats])
    assert [(each.subject, each.reason, each.standing) for each in found] == [
        ("a", "the node was away, and came back 1h 0m after its lease had ended", Standing.OVER),
        ("b", "the node was away, and came back just after its lease had ended", Standing.OVER),
        ("web", "workers of the group were lost for 1h 0m", Standing.OVER),
    ]


@pytest.mark.parametrize(
    ("whats", "absences"),
    [
        ("left down joined up", []),
        ("left joined down up", []),
        ("left down joined up joined down up", [(5, 6)]),
        ("down left joined up", [(0, 3)]),
    ],
)
def test_a_member_that_stops_because_it_was_removed_was_not_away(whats, absences) -> None:
    incidents = [Incident(NOW + ms, "member", what, "a") for ms, what in enumerate(whats.split())]
    assert [(each.since_ms - NOW, each.last_ms - NOW) for each in listed(cluster("a"), incidents=incidents)] == absences


def test_runs_that_wait_for_a_lost_node_are_counted_from_their_oldest_slot() -> None:
    state = cluster("a")
    put(state, nodes=("x",), overlap=Overlap.ALLOW, trigger=ManualTrigger())
    first, _ = (str(done(state, RunJob("default/job"), NOW + n).value) for n in range(2))
    assert listed(state, NOW + WAITING_MS_MIN - 1) == [], "the node may be back soon"
    (problem,) = listed(state, NOW + HOUR)
    assert (problem.kind, problem.since_ms, problem.run_id, problem.times) == ("waiting", NOW, first, 2)
    assert problem.reason == "not started for 1h 0m: no eligible node is online"
    for run_id in tuple(state.unplaced):
        state.runs[run_id] = replace(state.runs[run_id], posted="default/q")
    assert listed(state, NOW + HOUR) == [], "the item of the run waits in its queue"


def test_a_retry_waits_for_the_nodes_that_the_job_has_now() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), retry=Retry(1, Backoff.FIXED, 0))
    done(state, RunJob("default/job"))
    put(state, trigger=ManualTrigger(), nodes=("x",))
    done(state, finished(only_run(state), AttemptState.FAILED))
    place(state)
    assert shown(state, NOW + HOUR) == [("waiting", "default/job", Look(job="default/job"))]
    done(state, OpenSession(info("x"), 1))
    assert listed(state, NOW + HOUR) == []


def test_a_job_has_one_problem_for_its_slow_runs() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW, mode=Mode.SINGLE)
    runs = [str(done(state, RunJob("default/job"), NOW + n).value) for n in range(2)]
    assert shown(state, slow_runs=runs) == [("long", "default/job", Look(run=runs[0]))]


def test_a_time_ahead_covers_an_absence_whose_length_it_has_falsified() -> None:
    incidents = [Incident(NOW, "member", "down", "a"), Incident(NOW + HOUR, "member", "up", "a")]
    (away,), of_time = listed(cluster("a"), incidents=incidents), problem_of_time("c", HOUR, NOW + HOUR)
    assert [with_time_ahead(away, of_time, ms).covered_by for ms in (NOW, NOW + HOUR)] == [of_time, None]
    assert with_time_ahead(away._replace(covered_by=away), of_time, NOW).covered_by.covered_by == of_time


def test_the_alert_of_slots_that_a_false_future_has_missed_advises_the_rewind() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + 1_000, NOW + 2_000, NOW + HOUR)
    repairs = [repair_of_alert(state, ProblemKind.MISSED, "default/job", ms) for ms in (NOW, NOW + HOUR - 500)]
    assert [repair.kind for repair in repairs] == ["rewind", "backfill"]
