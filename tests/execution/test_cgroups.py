"""A node creates cgroups only where nobody else manages them.

shepherd/test_memory_limit.py tests that the kernel enforces the limits of a cgroup, on hosts where the tests run in a
delegated group.
"""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from peercron.execution import cgroups


@pytest.fixture
def unit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Simulate a host with cgroup v2. Returns the folder of a group that systemd has delegated, with one process."""
    folder = tmp_path / "system.slice" / "peercron.service"
    folder.mkdir(parents=True)
    for name, text in (
        ("cgroup.controllers", "cpu memory\n"),
        ("cgroup.procs", "42\n"),
        ("cgroup.subtree_control", ""),
    ):
        (folder / name).write_text(text)
    make = os.mkdir

    def mkdir(path: str, mode: int = 0o777) -> None:
        make(path, mode)
        if path == f"{folder}/peercron-node":
            Path(path, "cgroup.procs").touch()  # the kernel does this

    monkeypatch.setattr(os, "mkdir", mkdir)
    monkeypatch.setattr(cgroups, "_MOUNT", str(tmp_path))
    monkeypatch.setattr(cgroups, "_own_group", lambda: "/system.slice/peercron.service")
    monkeypatch.setattr(os, "getxattr", lambda path, name: {str(folder): b"1"}[path])
    return folder


def test_a_delegated_group_is_prepared_for_groups_below_it(unit: Path) -> None:
    assert cgroups.prepare_parent() == str(unit)
    assert (unit / "peercron-node" / "cgroup.procs").read_text().startswith("42")
    assert (unit / "cgroup.subtree_control").read_text() == "+memory"


def test_a_later_guardian_uses_the_prepared_group_and_removes_old_ones(
    unit: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroups, "_own_group", lambda: "/system.slice/peercron.service/peercron-node")
    for name in ("peercron-run-7", "made-by-a-job"):
        (unit / name).mkdir()
    assert cgroups.prepare_parent() == str(unit)
    assert not (unit / "peercron-run-7").exists()
    assert (unit / "made-by-a-job").exists()


def test_a_group_of_others_is_left_alone(unit: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "getxattr", lambda path, name: b"0")
    assert cgroups.prepare_parent() == ""
    assert (unit / "cgroup.subtree_control").read_text() == ""
    assert not (unit / "peercron-node").exists()


@pytest.mark.parametrize(
    ("name", "owner", "parent_owner", "is_delegated"),
    [
        ("a.service", 7, 0, True),
        ("a.service", 0, 0, False),
        ("a.service", 7, 7, False),  # a service of the user's own systemd
        ("container", 7, 0, False),
    ],
)
def test_an_older_systemd_delegates_a_group_by_giving_it_to_the_user(
    tmp_path: Path, name: str, owner: int, parent_owner: int, *, is_delegated: bool
) -> None:
    folder = f"{tmp_path}/{name}"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "geteuid", lambda: 7)
        patch.setattr(os, "stat", lambda path: SimpleNamespace(st_uid=owner if path == folder else parent_owner))
        found = cgroups._is_delegated(folder)
    assert found == is_delegated


def test_without_the_memory_controller_there_are_no_groups(unit: Path) -> None:
    (unit / "cgroup.controllers").write_text("cpu\n")
    assert cgroups.prepare_parent() == ""


@pytest.mark.parametrize(("text", "group"), [("1:name=x:/old\n0::/a/b\n", "/a/b"), ("1:name=x:/old\n", None)])
def test_only_a_group_of_version_2_counts(monkeypatch: pytest.MonkeyPatch, text: str, group: str | None) -> None:
    monkeypatch.setattr(cgroups, "_read", lambda _: text)
    if group is None:
        assert cgroups.prepare_parent() == ""
    else:
        assert cgroups._own_group() == group


FILES = ("memory.max", "memory.oom.group", "memory.swap.max")


@pytest.fixture
def group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> cgroups.MemoryGroup:
    """Return the group of process 42, with a limit of 7 bytes.

    As with a real cgroup, its files appear when its folder is created.
    """
    make, remove = os.mkdir, os.rmdir

    def mkdir(path: str) -> None:
        make(path)
        for name in (*FILES, "cgroup.procs"):
            Path(path, name).touch()

    def rmdir(path: str) -> None:
        for each in Path(path).iterdir():
            each.unlink()
        remove(path)

    monkeypatch.setattr(os, "mkdir", mkdir)
    monkeypatch.setattr(os, "rmdir", rmdir)
    return cgroups.MemoryGroup(str(tmp_path), 7, pid=42)


def test_a_group_limits_memory_until_its_attempt_ends(group: cgroups.MemoryGroup, tmp_path: Path) -> None:
    open_files = os.listdir("/proc/self/fd")
    (folder,) = tmp_path.iterdir()
    assert folder.name == f"peercron-run-{os.getpid()}"
    assert [(folder / name).read_text() for name in FILES] == ["7", "1", "0"]
    assert (folder / "cgroup.procs").read_text() == "42"
    for name in FILES:
        (folder / name).write_text("")
    group.lift()
    assert [(folder / name).read_text() for name in FILES] == ["max", "", "max"]
    group.remove()
    assert not folder.exists()
    assert os.listdir("/proc/self/fd") == open_files


@pytest.mark.parametrize(
    ("events", "exceeded"), [(None, False), ("oom 3\n", False), ("oom 3\noom_kill 0\n", False), ("oom_kill 1\n", True)]
)
def test_a_limit_was_exceeded_if_the_kernel_has_killed_a_process(
    group: cgroups.MemoryGroup, tmp_path: Path, events: str | None, *, exceeded: bool
) -> None:
    (folder,) = tmp_path.iterdir()
    if events is not None:
        (folder / "memory.events").write_text(events)
    assert group.was_exceeded() is exceeded


def test_a_group_without_a_limit_is_removed(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        cgroups.MemoryGroup(str(tmp_path), 7, pid=42)  # this is no cgroup file system, so the folder has no files
    assert list(tmp_path.iterdir()) == []
