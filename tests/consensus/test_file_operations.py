"""The files of the journal: syncs, removed files, large files, and a process without free descriptors."""

from __future__ import annotations

import errno
import os
import resource
import shutil
import threading
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.consensus import file_operations
from peercron.consensus.file_operations import FolderDisk

#: How many file descriptors a FolderDisk holds in reserve. Written out instead of imported, so that these tests fail if
#: the code changes the number.
SPARES = 8


@pytest.mark.parametrize("durable", [True, False])
def test_writing_to_a_removed_file_is_an_error(tmp_path: Path, *, durable: bool) -> None:
    """The journal must stop when its data directory was deleted. Otherwise the node would acknowledge writes that are
    lost at its next start.
    """
    disk = FolderDisk(tmp_path / "log", durable=durable)
    disk.append("wal", b"one")
    disk.sync("wal")
    shutil.rmtree(tmp_path / "log")
    disk.append("wal", b"two")
    with pytest.raises(FileNotFoundError, match="removed while this node wrote it"):
        disk.sync("wal")
    disk.close()


def test_published_and_removed_files_leave_no_descriptor_open(tmp_path: Path) -> None:
    disk = FolderDisk(tmp_path / "log")
    open_before = None
    for _ in range(3):
        disk.append("snapshot.new", b"x")
        disk.publish("snapshot.new", "snapshot")
        disk.append("snapshot", b"y")
        assert disk.read("snapshot") == b"xy"
        disk.remove("snapshot")
        open_now = len(os.listdir("/proc/self/fd"))
        assert open_before in (None, open_now)
        open_before = open_now
    disk.close()


@pytest.mark.parametrize("is_open", [True, False])
def test_a_large_file_is_freed_in_steps(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_open: bool) -> None:
    """If a large file were freed at once, the next sync of the journal would have to wait for that. Between two steps,
    there must be time for such a sync.
    """
    monkeypatch.setattr("peercron.consensus.file_operations.FREED_AT_ONCE", 10)
    monkeypatch.setattr("peercron.consensus.file_operations.FREE_PAUSE_S", 0.01)
    sizes: list[int] = []
    times_s: list[float] = []

    def truncate(_: int, size: int) -> None:
        sizes.append(size)
        times_s.append(SystemClock().monotonic())

    monkeypatch.setattr("os.ftruncate", truncate)
    FolderDisk(tmp_path / "log").append("large", b"x" * 35)
    disk = FolderDisk(tmp_path / "log")
    if is_open:
        disk.append("large", b"")
    open_before = len(os.listdir("/proc/self/fd"))
    disk.remove("large")
    assert disk.names() == []
    for thread in [each for each in threading.enumerate() if each.name == "free"]:
        thread.join()
    assert sizes == [25, 15, 5, 0]
    assert len(os.listdir("/proc/self/fd")) == open_before - is_open
    assert min(later_s - earlier_s for earlier_s, later_s in pairwise(times_s)) > 0.009


def test_a_file_can_be_renamed_by_a_process_that_has_not_written_it(tmp_path: Path) -> None:
    """When a node starts, its journal may rename a file that the previous process has written."""
    for _ in range(2):
        first, disk = FolderDisk(tmp_path / "log"), FolderDisk(tmp_path / "log")
        first.append("new", b"x")
        disk.publish("new", "final")
        assert (disk.names(), disk.read("final")) == (["final"], b"x")
        for each in (first, disk):
            each.close()


def test_a_second_close_does_not_touch_the_descriptors_of_others(tmp_path: Path) -> None:
    disk = FolderDisk(tmp_path / "log")
    disk.append("file", b"x")
    disk.close()
    others = [os.open(os.devnull, os.O_RDONLY) for _ in range(SPARES + 1)]
    disk.close()
    for fd in others:
        os.close(fd)


def test_a_small_file_is_freed_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = FolderDisk(tmp_path / "log")
    disk.append("small", b"x")
    monkeypatch.setattr("threading.Thread", None)
    disk.remove("small")
    assert disk.names() == []


def test_the_log_can_open_files_when_the_process_has_no_descriptor_left(tmp_path: Path) -> None:
    disk = FolderDisk(tmp_path / "log")
    disk.append("old", b"old")
    disk.sync("old")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = [os.open(os.devnull, os.O_RDONLY)]
    resource.setrlimit(resource.RLIMIT_NOFILE, (taken[0] + 20, hard))
    try:
        with suppress(OSError):
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))
        disk.append("new.new", b"new")
        disk.sync("new.new")
        disk.publish("new.new", "new")
        assert disk.read("new") == b"new"
        disk.remove("old")
        assert disk.names() == ["new"]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        for fd in taken:
            os.close(fd)
        disk.close()


