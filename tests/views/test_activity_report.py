from __future__ import annotations

from dataclasses import replace
from typing import Any, NamedTuple

import pytest

from peercron.core.commands.jobs import DeleteJob
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.commands.runs import RunJob
from peercron.core.limits import QUEUED_SLOTS_MAX
from peercron.core.model.alerts import Problem, ProblemKind
from peercron.core.model.history_rows import HistoryRow, Incident
from peercron.core.model.policies import Backoff, Concurrency, Mode, Overlap, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ManualTrigger, QueueTrigger
from peercron.core.reasons import coded, words
from peercron.views.activity_report import (
    LONG_FACTOR,
    LONG_MS_MIN,
    RUNNING_NAMED,
    ReportLine,
    is_named,
    longest_running,
    node_lines,
    problem_lines,
    running_lines,
    trouble_lines,
    waiting_lines,
)
from peercron.views.doctor import jobs
from peercron.views.doctor.finding import Severity
from tests.core.builders import NOW, cluster, done, finished, fired, info, only_run, place, put

HOUR = 3_600_000
REASON = coded("no_leader")


class Missed(NamedTuple):
    newest: HistoryRow
    first_slot_ms: int
    last_slot_ms: int
    is_missed: bool = True
    slots: int = 1
    recovered: bool = False


class Usual(NamedTuple):
    median_ms: int
    longest_ms: int


def other_problem_lines(state, named):
    return problem_lines(state, [each for each in state.problems.values() if not is_named(state, each, named)])


def test_a_node_that_has_returned_is_not_reported_as_a_problem() -> None:
    state = cluster("n1", "n2")
    done(state, ExpireSession("id-n2", 1), NOW)
    went, came = Incident(NOW, "member", "down", "n2"), Incident(NOW + HOUR, "member", "up", "n2")
    (lost,) = node_lines(state, [went])
    assert (lost.name, lost.is_wrong, lost.at_ms) == ("n2", True, NOW)
    done(state, OpenSession(info("n2"), 2), NOW + HOUR)
    (away,) = node_lines(state, [went, came])
    assert (away.what, away.is_wrong, away.why) == ("away", False, "the node was away for 1h 0m")
    assert list(node_lines(state, [came])) == [], "a restart alone is not reported"


def test_only_a_run_that_takes_far_longer_than_usual_is_reported_as_a_problem() -> None:
    state = cluster("n1")
    put(state)
    fired(state, NOW + 1_000)
    (line,) = running_lines(state, state.runs, {}, NOW + 6 * HOUR)
    assert not line.is_wrong
    (line,) = running_lines(state, state.runs, {"default/job": Usual(HOUR, HOUR)}, NOW + HOUR)
    assert not line.is_wrong
    (line,) = running_lines(state, state.runs, {"default/job": Usual(HOUR, HOUR)}, NOW + 6 * HOUR)
    assert (line.is_wrong, line.why) == (True, "for 5h 59m, usually 1h 0m")


def test_a_run_whose_only_node_is_lost_is_reported_as_a_problem() -> None:
    state = cluster("n1", "n2")
    row = put(state, nodes=("n2",))
    done(state, ExpireSession("id-n2", 1), NOW)
    fired(state, NOW + 1_000)
    assert list(waiting_lines(state, NOW + 2_000)) == [], "the node may be back soon"
    (line,) = waiting_lines(state, NOW + HOUR)
    assert (line.what, line.name, line.is_wrong) == ("waiting", "default/job", True)
    assert (line.why, line.command) == (
        "not started for 59m 59s: no eligible node is online",
        "peercron job explain job",
    )
    slot_ms = NOW + 2_000
    skipped = HistoryRow(
        f"{row.uid}/{slot_ms}", row.uid, row.key, slot_ms, False, "skipped", REASON, 0, "", None, slot_ms
    )
    (line,) = trouble_lines(state, [Missed(skipped, slot_ms, slot_ms)])
    assert (line.what, line.why) == ("missed", "the cluster had no leader when the slot was due")
    assert line.command == "peercron job explain job", "a retry would be skipped, because the first run still waits"
    done(state, OpenSession(info("n2"), 2), NOW + HOUR)
    assert list(waiting_lines(state, NOW + HOUR)) == []


