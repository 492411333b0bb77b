"""How results, deadlines and leases are computed."""

from __future__ import annotations

import math
import os
import signal
import socket
import time
from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peercron.execution import lease
from peercron.execution.constants import LINE_BYTES_MAX, REASON_CHARS_MAX, SWEEP_S_MAX, SWEEP_S_MIN
from peercron.execution.guardian.attempt import (
    CANCELLED,
    LOST,
    Attempt,
    ForcedEnd,
    result_not_started,
    result_of,
    result_without_report,
)
from peercron.execution.guardian.protocol import Launch, LineBuffer, LineTooLong
from peercron.execution.lease import Deadlines, SharedLease
from peercron.execution.process_attempts import file_stem
from peercron.execution.shepherd.guardian_context import GuardianContext
from peercron.execution.shepherd.shepherd import Shepherd, ShepherdContext
from peercron.execution.termination import KillBackoff

REPORT = {
    "why": "",
    "absent": False,
    "status": 0,
    "ended_at": 10.0,
    "failure": "",
    "code": None,
    "output_tail": "t",
    "output_lost": "",
    "never_started": False,
    "result": "",
    "result_dropped": "",
    "cpu_ms": 3,
    "peak_bytes": 5,
}


def attempt(forced_end: ForcedEnd | None = None, **order: object) -> Attempt:
    fields: dict[str, object] = {
        "key": "k",
        "timeout_s": 0,
        "grace_s": 5,
        "keep": False,
        "held": False,
        "until": [],
        "worker": False,
        "processes": 1024,
        "variables": {},
    }
    made = Attempt(Launch(**(fields | order)), 1, socket.socket(), now=100.0)  # type: ignore[typeddict-item]
    made.channel.close()
    made.forced_end = forced_end
    made.started_ms = 7
    return made


@pytest.mark.parametrize(
    ("report", "forced_end", "outcome", "reason", "code"),
    [
        ({}, None, "succeeded", "", 0),
        ({"status": 3 << 8}, None, "failed", "exit code 3", 3),
        ({"status": signal.SIGSEGV}, None, "failed", "killed by signal SIGSEGV", None),
        ({"status": 40}, None, "failed", "killed by signal 40", None),
        ({"failure": "no", "code": 127, "status": 126 << 8}, None, "failed", "no", 127),
        ({}, ForcedEnd(11.0, CANCELLED, "stop"), "succeeded", "", 0),  # the command exited before it was cancelled
        ({}, ForcedEnd(10.0, CANCELLED, "stop"), "cancelled", "stop", 0),
        ({"status": 9}, ForcedEnd(9.0, LOST, "lease"), "lost", "lease", None),
        ({"status": 9, "why": "lease"}, None, "lost", "lease", None),
        ({"status": 256, "why": "no class", "absent": True}, None, "refused", "no class", 1),
        ({"status": 9, "why": "lease"}, ForcedEnd(9.5, CANCELLED, "stop"), "cancelled", "stop", None),
        ({"status": None, "ended_at": math.inf}, ForcedEnd(9.0, CANCELLED, "stop"), "cancelled", "stop", None),
        ({"container_stays": "may be left"}, None, "succeeded", "", 0),
        ({"container_stays": "may be left", "status": 256}, None, "failed", "exit code 1; may be left", 1),
        ({"output_lost": "full"}, None, "succeeded", "output lost: full", 0),
        ({"output_lost": "full", "status": 256}, None, "failed", "exit code 1; output lost: full", 1),
        ({"result_dropped": "no JSON"}, None, "succeeded", "", 0),
        ({"result_dropped": "no JSON", "status": 256}, None, "failed", "exit code 1", 1),
    ],
)
def test_the_earlier_of_exit_and_forced_end_determines_the_result(
    report: dict[str, object], forced_end: ForcedEnd | None, outcome: str, reason: str, code: int | None
) -> None:
    result = result_of(attempt(forced_end), REPORT | report)
    assert (result["outcome"], result["reason"], result["exit_code"]) == (outcome, reason, code)
    assert (result["key"], result["started_ms"], result["output_tail"]) == ("k", 7, "t")
    assert (result["cpu_ms"], result["peak_bytes"]) == (3, 5)


def test_only_a_success_has_a_result() -> None:
    report = REPORT | {"result": "{}"}
    assert result_of(attempt(), report)["result"] == "{}"
    assert result_of(attempt(), report | {"status": 256})["result"] == ""


@pytest.mark.parametrize(
    ("report", "forced_end", "never_started"),
    [
        ({"why": "no lease", "never_started": True}, None, True),
        ({"why": "no lease"}, None, False),
        ({"never_started": True}, ForcedEnd(9.0, CANCELLED, "stop"), False),
    ],
)
def test_only_a_lost_attempt_counts_as_never_started(
    report: dict[str, object], forced_end: ForcedEnd | None, never_started: bool
) -> None:
    assert result_of(attempt(forced_end), REPORT | report)["never_started"] is never_started


