"""A starting node kills processes of earlier attempts, except those that a job keeps in the background."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import threading
from pathlib import Path

import pytest

from peercron.errors import DataDirError
from peercron.execution import attempt_records, constants, leftover_processes
from peercron.execution.attempt_records import AttemptRecord
from peercron.execution.host_processes import Process, find_process
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

#: The value of PEERCRON_MARK in the environment of an attempt's processes. It is random, because other tests may search
#: for marked processes at the same time.
MARK = os.urandom(16).hex()


@pytest.fixture
def attempts(tmp_path: Path) -> Path:
    folder = tmp_path / "data" / "attempts"
    folder.mkdir(parents=True)
    return folder


class LeftoverProcess:
    """A process that belongs to no supervisor."""

    def __init__(self, mark: str = "", program: str = "sleep 60") -> None:
        env = {"PATH": os.environ["PATH"]} | ({attempt_records.MARK_VARIABLE: mark} if mark else {})
        self.popen = subprocess.Popen(["sh", "-c", f"exec {program}"], env=env, start_new_session=True)
        name = Path(f"/proc/{self.popen.pid}/comm")
        # Wait until the shell has become `program`. During this exec, /proc can show an empty environment, in which a
        # node would not find the mark.
        while name.read_text().strip() != program.split()[0]:
            threading.Event().wait(0.001)
        found = find_process(self.popen.pid)
        assert found is not None
        self.process: Process = found

    def end(self) -> None:
        self.popen.kill()
        self.popen.wait()


def write_record(attempts: Path, mark: str, command: tuple[int, int], boot: str | None = None) -> Path:
    path = attempts / f"{mark}.json"
    boot = boot or attempt_records.boot_id()
    found = AttemptRecord(mark=mark, boot=boot, shepherd=(0, 0), command=command, grace_s=0.0)
    attempt_records.write_record(str(path), found)
    assert attempt_records.read_record(path) == found
    return path


def was_killed(leftover: LeftoverProcess) -> bool:
    """Return whether the process was killed. End the process now if it is still alive."""
    alive = leftover.popen.poll() is None
    leftover.end()
    return not alive


async def boot(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    await harness.supervisor.start()
    await harness.supervisor.close(0)


@pytest.mark.processes
async def test_a_recorded_command_is_killed_with_its_descendants(tmp_path: Path, attempts: Path) -> None:
    leftover = LeftoverProcess(
        program="sh -c 'sleep 60 & echo $! > child; wait'".replace("child", str(tmp_path / "child"))
    )
    child = find_process(int(await until(lambda: (tmp_path / "child").exists() and (tmp_path / "child").read_text())))
    path = write_record(attempts, MARK, (leftover.process.pid, leftover.process.start))
    await boot(tmp_path)
    assert is_dead(child)
    assert was_killed(leftover)
    assert not path.exists()


@pytest.mark.processes
async def test_a_marked_process_is_killed_although_it_has_another_parent(tmp_path: Path, attempts: Path) -> None:
    leftover = LeftoverProcess(mark=MARK)
    write_record(attempts, MARK, (0, 0))
    await boot(tmp_path)
    assert was_killed(leftover)


@pytest.mark.processes
async def test_a_recycled_pid_is_never_killed(tmp_path: Path, attempts: Path) -> None:
    """The process has the pid in the record, but another start time. So it is not the process of the attempt."""
    leftover = LeftoverProcess()
    path = write_record(attempts, MARK, (leftover.process.pid, leftover.process.start - 1))
    await boot(tmp_path)
    assert not was_killed(leftover)
    assert not path.exists()


@pytest.mark.processes
async def test_a_record_of_an_earlier_boot_of_the_host_is_ignored(tmp_path: Path, attempts: Path) -> None:
    leftover = LeftoverProcess(mark=MARK)
    write_record(attempts, MARK, (leftover.process.pid, leftover.process.start), boot="another")
    await boot(tmp_path)
    assert not was_killed(leftover)


@pytest.mark.processes
async def test_processes_with_another_mark_are_not_killed(tmp_path: Path, attempts: Path) -> None:
    leftovers = [LeftoverProcess(mark="another"), LeftoverProcess(mark=MARK + "x"), LeftoverProcess()]
    write_record(attempts, MARK, (0, 0))
    await boot(tmp_path)
    assert [was_killed(leftover) for leftover in leftovers] == [False, False, False]


@pytest.mark.processes
@pytest.mark.parametrize("text", ["", "{", "{}", "[]", '{"mark":1}', '{"mark":"m","boot":"b","shepherd":[1]}'])
async def test_an_incomplete_record_is_removed(tmp_path: Path, attempts: Path, text: str) -> None:
    (attempts / "torn.json").write_text(text)
    await boot(tmp_path)
    assert os.listdir(attempts) == []


@pytest.mark.processes
@pytest.mark.parametrize("shepherd_hangs", [False, True])
async def test_a_hanging_guardian_is_found_by_the_lock_file_and_killed(
    node: Harness, monkeypatch: pytest.MonkeyPatch, *, shepherd_hangs: bool
) -> None:
    """The node is dead, and its guardian hangs with a running attempt. The next start of the node kills the
    guardian and the attempt.

    The attempt's shepherd holds the lock too, but the lock file names only the guardian. If the shepherd also hangs,
    the node finds it by the record of the attempt.
    """
    node.launch("trap '' TERM; echo $$ > me; while :; do sleep 0.05; done", kill_grace_ms=100)
    me = await node.process("me")
    hung = find_process(node.supervisor.guardian_pid or 0)
    assert hung is not None
    node.supervisor._commands.guardian._restart_s = 60.0  # so that no new guardian starts and takes the lock
    os.kill(hung.pid, signal.SIGSTOP)
    # The first wait for the lock always fails, because the guardian hangs. So this test makes that wait short.
    take_lock, first_wait_s = leftover_processes.take_lock, [0.1]
    monkeypatch.setattr(
        leftover_processes, "take_lock", lambda lock, _: take_lock(lock, first_wait_s.pop() if first_wait_s else 10.0)
    )
    if shepherd_hangs:
        os.kill(me.parent, signal.SIGSTOP)
    os.close(await asyncio.to_thread(leftover_processes.claim_guardian_lock, node.data_dir))
    assert is_dead(hung)
    assert is_dead(me)


@pytest.mark.processes
async def test_a_process_that_reuses_the_pid_in_the_lock_file_is_not_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another process holds the lock. The pid in the lock file was reused by an unrelated process."""
    monkeypatch.setattr(leftover_processes, "LEFTOVER_KILL_S", 0.1)
    (tmp_path / "attempts").mkdir()
    leftover = LeftoverProcess()
    holder = os.open(tmp_path / leftover_processes.LOCK_NAME, os.O_RDWR | os.O_CREAT)
    assert leftover_processes.take_lock(holder, 0)
    os.pwrite(holder, f"{leftover.process.pid} {leftover.process.start + 1} {attempt_records.boot_id()}\n".encode(), 0)
    with pytest.raises(DataDirError, match="cannot be killed"):
        await asyncio.to_thread(leftover_processes.claim_guardian_lock, tmp_path)
    os.close(holder)
    assert not was_killed(leftover)


