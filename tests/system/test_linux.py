"""The arguments and results of Linux system calls."""

from __future__ import annotations

import ctypes
import errno
import mmap
import os
import signal
import subprocess
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from peercron.system import linux


class FakeLibc:
    """Records the calls, and returns `result` for each."""

    def __init__(self) -> None:
        self.result = 0
        self.calls: list[tuple[object, ...]] = []

    def prctl(self, *arguments: object) -> int:
        self.calls.append(tuple(each.value if isinstance(each, ctypes.c_char_p) else each for each in arguments))
        return self.result

    unshare = mlockall = mlock = prctl


@pytest.fixture
def libc(monkeypatch: pytest.MonkeyPatch) -> FakeLibc:
    made = FakeLibc()
    monkeypatch.setattr(linux, "_libc", made)
    return made


def test_a_process_gets_its_name_and_its_relation_to_parents_and_orphans(libc: FakeLibc) -> None:
    linux.set_name("peercron-x")
    linux.die_with_parent()
    linux.become_subreaper()
    assert libc.calls == [(15, b"peercron-x", 0, 0, 0), (1, signal.SIGKILL, 0, 0, 0), (36, 1, 0, 0, 0)]
    libc.result = -1
    with pytest.raises(OSError, match="cannot become a child subreaper"):
        linux.become_subreaper()


def test_used_memory_and_all_code_are_locked_but_not_reserved_memory(libc: FakeLibc) -> None:
    with mmap.mmap(-1, 1 << 20, mmap.MAP_PRIVATE) as reserved:
        unused = ctypes.addressof(ctypes.c_char.from_buffer(reserved))
        linux.lock_memory()
    assert libc.calls[0] == (1 | 4,), "MCL_CURRENT | MCL_ONFAULT"
    loaded = [range(start.value, start.value + length.value) for start, length in libc.calls[1:]]
    for code in (ctypes.pythonapi.Py_Initialize, ctypes.CDLL(None).kill):
        assert any(ctypes.cast(code, ctypes.c_void_p).value in each for each in loaded)
    assert not any(unused in each for each in loaded)


def test_no_memory_is_locked_without_the_privilege(libc: FakeLibc) -> None:
    libc.result = -1
    linux.lock_memory()
    assert len(libc.calls) == 1


def test_files_are_unshared_if_the_kernel_allows_it(libc: FakeLibc) -> None:
    assert linux.unshare_files()
    assert libc.calls == [(0x400,)]
    libc.result = -1
    assert not linux.unshare_files()


def test_the_old_oom_score_is_returned_if_it_was_replaced(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    score, open_file, before = tmp_path / "score", os.open, os.listdir("/proc/self/fd")
    monkeypatch.setattr(os, "open", lambda _, flags: open_file(score, flags))
    assert linux.set_oom_score("-900") is None, "the file does not exist"
    score.write_text("12\n")
    assert linux.set_oom_score("-900") == "12"
    assert score.read_text() == "-900"

    def refuse(*_: object) -> int:
        raise PermissionError

    monkeypatch.setattr(os, "pwrite", refuse)
    assert linux.set_oom_score("-950") is None
    assert os.listdir("/proc/self/fd") == before


@pytest.fixture(params=["this build", "old Python", "old Python and old libc"])
def _each_build(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the functions that builds for old systems lack."""
    if "old Python" in request.param:
        for module, name in ((os, "memfd_create"), (os, "pidfd_open"), (signal, "pidfd_send_signal")):
            monkeypatch.delattr(module, name, raising=False)
    if "old libc" in request.param:
        monkeypatch.setattr(linux, "_libc", SimpleNamespace(syscall=linux._libc.syscall))


@pytest.mark.processes
@pytest.mark.usefixtures("_each_build")
def test_a_pidfd_reaches_its_process_and_no_later_one() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        descriptor = linux.pidfd_open(child.pid)
        assert not os.get_inheritable(descriptor)
        linux.pidfd_send_signal(descriptor, signal.SIGUSR1)
        assert child.wait(20) == -signal.SIGUSR1
    with pytest.raises(ProcessLookupError):
        linux.pidfd_send_signal(descriptor, signal.SIGUSR1)
    os.close(descriptor)
    with pytest.raises(ProcessLookupError):
        linux.pidfd_open(2**22 + 1)


@pytest.mark.parametrize("machine", ["alpha", "mips64"])
def test_no_system_call_is_made_by_a_number_that_may_mean_another(
    machine: str, libc: FakeLibc, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(linux, "os", SimpleNamespace(uname=lambda: SimpleNamespace(machine=machine), strerror=str))
    for call in (lambda: linux.pidfd_open(os.getpid()), lambda: linux.file_in_memory(b"push")):
        with pytest.raises(OSError, match=rf"Errno {errno.ENOSYS}\b"):
            call()
    assert libc.calls == []


@pytest.mark.usefixtures("_each_build")
def test_a_file_in_memory_is_read_from_its_beginning() -> None:
    descriptor = linux.file_in_memory(b"push")
    assert not os.get_inheritable(descriptor)
    assert os.read(descriptor, 9) == b"push"
    assert Path(f"/proc/self/fd/{descriptor}").read_bytes() == b"push"
    os.close(descriptor)


def test_all_files_but_the_given_ones_are_closed() -> None:
    def close() -> None:
        assert linux.unshare_files(), "this thread must not close the files of the tests"
        linux.close_all_but(*kept)
        left.update(number for number in range(1_024) if os.path.lexists(f"/proc/thread-self/fd/{number}"))

    kept, left = os.pipe(), set[int]()
    thread = threading.Thread(target=close)
    thread.start()
    thread.join()
    assert left == set(kept)
    for descriptor in kept:
        os.close(descriptor)