def test_an_attempt_without_a_report_is_lost_unless_it_was_being_ended() -> None:
    assert result_without_report(attempt(), "gone")["outcome"] == LOST
    result = result_without_report(attempt(ForcedEnd(1.0, CANCELLED, "stop")), "gone")
    assert (result["outcome"], result["reason"]) == (CANCELLED, "stop; gone")
    assert result_not_started("k", "full")["reason"] == "not started: full"


def test_the_length_of_a_reason_is_limited() -> None:
    assert len(result_of(attempt(), REPORT | {"failure": "x" * 100_000, "code": 126})["reason"]) == REASON_CHARS_MAX


def test_the_guardian_wakes_for_the_next_deadline_of_an_attempt() -> None:
    assert attempt().wake_at(Deadlines(200.0, 200.0 + 10)) == 200.0
    assert attempt(keep=True).wake_at(Deadlines(200.0, 200.0 + 10)) == math.inf
    assert attempt(until=[150.0, 160.0]).wake_at(Deadlines(120.0, 120.0 + 10)) == 150.0
    assert attempt(timeout_s=30).wake_at(Deadlines(200.0, 200.0 + 10)) == 130.0
    ending = attempt(ForcedEnd(120.0, CANCELLED, "stop"), timeout_s=30)
    ending.kill_at, ending.lease_ended = 125.0, True
    assert ending.wake_at(Deadlines(110.0, 110.0 + 10)) == 125.0
    ending.kill_backoff.tried(126.0)
    assert ending.wake_at(Deadlines(110.0, 110.0 + 10)) == 126.0 + SWEEP_S_MIN


def test_the_pause_between_kills_grows_to_its_maximum() -> None:
    backoff, steps = KillBackoff(), []
    for _ in range(10):
        backoff.tried(100.0)
        steps.append(backoff.retry_at - 100.0)
    assert steps[0] == pytest.approx(SWEEP_S_MIN)
    assert steps == sorted(steps)
    assert steps[-1] == SWEEP_S_MAX


@pytest.fixture
def shepherd() -> Iterator[Shepherd]:
    """A shepherd without a command."""
    own, guardians = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    order = Launch(key="k", grace_s=60, keep=False, until=[], held=False)  # type: ignore[typeddict-item]
    context = GuardianContext("", "", "", -1, SharedLease(), None)
    made = Shepherd(order, own, ShepherdContext(context, (0, 0), child_exits=-1, death_signal=None))
    made._context.lease.set(stop_at=lease.now() + 50, kill_at=lease.now() + 60)
    yield made
    made._selector.close()
    own.close()
    guardians.close()


def test_a_shepherd_wakes_when_the_lease_ends_and_then_for_each_kill(shepherd: Shepherd, monkeypatch) -> None:
    instant = float(math.floor(lease.now()))
    monkeypatch.setattr(lease.LeaseClock, "monotonic", lambda _: instant)
    shepherd._context.lease.set(stop_at=instant + 60, kill_at=instant + 60)
    assert shepherd._wait_s() == 60
    shepherd._context.lease.set(stop_at=0.0, kill_at=0.0)
    shepherd._enforce_deadlines()
    for _ in range(3):
        assert shepherd._wait_s() == pytest.approx(SWEEP_S_MIN)
        shepherd._enforce_deadlines()


def test_a_shepherd_uses_the_attempt_s_own_deadline_instead_of_the_lease(shepherd: Shepherd) -> None:
    shepherd._attempt.launch["until"] = [lease.now() + 20, lease.now() + 30]
    shepherd._context.lease.set(stop_at=0.0, kill_at=0.0)
    shepherd._enforce_deadlines()
    assert shepherd._tree.kill_at == math.inf
    assert shepherd._wait_s() == pytest.approx(30, abs=1)
    shepherd._attempt.launch["until"] = [0.0, lease.now()]
    shepherd._enforce_deadlines()
    assert shepherd._attempt.end.reason == "its deadline passed"


@pytest.mark.parametrize(("status", "why"), [(None, "the node's lease ended"), (0, "")])
def test_the_end_of_the_lease_does_not_change_the_result_of_a_command_that_has_exited(
    shepherd: Shepherd, status: int | None, why: str
) -> None:
    shepherd._tree.end.own_status, shepherd._tree.end.ended_at = status, 0.0
    shepherd._context.lease.set(stop_at=0.0, kill_at=0.0)
    shepherd._enforce_deadlines()
    assert shepherd._attempt.end.reason == why


def test_a_lease_that_was_never_set_has_ended() -> None:
    assert SharedLease().deadlines == (-math.inf, -math.inf)


