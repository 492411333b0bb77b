"""Jobs with `in_process = True` run in the application's process. Errors, output and cancellation work as usual."""

from __future__ import annotations

import asyncio
import contextvars
import json
import logging
import math
import os
import socket
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.embedded import in_process_calls as application_jobs
from peercron.embedded.in_process_calls import InProcessCalls
from peercron.embedded.run_output import RunOutput, _LogHandler
from peercron.execution.application_calls import NOT_CANCELLED, VARIABLE
from peercron.execution.constants import LINE_BYTES_MAX
from peercron.execution.interfaces import AttemptResult, ExecutionConfig
from peercron.execution.supervisor import Supervisor
from tests.embedded import in_process_jobs
from tests.execution.test_job_classes import JobClassHarness
from tests.polling import until

MODULE = in_process_jobs.__name__


class Application(JobClassHarness):
    """Runs jobs like a node that is embedded in an application. Here the application is the test process."""

    modules = (MODULE,)

    async def cancel(self, target: str, **given: Any) -> AttemptResult:
        """Start a run, cancel it when its job has begun to wait, and return the result."""
        key = self.launch_class(target, **given)
        await self.wrote(key, "waits")
        self.supervisor.stop(*key, "test")
        return await self.result(key)


@pytest.fixture
async def application(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Application]:
    calls = InProcessCalls("")
    await calls.start()
    assert (os.stat(calls.path).st_mode & 0o777, os.stat(Path(calls.path).parent).st_mode & 0o777) == (0o600, 0o700)
    monkeypatch.setenv(VARIABLE, calls.path)
    node = Application(tmp_path)
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    yield node
    await node.supervisor.close(grace_s=0)
    await calls.close()
    assert not Path(calls.path).parent.exists()


async def test_a_job_uses_the_objects_of_the_application(application: Application) -> None:
    stdout = sys.stdout
    key = application.launch_class(f"{MODULE}:notes", results="{}")
    result = await application.result(key)
    assert (result.outcome, result.result) == (AttemptState.SUCCEEDED, f'{{"pid":{os.getpid()}}}')
    assert in_process_jobs.SEEN == ["hello"]
    assert application.output(key) == "noted hello\n"
    key = application.launch_class(f"{MODULE}:plain")
    assert (await application.result(key)).outcome is AttemptState.SUCCEEDED
    assert application.output(key) == "in a thread\n"
    assert sys.stdout is stdout


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("fails", "ValueError: no pool"),
        ("exits", "SystemExit: 3"),
        ("exits_in_a_thread", "SystemExit: 3"),
        ("exits_with_empty_text", "SystemExit"),
    ],
)
async def test_an_error_fails_the_run_and_not_the_application(application: Application, name: str, reason: str) -> None:
    result = await application.run_class(f"{MODULE}:{name}")
    assert (result.outcome, result.reason) == (AttemptState.FAILED, reason)
    assert f"in {name}" in result.output_tail


async def test_a_job_may_end_with_sys_exit(application: Application) -> None:
    assert (await application.run_class(f"{MODULE}:exits_without_error")).outcome is AttemptState.SUCCEEDED


async def test_the_end_of_the_run_cancels_the_job(application: Application) -> None:
    result = await application.cancel(f"{MODULE}:waits")
    assert (result.outcome, result.output_tail) == (AttemptState.CANCELLED, "waits\ncancelled\n")