def test_a_failed_flow_is_named_once_with_the_command_that_repairs_it() -> None:
    state = cluster("n1")
    put(state, trigger=ManualTrigger())
    put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    done(state, RunJob("default/job"))
    for name, outcome in (("job", AttemptState.SUCCEEDED), ("step", AttemptState.FAILED)):
        place(state)
        done(state, finished(only_run(state, name), outcome))
    assert list(state.problems) == ["failed default/step", "flow default/job"]
    (line,) = other_problem_lines(state, ())
    assert (line.what, line.name, line.command[:20]) == ("failed", "default/step", "peercron flow retry ")
    assert list(other_problem_lines(state, {("failed", "default/step")})) == []
    del state.problems["failed default/step"]
    assert [line.what for line in other_problem_lines(state, ())] == ["flow"]
    assert list(other_problem_lines(state, {("failed", "default/step")})) == []


def test_failed_runs_without_a_schedule_are_not_repaired_by_a_backfill() -> None:
    state = cluster("n1")
    row = put(state, trigger=QueueTrigger("default", "mail"))
    last = HistoryRow(f"{row.uid}/e7", row.uid, row.key, NOW, False, "failed", "exit code 1", 1, "n1", 1, NOW)
    (line,) = trouble_lines(state, [Missed(last, NOW - HOUR, NOW, is_missed=False, slots=5)])
    assert line.command == "peercron job run job"


def test_the_run_of_a_queue_item_is_repaired_by_its_queue_and_not_by_a_retry() -> None:
    state = cluster("n1")
    row = put(
        state,
        trigger=ManualTrigger(),
        queue="default/mail",
        retry=Retry(base_ms=0),
        concurrency=Concurrency(per_node=1),
    )
    done(state, PutItem("default", "mail", b"1"))

    def commands_after_a_failure() -> set[str]:
        run_id = done(state, TakeItem(row.uid))
        place(state)
        done(state, finished(only_run(state), AttemptState.FAILED))
        last = HistoryRow(run_id, row.uid, row.key, NOW, False, "failed", "exit code 1", 1, "n1", 1, NOW)
        lines = [*trouble_lines(state, [Missed(last, NOW, NOW, is_missed=False)]), *other_problem_lines(state, ())]
        return {line.command for line in lines if line.what == "failed"}

    named = [commands_after_a_failure() for _ in range(5)]
    assert named == 4 * [{"peercron job explain job"}] + [{"peercron queue replay mail"}]


@pytest.mark.parametrize(("kind", "times"), [("failed", 15), ("stalled", 1), ("long", 1), ("flapping", 1)])
def test_only_problems_that_happen_again_are_counted(kind: str, times: int) -> None:
    problem = Problem(ProblemKind(kind), "default/job", since_ms=NOW, last_ms=NOW, count=15)
    assert [line.count for line in problem_lines(cluster("n1"), [problem])] == [times]


@pytest.mark.parametrize(
    ("changes", "command"),
    [
        ({"mode": Mode.SLICE, "slice_ms": 10_000}, "peercron job explain job"),
        ({"overlap": Overlap.REPLACE}, "peercron job run job"),
    ],
)
def test_the_report_names_no_backfill_for_a_job_that_allows_none(changes: dict[str, Any], command: str) -> None:
    state = cluster("n1")
    row = put(state, **changes)
    last = HistoryRow(f"{row.uid}/7", row.uid, row.key, NOW, False, "missed", REASON, 0, "", None, NOW)
    (line,) = trouble_lines(state, [Missed(last, NOW - HOUR, NOW, slots=5)])
    assert line.command == command


FAILED = HistoryRow(
    "", "", "default/job", NOW, False, "failed", "exit code 1", 2, "a,b", NOW, NOW + 1, last_line="boom"
)


@pytest.mark.parametrize(
    ("known", "manual", "slots", "command"),
    [
        (False, False, 1, "peercron job run job"),
        (True, False, 1, "peercron run retry {}"),
        (True, False, 2, "peercron job backfill job --from {} --to {}"),
        (True, False, QUEUED_SLOTS_MAX, "peercron job backfill job --from {} --to {}"),
        (True, False, QUEUED_SLOTS_MAX + 1, "peercron run retry {}"),
        (True, True, 2, "peercron run retry {}"),
    ],
)
def test_the_report_repeats_one_slot_or_all_of_them(known: bool, manual: bool, slots: int, command: str) -> None:
    state = cluster("a", "b")
    uid = put(state).uid
    fired(state, NOW + 1_000)
    run = only_run(state)
    done(state, finished(run, AttemptState.FAILED))
    run_id = run.id if known else f"{uid}/7"
    row = replace(FAILED, run_id=run_id, job_uid=uid, manual=manual)
    line = next(trouble_lines(state, [Missed(row, NOW, NOW + HOUR, is_missed=False, slots=slots)]))
    ends = ("1970-01-01T00:16:40.000Z", "1970-01-01T01:16:40.000Z") if "backfill" in command else (run_id,)
    assert line == ReportLine(
        what="failed",
        name="default/job",
        at_ms=NOW,
        why="exit code 1: boom (on a, b)",
        command=command.format(*ends),
        run_id=run_id,
        count=slots,
    )


