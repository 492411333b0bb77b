"""The messages of the guardian to its node and its shepherds, in manual time and without processes."""

from __future__ import annotations

import errno
import json
import os
import signal
from collections.abc import Iterator
from typing import Any

import pytest

from peercron.core.limits import OUTPUT_TAIL_BYTES_MAX, RESULT_BYTES_MAX
from peercron.execution.constants import IDLE_SHEPHERD_S, TASK_COUNT_S
from peercron.execution.guardian import guardian as guardians
from peercron.execution.host_processes import Process
from tests.execution.guardian.guardian_in_manual_time import SUCCESS, WALL_MS, GuardianInManualTime, launch

#: The report of a shepherd that had to end its attempt.
KILLED = SUCCESS | {"status": signal.SIGKILL, "ended_at": 50.0, "idle": False, "output_tail": ""}


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[GuardianInManualTime]:
    """A host whose guardian has a lease. If it is not renewed, attempts get TERM at 60 seconds and KILL at 70."""
    made = GuardianInManualTime(monkeypatch)
    made.lease(0.0, 60.0, 70.0)
    yield made
    made.close()


def ended(key: str, outcome: str, reason: str = "", **given: Any) -> dict[str, Any]:
    """Return the guardian's message about an attempt whose end the shepherd has reported."""
    fields = {"exit_code": 0, "started_ms": None, "output_tail": "done", "deadline_passed": False}
    fields |= {"never_started": False, "result": "", "cpu_ms": 0, "peak_bytes": 0, "finished_ms": WALL_MS}
    return {"is": "ended", "key": key, "outcome": outcome, "reason": reason, **fields, **given}


def not_started(key: str, reason: str) -> dict[str, Any]:
    fields = {"exit_code": None, "started_ms": None, "finished_ms": WALL_MS, "output_tail": "", "never_started": True}
    return {"is": "ended", "key": key, "outcome": "lost", "reason": f"not started: {reason}", **fields}


