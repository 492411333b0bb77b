"""The process table, and signals that reach only the intended process."""

from __future__ import annotations

import errno
import gc
import io
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from peercron.execution import host_processes
from peercron.execution.constants import SWEEP_ROUNDS_MAX
from peercron.execution.host_processes import (
    Process,
    descendants,
    descendants_in,
    find_process,
    process_table,
    send_signal,
)
from peercron.system import linux
from tests.polling import until


@pytest.fixture
def sleeper() -> Iterator[subprocess.Popen[bytes]]:
    made = subprocess.Popen(["sleep", "60"])
    yield made
    made.kill()
    made.wait()


def start(shell: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen(["sh", "-c", shell])


STAT = b"7 (a) b (c\n) S 3 7 7 0 -1 4194304 104 0 0 0 0 0 0 0 20 0 1 0 4711 2838528 200 184467"


@pytest.mark.parametrize(
    ("line", "process"),
    [
        (STAT, Process(7, parent=3, start=4711, alive=True)),
        (STAT.replace(b" S ", b" Z "), Process(7, parent=3, start=4711, alive=False)),
        (STAT.replace(b" S ", b" Z ").replace(b" 20 0 1 ", b" 20 0 2 "), Process(7, 3, 4711, alive=True)),
        (STAT.partition(b" 2838528")[0], Process(7, parent=3, start=4711, alive=True)),
        (STAT.partition(b" 4711")[0], None),
        (b"", None),
    ],
    ids=["any name", "zombie", "only the first thread has ended", "all that is needed", "incomplete", "empty"],
)
def test_a_stat_line_is_parsed(line: bytes, process: Process | None) -> None:
    assert host_processes._parse_stat(7, line) == process


def count_open_files() -> int:
    gc.collect()  # closes those that earlier tests have left
    return len(os.listdir("/proc/self/fd"))


@pytest.mark.processes
def test_a_process_is_found_with_its_parent_and_start(sleeper: subprocess.Popen[bytes]) -> None:
    open_files = count_open_files()
    found = find_process(sleeper.pid)
    assert found is not None
    assert found.parent == os.getpid()
    assert found.alive
    assert process_table()[sleeper.pid] == found
    sleeper.kill()
    os.waitid(os.P_PID, sleeper.pid, os.WEXITED | os.WNOWAIT)
    assert find_process(sleeper.pid) == found._replace(alive=False)
    sleeper.wait()
    assert find_process(sleeper.pid) is None
    assert count_open_files() <= open_files


@pytest.mark.processes
@pytest.mark.parametrize("listed", [True, False], ids=["by children files", "by the whole table"])
async def test_all_descendants_are_found(monkeypatch: pytest.MonkeyPatch, listed: bool) -> None:
    assert host_processes._HAS_CHILDREN_FILES, "/proc lists no children here, so the faster search is untested"
    monkeypatch.setattr(host_processes, "_HAS_CHILDREN_FILES", listed)
    if not listed:
        monkeypatch.setattr(host_processes, "_children", lambda _: [])
    threads = (
        "import subprocess, threading; t = threading.Thread(target=lambda: subprocess.run(['sleep', '60'])); t.start()"
    )
    shell = f'sleep 60 & sh -c "sleep 60 & wait" & {sys.executable} -c "{threads}" & wait'
    root = start(shell)
    try:
        found = await until(lambda: len(members := descendants(root.pid)) == 5 and members)
        assert sorted(found) == sorted(descendants_in(process_table(), root.pid))
    finally:
        host_processes.send_signal_to_all(descendants(root.pid), signal.SIGKILL)
        root.kill()
        root.wait()


def test_a_dead_process_is_no_descendant_but_its_living_children_are() -> None:
    rows = {pid: Process(pid, parent=pid - 1, start=1, alive=pid != 3) for pid in (2, 3, 4)}
    assert descendants_in(rows, 1) == [rows[2], rows[4]]


def test_processes_that_exit_while_the_table_is_read_are_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "listdir", lambda _: [str(os.getpid()), str(2**22 + 1), "self"])
    assert list(process_table()) == [os.getpid()]


@pytest.mark.parametrize(("text", "count"), [(b"0.1 0.2 0.3 2/345 678\n", 345), (b"0.1 0.2 0.3", None), (None, None)])
def test_the_kernel_tells_the_number_of_processes_and_threads(
    monkeypatch: pytest.MonkeyPatch, text: bytes | None, count: int | None
) -> None:
    def open_file(path: str, _mode: str) -> io.BytesIO:
        assert path == "/proc/loadavg"
        if text is None:
            raise FileNotFoundError
        return io.BytesIO(text)

    monkeypatch.setattr(host_processes, "open", open_file, raising=False)
    assert host_processes.task_count() == count


def test_a_cycle_in_the_process_table_causes_no_endless_loop() -> None:
    rows = {n: Process(n, parent=n % 3 + 1, start=1, alive=True) for n in (1, 2, 3)}
    assert {process.pid for process in descendants_in(rows, 1)} == {1, 2, 3}


@pytest.mark.processes
def test_a_signal_does_not_reach_a_process_that_reuses_the_pid(sleeper: subprocess.Popen[bytes]) -> None:
    found = find_process(sleeper.pid)
    assert found is not None
    assert not send_signal(found._replace(start=found.start - 1), signal.SIGKILL), (
        "the pid belongs to another process now"
    )
    assert not send_signal(Process(2**22 + 1, 1, 1, True), signal.SIGKILL)
    assert sleeper.poll() is None
    assert send_signal(found, signal.SIGKILL)
    assert sleeper.wait() == -signal.SIGKILL
    assert not send_signal(found, signal.SIGKILL)


