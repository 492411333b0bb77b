"""A worker process reports the outcome of its job to the shepherd."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import importlib
import io
import json
import logging
import os
import re
import signal
import socket
import sys
import threading
import time
import zoneinfo
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.errors import ConfigError, Problem
from peercron.execution import class_process
from peercron.execution.job_classes import left_tasks
from peercron.execution.job_classes.process_exit import TermSignal, exit_code_of
from peercron.execution.job_classes.work import result_of
from peercron.jobs import class_loader
from peercron.system import linux
from tests.manual_time_loop import ManualTimeLoop, run_in_manual_time


class FakeSocket:
    """Keeps the messages to the shepherd."""

    def __init__(self) -> None:
        self.messages: list[dict[str, Any]] = []

    def send(self, **message: Any) -> None:
        self.messages.append(message)


def test_a_result_that_is_not_json_is_dropped() -> None:
    assert result_of({"rows": 5}, {"results": {}}) == ('{"rows":5}', "")
    result, why = result_of({"rows": object()}, {"results": {}})
    assert (result, why.partition(":")[0]) == ("", "object has no form in JSON")


@pytest.mark.parametrize(
    ("code", "status", "output"), [(None, 0, ""), (0, 0, ""), (3, 3, ""), ("no data", 1, "no data\n")]
)
def test_a_job_can_exit_like_any_program(
    capsys: pytest.CaptureFixture[str], code: int | str | None, status: int, output: str
) -> None:
    assert exit_code_of(SystemExit(code)) == status
    assert capsys.readouterr().err == output


def test_tasks_that_a_job_leaves_running_are_cancelled() -> None:
    async def test() -> None:
        left = asyncio.ensure_future(asyncio.sleep(60))
        await asyncio.sleep(0)
        await left_tasks.end_left_work()
        assert left.cancelled()
        await left_tasks.end_left_work()

    asyncio.run(test())


def test_a_worker_does_not_wait_long_for_a_task_that_cannot_be_cancelled() -> None:
    async def test() -> float:
        loop, last = asyncio.get_running_loop(), asyncio.Event()

        async def stubborn() -> None:
            with contextlib.suppress(asyncio.CancelledError):
                await last.wait()
            await last.wait()

        left = asyncio.ensure_future(stubborn())
        await asyncio.sleep(0)
        loop.call_later(60, last.set)
        await left_tasks.end_left_work()
        ended_s = loop.time()
        await left
        return ended_s

    assert run_in_manual_time(test()) == left_tasks.END_S


@pytest.fixture
def shepherd() -> Iterator[socket.socket]:
    """The shepherd's end of the socket that a worker has as its standard input."""
    own, workers = socket.socketpair()
    stdin = os.dup(0)
    with workers:
        os.dup2(workers.fileno(), 0)
    yield own
    os.dup2(stdin, 0)
    os.close(stdin)
    own.close()


