"""Expectations of a job: late and long runs, late flows, and jobs without a success."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import PauseJob, PutJob, ResumeJob
from peercron.core.commands.members import DrainMember
from peercron.core.commands.runs import Contend, PlaceRun, RunJob
from peercron.core.limits import JOBS_MAX, LISTENERS_MAX
from peercron.core.model.alerts import ProblemKind, ProblemReport
from peercron.core.model.policies import Expect, FlowPolicy, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.alerts.expectations import broken_expectations, duration_of_flow
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.queries.jobs.jobs_by_topic import EXPECTING
from peercron.core.reasons import coded
from tests.core.builders import HOUR, NOW, SECOND, cluster, definition, done, finished, fired, job, only_run, place, put

MINUTE = 60 * SECOND
LATE, LONG, NO_SUCCESS = ProblemKind.LATE, ProblemKind.LONG, ProblemKind.NO_SUCCESS


def expecting(**expect: int) -> ClusterState:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), expect=Expect(**expect), retry=Retry(2, base_ms=HOUR, cap_ms=HOUR))
    return state


def broken(state: ClusterState, now_ms: int) -> list[ProblemKind]:
    return [report.kind for report in broken_expectations(state, job(state, "backup"), now_ms)]


def end_run(state: ClusterState, outcome: AttemptState, now_ms: int, **more: Any) -> None:
    done(state, RunJob("default/backup"), now_ms)
    place(state)
    done(state, finished(only_run(state, "backup"), outcome, **more), now_ms)


def test_a_run_without_a_node_is_late() -> None:
    state = expecting(start_ms=15 * SECOND)
    done(state, DrainMember("id-a", drained=True))
    done(state, RunJob("default/backup"))
    assert (broken(state, NOW + 15 * SECOND), broken(state, NOW + 15 * SECOND + 1)) == ([], [LATE])


def test_a_run_that_waits_for_its_second_attempt_is_not_late_but_can_be_long() -> None:
    state = expecting(start_ms=SECOND, end_ms=HOUR)
    end_run(state, AttemptState.FAILED, NOW)
    assert (broken(state, NOW + HOUR), broken(state, NOW + HOUR + 1)) == ([], [LONG])


@pytest.mark.parametrize("mode", [Mode.PARALLEL, Mode.CONTEND])
def test_a_run_has_started_when_one_of_its_shards_has(mode: Mode) -> None:
    state = cluster("a", "b")
    expected = {"expect": Expect(start_ms=SECOND), "flow": FlowPolicy(within_ms=HOUR)}
    put(state, "backup", trigger=ManualTrigger(), mode=mode, nodes=("a", "b"), **expected)
    put(state, "copy", trigger=ManualTrigger(), after=("default/backup",))
    run_id = str(done(state, RunJob("default/backup")).value)
    if mode is Mode.CONTEND:
        done(state, Contend(run_id, "id-a", 1))
        place(state)
    assert broken(state, NOW + 2 * SECOND) == []
    assert broken(state, NOW + HOUR + 1) == [ProblemKind.FLOW_LATE], "the flow has begun with the first shard"


def test_a_job_lacks_a_success_only_after_the_expected_time() -> None:
    state = expecting(success_ms=2 * HOUR)
    assert (broken(state, NOW + 2 * HOUR - 1), broken(state, NOW + 2 * HOUR)) == ([], [NO_SUCCESS])
    end_run(state, AttemptState.SUCCEEDED, NOW + HOUR)
    assert (broken(state, NOW + 3 * HOUR), broken(state, NOW + 3 * HOUR + 1)) == ([], [NO_SUCCESS])
    done(state, PauseJob("default/backup"), NOW + 3 * HOUR)
    assert broken(state, NOW + 9 * HOUR) == [], "a paused job is not expected to run"


def test_successes_that_the_ledger_has_dropped_are_not_taken_for_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT_PER_JOB", 3)
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), expect=Expect(success_ms=2 * HOUR))
    end_run(state, AttemptState.SUCCEEDED, NOW + HOUR)
    for _ in range(5):
        end_run(state, AttemptState.FAILED, NOW + 2 * HOUR)
    assert broken(state, NOW + 3 * HOUR) == []
    assert broken(state, NOW + 4 * HOUR + 1) == [NO_SUCCESS]


def test_a_job_that_fails_for_the_whole_period_lacks_a_success(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT_PER_JOB", 3)
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), expect=Expect(success_ms=2 * HOUR), retry=Retry(0))
    for minute in range(0, 180, 30):
        end_run(state, AttemptState.FAILED, NOW + minute * MINUTE)
    assert [problem.since_ms for problem in state.problems.values()] == [NOW]
    assert (broken(state, NOW + 2 * HOUR - 1), broken(state, NOW + 2 * HOUR)) == ([], [NO_SUCCESS])


def test_a_job_lacks_a_success_although_skipped_slots_fill_its_ledger(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT_PER_JOB", 3)
    state = cluster("a")
    put(state, "backup", expect=Expect(success_ms=HOUR))
    for slot in range(1, 6):  # the first run does not end, so the later slots are skipped
        fired(state, NOW + slot * SECOND, name="backup")
    assert broken(state, NOW + HOUR) == [NO_SUCCESS]
    done(state, finished(only_run(state, "backup")), NOW + HOUR)
    for slot in range(6, 12):
        fired(state, NOW + HOUR + slot * SECOND, name="backup")
    assert broken(state, NOW + HOUR + 20 * SECOND) == []


def test_after_a_pause_a_success_is_expected_within_the_usual_time() -> None:
    state = expecting(success_ms=2 * HOUR)
    done(state, PauseJob("default/backup"))
    done(state, ResumeJob("default/backup"), NOW + 9 * HOUR)
    assert (broken(state, NOW + 11 * HOUR - 1), broken(state, NOW + 11 * HOUR)) == ([], [NO_SUCCESS])
    done(state, PauseCluster(), NOW + 11 * HOUR)
    done(state, ResumeCluster(), NOW + 12 * HOUR)
    assert (broken(state, NOW + 14 * HOUR - 1), broken(state, NOW + 14 * HOUR)) == ([], [NO_SUCCESS])


def test_the_jitter_of_a_slot_does_not_count_as_delay() -> None:
    state = cluster("a")
    put(state, "backup", jitter_ms=HOUR, expect=Expect(start_ms=SECOND, end_ms=MINUTE))
    fired(state, NOW + SECOND, name="backup")
    starts_ms = only_run(state, "backup").not_before_ms
    assert starts_ms > NOW + 2 * MINUTE, "this slot has a long jitter"
    assert (broken(state, starts_ms + SECOND), broken(state, starts_ms + SECOND + 1)) == ([], [LATE])
    done(state, PlaceRun(only_run(state, "backup").id), starts_ms)
    assert (broken(state, starts_ms + MINUTE), broken(state, starts_ms + MINUTE + 1)) == ([], [LONG])


def test_any_number_of_jobs_can_have_expectations() -> None:
    state = cluster("a")
    for n in range(LISTENERS_MAX + 1):
        apply(state, PutJob(definition(f"j{n}", trigger=ManualTrigger(), expect=Expect(1))), NOW)
    assert len(state.listening[EXPECTING]) == LISTENERS_MAX + 1 < JOBS_MAX


def test_each_broken_expectation_is_reported_with_the_first_run_that_breaks_it() -> None:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), overlap=Overlap.ALLOW, nodes=("x",), expect=Expect(5, 5, 5))
    first, _ = (str(done(state, RunJob("default/backup")).value) for _ in range(2))
    assert list(broken_expectations(state, job(state, "backup"), NOW + 6)) == [
        ProblemReport(LATE, "default/backup", True, first, coded("not_started_in_time", first)),
        ProblemReport(LONG, "default/backup", True, first, coded("not_ended_in_time", first)),
        ProblemReport(NO_SUCCESS, "default/backup", True, "", coded("no_success_in_time")),
    ]
    done(state, PauseCluster())
    assert broken(state, NOW + 6) == [LATE, LONG], "while the cluster is paused, no success is expected"
    put(state, "backup", trigger=ManualTrigger())
    assert broken(state, NOW + HOUR) == [], "the edited job has no expectations"


def test_a_flow_is_late_when_it_takes_longer_than_the_job_allows() -> None:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), flow=FlowPolicy(within_ms=10 * SECOND))
    put(state, "copy", trigger=ManualTrigger(), after=("default/backup",))
    first = str(done(state, RunJob("default/backup")).value)
    late = ProblemReport(ProblemKind.FLOW_LATE, "default/backup", True, first, coded("flow_not_ended_in_time", first))

    def reports(now_ms: int) -> list[ProblemReport]:
        return list(broken_expectations(state, job(state, "backup"), now_ms))

    assert (reports(NOW + 10 * SECOND), reports(NOW + 10 * SECOND + 1)) == ([], [late])
    done(state, finished(only_run(state, "backup")), NOW + SECOND)
    assert reports(NOW + 10 * SECOND + 1) == [late], "the second step is still running"
    done(state, finished(only_run(state, "copy")), NOW + 11 * SECOND)
    assert reports(NOW + HOUR) == [late], "the last flow took 11 s"
    again = str(done(state, RunJob("default/backup"), NOW + HOUR).value)
    assert reports(NOW + HOUR) == [late]
    done(state, finished(state.runs[again]), NOW + HOUR + SECOND)
    done(state, finished(only_run(state, "copy")), NOW + HOUR + SECOND)
    assert reports(NOW + 9 * HOUR) == [], "the last flow took 1 s"


def test_a_flow_that_waits_for_a_node_takes_no_time_yet() -> None:
    state = cluster("a")
    put(state, "backup", trigger=ManualTrigger(), flow=FlowPolicy(within_ms=SECOND), nodes=("x",))
    put(state, "copy", trigger=ManualTrigger(), after=("default/backup",))
    done(state, RunJob("default/backup"))
    (known,) = flows_of(state, job(state, "backup").uid)
    assert duration_of_flow(state, known, NOW + HOUR) == 0
    assert broken(state, NOW + HOUR) == []


def test_a_success_counts_although_the_ledger_only_has_later_slots(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.core.apply.slots.ledger.LEDGER_KEPT_PER_JOB", 3)
    state = cluster("a")
    put(state, "backup", overlap=Overlap.FORBID, expect=Expect(success_ms=2 * HOUR))
    end_run(state, AttemptState.SUCCEEDED, NOW + HOUR)
    done(state, RunJob("default/backup"), NOW + 2 * HOUR)
    for n in range(3):  # skipped, because the second run has not ended
        fired(state, NOW + 2 * HOUR + n * SECOND, name="backup")
    assert (broken(state, NOW + 3 * HOUR), broken(state, NOW + 3 * HOUR + 1)) == ([], [NO_SUCCESS])
