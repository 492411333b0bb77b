"""HTTP and TCP attempts end at the right time and report a result. Time is manual, and there are no connections."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import ServerTimeoutError

from peercron.clock import ManualClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask, TcpTask
from peercron.execution.http_calls import http_and_tcp_attempts, http_client
from peercron.execution.http_calls.http_and_tcp_attempts import HttpAttempts
from peercron.execution.http_calls.tcp_exchange import Exchange
from peercron.execution.interfaces import AttemptResult, AttemptSpec, Until
from peercron.execution.outputs.pieces import read_pieces
from peercron.formats.outputs.short_form import SHORT_BYTES_MAX
from tests.manual_time_loop import call_at_once, run_in_manual_time

TASK = TcpTask("127.0.0.1", 9)


class Calls:
    """Runs attempts of a TCP job on a node with a lease of 60 seconds. Each attempt makes a fake exchange."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.duration_s = 5.0
        self.answer = b"one"
        self.outcome: Exchange | Exception = Exchange(True, "")
        #: For each exchange: whether its caller limits the time.
        self.limited: list[bool] = []
        #: For each ended call: the time of the event loop in seconds, and the result.
        self.ended: list[tuple[float, AttemptResult]] = []
        self.folder = folder
        monkeypatch.setattr(time, "clock_gettime", lambda _: asyncio.get_running_loop().time())
        monkeypatch.setattr(asyncio, "to_thread", call_at_once)
        monkeypatch.setattr(http_and_tcp_attempts, "exchange", self._exchange)

    async def _exchange(self, _: TcpTask, received: bytearray, *, has_timeout: bool) -> Exchange:
        self.limited.append(has_timeout)
        received += self.answer
        await asyncio.sleep(self.duration_s)
        if isinstance(self.outcome, Exception):
            raise self.outcome
        return self.outcome

    def run(self, act: Callable[[HttpAttempts], object] = bool, *, seconds: float = 200.0, **given: Any) -> None:
        """Launch a call, then act, and let time pass."""

        async def test() -> None:
            calls = HttpAttempts(ManualClock(wall_ms=7), lambda *_: None, self._finish, self.folder)
            calls.set_lease(60.0)
            fields: dict[str, Any] = {"run_id": "r/1", "token": 5, "attempt": 1, "job_key": "j", "slot_ms": 0}
            fields |= {"task": TASK, "timeout_ms": 0, "kill_grace_ms": 0, "env": {}}
            calls.launch(spec := AttemptSpec(**fields | given), spec.task)
            act(calls)
            await asyncio.sleep(seconds)
            await calls.close()

        run_in_manual_time(test())

    def _finish(self, result: AttemptResult) -> None:
        self.ended.append((round(asyncio.get_running_loop().time(), 2), result))


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Calls:
    return Calls(monkeypatch, tmp_path)


def result(outcome: AttemptState, reason: str = "", **more: Any) -> AttemptResult:
    return AttemptResult("r/1", 5, outcome, None, 7, 7, reason, "one", **more)


def test_a_call_is_reported_with_what_it_received(calls: Calls) -> None:
    calls.run()
    assert calls.ended == [(5.0, result(AttemptState.SUCCEEDED))]
    assert (calls.folder / "5-r%2F1.log").read_text() == "one"
    assert calls.limited == [False]


def test_the_file_of_a_long_answer_has_its_end(calls: Calls) -> None:
    calls.answer = b"x" * SHORT_BYTES_MAX + b"end"
    calls.run()
    assert b"".join(piece.data for piece in read_pieces(calls.folder / "5-r%2F1.log")) == calls.answer


@pytest.mark.parametrize(
    ("outcome", "reason"),
    [
        (Exchange(False, "no answer"), "no answer"),
        (OSError("broken"), "the call failed: broken"),
        (ValueError(), "the call failed: ValueError"),
        (KeyError("x"), "internal error: KeyError('x')"),
        (Exchange(False, "x" * 999), "x" * 500),
    ],
)
def test_a_failure_has_a_reason(calls: Calls, outcome: Any, reason: str) -> None:
    calls.outcome = outcome
    calls.run()
    assert calls.ended == [(5.0, result(AttemptState.FAILED, reason))]


@pytest.mark.parametrize(
    ("given", "end_s", "expected"),
    [
        ({"timeout_ms": 1_500}, 1.5, result(AttemptState.TIMED_OUT, "timed out after 1.5 s")),
        ({"timeout_ms": 90_000}, 60.0, result(AttemptState.LOST, "the node's lease ended")),
        (
            {"timeout_ms": 90_000, "keep_on_disconnect": True},
            90.0,
            result(AttemptState.TIMED_OUT, "timed out after 90 s"),
        ),
        (
            {"until": Until(70.0, 71.0)},
            70.0,
            result(AttemptState.TIMED_OUT, "its deadline passed", deadline_passed=True),
        ),
        ({"keep_on_disconnect": True}, 200.0, result(AttemptState.LOST, "the node was stopped")),
    ],
)
def test_a_call_ends_at_the_first_of_its_deadlines(
    calls: Calls, given: dict[str, Any], end_s: float, expected: AttemptResult
) -> None:
    calls.duration_s = 999.0
    calls.run(**given)
    assert calls.ended == [(end_s, expected)]
    assert calls.limited == ["timeout_ms" in given or "until" in given]