@pytest.mark.processes
async def test_only_one_node_can_use_a_data_directory(node: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    key = node.launch("echo $$ > me; sleep 60")
    me = await node.process("me")
    second = node.new_supervisor()
    with pytest.raises(DataDirError, match=f"another node, process {os.getpid()}, uses this directory"):
        await second.start()
    assert not is_dead(me)
    assert list(node.supervisor.running) == [key]


@pytest.mark.processes
async def test_a_data_directory_can_be_used_again_after_its_node_has_stopped(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for _ in range(2):
        await boot(tmp_path)
    assert not caplog.records, "a guardian that exits on request is not replaced"


async def test_an_unusable_data_directory_is_named_in_the_error(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("a file")
    with pytest.raises(DataDirError, match=f"{tmp_path}/data: Not a directory"):
        await Harness(tmp_path).supervisor.start()


def test_an_attempt_that_ends_while_the_records_are_read_does_not_prevent_the_start(attempts: Path) -> None:
    """While a node starts, shepherds of an earlier guardian may still end, and remove their records."""
    (attempts / "m.json").symlink_to(attempts / "removed")
    assert leftover_processes._grace_s(attempts.parent) == 0.0


def test_the_longest_grace_period_of_the_earlier_attempts_counts(attempts: Path) -> None:
    for name, grace_s in (("a", 0.5), ("b", 2.0), ("c", 1.0)):
        attempt_records.write_record(str(attempts / f"{name}.json"), AttemptRecord(name, "b", (0, 0), (0, 0), grace_s))
    assert leftover_processes._grace_s(attempts.parent) == 2.0


def test_the_grace_period_of_an_earlier_boot_is_limited(attempts: Path) -> None:
    path = attempts / "m.json"
    attempt_records.write_record(str(path), AttemptRecord("m", "b", (0, 0), (0, 0), grace_s=10_000.0))
    assert leftover_processes._grace_s(attempts.parent) == constants.LEFTOVER_GRACE_S_MAX


# The tests below start no processes.


@pytest.mark.parametrize(
    ("text", "killed"),
    [("7 70 now", True), ("7 71 now", False), ("7 70 before", False), ("7 70", False), ("7 x now", False), ("", False)],
)
def test_the_lock_file_must_name_a_process_of_this_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, *, killed: bool
) -> None:
    holder = Process(7, 1, 70, alive=True)
    signals: list[object] = []
    monkeypatch.setattr(leftover_processes, "boot_id", lambda: "now")
    monkeypatch.setattr(leftover_processes, "find_by_identity", {(7, 70): holder}.get)
    monkeypatch.setattr(leftover_processes, "send_signal_to_all", lambda *given: signals.append(given))
    (tmp_path / leftover_processes.LOCK_NAME).write_text(text)
    leftover_processes._kill_lock_holder(tmp_path)
    assert signals == ([([holder], signal.SIGKILL)] if killed else [])


def test_an_earlier_guardian_has_time_to_end_its_attempts_and_is_then_killed(
    attempts: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def take(lock: int, timeout_s: float) -> bool:
        steps.append(timeout_s)
        return len(steps) > 1

    steps: list[object] = []
    guardian = Process(7, 1, 70, alive=True)
    record = AttemptRecord("m", "before", (0, 0), (0, 0), grace_s=2.0)
    attempt_records.write_record(str(attempts / "m.json"), record)
    (attempts.parent / "guardian.lock").write_text("7 70 now")
    monkeypatch.setattr(leftover_processes, "boot_id", lambda: "now")
    monkeypatch.setattr(leftover_processes, "find_by_identity", {(7, 70): guardian}.get)
    monkeypatch.setattr(leftover_processes, "send_signal_to_all", lambda *given: steps.append(given))
    monkeypatch.setattr(leftover_processes, "take_lock", take)
    os.close(leftover_processes.claim_guardian_lock(attempts.parent))
    assert steps == [7.0, ([guardian], signal.SIGKILL), 5.0]
    assert os.listdir(attempts) == []


def test_the_processes_of_a_record_are_found_by_identity_mark_and_descent(monkeypatch: pytest.MonkeyPatch) -> None:
    parents = {5: 1, 6: 5, 7: 1, 8: 7, 9: 8, 10: 1, 11: 10, 12: 1, 13: 12}
    processes = {pid: Process(pid, parent, 10 * pid, alive=pid != 9) for pid, parent in parents.items()}
    marks = {10: [b"A=1", b"PEERCRON_MARK=m"], 12: [b"PEERCRON_MARK=old"]}
    monkeypatch.setattr(leftover_processes, "boot_id", lambda: "now")
    monkeypatch.setattr(leftover_processes, "process_table", lambda: processes)
    monkeypatch.setattr(leftover_processes, "find_by_identity", lambda identity: processes.get(identity[0]))
    monkeypatch.setattr(leftover_processes, "_environment", lambda pid: marks.get(pid, []))
    records = [
        AttemptRecord("m", "now", shepherd=(5, 50), command=(7, 70), grace_s=1.0),
        AttemptRecord("gone", "now", shepherd=(0, 0), command=(0, 0), grace_s=1.0),
        AttemptRecord("old", "before", shepherd=(12, 120), command=(13, 130), grace_s=1.0),
        None,
    ]
    found = leftover_processes._recorded_processes(records)
    assert sorted(process.pid for process in found) == [5, 6, 7, 8, 10, 11]
    assert not leftover_processes._recorded_processes(records[2:])


def test_a_process_that_cannot_be_killed_is_named_after_a_while(
    attempts: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s, kills_s = [100.0], []

    def sleep(seconds: float) -> None:
        now_s[0] += seconds

    path = write_record(attempts, MARK, (0, 0))
    monkeypatch.setattr(leftover_processes, "now", lambda: now_s[0])
    monkeypatch.setattr(leftover_processes, "_sleep", sleep)
    monkeypatch.setattr(leftover_processes, "_recorded_processes", lambda _: [Process(7, 1, 70, alive=True)])
    monkeypatch.setattr(leftover_processes, "send_signal_to_all", lambda *_: kills_s.append(round(now_s[0] - 100, 2)))
    with pytest.raises(DataDirError, match=r"processes of an earlier start cannot be killed: 7$"):
        leftover_processes.kill_recorded(attempts)
    assert kills_s[:4] == [0.0, 0.02, 0.06, 0.14]
    assert constants.LEFTOVER_KILL_S < kills_s[-1] <= constants.LEFTOVER_KILL_S + constants.SWEEP_S_MAX
    assert path.exists()


def test_a_shepherd_may_remove_the_record_while_its_processes_are_killed(
    attempts: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, left = write_record(attempts, MARK, (0, 0)), [[], [Process(7, 1, 70, alive=True)]]
    monkeypatch.setattr(leftover_processes, "_recorded_processes", lambda _: left.pop())
    monkeypatch.setattr(leftover_processes, "send_signal_to_all", lambda *_: path.unlink())
    leftover_processes.kill_recorded(attempts)
    assert left == []


def test_a_lock_is_tried_again_at_intervals_until_the_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s, pauses_s = [100.0], []

    def now() -> float:
        now_s[0] += 0.001  # the check itself takes time, too
        return now_s[0]

    def sleep(seconds: float) -> None:
        pauses_s.append(seconds)
        now_s[0] += seconds

    monkeypatch.setattr(leftover_processes, "now", now)
    monkeypatch.setattr(leftover_processes, "_sleep", sleep)
    with open(tmp_path / "lock", "w") as holder, open(tmp_path / "lock") as other:
        assert leftover_processes.take_lock(holder.fileno(), 0.0)
        assert not leftover_processes.take_lock(other.fileno(), 0.2)
    assert pauses_s == [0.02] * 10


def test_a_start_that_fails_leaves_the_lock_free(attempts: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: Path) -> None:
        raise DataDirError("a process cannot be killed")

    with monkeypatch.context() as patched:
        patched.setattr(leftover_processes, "kill_recorded", fail)
        with pytest.raises(DataDirError):
            leftover_processes.claim_guardian_lock(attempts.parent)
    monkeypatch.setattr(leftover_processes, "LEFTOVER_KILL_S", 0.0)
    os.close(leftover_processes.claim_guardian_lock(attempts.parent))