def test_a_worker_waits_for_work_and_leaves_an_empty_standard_input_to_the_job(
    shepherd: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    def exit_(code: int) -> None:
        raise SystemExit(code)

    monkeypatch.setattr(os, "_exit", exit_)
    open_files = len(os.listdir("/proc/self/fd"))
    connection = class_process.ShepherdSocket()
    assert os.read(0, 1) == b""
    assert len(os.listdir("/proc/self/fd")) == open_files + 1
    shepherd.sendall(b'{"cwd":"/"}\n')
    assert connection.wait_for_work() == {"cwd": "/"}
    connection.send(begun=True)
    assert shepherd.recv(99) == b'{"begun":true}\n'
    shepherd.close()
    connection.send(failed="too late")
    with pytest.raises(SystemExit) as exited:
        connection.wait_for_work()
    assert exited.value.code == 0
    connection._socket.close()


@pytest.mark.parametrize("idle", [False, True])
def test_only_an_idle_worker_imports_the_client_ahead_of_time(
    shepherd: socket.socket, monkeypatch: pytest.MonkeyPatch, *, idle: bool
) -> None:
    imported: list[str] = []

    def import_module(name: str) -> None:
        imported.append(name)
        shepherd.sendall(b"{}\n")

    monkeypatch.setattr(importlib, "import_module", import_module)
    monkeypatch.setattr(class_process, "IDLE_S", 0)
    connection = class_process.ShepherdSocket()
    if not idle:
        shepherd.sendall(b"{}\n")
    assert connection.wait_for_work() == {}
    assert imported == (["peercron.client.client"] if idle else [])
    connection._socket.close()


def test_a_process_is_reused_only_if_it_has_imported_the_module_before_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    module = importlib.import_module("tests.execution.timed_jobs")
    assignment = {"reuse": True, "work": {"target": f"{module.__name__}:looks"}}
    assert class_process._job_for_reuse(assignment) is module.looks
    assert class_process._job_for_reuse(assignment | {"reuse": False}) is None
    monkeypatch.delitem(sys.modules, module.__name__)
    assert class_process._job_for_reuse(assignment) is None


def test_a_job_has_the_time_zone_that_it_sets(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A waiting worker has read TZ before it gets its job, so it must read TZ again for the job."""
    zones: list[str] = []
    monkeypatch.setenv("TZ", "UTC")
    monkeypatch.setattr(time, "tzset", lambda: zones.append(os.environ["TZ"]))
    shepherd: Any = FakeSocket()
    work = {"scan": [], "into": str(tmp_path / "found")}
    assert class_process._do_work({"environment": {"TZ": "Asia/Tokyo"}, "cwd": "", "work": work}, shepherd) == 0
    assert zones == ["Asia/Tokyo"]
    assert (tmp_path / "found").read_text() == "[]"


def test_the_jobs_of_modules_have_a_maximum_size(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    found = [{"module": name, "document": {}} for name in ("a", "b")]
    size, shepherd = len(json.dumps(found)), FakeSocket()
    work: Any = {"scan": ["a", "b"], "into": str(tmp_path / "found")}
    socket_: Any = shepherd
    monkeypatch.setattr(class_process, "_import_jobs", lambda *_, **__: {"document": {}})
    monkeypatch.setattr(class_process, "IMPORT_BYTES_MAX", size)
    class_process._scan(work, socket_)
    assert (json.loads((tmp_path / "found").read_text()), shepherd.messages) == (found, [])
    monkeypatch.setattr(class_process, "IMPORT_BYTES_MAX", size - 1)
    with pytest.raises(SystemExit) as exited:
        class_process._scan(work, socket_)
    assert exited.value.code == 1
    assert shepherd.messages == [{"failed": f"the job definitions take {size} bytes; at most {size - 1} are allowed"}]


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ({"jobs": []}, {"document": {"jobs": []}}),
        (class_loader.JobClassNotFound("no module m"), {"problem": "no module m"}),
        (ConfigError([Problem("m:A", "odd"), Problem("m:B", "odd")]), {"problem": "m:A: odd; m:B: odd"}),
        (ValueError("x" * 9_999), {"problem": f"ValueError: {'x' * 9_999}", "traceback": "x" * 3_999 + "\n"}),
        (SystemExit("x" * 9_999), {"problem": f"SystemExit: {'x' * 9_999}", "traceback": "x" * 3_999 + "\n"}),
    ],
)
def test_the_problem_of_a_module_is_described(monkeypatch: pytest.MonkeyPatch, found: Any, expected: Any) -> None:
    def document(_: str) -> object:
        if isinstance(found, BaseException):
            raise found
        return found

    monkeypatch.setattr(class_loader, "document", document)
    assert class_process._import_jobs("m") == expected


class FakeRun:
    """Takes the place of the context and the client of a run. By default, the client hangs when it is closed."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cancelled = threading.Event()
        self.cancel = self.cancelled.set
        self.shepherd = FakeSocket()
        self.facts = SimpleNamespace(taken_params=())
        #: How long the client takes to close, in seconds.
        self.close_s = 3_600.0
        self._monkeypatch = monkeypatch
        self._handlers: dict[int, Callable[[], None]] = {}
        monkeypatch.setattr(class_process, "ClusterClient", lambda *_, **__: self)
        monkeypatch.setattr(class_process, "context_from", lambda *_: self)
        monkeypatch.setattr(class_process, "perform", lambda job, *_: job())

    async def close(self) -> None:
        if self.close_s:
            await asyncio.sleep(self.close_s)

    def get_term(self) -> None:
        self._handlers[signal.SIGTERM]()

    def run(self, job: Any, **work: Any) -> tuple[float, int]:
        """Run a job. Returns how many seconds it took, and the exit code of the worker."""

        async def test() -> tuple[float, int]:
            loop, shepherd = asyncio.get_running_loop(), self.shepherd
            self._monkeypatch.setattr(loop, "add_signal_handler", self._handlers.__setitem__)
            code = await class_process._run(job, {"ca": "", **work}, shepherd)  # type: ignore[arg-type]
            return loop.time(), code

        return run_in_manual_time(test())


@pytest.mark.parametrize(
    ("returned", "work", "messages"),
    [
        ({"rows": 5}, {"results": {}}, [{"result": '{"rows":5}', "dropped": ""}]),
        ({"rows": 5}, {}, []),
        (None, {"results": {}}, []),
    ],
)
def test_only_a_step_that_returns_values_has_a_result(
    monkeypatch: pytest.MonkeyPatch, returned: object, work: dict[str, Any], messages: list[dict[str, str]]
) -> None:
    async def job() -> object:
        return returned

    run = FakeRun(monkeypatch)
    run.close_s = 0.0
    assert run.run(job, **work) == (0.0, 0)
    assert run.shepherd.messages == messages


def test_only_a_job_that_got_term_counts_as_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    run = FakeRun(monkeypatch)

    async def waits() -> None:
        asyncio.get_running_loop().call_later(2.0, run.get_term)
        await asyncio.sleep(60)

    async def cancels_itself() -> None:
        raise asyncio.CancelledError

    with pytest.raises(asyncio.CancelledError):
        run.run(cancels_itself)
    assert run.run(waits) == (2.0 + class_process.CLOSE_S, class_process.CANCELLED)
    assert run.cancelled.is_set()


class FakeProcess:
    """Lets `class_process.main` run in this process. `log` has the steps of the worker, in order."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.log: list[tuple[object, ...]] = []
        self.messages: list[dict[str, Any]] = []
        self.stdout, self.stderr = io.BytesIO(), io.BytesIO()
        #: The output and the errors that the process has written, set at its exit.
        self.output = self.errors = b""
        self._monkeypatch = monkeypatch

    def run(self, work: Callable[[], int]) -> int:
        """Run a worker that imports the modules "broken" and "shop", and then does this work. Returns its exit code."""
        level = logging.root.level
        with self._monkeypatch.context() as patch:
            self._patch(patch, work)
            with pytest.raises(SystemExit) as exited:
                class_process.main(["broken", "shop"])
        logging.root.setLevel(level)
        zoneinfo.reset_tzpath()
        assert isinstance(exited.value.code, int)
        return exited.value.code

    def _patch(self, patch: pytest.MonkeyPatch, work: Callable[[], int]) -> None:
        for module, name in ((linux, "set_name"), (linux, "set_oom_score"), (os, "nice")):
            patch.setattr(module, name, lambda *given, name=name: self.log.append((name, *given)))
        patch.setattr(class_loader, "import_user_module", self._import)
        patch.setattr(class_process, "ShepherdSocket", lambda: self)
        patch.setattr(class_process, "_do_work", lambda assignment, *_: self.log.append(assignment) or work())
        patch.setattr(os, "_exit", self._exit)
        for module, name in ((logging, "basicConfig"), (threading, "local")):
            patch.setattr(module, name, getattr(module, name))  # the process replaces these
        for module, name in ((os, "register_at_fork"), (atexit, "register")):
            patch.setattr(module, name, lambda *_, **__: None)
        patch.setattr(sys, "stdout", io.TextIOWrapper(self.stdout))
        patch.setattr(sys, "stderr", io.TextIOWrapper(self.stderr))
        patch.setattr(logging.root, "handlers", [])

    def wait_for_work(self) -> dict[str, object]:
        return {"work": {}}

    def send(self, **message: Any) -> None:
        self.messages.append(message)

    def _import(self, module: str) -> None:
        self.log.append(("import", module))
        if module == "broken":
            raise ValueError(module)

    def _exit(self, code: int) -> None:
        self.output, self.errors = self.stdout.getvalue(), self.stderr.getvalue()
        sys.stdout.detach()  # type: ignore[union-attr] # closing them would close the buffers, too
        sys.stderr.detach()  # type: ignore[union-attr]
        raise SystemExit(code)


def test_a_worker_prepares_its_process_before_it_gets_its_work(monkeypatch: pytest.MonkeyPatch) -> None:
    process = FakeProcess(monkeypatch)

    def work() -> int:
        process.log.append(("time zones", *zoneinfo.TZPATH))
        sys.stdout.write("a line is not kept back\n")
        process.log.append(("written", process.stdout.getvalue()))
        logging.getLogger("shop").debug("details")
        logging.getLogger("shop").info("sold")
        return 256 + 7

    assert process.run(work) == 7
    assert process.log == [
        ("set_name", "peercron-work"),
        ("set_oom_score", "500"),
        ("nice", 5),
        ("import", "broken"),
        ("import", "shop"),
        {"work": {}},
        ("time zones",),  # zoneinfo has no folders to search, so it uses the package tzdata
        ("written", b"a line is not kept back\n"),
    ]
    assert re.fullmatch(rb"[\d-]{10} [\d:]{8},\d{3} INFO shop: sold\n", process.errors)


@pytest.mark.parametrize(
    ("error", "code", "messages", "output"),
    [
        (SystemExit(3), 3, [], b""),
        (SystemExit("no data"), 1, [], b"no data\n"),
        (ValueError("no such page"), 1, [{"failed": "ValueError: no such page"}], b"ValueError: no such page\n"),
        (KeyboardInterrupt(), 1, [{"failed": "KeyboardInterrupt"}], b"KeyboardInterrupt\n"),
    ],
)
def test_a_worker_reports_the_exception_of_its_job(
    monkeypatch: pytest.MonkeyPatch, error: BaseException, code: int, messages: list[dict[str, str]], output: bytes
) -> None:
    def work() -> int:
        sys.stdout.write("begun")
        raise error

    process = FakeProcess(monkeypatch)
    assert (process.run(work), process.messages) == (code, messages)
    assert process.output == b"begun"
    assert process.errors.endswith(output)
    assert bool(process.errors) == bool(output)


def test_a_worker_without_the_job_class_says_where_it_searched(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    shepherd: Any = FakeSocket()
    monkeypatch.setattr(sys, "path", ["/a", "/b"])
    work = {"target": "no_such_module:C"}
    assert class_process._do_work({"environment": {}, "cwd": "", "work": work}, shepherd) == 1
    (message,) = shepherd.messages
    assert message["absent"].startswith("this node has no Python module no_such_module")
    assert capsys.readouterr().err == "searched in:\n  /a\n  /b\n"


@pytest.mark.parametrize("in_process", [False, True])
def test_a_job_runs_in_its_class_process_unless_it_needs_the_application(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, *, in_process: bool
) -> None:
    run, loop, left = FakeRun(monkeypatch), ManualTimeLoop(), []

    async def job() -> None:
        run.shepherd.send(cwd=os.getcwd(), a=os.environ["A"])
        left.append(asyncio.ensure_future(asyncio.sleep(60)))
        loop.call_soon(run.get_term)
        await asyncio.sleep(60)

    job.in_process = in_process  # type: ignore[attr-defined]
    monkeypatch.chdir("/")
    monkeypatch.setenv("A", "of the node")
    monkeypatch.setattr(TermSignal, "catch", lambda _: None)
    monkeypatch.setattr(asyncio, "new_event_loop", lambda: loop)
    monkeypatch.setattr(loop, "add_signal_handler", run._handlers.__setitem__)
    monkeypatch.setattr(class_loader, "load", lambda _: job)
    assignment = {"environment": {"A": "1"}, "cwd": str(tmp_path), "work": {"target": "m:C", "ca": ""}}
    code = class_process._do_work(assignment, run.shepherd)  # type: ignore[arg-type]
    loop.close()
    assert code == (class_process.FAILED if in_process else class_process.CANCELLED)
    ran = [{"begun": True}, {"cwd": str(tmp_path), "a": "1"}]
    assert run.shepherd.messages == ([{"absent": class_process.NOT_AN_APPLICATION}] if in_process else ran)
    assert all(task.cancelled() for task in left)
