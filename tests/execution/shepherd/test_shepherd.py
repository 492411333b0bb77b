"""The reports of a shepherd, and when it ends its attempt. The clock is simulated, and no process is started."""

from __future__ import annotations

import errno
import fcntl
import gc
import json
import math
import os
import signal
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from peercron.execution import host_processes, reasons
from peercron.execution.guardian.protocol import encode
from peercron.execution.job_users.stand_in import KeeperLink
from peercron.execution.shepherd import command_process, memory_limit
from peercron.execution.shepherd import shepherd as shepherds
from tests.execution.guardian.guardian_in_manual_time import launch
from tests.execution.selector_in_manual_time import BOOT_START_S
from tests.execution.shepherd.shepherd_in_manual_time import COMMAND, WALL_MS, ShepherdInManualTime
from tests.execution.shepherd.test_memory_limit import FakeGroup

Start = Callable[..., ShepherdInManualTime]


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Start]:
    """Return a function that makes a shepherd.

    Unless the test changes the lease, a command that still runs gets SIGTERM at 60 s and SIGKILL at 70 s.
    """
    made: list[ShepherdInManualTime] = []

    def start(**given: Any) -> ShepherdInManualTime:
        made.append(ShepherdInManualTime(monkeypatch, tmp_path, launch("k", **given)))
        return made[-1]

    yield start
    for each in made:
        each.close()


def report(**given: Any) -> dict[str, Any]:
    """Return the report of a command that has succeeded at second 5."""
    fields = {"status": 0, "ended_at": 5.0, "started_ms": None, "output_tail": "", "output_lost": ""}
    fields |= {"why": "", "absent": False, "failure": "", "code": None, "never_started": False, "idle": True}
    return {**fields, "result": "", "result_dropped": "", "cpu_ms": 1_500, "peak_bytes": 2_048, **given}


def test_a_report_has_everything_about_a_command(start: Start) -> None:
    attempt = start()
    attempt.write(1.0, b"one\n")
    attempt.write(4.0, b"two\n")
    attempt.time.at(2.0, lambda: attempt._record("files", os.listdir(attempt.folder / "attempts")))
    attempt.exit(5.0, 3 << 8)
    assert attempt.run() == report(status=3 << 8, output_tail="one\ntwo\n")
    assert attempt.log_of("guardian")[:-1] == [(0.02, {"started_ms": WALL_MS})]
    assert attempt.log_of("files") == [(2.0, ["k.json"])]
    assert os.listdir(attempt.folder / "attempts") == []
    assert (attempt.folder / "output" / "k.log").read_text() == "one\ntwo\n"
    assert (attempt.time.now_s, attempt.log_of("kernel")) == (5.0, [])


def test_the_start_and_the_end_of_a_short_command_are_one_message(start: Start) -> None:
    attempt = start()
    attempt.exit(0.015625)
    assert attempt.run() == report(started_ms=WALL_MS, ended_at=0.015625)
    assert len(attempt.log_of("guardian")) == 1


def test_the_record_of_an_attempt_identifies_its_processes(start: Start) -> None:
    attempt = start(grace_s=9)
    attempt.time.at(2.0, lambda: attempt._record("file", (attempt.folder / "attempts" / "k.json").read_text()))
    attempt.exit(5.0)
    attempt.run()
    record = json.loads(attempt.log_of("file")[0][1])
    assert len(record["mark"]) == 32
    assert record.pop("mark") == attempt.spawned["mark"]
    assert record.pop("has_writer_status") is True
    assert record == {"boot": "boot", "shepherd": [1, 2], "command": [COMMAND, 3], "grace_s": 9}


@pytest.mark.parametrize(
    ("order", "why"),
    [
        ({}, "the node has no lease"),
        ({"until": [0.0, 9.0]}, "its deadline passed"),
    ],
)
def test_nothing_starts_if_its_time_was_over_before(start: Start, order: dict[str, Any], why: str) -> None:
    """The lease or the deadline may end between the guardian's check and the start of the shepherd."""
    attempt = start(**order)
    attempt.lease.set(stop_at=BOOT_START_S, kill_at=BOOT_START_S + 9)
    attempt._children.clear()
    if order:
        attempt.shepherd._attempt.launch["until"] = [BOOT_START_S, BOOT_START_S + 9]
    expected = report(status=None, ended_at=math.inf, why=f"not started: {why}", never_started=True, idle=False)
    assert attempt.run() == expected | {"cpu_ms": 0, "peak_bytes": 0}


