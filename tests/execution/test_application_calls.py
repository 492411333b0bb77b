"""A job with `in_process = True` runs in the node's application. A worker process prints its output. Time is manual."""

from __future__ import annotations

import asyncio
import errno
import io
import signal
import sys
from typing import Any

import pytest

from peercron.execution.application_calls import CANCEL_S, NODE_ENDS_S, NOT_CANCELLED, NoApplication, call_application
from peercron.execution.guardian.protocol import decode, encode
from tests.manual_time_loop import run_in_manual_time

WORK = {"target": "m:f"}
DONE = {"result": "{}", "dropped": ""}


class Application:
    """Plays the application, and records what it gets.

    Args:
        answers: (second, message) of each message that it sends. Bytes are sent as they are.
        end_s: when it closes the connection.
        term_s: when the worker gets TERM.
    """

    def __init__(self, answers: list[tuple[float, Any]], end_s: float = 99.0, term_s: tuple[float, ...] = ()) -> None:
        self._answers, self._end_s, self._term_s = answers, end_s, term_s
        self._handlers: dict[int, Any] = {}
        self.received: list[dict[str, Any]] = []
        self.begun = 0

    def call(self, monkeypatch: pytest.MonkeyPatch) -> tuple[float, dict[str, Any]]:
        """Let the worker call this application. Returns the duration of the call in seconds, and its result."""

        async def test() -> tuple[float, dict[str, Any]]:
            loop, self._reader = asyncio.get_running_loop(), asyncio.StreamReader()
            monkeypatch.setattr(loop, "add_signal_handler", self._handlers.__setitem__)
            monkeypatch.setattr(asyncio, "open_unix_connection", self._connect)
            for when_s, message in self._answers:
                data = message if isinstance(message, bytes) else encode(message)
                loop.call_later(when_s, self._reader.feed_data, data)
            loop.call_later(self._end_s, self._reader.feed_eof)
            for when_s in self._term_s:
                loop.call_later(when_s, self._get_term)
            result = await call_application("/app.sock", WORK, self._begin)
            ended_s = loop.time()
            await asyncio.sleep(2 * CANCEL_S)
            return round(ended_s, 2), result

        return run_in_manual_time(test())

    async def _connect(self, path: str, limit: int) -> tuple[asyncio.StreamReader, Application]:
        assert path == "/app.sock"
        return self._reader, self

    def write(self, line: bytes) -> None:
        self.received.append(decode(line))

    def _begin(self) -> None:
        self.begun += 1

    def _get_term(self) -> None:
        self._handlers[signal.SIGTERM]()


def test_the_application_runs_the_job_and_the_worker_prints_its_output(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PEERCRON_RUN_ID", "r/1")
    monkeypatch.setenv("SECRET", "x")
    application = Application(
        [(1.0, {"begun": True}), (2.0, {"output": "one\n"}), (3.0, {"output": "two"}), (4.0, DONE)]
    )
    assert application.call(monkeypatch) == (4.0, DONE)
    (request,) = application.received
    assert (request["work"], request["environ"]["PEERCRON_RUN_ID"]) == (WORK, "r/1")
    assert all(name.startswith("PEERCRON_") for name in request["environ"])
    assert (application.begun, capsys.readouterr().out) == (1, "one\ntwo")


def test_output_without_a_line_end_is_passed_on_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    written, seen = io.BytesIO(), list[bytes]()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, line_buffering=True))
    application = Application([(1.0, {"output": "50 %"}), (2.0, {"begun": True}), (3.0, DONE)])
    monkeypatch.setattr(application, "_begin", lambda: seen.append(written.getvalue()))
    assert application.call(monkeypatch) == (3.0, DONE)
    assert seen == [b"50 %"]


def test_a_job_that_ignores_its_cancellation_is_mentioned_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    application = Application([(9.0, {"cancelled": True})], term_s=(1.0, 1.5, 1.5))
    assert application.call(monkeypatch) == (9.0, {"cancelled": True})
    assert application.received[1:] == [{"cancel": True}] * 3
    assert capsys.readouterr().out == f"{NOT_CANCELLED}\n"


@pytest.mark.parametrize(
    ("term_s", "ended_s", "result"),
    [
        ((), 3.0 + NODE_ENDS_S, {"failed": "the application ended", "traceback": ""}),
        ((5.0,), 5.0, {"cancelled": True}),
        ((1.0,), 3.0, {"cancelled": True}),
    ],
)
def test_if_the_application_ends_the_worker_waits_for_the_end_of_the_node(
    monkeypatch: pytest.MonkeyPatch, term_s: tuple[float, ...], ended_s: float, result: dict[str, Any]
) -> None:
    """The node ends soon after its application, and cancels the attempt, so that another node gets the run.

    If the worker reported a failure at once, the attempt would count as failed.
    """
    cut_off = [(2.0, b'{"output":"on')]
    for answers in ([], cut_off):
        assert Application(answers, end_s=3.0, term_s=term_s).call(monkeypatch) == (ended_s, result)


def test_a_job_that_the_application_does_not_have_is_not_started(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(NoApplication, match="no f here"):
        Application([(1.0, {"absent": "no f here"})]).call(monkeypatch)


@pytest.mark.parametrize(
    ("path", "error", "reason"),
    [
        ("", None, "this node is not part of an application"),
        (
            "/app.sock",
            ConnectionRefusedError(errno.ECONNREFUSED, "refused"),
            "the application does not answer: refused",
        ),
        ("/app.sock", OSError("path too long"), "the application does not answer: path too long"),
    ],
)
async def test_a_node_without_an_application_starts_nothing(
    monkeypatch: pytest.MonkeyPatch, path: str, error: OSError | None, reason: str
) -> None:
    async def connect(_: str, limit: int) -> None:
        assert error is not None, "there is nothing to connect to"
        raise error

    monkeypatch.setattr(asyncio, "open_unix_connection", connect)
    with pytest.raises(NoApplication) as found:
        await call_application(path, WORK, bool)
    assert str(found.value) == f"in_process: {reason}"
