"""The lines of `peercron report`."""

from __future__ import annotations

import pytest

from peercron.core.commands.runs import RunJob
from peercron.core.model.alerts import OpenAlert, ProblemKind
from peercron.core.model.policies import Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger
from peercron.node.history.slot_outcomes import Usual
from peercron.views.problems.activity_report import ReportLine, running_lines
from peercron.views.problems.repairs import Look
from peercron.views.runs.long_runs import LONG_FACTOR, LONG_MS_MIN, is_too_long, longest_running
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, fired, only_run, place, put
from tests.views.listed_problems import report_lines, run_slots, troubles_of


def test_the_line_of_failed_slots_has_the_error_line_the_nodes_and_the_repair() -> None:
    state = cluster("a")
    put(state)
    run_id, _ = run_slots(state, "x.")
    (line,) = report_lines(state, troubles=troubles_of(state))
    command = f"peercron run retry {run_id}"
    assert line.view == {
        "wording": {"of": "job", "words": "failed", "gravity": "failure"},
        "what": "failed",
        "name": "default/job",
        "at": "1970-01-01T00:16:41.000Z",
        "count": 1,
        "run": run_id,
        "why": "exit code 1: fatal: no disk (on a); a later slot succeeded",
        "command": command,
        "repair": {"kind": "retry_run", "command": command, "job": "default/job", "run": run_id},
        "wrong": False,
    }


@pytest.mark.parametrize(("kind", "times"), [("failed", 15), ("stalled", 1), ("long", 1), ("flapping", 1)])
def test_only_problems_that_happen_again_are_counted(kind: str, times: int) -> None:
    state = cluster("n1")
    state.problems["x"] = OpenAlert(ProblemKind(kind), "default/job", since_ms=NOW, last_ms=NOW, count=15)
    assert [(line.count, line.view["command"]) for line in report_lines(state)] == [(times, "")]


def test_runs_are_listed_after_a_minute_and_are_wrong_if_they_are_a_problem() -> None:
    state, since_ms = cluster("a"), NOW + SECOND
    put(state)
    fired(state, since_ms)
    run = only_run(state)
    assert list(running_lines(state, state.runs, (), {}, since_ms + LONG_MS_MIN - 1)) == []
    assert list(running_lines(state, state.runs, (), {}, since_ms + LONG_MS_MIN)) == [
        ReportLine("running", "default/job", since_ms, "for 1m 0s", Look(run=run.id), False, run.id)
    ]
    (line,) = running_lines(state, state.runs, [run.id], {"default/job": Usual(HOUR, HOUR)}, NOW + 6 * HOUR)
    assert (line.is_wrong, line.why) == (True, "for 5h 59m, usually 1h 0m")


def test_a_run_that_waits_for_its_next_attempt_is_not_listed_as_running() -> None:
    state = cluster("a")
    put(state, retry=Retry(1, base_ms=HOUR, cap_ms=HOUR))
    fired(state, NOW + SECOND)
    done(state, finished(only_run(state), AttemptState.FAILED, exit_code=1))
    assert only_run(state).state == "queued"
    assert list(running_lines(state, state.runs, (), {}, NOW + 2 * LONG_MS_MIN)) == []


@pytest.mark.parametrize(("longest_ms", "limit_ms"), [(HOUR, LONG_FACTOR * HOUR), (1, LONG_MS_MIN)])
def test_a_run_is_too_long_after_twice_its_usual_time_and_a_minute(longest_ms: int, limit_ms: int) -> None:
    assert [is_too_long(took_ms, Usual(1, longest_ms)) for took_ms in (limit_ms, limit_ms + 1)] == [False, True]
    assert not is_too_long(limit_ms + 1, None)


def test_the_runs_that_have_run_for_the_longest_time_are_listed_first() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW, trigger=ManualTrigger())
    made = [str(done(state, RunJob("default/job"), NOW + n).value) for n in range(5)]
    place(state)
    done(state, finished(state.runs[made[0]]))
    assert [run.id for run in longest_running(state, state.runs, 3)] == made[1:4]


def test_only_whole_runs_that_have_begun_are_running() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, trigger=ManualTrigger())
    put(state, "waits", nodes=("x",), trigger=ManualTrigger())
    run_id = str(done(state, RunJob("default/job")).value)
    done(state, RunJob("default/waits"))
    place(state)
    assert [run.id for run in longest_running(state, state.runs, 3)] == [run_id]