def test_the_node_hears_of_the_start_and_of_the_end_of_an_attempt(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(1.5, 1, started_ms=7)
    host.report(2.0, 1, **SUCCESS)
    host.launch(3.0, "b")
    host.report(3.5, 1, **SUCCESS | {"started_ms": 8, "status": 256})
    assert not host.run(30.0)
    assert host.log_of("node") == [
        (0.0, {"is": "ready", "pid": os.getpid()}),
        (1.5, {"is": "started", "key": "a", "started_ms": 7}),
        (2.0, ended("a", "succeeded", started_ms=7)),
        (3.5, {"is": "started", "key": "b", "started_ms": 8}),
        (3.5, ended("b", "failed", "exit code 1", exit_code=1, started_ms=8)),
    ]
    assert host.log_of(1) == [(3.0, {"launch": launch("b")}), (3.5 + IDLE_SHEPHERD_S, "closed")]


def test_a_timeout_ends_an_attempt_and_the_guardian_kills_what_its_shepherd_leaves(host: GuardianInManualTime) -> None:
    """The shepherd of attempt "a" hangs: it neither ends its processes nor reports."""
    host.launch(1.0, "a", timeout_s=4, grace_s=2)
    host.launch(1.0, "b", timeout_s=40)
    host.processes = {pid: Process(pid, parent, 1, alive=True) for pid, parent in ((11, 1), (12, 11), (21, 2))}
    assert not host.run(20.0)
    assert host.log_of(1) == [(5.0, {"kill_at": 7.0}), (8.26, "closed")]
    assert host.log_of("kernel") == [(7.0, ("kill", 11, 12)), (7.0, ("kill below", 1)), (8.26, ("kill", 1))]
    hangs = "the process that supervised the attempt hangs, probably on the disk"
    why = f"timed out after 4 s; the result is incomplete: {hangs}"
    assert host.results() == [(8.26, "a", "timed_out", why)]
    assert host.log_of(2) == []


def test_kill_is_repeated_until_the_processes_are_dead(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", grace_s=1)
    host.send(2.0, "stop", key="a", reason="enough")
    host.processes, host.unkillable = {11: Process(11, 1, 1, alive=True)}, {11}
    host.report(4.0, 1, **KILLED)
    host.run(20.0)
    kills = [when_s for when_s, signalled in host.log_of("kernel") if signalled == ("kill", 11)]
    assert kills == [3.0, 3.02, 3.06, 3.14, 3.3, 3.62]
    assert host.results() == [(4.0, "a", "cancelled", "enough")]


def test_the_first_reason_for_an_end_counts_and_the_earliest_kill(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", grace_s=30, timeout_s=9, keep=True)
    host.send(2.0, "stop", key="a", reason="first")
    host.send(3.0, "stop", key="a", reason="second")
    host.send(4.0, "close", reason="the node was stopped", grace_s=2)
    host.report(5.0, 1, **KILLED)
    assert host.run(90.0), "a guardian that was closed exits after its last attempt"
    assert host.log_of(1)[:3] == [(2.0, {"kill_at": 32.0}), (3.0, {"kill_at": 32.0}), (4.0, {"kill_at": 6.0})]
    assert host.results() == [(5.0, "a", "cancelled", "first")]
    assert host.time.now_s == 5.0


def test_the_end_of_the_lease_ends_only_attempts_that_depend_on_it(host: GuardianInManualTime) -> None:
    host.launch(1.0, "depends", grace_s=30)
    host.launch(1.0, "outlives", keep=True)
    host.launch(1.0, "has its own", until=[65.0, 66.0], grace_s=30)
    host.send(1.0, "warm", launch=launch("waits", worker=True))
    for shepherd, at_s in ((1, 61.0), (3, 65.5)):
        host.report(at_s, shepherd, **KILLED | {"ended_at": at_s})
    host.run(100.0)
    assert host.log_of(1) == [(60.0, {"kill_at": 70.0}), (61.0, "closed")]
    assert host.log_of(3) == [(65.0, {"kill_at": 66.0}), (65.5, "closed")]
    assert host.log_of(2) == host.log_of(4) == []
    killed = {"exit_code": None, "output_tail": ""}
    assert host.log_of("node")[1:] == [
        (61.0, ended("depends", "lost", "the node's lease ended", **killed)),
        (65.5, ended("has its own", "timed_out", "its deadline passed", deadline_passed=True, **killed)),
    ]


def test_a_lease_that_is_renewed_at_the_last_moment_ends_nothing(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.lease(60.0, 80.0, 90.0)
    host.run(79.0)
    assert host.log_of(1) == []


def test_a_lease_ends_within_a_second_after_the_host_was_suspended(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", grace_s=3_600)
    host.time.at(10.5, lambda: host.time.suspend(3_600))
    host.run(20.0)
    assert 10.5 <= host.log_of(1)[0][0] <= 11.5


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        ({"at_s": 59.9}, ""),
        ({"at_s": 60.0}, "the node has no lease"),
        ({"at_s": 60.0, "keep": True}, "the node has no lease"),
        ({"at_s": 60.0, "until": [60.5, 61.0]}, ""),
        ({"at_s": 60.0, "until": [60.0, 61.0]}, "its deadline passed"),
        ({"at_s": 5.0, "until": [4.0, 61.0]}, "its deadline passed"),
    ],
)
def test_an_attempt_needs_a_lease_or_a_deadline_of_its_own(
    host: GuardianInManualTime, message: dict[str, Any], reason: str
) -> None:
    host.launch(message.pop("at_s"), "a", **message)
    host.run(60.25)
    assert [each for _, each in host.log_of("node")[1:]] == ([not_started("a", reason)] if reason else [])


def test_an_attempt_is_launched_once(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.launch(2.0, "a")
    host.report(3.0, 1, **SUCCESS)
    host.run(9.0)
    assert len(host.results()) == 1
    assert len(host.sockets) == 1


def test_the_largest_result_fits_into_a_report(host: GuardianInManualTime) -> None:
    """JSON needs six bytes for each of these characters."""
    host.launch(1.0, "a")
    largest = {"result": "\x7f" * RESULT_BYTES_MAX, "output_tail": "\0" * OUTPUT_TAIL_BYTES_MAX}
    host.report(2.0, 1, **SUCCESS | largest)
    host.run(3.0)
    assert host.log_of("node")[1:] == [(2.0, ended("a", "succeeded", **largest))]


def test_a_fork_that_fails_gives_the_attempt_back(host: GuardianInManualTime) -> None:
    host.shepherds.fork_error = BlockingIOError(errno.EAGAIN, "too many processes")
    host.launch(1.0, "a")
    host.run(9.0)
    assert host.log_of("node")[1:] == [(1.0, not_started("a", "cannot fork: too many processes"))]


def test_a_held_attempt_waits_for_its_release_and_its_timeout_starts_then(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", held=True, timeout_s=4)
    host.report(1.5, 1, held=True)
    for at_s in (10.0, 11.0):
        host.send(at_s, "release", key="a")
    host.send(10.0, "release", key="unknown")
    host.run(15.0)
    assert host.log_of("node")[1:] == [(1.5, {"is": "held", "key": "a"})]
    assert host.log_of(1) == [(10.0, {"go": True}), (14.0, {"kill_at": 19.0})]


def test_a_held_attempt_that_was_stopped_is_not_released(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", held=True)
    host.send(2.0, "stop", key="a", reason="enough")
    host.send(2.0, "release", key="a")
    host.run(3.0)
    assert host.log_of(1) == [(2.0, {"kill_at": 7.0})]


def test_a_lost_session_ends_attempts_that_depend_on_it(host: GuardianInManualTime) -> None:
    host.launch(1.0, "depends")
    host.launch(1.0, "outlives", keep=True)
    host.send(1.0, "warm", launch=launch("waits", worker=True))
    host.send(2.0, "end_all", reason="the session was lost")
    host.report(3.0, 1, **KILLED)
    host.launch(4.0, "next")
    host.run(5.0)
    assert host.results() == [(3.0, "depends", "lost", "the session was lost")]
    assert (host.log_of(2), host.log_of(3), host.log_of(4)) == ([], [], [])


def test_the_death_of_the_node_ends_everything(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", grace_s=5)
    host.launch(1.0, "b", grace_s=6, keep=True)
    host.launch(1.0, "idle")
    host.report(1.5, 3, **SUCCESS)
    host.send(1.0, "warm", launch=launch("waits", grace_s=7, worker=True))
    host.lose_node(2.0)
    for shepherd, at_s in ((1, 3.0), (2, 4.0), (4, 5.0)):
        host.report(at_s, shepherd, **KILLED | {"idle": shepherd == 1})
    assert host.run(90.0)
    assert host.time.now_s == 5.0
    assert host.log_of(1) == [(2.0, {"kill_at": 7.0}), (3.0, "closed")]
    assert host.log_of(2) == [(2.0, {"kill_at": 8.0}), (4.0, "closed")]
    assert host.log_of(3) == [(2.0, "closed")]
    assert host.log_of(4)[:1] == [(2.0, {"kill_at": 9.0})]


def test_a_closing_guardian_starts_nothing(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.send(2.0, "close", reason="the node was stopped", grace_s=9)
    host.launch(3.0, "b")
    host.send(3.0, "warm", launch=launch("worker-1", worker=True))
    host.report(4.0, 1, **SUCCESS | {"ended_at": 1.5})
    assert host.run(90.0)
    refused = [(3.0, not_started(key, "the node is stopping")) for key in ("b", "worker-1")]
    assert host.log_of("node")[1:] == [*refused, (4.0, ended("a", "succeeded"))]


def test_messages_that_arrive_together_are_answered_together(host: GuardianInManualTime) -> None:
    for _ in range(30):
        host.send(1.0, "ping")
    host.run(9.0)
    assert host.log_of("node")[1:] == [(1.0, {"is": "alive"})] * 30


def test_the_last_messages_of_a_node_that_has_died_start_nothing(host: GuardianInManualTime) -> None:
    for _ in range(3):
        host.send(1.0, "ping")
    host.launch(1.0, "a")
    host.lose_node(1.0)
    assert host.run(9.0)
    assert not host.sockets


def test_an_internal_error_in_a_shepherd_is_logged(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(2.0, 1, broke="Traceback")
    host.run(3.0)
    assert host.log_of("node")[1:] == [(2.0, {"is": "log", "text": "internal error in a shepherd: Traceback"})]


def test_a_launch_that_an_idle_shepherd_cannot_take_leaves_it_for_the_next_one(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(1.5, 1, **SUCCESS)
    host.launch(2.0, "too large for one message", shell="x" * 300_000)
    host.launch(2.0, "needs a new process", worker=True)
    host.launch(2.0, "b")
    host.run(3.0)
    assert host.log_of(1) == [(2.0, {"launch": launch("b")})]
    assert list(host.sockets) == [1, 2, 3]


# Waiting workers.


def test_a_waiting_worker_gets_an_attempt(host: GuardianInManualTime) -> None:
    work = launch("a", worker=True, work="{}", timeout_s=4)
    host.send(1.0, "warm", launch=launch("worker-1", worker=True))
    host.send(10.0, "assign", worker="worker-1", launch=work)
    host.send(11.0, "assign", worker="worker-1", launch=launch("b", worker=True))
    host.run(15.0)
    assert host.log_of(1) == [(10.0, {"assign": work}), (14.0, {"kill_at": 19.0})]
    assert list(host.sockets) == [1, 2], "the second attempt needs a new process"


def reused_attempt(host: GuardianInManualTime, **given: Any) -> None:
    """Give an attempt to a waiting worker at second 2. The worker ends it at second 3, and waits again."""
    host.send(1.0, "warm", launch=launch("worker-1", worker=True, keep=True))
    host.send(2.0, "assign", worker="worker-1", launch=launch("a", worker=True, reuse=True, **given))
    host.report(3.0, 1, **SUCCESS | {"idle": False, "waits": True, "started_ms": 7})


def test_a_worker_that_waits_again_has_no_deadline_of_its_attempt(host: GuardianInManualTime) -> None:
    reused_attempt(host, timeout_s=4)
    host.lease(80.0, 200.0, 210.0)
    host.send(81.0, "assign", worker="worker-1", launch=(second := launch("b", worker=True, timeout_s=2)))
    host.run(84.0)
    assert [message["is"] for _, message in host.log_of("node")[1:]] == ["started", "waits", "ended"]
    assert (3.0, {"is": "waits", "key": "worker-1", "after": "a"}) in host.log_of("node")
    assert host.log_of(1)[1:] == [(81.0, {"assign": second}), (83.0, {"kill_at": 88.0})]


def test_a_worker_that_was_told_to_end_does_not_wait_again(host: GuardianInManualTime) -> None:
    """The order is still on its way to the shepherd, and would end the next attempt."""
    reused_attempt(host, timeout_s=0.5)
    host.run(4.0)
    assert [message["is"] for _, message in host.log_of("node")[1:]] == ["started", "ended"]
    assert host.log_of(1)[-1] == (3.0, "closed")


def test_a_worker_waits_without_a_lease(host: GuardianInManualTime) -> None:
    host.send(61.0, "warm", launch=launch("worker-1", worker=True))
    host.run(90.0)
    assert host.log[1:] == []


def test_an_attempt_is_assigned_to_one_worker(host: GuardianInManualTime) -> None:
    for n in (1, 2):
        host.send(1.0, "warm", launch=launch(f"worker-{n}", worker=True))
        host.send(2.0, "assign", worker=f"worker-{n}", launch=launch("a", worker=True))
    host.run(3.0)
    assert host.log_of(1) == [(2.0, {"assign": launch("a", worker=True)})]
    assert host.log_of(2) == [(2.0, {"kill_at": 7.0})]


def test_a_worker_whose_attempt_may_not_start_is_ended(host: GuardianInManualTime) -> None:
    """The node never uses this worker again, so the worker would wait for ever."""
    host.send(1.0, "warm", launch=launch("worker-1", worker=True, keep=True))
    host.send(60.0, "assign", worker="worker-1", launch=launch("a", worker=True))
    host.run(61.0)
    assert host.log_of("node")[1:] == [(60.0, not_started("a", "the node has no lease"))]
    assert host.log_of(1) == [(60.0, {"kill_at": 65.0})]


def test_an_attempt_that_is_too_large_for_a_waiting_worker_gets_a_new_process(host: GuardianInManualTime) -> None:
    host.send(1.0, "warm", launch=launch("worker-1", worker=True))
    host.send(2.0, "assign", worker="worker-1", launch=launch("a", worker=True, work="x" * 300_000))
    host.report(3.0, 2, **SUCCESS)
    host.run(4.0)
    assert host.log_of(1) == [(2.0, {"kill_at": 7.0})]
    assert host.results() == [(3.0, "a", "succeeded", "")]


def test_an_attempt_starts_again_if_its_waiting_worker_dies_before_the_job_begins(host: GuardianInManualTime) -> None:
    host.send(1.0, "warm", launch=launch("worker-1", worker=True))
    host.send(2.0, "assign", worker="worker-1", launch=launch("a", worker=True))
    host.report(3.0, 1, **KILLED)
    host.report(4.0, 2, **KILLED)
    host.run(5.0)
    assert host.results() == [(4.0, "a", "failed", "killed by signal SIGKILL")]


def test_a_waiting_worker_can_be_stopped(host: GuardianInManualTime) -> None:
    host.send(1.0, "warm", launch=launch("worker-1", worker=True, keep=True))
    host.send(2.0, "stop", key="worker-1", reason="old code")
    host.send(2.0, "stop", key="unknown", reason="old code")
    host.report(3.0, 1, **KILLED)
    host.run(5.0)
    assert host.log_of(1) == [(2.0, {"kill_at": 7.0}), (3.0, "closed")]
    stopped = ended("worker-1", "cancelled", "old code", exit_code=None, output_tail="")
    assert host.log_of("node")[1:] == [(3.0, stopped)]


def test_a_waiting_worker_that_dies_is_forgotten(host: GuardianInManualTime) -> None:
    host.send(1.0, "warm", launch=launch("worker-1", worker=True))
    host.report(2.0, 1, **KILLED)
    host.send(3.0, "assign", worker="worker-1", launch=launch("a", worker=True))
    host.report(4.0, 2, **SUCCESS | {"idle": False})
    host.lose_node(5.0)
    assert host.run(90.0)
    assert host.time.now_s == 5.0
    assert [key for _, key, *_ in host.results()] == ["worker-1", "a"]


# Shepherds that exit or hang, and invalid messages.


@pytest.mark.parametrize("status", [0, signal.SIGKILL])
def test_an_attempt_without_a_report_is_lost_when_its_processes_are_dead(
    host: GuardianInManualTime, status: int
) -> None:
    host.launch(1.0, "a", timeout_s=4)
    # Process 11 outlives its shepherd, so its parent is now the guardian. The guardian runs in this process.
    me = os.getpid()
    host.processes = {pid: Process(pid, parent, 1, alive=True) for pid, parent in ((11, me), (12, 11), (99, 98))}
    host.exit(2.0, 1, status)
    host.run(9.0)
    assert host.log_of("kernel") == [(2.0, ("kill", 11, 12))]
    assert host.results() == [(2.02, "a", "lost", "the peercron process that supervised the attempt was killed")]


def test_a_guardian_stays_until_orphaned_processes_are_dead(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.processes, host.unkillable = {11: Process(11, os.getpid(), 1, alive=True)}, {11}
    host.exit(2.0, 1, signal.SIGKILL)
    host.lose_node(2.0)
    host.time.at(4.0, host.processes.clear)
    assert host.run(9.0)
    assert 4.0 <= host.time.now_s <= 5.0


def test_the_guardian_reaps_orphans_that_exit_by_themselves(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.exit(2.0, 99)
    host.report(3.0, 1, **SUCCESS)
    host.run(9.0)
    assert host.results() == [(3.0, "a", "succeeded", "")]


def test_a_report_that_is_sent_just_before_the_exit_counts(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(2.0, 1, **SUCCESS | {"idle": False})
    host.exit(2.0, 1)
    host.run(9.0)
    assert host.results() == [(2.0, "a", "succeeded", "")]


def test_a_report_counts_although_the_shepherd_exits_without_reading_its_last_message(
    host: GuardianInManualTime,
) -> None:
    def exit_() -> None:
        host.guardian._attempts["a"].channel.send(b"{}")
        host.sockets[1].send(json.dumps(SUCCESS | {"idle": False}).encode())
        host.sockets[1].close()

    host.launch(1.0, "a")
    host.time.at(2.0, exit_)
    host.exit(2.0, 1)
    host.run(9.0)
    assert host.results() == [(2.0, "a", "succeeded", "")]


def test_a_report_that_arrives_together_with_the_exit_counts(
    host: GuardianInManualTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    wait_for_child, own = os.waitpid, []

    def wait(pid: int, options: int) -> tuple[int, int]:
        if (child := wait_for_child(pid, options))[0]:
            own[0].send(json.dumps(SUCCESS | {"idle": False}).encode())
            own[0].close()
        return child

    monkeypatch.setattr(os, "waitpid", wait)
    host.launch(1.0, "a")
    host.time.at(1.5, lambda: own.append(host.sockets[1].dup()))
    host.exit(2.0, 1)
    host.run(9.0)
    assert host.results() == [(2.0, "a", "succeeded", "")]


def test_an_invalid_message_is_logged_by_the_node_and_the_next_one_is_handled(host: GuardianInManualTime) -> None:
    host.send(1.0, "dance")
    host.send(1.0, "stop")
    host.launch(1.0, "a")
    host.run(2.0)
    texts = [message["text"] for _, message in host.log_of("node")[1:]]
    problems = ("ValueError(\"unknown message 'dance'\")", "KeyError('key')")
    assert texts == [f"ignored an invalid message of the node: {problem}" for problem in problems]
    assert list(host.sockets) == [1]


def test_a_missed_deadline_is_reported_although_the_shepherd_hangs(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a", until=[5.0, 6.0])
    host.run(20.0)
    (result,) = [message for _, message in host.log_of("node") if message["is"] == "ended"]
    assert (result["outcome"], result["deadline_passed"]) == ("timed_out", True)


@pytest.mark.parametrize(("status", "kills"), [(signal.SIGKILL, [(3.0, ("kill", 11))]), (0, [])])
def test_processes_are_ended_if_their_shepherd_is_killed_after_its_report(
    host: GuardianInManualTime, status: int, kills: list[object]
) -> None:
    host.launch(1.0, "a")
    host.report(2.0, 1, **SUCCESS | {"idle": False})
    host.processes = {11: Process(11, os.getpid(), 1, alive=True)}
    host.exit(3.0, 1, status)
    host.run(9.0)
    assert host.log_of("kernel") == kills
    assert len(host.results()) == 1


def test_the_guardian_sleeps_while_a_shepherd_exits(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.hang_up(2.0, 1)
    host.exit(3.0, 1)
    host.run(9.0)
    assert [when_s for when_s, *_ in host.results()] == [3.0]


def test_an_attempt_gets_a_new_shepherd_if_the_idle_one_is_dying(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(2.0, 1, **SUCCESS)
    host.hang_up(2.5, 1)
    host.launch(3.0, "b")
    host.run(3.5)
    assert (list(host.sockets), host.shepherds.idle_count) == ([1, 2], 0)


def test_an_idle_shepherd_that_exits_is_forgotten(host: GuardianInManualTime) -> None:
    host.launch(1.0, "a")
    host.report(2.0, 1, **SUCCESS)
    host.exit(3.0, 1, signal.SIGKILL)
    host.run(3.5)
    assert host.shepherds.idle_count == 0


# Limits.


def test_an_attempt_with_too_many_processes_fails_although_its_command_has_succeeded(
    host: GuardianInManualTime,
) -> None:
    host.launch(1.0, "a", processes=2)
    host.launch(1.0, "b", processes=3)
    host.task_count = 500
    host.processes = {pid: Process(pid, pid // 10, 1, alive=True) for pid in (11, 12, 13, 21, 22, 23)}
    host.report(1.5, 1, **SUCCESS | {"ended_at": 0.5})
    host.run(3.0)
    reason = "3 processes at a time; at most 2 are allowed (processes_max)"
    assert host.log_of(1)[0] == (1.0, {"kill_at": 1.0})
    assert host.results() == [(1.5, "a", "failed", reason)]
    assert host.log_of(2) == []


def test_processes_that_multiply_are_noticed_at_once(host: GuardianInManualTime) -> None:
    def multiply() -> None:
        host.task_count = 503
        host.processes = {pid: Process(pid, 1, 1, alive=True) for pid in (11, 12, 13)}

    host.launch(1.0, "a", processes=2)
    host.task_count = 500
    host.time.at(2.25, multiply)
    host.run(3.0)
    ((when_s, _),) = host.log_of(1)
    assert 2.25 <= when_s <= 2.25 + TASK_COUNT_S


def test_the_number_of_attempts_that_leave_processes_behind_is_limited(
    host: GuardianInManualTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guardians, "BACKGROUND_MAX", 1)
    host.send(1.0, "warm", launch=launch("worker-1", worker=True))
    host.launch(1.0, "runs")
    host.launch(1.0, "ends")
    host.report(1.5, 3, **SUCCESS)
    host.launch(2.0, "first", background=True)  # shepherd 3 is idle, so it gets this attempt
    host.report(2.5, 3, **SUCCESS | {"idle": False})
    host.launch(3.0, "second", background=True)
    host.launch(3.0, "plain")
    host.exit(4.0, 3)
    host.launch(5.0, "third", background=True)
    host.run(6.0)
    why = "not started: the node already has 1 attempts that left processes in the background"
    assert [(*each[:3], each[3][: len(why)]) for each in host.results()[2:]] == [(3.0, "second", "lost", why)]


def test_at_the_limit_only_the_job_that_leaks_daemons_is_refused(
    host: GuardianInManualTime, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(guardians, "BACKGROUND_MAX", 1)
    host.launch(1.0, "first", attempt={"job_key": "agent"})
    host.report(1.5, 1, **SUCCESS | {"idle": False, "is_released": True})
    host.launch(2.0, "again", attempt={"job_key": "agent"})
    host.launch(2.0, "mended", attempt={"job_key": "agent"}, kills_background=True)
    host.launch(2.0, "other", attempt={"job_key": "backup"})
    host.run(3.0)
    assert [each[1:3] for each in host.results()] == [("first", "succeeded"), ("again", "lost")]