@pytest.mark.processes
def test_processes_that_were_forked_before_see_a_new_lease() -> None:
    shared, (read, write) = SharedLease(), os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.read(read, 1)
            os._exit(0 if shared.deadlines == (1.5, 2.5) else 1)
        finally:
            os._exit(2)
    shared.set(stop_at=1.5, kill_at=2.5)
    os.write(write, b"!")
    assert os.waitpid(child, 0)[1] == 0
    os.close(read)
    os.close(write)


def test_kill_never_comes_before_term() -> None:
    shared = SharedLease()
    shared.set(stop_at=5.0, kill_at=4.0)
    assert shared.deadlines == (5.0, 5.0)


def test_a_lease_also_runs_out_while_the_host_is_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    """The monotonic clock stops while the host is suspended, but the leader's clock does not."""
    clocks = {time.CLOCK_BOOTTIME: 1_000.0, time.CLOCK_MONOTONIC: 400.0}
    monkeypatch.setattr(time, "clock_gettime", clocks.__getitem__)
    ends_at = lease.from_monotonic(403.0)
    assert ends_at - lease.now() == 3.0
    clocks[time.CLOCK_BOOTTIME] += 3_600  # suspended for an hour
    assert lease.now() > ends_at
    assert lease.from_monotonic(math.inf) == math.inf


@given(st.lists(st.binary(max_size=20).map(lambda data: data.replace(b"\n", b"_"))), st.integers(1, 7))
def test_lines_are_restored_from_a_stream_of_any_chunks(wanted: list[bytes], size: int) -> None:
    stream, lines = b"".join(line + b"\n" for line in wanted), LineBuffer()
    pieces = [stream[n : n + size] for n in range(0, len(stream), size)]
    assert [line for piece in pieces for line in lines.feed(piece)] == wanted


def test_a_line_that_is_too_long_is_refused() -> None:
    lines = LineBuffer()
    for _ in range(LINE_BYTES_MAX // 65_536):
        lines.feed(b"x" * 65_536)
    with pytest.raises(LineTooLong):
        lines.feed(b"x")


@given(st.text(min_size=1), st.integers(0, 2**63))
def test_any_run_id_gives_a_valid_file_name(run_id: str, token: int) -> None:
    stem = file_stem(run_id, token)
    assert "/" not in stem
    assert "\0" not in stem
    assert len(f"{stem}.json") <= 255
    assert stem.startswith(f"{token}-")


KILLED_REPORT = REPORT | {"status": 9}


@pytest.mark.parametrize(
    ("waited", "started_ms", "report", "forced_end", "restarts"),
    [
        (True, None, {}, None, True),
        (False, None, {}, None, False),  # The attempt ran in a new process, not in a waiting worker.
        (True, 7, {}, None, False),  # The job had begun, so it is not started again.
        (True, None, {"failure": "no such file"}, None, False),
        (True, None, {"why": "this node has no module"}, None, False),
        (True, None, {}, ForcedEnd(50.0, "cancelled", "on request"), False),
    ],
)
def test_an_attempt_is_restarted_if_its_waiting_worker_died_before_it_began(
    waited: bool, started_ms: int | None, report: dict[str, object], forced_end: ForcedEnd | None, restarts: bool
) -> None:
    made = attempt(forced_end)
    made.waiting_launch, made.started_ms = made.launch if waited else None, started_ms
    assert made.must_restart(KILLED_REPORT | report) is restarts


def test_a_waiting_worker_becomes_the_attempt_that_it_is_assigned() -> None:
    made = attempt(timeout_s=0, keep=True)
    made.assign(Launch(**(made.launch | {"key": "42-run", "timeout_s": 5, "keep": False})), now=200.0)  # type: ignore[typeddict-item]
    assert (made.key, made.timeout_at, made.waiting_launch is not None) == ("42-run", 205.0, True)
    assert made.wake_at(Deadlines(201.0, 201.0 + 10)) == 201.0


@pytest.mark.parametrize(
    ("report", "forced", "outcome"),
    [
        ({"status": 24 << 8}, None, "succeeded"),
        ({"status": 23 << 8}, None, "failed"),
        ({"status": 24}, None, "failed"),
        ({"failure": "ValueError", "code": 24}, None, "failed"),
        ({"status": 24 << 8}, ForcedEnd(at=1.0, outcome=CANCELLED, reason="asked"), "cancelled"),
    ],
)
def test_a_listed_exit_code_is_a_success_that_leaves_its_result(report, forced, outcome) -> None:
    ended = result_of(attempt(forced, success_codes=[24]), REPORT | {"result": "{}"} | report)
    assert (ended["outcome"], ended["result"]) == (outcome, "{}" if outcome == "succeeded" else "")