def test_files_can_be_read_again_and_again_while_connections_take_all_descriptors(tmp_path: Path) -> None:
    """A leader reads its snapshot in many parts for a follower. A lack of descriptors must not stop the leader."""
    disk = FolderDisk(tmp_path / "log")
    disk.append("snapshot", b"x")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = [os.open(os.devnull, os.O_RDONLY)]
    resource.setrlimit(resource.RLIMIT_NOFILE, (taken[0] + 20, hard))
    try:
        for _ in range(2 * SPARES):
            with suppress(OSError):
                while True:
                    taken.append(os.open(os.devnull, os.O_RDONLY))
            assert (disk.names(), disk.read("snapshot")) == (["snapshot"], b"x")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        for fd in taken:
            os.close(fd)
        disk.close()


@pytest.mark.parametrize(
    ("durable", "waited"),
    [(True, ["fdatasync", "fsync", "fsync", "fdatasync"]), (False, ["fdatasync", "fsync", "fsync"])],
    ids=["disk", "memory"],
)
def test_only_a_durable_log_waits_for_appends_to_a_published_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, durable: bool, waited: list[str]
) -> None:
    disk = FolderDisk(tmp_path / "log", durable=durable)
    seen: list[str] = []
    for name in ("fdatasync", "fsync"):
        monkeypatch.setattr(os, name, lambda _, name=name: seen.append(name))
    disk.append("final.new", b"12345")
    disk.sync("final.new")
    disk.truncate("final.new", 3)
    disk.publish("final.new", "final")
    disk.append("final", b"4")
    disk.sync("final")
    assert (seen, disk.read("final"), disk.size("final")) == (waited, b"1234", 4)
    disk.close()


@pytest.mark.parametrize(("number", "attempts"), [(errno.EMFILE, SPARES + 1), (errno.EACCES, 1)])
def test_only_a_lack_of_descriptors_uses_the_spare_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, attempts: int
) -> None:
    disk = FolderDisk(tmp_path / "log")
    seen: list[Path] = []

    def fail(path: Path, _: str) -> None:
        seen.append(path)
        raise OSError(number, "failed")

    for _ in range(2):
        seen.clear()
        with monkeypatch.context() as patched:
            patched.setattr(file_operations, "open", fail, raising=False)
            with pytest.raises(OSError, match="failed"):
                disk.read("wal")
        assert seen == [tmp_path / "log" / "wal"] * attempts
        disk.append("new", b"x")
        disk.publish("new", "final")  # this also opens new spare descriptors for those that `read` has closed
    disk.close()


def test_only_the_owner_can_read_the_log(tmp_path: Path) -> None:
    folder = tmp_path / "not" / "there" / "yet"
    disk = FolderDisk(folder)
    disk.append("wal", b"x")
    assert [oct(path.stat().st_mode & 0o777) for path in (folder, folder / "wal")] == ["0o700", "0o600"]
    disk.close()


def test_only_files_are_listed_and_parts_of_them_can_be_read(tmp_path: Path) -> None:
    disk = FolderDisk(tmp_path / "log")
    (tmp_path / "log" / "folder").mkdir()
    for name in "ba":
        disk.append(name, b"12345")
    assert disk.names() == ["a", "b"]
    assert [disk.read("a"), disk.read("a", 2), disk.read("a", 1, 2), disk.read("a", 5)] == [
        b"12345",
        b"345",
        b"23",
        b"",
    ]
    disk.close()


def test_a_closed_folder_leaves_no_descriptor_open(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr("peercron.consensus.file_operations.FREED_AT_ONCE", 4)
    monkeypatch.setattr(threading.Thread, "start", refuse)
    before = os.listdir("/proc/self/fd")
    disk = FolderDisk(tmp_path / "log")
    for name, data in (("new", b"1234"), ("final", b"123456789"), ("large", b"123456789"), ("small", b"1234")):
        disk.append(name, data)
    disk.publish("new", "final")
    disk.remove("large")
    disk.remove("small")
    assert (disk.names(), disk.read("final")) == (["final"], b"1234")
    disk.close()
    assert os.listdir("/proc/self/fd") == before