def test_a_command_that_cannot_be_spawned_is_forked(start: Start) -> None:
    """If posix_spawn fails, the shepherd forks, because a forked child can report why the command does not start."""
    attempt = start()
    attempt.can_spawn = False
    attempt.report_exec(1.0, "there is no program x", 127)
    attempt.exit(1.5, 126 << 8)
    expected = report(ended_at=1.5, status=126 << 8, failure="there is no program x", code=127)
    assert attempt.run() == expected


def test_a_forked_command_starts_when_its_record_is_written(start: Start) -> None:
    attempt = start(user="somebody")
    attempt.time.at(0.5, lambda: attempt._record("go", os.read(attempt.go, 9)))
    attempt.report_exec(1.0)
    attempt.exit(5.0)
    assert attempt.run() == report()
    assert attempt.log_of("go") == [(0.5, b"!")]
    assert attempt.log_of("guardian")[0] == (1.02, {"started_ms": WALL_MS})


def test_a_held_command_waits_for_its_release(start: Start) -> None:
    attempt = start(held=True)
    attempt.tell(2.0, go=True)
    attempt.time.at(3.0, lambda: attempt._record("go", os.read(attempt.go, 9)))
    attempt.report_exec(3.0)
    attempt.exit(5.0)
    assert attempt.run() == report()
    assert attempt.log_of("guardian")[:2] == [(0.0, {"held": True}), (3.02, {"started_ms": WALL_MS})]
    assert attempt.log_of("go") == [(3.0, b"!")]


def test_a_held_command_that_is_ended_never_starts(start: Start) -> None:
    attempt = start(held=True)
    attempt.tell(2.0, kill_at=32.0)
    attempt.time.at(3.0, lambda: attempt._record("go", os.read(attempt.go, 9)))
    attempt.exit(3.0, 126 << 8)
    assert attempt.run() == report(status=126 << 8, ended_at=3.0, idle=False, never_started=True)
    assert attempt.log_of("go") == [(3.0, b"")]


def test_a_release_after_the_end_of_the_lease_starts_nothing(start: Start) -> None:
    """The guardian was hanging when the lease ended, and sends the release afterwards."""
    attempt = start(held=True)
    attempt.tell(70.5, go=True)
    attempt.exit(71.0, 126 << 8)
    assert attempt.run() == report(status=126 << 8, ended_at=71.0, why="the node's lease ended", idle=False)