def test_nothing_is_wrong_with_a_slot_that_was_repaired_or_whose_job_is_gone() -> None:
    state = cluster("a")
    uid = put(state).uid
    row = replace(FAILED, run_id=f"{uid}/7", job_uid=uid, nodes="", last_line="", slot_ms=NOW + 1_000)
    trouble = Missed(row, NOW, NOW, is_missed=False)

    def line(of: Missed) -> tuple[str, bool, str]:
        (found,) = trouble_lines(state, [of])
        return found.why, found.is_wrong, found.command

    assert line(trouble) == ("exit code 1", True, "peercron job run job")
    assert line(trouble._replace(recovered=True)) == (
        "exit code 1; a later slot succeeded",
        False,
        "peercron job run job",
    )
    fired(state, NOW + 1_000)
    assert line(trouble) == ("exit code 1; runs again now", False, "")
    done(state, finished(only_run(state)))
    done(state, DeleteJob("default/job"))
    assert line(trouble) == ("exit code 1; the job has been deleted", False, "")
    put(state)
    assert line(trouble) == ("exit code 1", False, ""), "the new job with this name has not failed"


def test_runs_are_listed_after_a_minute_and_are_wrong_after_twice_their_usual_time() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + 1_000)
    since_ms = NOW + 1_000
    run = only_run(state)
    assert list(running_lines(state, state.runs, {}, since_ms + LONG_MS_MIN - 1)) == []
    assert list(running_lines(state, state.runs, {}, since_ms + LONG_MS_MIN)) == [
        ReportLine("running", "default/job", since_ms, "for 1m 0s", f"peercron run show {run.id}", False, run.id)
    ]
    for longest_ms, took_ms, is_wrong in (
        (HOUR, LONG_FACTOR * HOUR, False),
        (HOUR, LONG_FACTOR * HOUR + 1, True),
        (1, LONG_MS_MIN, False),
        (1, LONG_MS_MIN + 1, True),
    ):
        (line,) = running_lines(state, state.runs, {"default/job": Usual(1, longest_ms)}, since_ms + took_ms)
        assert line.is_wrong is is_wrong


def test_the_runs_that_have_run_for_the_longest_time_are_listed_first() -> None:
    state = cluster("a")
    put(state, overlap=Overlap.ALLOW, trigger=ManualTrigger())
    made = [str(done(state, RunJob("default/job"), NOW + n).value) for n in range(RUNNING_NAMED + 2)]
    place(state)
    done(state, finished(state.runs[made[0]]))
    assert [run.id for run in longest_running(state, state.runs)] == made[1 : RUNNING_NAMED + 1]


def test_runs_that_wait_for_a_lost_node_are_counted_from_their_oldest_slot() -> None:
    state = cluster("a")
    put(state, nodes=("x",), overlap=Overlap.ALLOW, trigger=ManualTrigger())
    first, _ = (str(done(state, RunJob("default/job"), NOW + n).value) for n in range(2))
    assert list(waiting_lines(state, NOW + LONG_MS_MIN - 1)) == []
    (line,) = waiting_lines(state, NOW + LONG_MS_MIN + 1)
    assert (line.at_ms, line.run_id, line.count) == (NOW, first, 2)
    assert line.view["at"] == "1970-01-01T00:16:40.000Z"


def test_open_problems_are_listed_from_the_oldest_with_their_commands() -> None:
    state = cluster("a")
    put(state)
    fired(state, NOW + 1_000)
    run = only_run(state)
    done(state, finished(run, AttemptState.FAILED, reason="exit code 1"))
    state.problems |= {
        "disk a": Problem(ProblemKind.DISK, "a", NOW + 5, NOW + 5, 1, reason="the disk is full"),
        "late": Problem(ProblemKind.LATE, "default/job", NOW + 3, NOW + 9, 3),
        "node": Problem(ProblemKind.NODE_LOST, "b", NOW, NOW, 1),
    }
    assert list(other_problem_lines(state, ())) == [
        ReportLine("late", "default/job", NOW + 3, "", "peercron job explain job"),
        ReportLine("disk", "a", NOW + 5, "the disk is full", "peercron doctor"),
        ReportLine("failed", "default/job", NOW + 1_000, "exit code 1", f"peercron run retry {run.id}", run_id=run.id),
    ]
    assert [line.what for line in other_problem_lines(state, {("disk", "a"), ("late", "other")})] == ["late", "failed"]