@pytest.mark.processes
def test_a_python_without_pidfd_functions_still_signals_through_a_pidfd(
    sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = find_process(sleeper.pid)
    assert found is not None
    with monkeypatch.context() as patch:
        patch.delattr(os, "pidfd_open", raising=False)
        patch.delattr(signal, "pidfd_send_signal", raising=False)
        patch.delattr(os, "kill")
        assert not send_signal(found._replace(start=found.start - 1), signal.SIGKILL)
        assert send_signal(found, signal.SIGTERM)
        assert sleeper.wait() == -signal.SIGTERM
        assert not send_signal(found, signal.SIGTERM)


@pytest.mark.processes
def test_without_pidfds_a_signal_does_not_reach_a_process_that_reuses_the_pid(
    sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: int) -> int:
        raise OSError(errno.ENOSYS, "Function not implemented")

    monkeypatch.setattr(linux, "pidfd_open", refuse)
    found = find_process(sleeper.pid)
    assert found is not None
    assert not send_signal(found._replace(start=found.start - 1), signal.SIGKILL)
    assert send_signal(found, signal.SIGKILL)
    assert sleeper.wait() == -signal.SIGKILL


@pytest.mark.processes
def test_a_process_that_may_not_be_signalled_or_has_exited_gets_no_signal(
    sleeper: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")

    found, open_files = find_process(sleeper.pid), count_open_files()
    assert found is not None
    monkeypatch.setattr(linux, "pidfd_send_signal", refuse)
    assert not send_signal(found, signal.SIGKILL)
    assert count_open_files() <= open_files
    monkeypatch.undo()
    monkeypatch.setattr(host_processes, "find_process", lambda _: None)
    assert not send_signal(found, signal.SIGKILL), "it has exited since its pidfd was opened"
    assert sleeper.poll() is None


@pytest.mark.processes
def test_a_selector_wakes_when_a_child_exits() -> None:
    handler = signal.getsignal(signal.SIGCHLD)
    exits = host_processes.child_exit_pipe()
    try:
        assert select.select([exits], [], [], 0)[0] == []
        subprocess.run(["true"], check=True)
        assert select.select([exits], [], [], 5)[0] == [exits]
        assert os.read(exits, 9) == bytes([signal.SIGCHLD])
        with pytest.raises(BlockingIOError):
            os.read(exits, 9)
    finally:
        os.close(signal.set_wakeup_fd(-1))
        signal.signal(signal.SIGCHLD, handler)
        os.close(exits)


@pytest.mark.parametrize(
    ("signum", "reached", "sent"),
    [
        (signal.SIGTERM, True, [signal.SIGTERM, signal.SIGCONT]),
        (signal.SIGTERM, False, [signal.SIGTERM]),
        (signal.SIGKILL, True, [signal.SIGKILL]),
    ],
)
def test_a_stopped_process_is_continued_so_that_it_can_handle_a_signal(
    monkeypatch: pytest.MonkeyPatch, signum: int, sent: list[int], *, reached: bool
) -> None:
    signals: list[int] = []
    monkeypatch.setattr(host_processes, "send_signal", lambda _, number: signals.append(number) or reached)
    host_processes.send_signal_to_all([Process(7, 1, 1, alive=True)], signum)
    assert signals == sent


def test_processes_that_were_forked_meanwhile_are_killed_too(monkeypatch: pytest.MonkeyPatch) -> None:
    rounds = [[7], [7, 8], [7, 8], [9]]
    killed: list[list[int]] = []
    monkeypatch.setattr(
        host_processes, "descendants", lambda _: [Process(pid, 1, 1, alive=True) for pid in rounds.pop(0)]
    )
    monkeypatch.setattr(
        host_processes, "send_signal_to_all", lambda found, _: killed.append([process.pid for process in found])
    )
    host_processes.kill_descendants(1)
    assert killed == [[7], [8]]
    rounds = [[pid] for pid in range(99)]
    host_processes.kill_descendants(1)
    assert len(killed) == 2 + SWEEP_ROUNDS_MAX


def test_a_process_that_exits_during_the_search_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    # Pid 3 exits, and pid 4 is a zombie. Pid 2 is reused during the search, so it seems to be a child of its own child.
    children = {1: [2, 3, 4], 2: [5], 5: [2]}
    found = {pid: Process(pid, 1, 9, alive=pid != 4) for pid in (2, 4, 5)}
    monkeypatch.setattr(host_processes, "_HAS_CHILDREN_FILES", True)
    monkeypatch.setattr(host_processes, "_children", lambda pid: children.get(pid, []))
    monkeypatch.setattr(host_processes, "find_process", found.get)
    assert descendants(1) == [found[2], found[5]]


def test_a_process_has_a_name_until_it_exits() -> None:
    names = [host_processes.name_of(Process(pid, 1, 1, alive=True)) for pid in (os.getpid(), 2**22 + 1)]
    assert names == [Path("/proc/self/comm").read_text().rstrip("\n"), "?"]


def test_the_name_of_a_process_may_be_invalid_text() -> None:
    name = Path("/proc/self/comm").read_bytes()
    Path("/proc/self/comm").write_bytes(b"f\xfcr")
    try:
        assert host_processes.name_of(Process(os.getpid(), 1, 1, alive=True)) == "f\ufffdr"
    finally:
        Path("/proc/self/comm").write_bytes(name.rstrip(b"\n"))