def test_output_that_is_in_a_full_pipe_at_the_exit_is_read(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    attempt = start()
    output, wait_for_child = os.dup(1), os.wait4

    def wait(pid: int, options: int) -> Any:
        if (child := wait_for_child(pid, options))[0]:
            fcntl.fcntl(output, fcntl.F_SETPIPE_SZ, 1 << 20)
            assert os.write(output, b"x" * ((1 << 20) - 3) + b"end") == 1 << 20
            os.close(output)
        return child

    monkeypatch.setattr(os, "wait4", wait)
    attempt.time.at(4.0, lambda: os.dup2(attempt.output, output))
    attempt.exit(5.0)
    assert attempt.run()["output_tail"].endswith("xend")
    assert (attempt.folder / "output" / "k.log").read_text().endswith("xend")


def test_a_process_that_goes_on_writing_does_not_delay_the_report(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt, read, sizes = start(), os.read, []

    def read_endless(descriptor: int, size: int) -> bytes:
        if descriptor != attempt.shepherd._command.output_pipes.read_ends[0] or attempt.time.now_s < 5.0:
            return read(descriptor, size)
        sizes.append(size)
        assert sum(sizes) <= 2 << 20
        return b"x" * size

    monkeypatch.setattr(os, "read", read_endless)
    attempt.exit(5.0)
    assert attempt.run()["output_tail"].endswith("x")
    assert sum(sizes) >= 1 << 20, "a full pipe is read"


def test_a_command_may_close_its_output_long_before_it_exits(start: Start) -> None:
    def close() -> None:
        os.close(attempt.output)
        attempt.output = -1

    attempt = start()
    attempt.write(1.0, b"done\n")
    attempt.time.at(2.0, close)
    attempt.exit(5.0)
    assert attempt.run() == report(output_tail="done\n")


def test_a_step_of_a_flow_gets_the_names_of_its_result_files(start: Start) -> None:
    attempt = start(results="{}")
    attempt.time.at(1.0, lambda: Path(attempt.spawned["PEERCRON_RESULT"]).write_text("rows=5"))
    attempt.exit(5.0)
    assert attempt.run() == report(result='{"rows":"5"}')


def test_a_forked_child_gets_its_ends_of_the_pipes_and_its_input(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    attempt = start(user="somebody", input="eA==")
    children: list[dict[str, Any]] = []

    def run_command(_: object, **given: Any) -> None:
        children.append(given)
        raise SystemExit

    monkeypatch.setattr(os, "fork", lambda: 0)
    monkeypatch.setattr(command_process, "run_command", run_command)
    with pytest.raises(SystemExit):
        attempt.shepherd.run()
    (child,) = children
    pipes = child["pipes"]
    assert (child["mark"], child["shepherd"]) == (attempt.shepherd._command.mark, os.getpid())
    assert child["context"].records == str(attempt.folder / "attempts")
    assert os.read(pipes.input, 9) == b"x"
    assert os.read(pipes.go, 9) == b"", "the child has closed its copy of the shepherd's end"
    for its, shepherds_end in (
        (pipes.output, attempt.shepherd._command.output_pipes.read_ends[0]),
        (pipes.error, attempt.shepherd._command.error_pipe.read_end),
    ):
        os.write(its, b"text")
        assert os.read(shepherds_end, 9) == b"text"
    for descriptor in (pipes.go, pipes.input, pipes.output, pipes.error):
        os.close(descriptor)
    attempt.shepherd._close()


def test_the_reason_of_a_command_that_could_not_start_is_read_after_its_exit(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt = start(user="somebody")
    wait_for_child, errors = os.wait4, []

    def wait(pid: int, options: int) -> Any:
        if (child := wait_for_child(pid, options))[0]:
            os.write(errors[0], b'["there is no program x", 127]')
            os.close(errors[0])
        return child

    monkeypatch.setattr(os, "wait4", wait)
    attempt.time.at(4.0, lambda: errors.append(os.dup(attempt.error)))
    attempt.exit(5.0, 126 << 8)
    assert attempt.run() == report(status=126 << 8, failure="there is no program x", code=127)


def test_a_held_command_never_starts_if_the_guardian_dies(start: Start) -> None:
    attempt = start(held=True)
    attempt.lose_guardian(2.0)
    attempt.time.at(3.0, lambda: attempt._record("go", os.read(attempt.go, 9)))
    attempt.exit(3.0, 126 << 8)
    assert attempt.time.run(attempt.shepherd.run, 90.0)
    assert attempt.log_of("go") == [(3.0, b"")]


def test_only_the_command_determines_the_exit_status(start: Start) -> None:
    """The shepherd also reaps daemons, and a later child may reuse the pid of the command."""
    attempt = start()
    attempt.daemons = {8, 9}
    attempt.left = {8: "orphan", 9: "orphan"}
    attempt.exit(2.0, 256, pid=8)
    attempt.exit(5.0)
    attempt.time.at(5.0, lambda: attempt.daemons.add(COMMAND))
    attempt.exit(5.0, 512)
    attempt.exit(5.0, 512, pid=9)
    assert attempt.run() == report(cpu_ms=6_000)


def test_the_reason_names_the_missing_interpreter_of_a_script(start: Start, tmp_path: Path) -> None:
    script = tmp_path / "report.sh"
    script.write_text("#!/no/such/shell\n")
    script.chmod(0o700)
    attempt = start(argv=[], shell=str(script))
    attempt.exit(5.0, 127 << 8)
    found = attempt.run()
    assert found["failure"].startswith("exit code 127: ")
    assert "/no/such/shell" in found["failure"]
    assert found["code"] == 127


@pytest.mark.parametrize(
    ("error", "why"),
    [
        (BlockingIOError(errno.EAGAIN, "too many processes"), "too many processes"),
        (OSError("the attempt record was only partly written"), "the attempt record was only partly written"),
    ],
)
def test_an_attempt_that_cannot_start_is_given_back(
    start: Start, monkeypatch: pytest.MonkeyPatch, error: OSError, why: str
) -> None:
    attempt = start()
    attempt._children.clear()

    def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(shepherds, "write_record", fail)
    expected = report(status=None, ended_at=math.inf, why=f"not started: {why}", never_started=True, idle=False)
    assert attempt.run() == expected | {"cpu_ms": 0, "peak_bytes": 0}


@pytest.mark.parametrize("order", [{"user": "somebody"}, {"worker": True, "work": "{}"}])
def test_an_attempt_without_a_record_never_starts_although_its_process_exists(
    start: Start, monkeypatch: pytest.MonkeyPatch, order: dict[str, Any]
) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EMFILE, "too many open files")

    attempt = start(**order)
    monkeypatch.setattr(shepherds, "write_record", fail)
    attempt.time.at(1.0, lambda: attempt._record("go", os.read(attempt.go, 9)))
    attempt.exit(1.0, 126 << 8)
    why = "not started: too many open files"
    assert attempt.run() == report(status=126 << 8, ended_at=1.0, why=why, idle=False, never_started=True)
    assert attempt.log_of("go") == [(1.0, b"")]


@pytest.mark.parametrize("can_spawn", [True, False])
@pytest.mark.parametrize("order", [{}, {"user": "somebody"}, {"user": "somebody", "input": "eA=="}, {"held": True}])
def test_a_shepherd_has_no_open_files_left_when_it_can_serve_another_attempt(
    start: Start, order: dict[str, Any], *, can_spawn: bool
) -> None:
    attempt = start(**order)
    attempt.can_spawn = can_spawn
    before = open_files() - {attempt.shepherd._selector.fileno()}
    if "user" in order:
        attempt.report_exec(1.0)
    attempt.exit(5.0)
    assert attempt.run()["idle"]
    assert open_files() == before


@pytest.mark.parametrize("order", [{}, {"user": "somebody"}])
def test_a_shepherd_that_has_ended_is_freed_without_the_garbage_collector(start: Start, order: dict[str, Any]) -> None:
    """The process of a shepherd runs without the collector, so a cycle would stay for each of its attempts."""
    attempt = start(**order)
    attempt.exit(5.0)
    gc.disable()
    try:
        assert attempt.run()["idle"]
        ended = weakref.ref(attempt.shepherd)
        del attempt.shepherd
        assert ended() is None
    finally:
        gc.enable()


def open_files() -> set[int]:
    """Return the open descriptors of this process."""
    listed = [int(name) for name in os.listdir("/proc/self/fd")]
    return {number for number in listed if os.path.lexists(f"/proc/self/fd/{number}")}


def open_paths() -> list[str]:
    return [os.readlink(f"/proc/self/fd/{number}") for number in open_files()]


# The end of an attempt and of its processes.


def test_a_child_that_is_not_the_command_yet_gets_no_term(start: Start) -> None:
    """Before its exec, the child ignores TERM like its shepherd."""
    attempt = start(user="somebody")
    attempt.tell(1.0, kill_at=9.0)
    attempt.report_exec(2.0)
    attempt.exit(3.0, signal.SIGTERM)
    attempt.run()
    assert attempt.log_of("kernel") == [(2.0, signal.SIGTERM)]


def test_the_guardian_decides_when_term_and_kill_are_sent(start: Start) -> None:
    attempt = start()
    attempt.left = {8: "sleep"}
    attempt.tell(2.0, kill_at=12.0)
    attempt.tell(3.0, kill_at=30.0)
    attempt.tell(4.0, kill_at=6.0)
    attempt.exit(6.15625, signal.SIGKILL)
    attempt.exit(6.5, signal.SIGKILL, pid=8)
    expected = report(status=signal.SIGKILL, ended_at=6.5, idle=False, cpu_ms=3_000)
    assert attempt.run() == expected
    kills = [(when_s, signal.SIGKILL) for when_s in (6.0, 6.02, 6.06, 6.14, 6.3)]
    assert attempt.log_of("kernel") == [(2.0, signal.SIGTERM), *kills]


def test_a_shepherd_ends_its_attempt_if_the_guardian_dies(start: Start) -> None:
    attempt = start(grace_s=4)
    attempt.lose_guardian(2.0)
    attempt.exit(6.0, signal.SIGKILL)
    assert attempt.time.run(attempt.shepherd.run, 90.0)
    assert attempt.log_of("kernel") == [(2.0, signal.SIGTERM), (6.0, signal.SIGKILL)]
    assert attempt.shepherd._attempt.end.reason == "the guardian of the node died"


def test_a_shepherd_kills_when_the_lease_ends_if_the_guardian_hangs(start: Start) -> None:
    attempt = start()
    attempt.exit(70.5, signal.SIGKILL)
    why = "the node's lease ended"
    assert attempt.run() == report(status=signal.SIGKILL, ended_at=70.5, why=why, idle=False)
    assert attempt.log_of("kernel")[0] == (70.0, signal.SIGKILL)


def test_kill_ends_the_processes_that_a_command_leaves_behind(start: Start) -> None:
    attempt = start(grace_s=3, kills_background=True)
    attempt.left = {8: "sleep", 9: "nginx"}
    attempt.exit(5.0)
    attempt.exit(9.0, signal.SIGKILL, pid=8)
    attempt.exit(9.0, signal.SIGKILL, pid=9)
    assert attempt.run() == report(idle=False, cpu_ms=4_500)
    assert attempt.log_of("kernel")[:2] == [(5.1, signal.SIGTERM), (8.1, signal.SIGKILL)]


def test_an_attempt_ends_with_its_session_and_names_what_it_waits_for_ever_more_seldom(start: Start) -> None:
    attempt = start()
    attempt.left = {8: "gzip", 9: "curl", 10: "upload"}
    attempt.exit(5.0)
    attempt.exit(20.0, pid=8)
    attempt.exit(21.0, pid=9)
    attempt.exit(50.0, pid=10)
    assert attempt.run() == report(ended_at=50.0, cpu_ms=6_000)
    waits = [(int(when_s), each["waits_for"]) for when_s, each in attempt.log_of("guardian") if "waits_for" in each]
    assert waits == [(6, "curl, gzip, upload"), (20, "curl, upload"), (36, "upload")]
    assert attempt.log_of("kernel") == []


@pytest.mark.parametrize(
    ("oom_kills", "failure"), [(0, ""), (1, "killed by signal SIGKILL: dump failed in the background")]
)
def test_a_kill_for_lack_of_memory_is_not_taken_for_the_scripts_own(start, monkeypatch, oom_kills, failure):
    monkeypatch.setattr(host_processes, "oom_kill_count", lambda: 0)
    attempt = start()
    monkeypatch.setattr(host_processes, "oom_kill_count", lambda: oom_kills)
    attempt.left = {8: "dump"}
    attempt.exit(4.0, signal.SIGKILL, pid=8)
    attempt.exit(5.0)
    assert attempt.run() == report(failure=failure, cpu_ms=3_000)


def test_a_process_that_leaves_the_session_is_released(start: Start) -> None:
    attempt = start()
    attempt.left = {8: "agent"}
    attempt.exit(5.0)
    attempt.time.at(9.0, lambda: attempt.daemons.add(8))
    found = attempt.run()
    assert (found["is_released"], 9.0 < found["ended_at"] < 10.2, attempt.kept_background) == (True, True, 1)
    assert attempt.log_of("kernel") == []


def test_processes_may_go_on_in_the_background(start: Start) -> None:
    attempt = start(background=True)
    attempt.left = {8: "nginx"}
    attempt.exit(5.0)
    assert attempt.run() == report(is_released=True, idle=False)
    assert (attempt.kept_background, attempt.death_signal.protected) == (1, [0])
    assert attempt.log_of("kernel") == []


def test_processes_may_go_on_although_the_kernel_has_no_death_signals(start: Start) -> None:
    attempt = start(background=True)
    attempt.shepherd._own = attempt.shepherd._own._replace(death_signal=None)
    attempt.left = {8: "nginx"}
    attempt.report_exec(1.0)
    attempt.exit(5.0)
    assert attempt.run()["is_released"]
    assert attempt.kept_background == 1


def test_a_command_without_background_processes_leaves_a_reusable_shepherd(start: Start) -> None:
    attempt = start(background=True)
    attempt.exit(5.0)
    assert attempt.run() == report()
    assert attempt.kept_background == 0


@pytest.mark.parametrize("exits_before", [False, True])
def test_a_command_that_needs_too_much_memory_fails(
    start: Start, monkeypatch: pytest.MonkeyPatch, *, exits_before: bool
) -> None:
    attempt = start(memory=3 << 20)
    monkeypatch.setattr(memory_limit, "descendants", lambda _: [])
    monkeypatch.setattr(memory_limit.memory_usage, "exceed", lambda *_: attempt.time.now_s >= 2.0)
    attempt.report_exec(0.5)
    attempt.left = {8: "leak"}
    if exits_before:
        attempt.exit(1.96875)
    else:
        attempt.exit(2.5, signal.SIGKILL)
    attempt.exit(2.5, signal.SIGKILL, pid=8)
    found = attempt.run()
    reason = "needed more than 3 MiB of memory (memory_max)"
    assert (found["failure"], found["code"]) == (reason, None)
    assert attempt.log_of("kernel")[0] == (2.01, signal.SIGKILL)


@pytest.mark.parametrize("status", [signal.SIGKILL, 0, 256])
def test_a_command_fails_if_the_kernel_has_killed_any_process_for_its_memory(start: Start, status: int) -> None:
    attempt = start(memory=1 << 20)
    attempt.shepherd._attempt.memory.end = lambda: True  # type: ignore[method-assign]
    attempt.shepherd._attempt.memory.start = lambda _: None  # type: ignore[method-assign]
    attempt.report_exec(0.5)
    attempt.exit(5.0, status)
    assert attempt.run() == report(status=status, failure="needed more than 1 MiB of memory (memory_max)")


@pytest.mark.parametrize("background", [False, True])
def test_a_process_that_the_kernel_has_killed_with_its_command_has_not_outlived_it(start, background):
    """A process with much memory takes a while to die."""
    attempt = start(memory=1 << 20, background=background)
    attempt.shepherd._attempt.memory._group = FakeGroup()
    attempt.shepherd._attempt.memory.start = lambda _: None
    attempt.report_exec(0.5)
    attempt.left = {8: "leak"}
    attempt.exit(5.0, signal.SIGKILL)
    attempt.exit(5.5, signal.SIGKILL, pid=8)
    found = attempt.run()
    assert found["failure"] == "needed more than 1 MiB of memory (memory_max)"
    assert (attempt.time.now_s, attempt.kept_background) == (5.5, 0)


# Commands that a keeper runs as another user.


@pytest.mark.parametrize(
    ("last_line", "fields"),
    [
        ({"status": 0, "ended_at": BOOT_START_S + 5, "result": "{}"}, {"result": "{}"}),
        (
            {"status": 256, "ended_at": BOOT_START_S + 5},
            {"status": 256},
        ),
        (
            {"status": 0, "ended_at": BOOT_START_S + 5, "is_released": True},
            {"is_released": True, "idle": False},
        ),
        ({"status": 9, "ended_at": BOOT_START_S + 5, "failure": ["large", None]}, {"status": 9, "failure": "large"}),
        ({}, {"status": None, "ended_at": math.inf, "why": reasons.SUPERVISOR_KILLED, "idle": False}),
    ],
)
def test_the_keeper_says_how_its_command_ended_even_after_the_exit_of_the_stand_in(
    start: Start, monkeypatch: pytest.MonkeyPatch, last_line: dict[str, Any], fields: dict[str, Any]
) -> None:
    attempt, keeper = start(user="somebody"), KeeperLink("socket", "somebody", -1)
    reports = os.dup(keeper._write_end)
    attempt.shepherd._context = attempt.shepherd._context._replace(keepers="socket")
    monkeypatch.setattr(shepherds, "user_for_keeper", lambda launch: launch["user"])
    monkeypatch.setattr(shepherds, "KeeperLink", lambda *_: keeper)
    attempt.left = {8: "nginx"} if last_line.get("is_released") else {}
    attempt.report_exec(1.0)
    attempt.exit(4.0, signal.SIGTERM)
    attempt.time.at(5.0, lambda: os.write(reports, encode({"cpu_ms": 7, "peak_bytes": 9, **last_line})))
    attempt.time.at(6.0, lambda: os.close(reports))
    assert attempt.run() == report(cpu_ms=7, peak_bytes=9, **fields)
    assert (attempt.time.now_s, attempt.log_of("kernel")) == (6.0, [])


# Job classes.


def test_a_worker_gets_its_work_and_reports_its_result(start: Start) -> None:
    attempt = start(
        worker=True,
        work='{"target": "m:C"}',
        variables={"A": "1"},
        env=[["B", "literal", "2"]],
        cwd="/srv",
        results="{}",
    )
    attempt.report_exec(0.5)
    attempt.answer(1.0, {"begun": True}, {"begun": True})
    attempt.answer(4.0, {"result": '{"rows":5}', "dropped": ""})
    attempt.exit(5.0)
    assert attempt.run() == report(idle=False, result='{"rows":5}')
    work = {"environment": {"B": "2", "A": "1"}, "cwd": "/srv", "work": {"target": "m:C"}}
    assert attempt.log_of("worker") == [(0.0, work)]
    assert attempt.log_of("guardian")[:-1] == [(1.0, {"started_ms": WALL_MS})]


def test_a_result_that_arrives_together_with_the_exit_is_read(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    attempt = start(worker=True, work="{}")
    attempt.report_exec(0.5)
    attempt.exit(5.0)
    wait_for_child = os.wait4

    def wait(pid: int, options: int) -> Any:
        child = wait_for_child(pid, options)
        if child[0]:
            assert attempt.worker is not None
            attempt.worker.sendall(b'{"result":"{}","dropped":""}\n')
        return child

    monkeypatch.setattr(os, "wait4", wait)
    assert attempt.run()["result"] == "{}"


@pytest.mark.parametrize(
    ("message", "fields"),
    [
        ({"failed": "ValueError: x"}, {"failure": "ValueError: x", "code": 1}),
        ({"failed": "x" * 9_999}, {"failure": "x" * 500, "code": 1}),
        ({"absent": "no module m"}, {"why": "no module m", "absent": True}),
        ({"result": "", "dropped": "not JSON"}, {"result_dropped": "not JSON"}),
        (7, {}),
    ],
)
def test_a_worker_says_how_its_job_ended(start: Start, message: Any, fields: dict[str, Any]) -> None:
    attempt = start(worker=True, work="{}")
    attempt.report_exec(0.5)
    attempt.answer(5.0, message)
    attempt.exit(5.0, 256)
    assert attempt.run() == report(status=256, idle=False, **fields)


def test_a_missing_variable_fails_the_attempt_of_a_job_class(start: Start) -> None:
    attempt = start(worker=True, work="{}", env=[["A", "env", "NO_SUCH_VARIABLE"]])
    attempt.exit(1.0, signal.SIGKILL)
    found = attempt.run()
    failure = "environment entry A: the node has no variable NO_SUCH_VARIABLE"
    expected = report(status=signal.SIGKILL, ended_at=1.0, idle=False, failure=failure, code=126, never_started=True)
    assert found == expected
    assert attempt.log_of("worker") == []
    assert attempt.log_of("kernel")[0] == (0.0, signal.SIGKILL)


def test_a_waiting_worker_becomes_an_attempt_with_files_of_its_own(start: Start) -> None:
    attempt = start(worker=True, keep=True)
    attempt.report_exec(0.5)
    attempt.write(0.5, b"imported\n")
    assigned = launch("a", worker=True, work="{}")
    attempt.tell(2.0, assign=assigned)
    attempt.write(2.0, b"still imported\n")
    attempt.time.at(2.5, lambda: attempt._record("files", os.listdir(attempt.folder / "attempts")))
    attempt.time.at(
        2.5, lambda: attempt._record("open", [path for path in open_paths() if str(attempt.folder) in path])
    )
    attempt.write(3.0, b"worked\n")
    attempt.exit(5.0)
    assert attempt.run() == report(idle=False, output_tail="worked\n", cpu_ms=1_100)
    assert attempt.log_of("files") == [(2.5, ["a.json"])]
    assert attempt.log_of("open") == [(2.5, [])], "the output file of the waiting worker is closed"
    assert attempt.log_of("worker") == [(2.0, {"environment": {}, "cwd": "", "work": {}})]
    assert (attempt.folder / "output" / "a.log").read_text() == "worked\n"


@pytest.mark.parametrize(
    ("error", "why"),
    [(OSError(errno.EMFILE, "too many files"), "too many files"), (OSError("only partly written"), "only partly")],
)
def test_a_waiting_worker_gets_no_work_without_a_record(
    start: Start, monkeypatch: pytest.MonkeyPatch, error: OSError, why: str
) -> None:
    def fail(*_: object) -> None:
        raise error

    attempt = start(worker=True, keep=True)
    attempt.report_exec(0.5)
    attempt.time.at(1.0, lambda: monkeypatch.setattr(shepherds, "write_record", fail))
    attempt.tell(2.0, assign=launch("a", worker=True, work="{}"))
    attempt.exit(3.0, signal.SIGKILL)
    found = attempt.run()
    assert found["why"].startswith(f"not started: {why}")
    expected = report(status=signal.SIGKILL, ended_at=3.0, idle=False, cpu_ms=1_100, never_started=True)
    assert found | {"why": ""} == expected
    assert (attempt.log_of("worker"), attempt.log_of("kernel")[0]) == ([], (2.0, signal.SIGKILL))


@pytest.mark.parametrize("case", ["clean", "not asked for", "orphan", "being ended"])
def test_an_attempt_ends_before_its_worker_only_if_nothing_speaks_against_it(
    start: Start, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    attempt = start(worker=True, keep=True)
    monkeypatch.setattr(host_processes, "children_of", lambda _: [COMMAND, 8] if case == "orphan" else [COMMAND])
    attempt.report_exec(0.5)
    attempt.tell(2.0, assign=launch("a", worker=True, work="{}", reuse=case != "not asked for"))
    if case == "being ended":
        attempt.tell(2.5, kill_at=200.0)
    attempt.write(2.8, b"worked\n")
    attempt.answer(3.0, {"done": 1, "cpu_ms": 7.0, "peak_bytes": 9})
    attempt.exit(100.0 if case == "clean" else 4.0)
    attempt.run()
    when_s, first = attempt.log_of("guardian")[0]
    assert (when_s, first.get("waits"), first["output_tail"]) == (
        *((3.0, True) if case == "clean" else (4.0, None)),
        "worked\n",
    )
    if case == "clean":
        assert (first["status"], first["cpu_ms"], first["peak_bytes"]) == (1 << 8, 7, 9)
        assert attempt.log_of("kernel") == [], "the end of the lease does not concern a waiting worker"


def test_the_first_reason_for_an_end_counts(start: Start) -> None:
    attempt = start(worker=True, work="{}")
    attempt.report_exec(0.5)
    attempt.answer(70.5, {"absent": "no module m"})
    attempt.exit(71.0, signal.SIGKILL)
    found = attempt.run()
    assert (found["why"], found["absent"]) == ("the node's lease ended", False)


def test_a_job_that_has_failed_keeps_its_reason_if_it_then_needs_too_much_memory(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempt = start(worker=True, work="{}", memory=7)
    monkeypatch.setattr(memory_limit, "descendants", lambda _: [])
    monkeypatch.setattr(memory_limit.memory_usage, "exceed", lambda *_: attempt.time.now_s >= 2.0)
    attempt.report_exec(0.5)
    attempt.answer(1.0, {"failed": "ValueError: x"})
    attempt.exit(4.0, signal.SIGKILL)
    found = attempt.run()
    assert (found["failure"], found["code"]) == ("ValueError: x", 1)
    assert attempt.log_of("kernel")[0] == (2.01, signal.SIGKILL)


def test_a_waiting_worker_gets_the_memory_limit_of_its_attempt(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    attempt = start(worker=True, keep=True)
    monkeypatch.setattr(memory_limit, "descendants", lambda _: [])
    monkeypatch.setattr(memory_limit.memory_usage, "exceed", lambda _, limit: attempt.time.now_s >= 3.0 and limit == 7)
    attempt.report_exec(0.5)
    attempt.tell(2.0, assign=launch("a", worker=True, work="{}", memory=7))
    attempt.exit(4.0, signal.SIGKILL)
    assert attempt.run()["failure"] == "needed more than 0 MiB of memory (memory_max)"


@pytest.mark.parametrize("is_reused", [False, True])
@pytest.mark.parametrize(
    "message",
    [
        {"failed": "KeyboardInterrupt"},
        {"raised": "builtins.KeyboardInterrupt", "traceback": "in wait_for_work"},
        {"absent": "no module m"},
        {"result": '{"rows":5}', "dropped": "not JSON"},
    ],
    ids=lambda message: next(iter(message)),
)
def test_an_attempt_reports_nothing_that_its_worker_said_before_it(
    start: Start, monkeypatch: pytest.MonkeyPatch, message: dict[str, str], *, is_reused: bool
) -> None:
    """For example, a waiting worker that gets SIGINT reports a failure. Its next attempt must start in another one."""
    attempt = start(worker=True, keep=True)
    monkeypatch.setattr(host_processes, "children_of", lambda _: [COMMAND])
    attempt.report_exec(0.5)
    if is_reused:
        attempt.tell(1.0, assign=launch("a", worker=True, work="{}", reuse=True))
        attempt.answer(1.5, {"begun": True}, message, {"done": 1, "cpu_ms": 7.0, "peak_bytes": 9})
    attempt.answer(2.0, message)
    attempt.tell(3.0, assign=launch("b", worker=True, work="{}"))
    attempt.exit(5.0)
    assert attempt.run() == report(idle=False, cpu_ms=1_100)


def test_an_attempt_learns_why_its_waiting_worker_could_not_be_executed(start: Start) -> None:
    attempt = start(worker=True, keep=True)
    attempt.report_exec(0.5, "there is no program python", 127)
    attempt.tell(2.0, assign=launch("a", worker=True, work="{}"))
    attempt.exit(5.0, 126 << 8)
    found = attempt.run()
    assert (found["failure"], found["code"]) == ("there is no program python", 127)


def test_an_attempt_learns_why_its_waiting_worker_was_not_started(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    errors = [OSError(errno.EMFILE, "too many open files")]

    def fail_once(*_: object) -> None:
        if errors:
            raise errors.pop()

    attempt = start(worker=True, keep=True)
    monkeypatch.setattr(shepherds, "write_record", fail_once)
    attempt.tell(2.0, assign=launch("a", worker=True, work="{}"))
    attempt.exit(5.0, 126 << 8)
    assert attempt.run()["why"] == "not started: too many open files"