async def test_a_job_that_ignores_its_cancellation_is_not_started_twice(
    application: Application, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(application_jobs, "CANCEL_S", 0.01)
    target = f"{MODULE}:ignores_its_cancellation"
    try:
        first = await application.cancel(target, kill_grace_ms=1_500)
        assert (first.outcome, first.output_tail) == (AttemptState.CANCELLED, f"waits\n{NOT_CANCELLED}\n")
        await until(lambda: "goes on in this process although it was cancelled" in caplog.text)
        second = await application.run_class(target)
        assert "still runs in this application" in second.reason
    finally:
        in_process_jobs.END.set()


async def test_two_runs_of_a_job_may_ignore_their_cancellation(
    application: Application, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(application_jobs, "CANCEL_S", 0.01)
    monkeypatch.setattr(in_process_jobs, "END", asyncio.Event())
    target = f"{MODULE}:ignores_its_cancellation"
    keys = [application.launch_class(target) for _ in range(2)]
    for key in keys:
        await application.wrote(key, "waits")
    for key in keys:
        application.supervisor.stop(*key, "test")
    await until(lambda: caplog.text.count("goes on in this process") == 2)
    in_process_jobs.END.set()
    await asyncio.gather(*map(application.result, keys))
    assert "KeyError" not in caplog.text


async def test_a_node_without_an_application_refuses_the_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node refuses the run at once, so that another node can start it soon."""
    monkeypatch.delenv(VARIABLE, raising=False)
    node = JobClassHarness(tmp_path)
    config = ExecutionConfig(node.data_dir, "a")
    node.supervisor = Supervisor(config, SystemClock(), node.on_started, node.on_finished)
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        result = await node.run_class(f"{MODULE}:fails")
    finally:
        await node.supervisor.close(grace_s=0)
    assert (result.outcome, result.started_ms) == (AttemptState.REFUSED, None)
    assert result.reason == "in_process: this node is not part of an application"


def test_workers_can_start_only_in_process_jobs_that_the_application_has() -> None:
    calls = InProcessCalls("app")
    assert calls._find(f"{MODULE}:fails") is in_process_jobs.fails  # type: ignore[comparison-overlap]
    others = (f"{MODULE}:elsewhere", f"{MODULE}:END", "no.module:x", "app:x")
    assert [calls._find(name) for name in others] == 4 * [None]


def test_an_application_that_ends_before_its_job_logs_no_error(caplog: pytest.LogCaptureFixture) -> None:
    worker = socket.socket(socket.AF_UNIX)

    async def application() -> None:
        calls = InProcessCalls("")
        await calls.start()
        worker.connect(calls.path)
        await until(lambda: len(asyncio.all_tasks()) > 1)
        await calls.close()

    with worker:
        asyncio.run(application())
    assert not caplog.records


async def test_a_long_text_reaches_the_worker_in_messages_that_it_can_read() -> None:
    lines: list[bytes] = []
    transport = SimpleNamespace(get_write_buffer_size=lambda: 0)
    writer: Any = SimpleNamespace(transport=transport, is_closing=lambda: False, write=lines.append)
    text = "ä" * 1_000_000
    application_jobs._Worker(writer).print(text)
    assert max(map(len, lines)) < LINE_BYTES_MAX
    assert "".join(json.loads(line)["output"] for line in lines) == text


def test_a_wrong_call_of_the_logger_does_not_end_the_job(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging, "raiseExceptions", False)
    output: list[str] = []
    with RunOutput().sent_to(output.append):
        for arguments in (("seven",), (7,)):
            _LogHandler().emit(logging.LogRecord("shop", logging.INFO, "", 0, "%d rows", arguments, None))
    assert [line.partition(" INFO ")[2] for line in output] == ["shop: 7 rows\n"]


class Tee:
    """A stream like those of some applications: `write` returns nothing, and other methods are missing."""

    def __init__(self) -> None:
        self.texts: list[str] = []

    def write(self, text: str) -> None:
        self.texts.append(text)


def test_the_application_can_print_while_a_job_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    stream, output = Tee(), list[str]()
    monkeypatch.setattr(sys, "stdout", stream)
    monkeypatch.setattr(sys, "stderr", None)  # as in a program without standard streams

    def print_as_application() -> None:
        print("application")  # noqa: T201
        print("nowhere", file=sys.stderr, flush=True)  # noqa: T201

    with RunOutput().sent_to(output.append):
        contextvars.Context().run(print_as_application)
        sys.stdout.writelines(["of ", "the job"])
    assert "".join(stream.texts) == "application\n"
    assert output == ["of ", "the job"]
    assert sys.stderr is None