def test_only_whole_runs_that_have_begun_are_running() -> None:
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, trigger=ManualTrigger())
    put(state, "waits", nodes=("x",), trigger=ManualTrigger())
    run_id = str(done(state, RunJob("default/job")).value)
    done(state, RunJob("default/waits"))
    place(state)
    assert [run.id for run in longest_running(state, state.runs)] == [run_id]


def test_a_failed_run_of_a_flow_is_repaired_by_a_retry_of_the_flow_while_it_is_kept() -> None:
    state = cluster("a")
    uid = put(state, trigger=ManualTrigger()).uid
    put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    run_id = str(done(state, RunJob("default/job")).value)
    done(state, finished(state.runs[run_id], AttemptState.FAILED))
    row = replace(FAILED, run_id=run_id, job_uid=uid, flow=run_id, manual=True)
    trouble = Missed(row, NOW, NOW, is_missed=False)
    commands = [next(trouble_lines(state, [trouble._replace(is_missed=missed)])).command for missed in (False, True)]
    assert commands == [f"peercron flow retry {run_id}", f"peercron run retry {run_id}"]
    assert [line.command for line in other_problem_lines(state, ())] == [f"peercron flow retry {run_id}"]
    state.ended_flows.clear()
    assert next(trouble_lines(state, [trouble])).command == f"peercron run retry {run_id}"
    assert {line.command for line in other_problem_lines(state, ())} == {f"peercron run retry {run_id}"}


def test_only_nodes_that_were_away_and_have_returned_are_named_as_such() -> None:
    state = cluster("a", "b")
    done(state, ExpireSession("id-b", 1), NOW + 5)
    incidents = [
        Incident(NOW, "member", "down", "a"),
        Incident(NOW + 1, "member", "drained", "a"),
        Incident(NOW + HOUR, "member", "up", "a"),
        Incident(NOW + HOUR, "member", "up", "a"),
    ]
    lines = [(line.what, line.name, line.at_ms) for line in node_lines(state, incidents)]
    assert lines == [("lost", "b", NOW + 5), ("away", "a", NOW)]


def test_a_retry_waits_for_the_nodes_that_the_job_has_now() -> None:
    state = cluster("a")
    put(state, trigger=ManualTrigger(), retry=Retry(1, Backoff.FIXED, 0))
    done(state, RunJob("default/job"))
    put(state, trigger=ManualTrigger(), nodes=("x",))
    done(state, finished(only_run(state), AttemptState.FAILED))
    place(state)
    run = only_run(state)
    assert words(run.reason) == "no eligible node is online"
    assert [line.run_id for line in waiting_lines(state, NOW + HOUR)] == [run.id]
    (finding,) = filter(None, jobs.of_waiting(state, NOW + HOUR))
    assert finding.severity is Severity.WARNING
    put(state, trigger=ManualTrigger())
    assert list(waiting_lines(state, NOW + HOUR)) == []


def test_a_job_whose_run_is_live_is_repaired_although_its_nodes_are_full() -> None:
    state = cluster("a")
    row = put(state, trigger=ManualTrigger(), overlap=Overlap.ALLOW, concurrency=Concurrency(per_node=1))
    failed = replace(FAILED, run_id=f"{row.uid}/7", job_uid=row.uid)
    done(state, RunJob("default/job"), NOW + 1)
    (line,) = trouble_lines(state, [Missed(failed, NOW, NOW, is_missed=False)])
    assert line.command == "peercron job run job"
    done(state, RunJob("default/job"), NOW + 2)
    assert list(waiting_lines(state, NOW + HOUR)) != []
    for run_id in tuple(state.unplaced):
        state.runs[run_id] = replace(state.runs[run_id], posted="default/q")
    assert list(waiting_lines(state, NOW + HOUR)) == [], "the item of the run waits in its queue"


def test_a_failed_flow_is_listed_unless_the_report_already_names_its_step() -> None:
    state = cluster("n1")
    put(state, trigger=ManualTrigger())
    put(state, "step", trigger=ManualTrigger(), after=("default/job",))
    done(state, RunJob("default/job"))
    for name, outcome in (("job", AttemptState.SUCCEEDED), ("step", AttemptState.FAILED)):
        place(state)
        done(state, finished(only_run(state, name), outcome))
    del state.problems["failed default/step"]
    assert [line.what for line in other_problem_lines(state, ())] == ["flow"]
    assert list(other_problem_lines(state, {("failed", "default/step")})) == []