def test_a_renewed_lease_does_not_end_calls(calls: Calls) -> None:
    def renew(all_: HttpAttempts) -> None:
        for at_s in (50.0, 100.0):
            asyncio.get_running_loop().call_at(at_s, all_.set_lease, at_s + 60.0)

    calls.duration_s = 150.0
    calls.run(renew)
    assert calls.ended == [(150.0, result(AttemptState.SUCCEEDED))]


def test_a_renewed_lease_and_a_stop_determine_the_end(calls: Calls) -> None:
    calls.duration_s = 999.0
    calls.run(lambda all_: all_.set_lease(80.0))
    calls.run(lambda all_: all_.set_lease(0.5))
    loop_stop = lambda all_: asyncio.get_running_loop().call_later(3.0, all_.stop, "r/1", 5, "enough")  # noqa: E731
    calls.run(loop_stop)
    calls.run(lambda all_: all_.stop("r/1", 6, "another attempt"), seconds=9.0)
    assert [(end_s, each.outcome, each.reason) for end_s, each in calls.ended] == [
        (80.0, AttemptState.LOST, "the node's lease ended"),
        (0.5, AttemptState.LOST, "the node's lease ended"),
        (3.0, AttemptState.CANCELLED, "enough"),
        (9.0, AttemptState.LOST, "the node was stopped"),
    ]


@pytest.mark.parametrize(("given", "starts"), [({}, False), ({"until": Until(70.0, 71.0)}, True)])
def test_without_a_lease_only_calls_with_their_own_deadline_start(
    calls: Calls, monkeypatch: pytest.MonkeyPatch, given: dict[str, Any], *, starts: bool
) -> None:
    set_lease = HttpAttempts.set_lease
    monkeypatch.setattr(HttpAttempts, "set_lease", lambda all_, _: set_lease(all_, 0.0))
    calls.run(**given)
    ((_, found),) = calls.ended
    assert found.never_started is not starts
    assert found.reason == ("" if starts else "not started: the node has no lease")


def test_a_lost_session_ends_only_calls_that_depend_on_it(calls: Calls) -> None:
    calls.run(lambda all_: asyncio.get_running_loop().call_later(1.0, all_.end_all, "the session was lost"))
    calls.run(lambda all_: all_.end_all("the session was lost"), keep_on_disconnect=True)
    assert [(end_s, each.outcome) for end_s, each in calls.ended] == [
        (1.0, AttemptState.LOST),
        (5.0, AttemptState.SUCCEEDED),
    ]


def test_a_call_that_its_event_loop_cancels_is_lost(calls: Calls) -> None:
    """If a node ends because of an internal error, its event loop cancels all calls."""
    calls.run(lambda all_: asyncio.get_running_loop().call_later(1.0, all_._work["r/1", 5].cancel))
    assert calls.ended == [(1.0, result(AttemptState.LOST, "the node was stopped"))]


def test_the_node_wakes_only_for_deadlines(calls: Calls) -> None:
    timers: list[object] = []
    for keeps_on in (False, True):
        calls.run(lambda all_: timers.append(all_._timer), keep_on_disconnect=keeps_on)
    assert [timer is not None for timer in timers] == [True, False]


def test_a_renewed_lease_replaces_the_timer(calls: Calls, monkeypatch: pytest.MonkeyPatch) -> None:
    reads: list[float] = []
    monkeypatch.setattr(time, "clock_gettime", lambda _: reads.append(asyncio.get_running_loop().time()) or reads[-1])

    def renew(all_: HttpAttempts) -> None:
        for _ in range(50):
            all_.set_lease(60.0)
        reads.clear()

    calls.duration_s = 50.0
    calls.run(renew)
    assert len(calls.ended) == 1
    assert len(reads) < 200, "each second, the node looks once for calls that are late"


def further_call(number: int, timeout_ms: int = 0) -> AttemptSpec:
    fields: dict[str, Any] = {"attempt": 1, "job_key": "j", "slot_ms": 0, "task": TASK, "kill_grace_ms": 0, "env": {}}
    return AttemptSpec(run_id=f"further/{number}", token=100 + number, timeout_ms=timeout_ms, **fields)


def test_a_further_call_with_a_shorter_timeout_ends_in_time(calls: Calls) -> None:
    calls.run(lambda attempts: attempts.launch(further_call(1, timeout_ms=300), TASK))
    assert [(at_s, ended.outcome) for at_s, ended in calls.ended] == [
        (0.3, AttemptState.TIMED_OUT),
        (5.0, AttemptState.SUCCEEDED),
    ]


def test_a_launch_does_not_look_at_all_running_calls(calls: Calls, monkeypatch: pytest.MonkeyPatch) -> None:
    looked_at: list[object] = []
    end_of = HttpAttempts._end_of
    monkeypatch.setattr(HttpAttempts, "_end_of", lambda self, call: looked_at.append(call) or end_of(self, call))
    calls.run(lambda attempts: [attempts.launch(further_call(n), TASK) for n in range(100)], seconds=0.5)
    assert len(calls.ended) == 101
    assert len(looked_at) < 2 * 101


def test_a_request_without_a_connection_says_so(calls: Calls, monkeypatch: pytest.MonkeyPatch) -> None:
    async def send_request(*_: object) -> None:
        await asyncio.sleep(5)
        raise ServerTimeoutError

    monkeypatch.setattr(http_client, "send_request", send_request)
    calls.run(task=HttpTask("GET", "http://127.0.0.1:1/"))
    assert calls.ended == [(5.0, replace(result(AttemptState.FAILED, "no connection within 30 s"), output_tail=""))]
