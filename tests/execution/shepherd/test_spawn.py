"""Which commands start without a fork, and where their program is found."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from peercron.execution.cpu_time_slice import DEFAULT_NS, SHORT_NS
from peercron.execution.shepherd import spawn
from peercron.execution.shepherd.command_start import IGNORED_SIGNALS
from peercron.execution.shepherd.spawn import CannotSpawn, _find, can_spawn, spawn_command
from peercron.system import linux
from tests.execution.guardian.guardian_in_manual_time import launch
from tests.execution.shepherd.shepherd_in_manual_time import FakeDeathSignal


@pytest.mark.parametrize("field", ["worker", "held", "user", "memory"])
def test_some_attempts_need_a_fork(field: str) -> None:
    assert can_spawn(launch("k"))
    assert not can_spawn(launch("k", **{field: 1}))


def test_the_first_executable_file_in_the_search_path_is_found(tmp_path: Path) -> None:
    folders = [tmp_path / name for name in ("folder", "data", "first", "second")]
    for folder in folders:
        folder.mkdir()
    (folders[0] / "x").mkdir()
    (folders[1] / "x").write_text("not executable")
    for folder in folders[2:]:
        (folder / "x").write_text("")
        (folder / "x").chmod(0o700)
    path = os.pathsep.join(map(str, folders))
    assert (_find("x", path), _find("./x", path)) == (str(folders[2] / "x"), "./x")
    with pytest.raises(FileNotFoundError):
        _find("y", path)


class FakeSpawner:
    """Takes the place of posix_spawn.

    `log` has what a new process would get, and each change of this process's time slice and OOM score.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.log: list[object] = []
        self.error: OSError | None = None
        monkeypatch.setattr(spawn, "_spawner", lambda: self)
        monkeypatch.setattr(spawn, "set_time_slice", self.log.append)
        monkeypatch.setattr(linux, "set_oom_score", lambda score: self.log.append(score) or "-900")

    def spawn(self, path: str, argv: Sequence[str], environment: Mapping[str, str], streams: Sequence[int]) -> int:
        if self.error is not None:
            raise self.error
        self.log.append((path, argv, environment["A"], os.getcwd(), os.read(streams[0], 9), *streams[1:]))
        return 7


@pytest.fixture
def spawner(monkeypatch: pytest.MonkeyPatch) -> FakeSpawner:
    monkeypatch.chdir("/")
    return FakeSpawner(monkeypatch)


@pytest.mark.parametrize(("more", "stdin"), [({}, b""), ({"input": "eA=="}, b"x")])
def test_a_command_inherits_its_own_settings_and_not_those_of_the_shepherd(
    spawner: FakeSpawner, tmp_path: Path, more: dict[str, Any], stdin: bytes
) -> None:
    death_signal: Any = FakeDeathSignal()
    open_files = os.listdir("/proc/self/fd")
    order = launch("k", argv=["/bin/x", "y"], cwd=str(tmp_path), variables={"A": "1"}, **more)
    assert spawn_command(order, mark="m", outputs=(99, 99), death_signal=death_signal, oom_score="0") == 7
    started = ("/bin/x", ["/bin/x", "y"], "1", str(tmp_path), stdin, 99, 99)
    assert spawner.log == ["0", DEFAULT_NS, started, SHORT_NS, "-900"]
    assert (os.getcwd(), os.listdir("/proc/self/fd"), death_signal.protected) == ("/", open_files, [7])


def test_a_command_that_cannot_be_spawned_changes_nothing(spawner: FakeSpawner, tmp_path: Path) -> None:
    spawner.error = OSError("too many processes")
    death_signal: Any = FakeDeathSignal()
    open_files = os.listdir("/proc/self/fd")
    order = launch("k", argv=["/bin/x"], cwd=str(tmp_path))
    with pytest.raises(CannotSpawn):
        spawn_command(order, mark="m", outputs=(99, 99), death_signal=death_signal, oom_score=None)
    assert spawner.log == [DEFAULT_NS, SHORT_NS]
    assert (os.getcwd(), os.listdir("/proc/self/fd"), death_signal.protected) == ("/", open_files, [])


def test_a_command_does_not_ignore_the_signals_that_its_shepherd_ignores() -> None:
    """Python itself ignores two of them: SIGPIPE and SIGXFSZ."""
    output, write_end = os.pipe()
    pid = spawn._spawner().spawn("/bin/grep", ["grep", "SigIgn", "/proc/self/status"], {}, (0, write_end, write_end))
    assert os.waitpid(pid, 0)[1] == 0
    ignored = int(os.read(output, 99).split()[1], 16)
    assert [signum for signum in IGNORED_SIGNALS if ignored & 1 << signum - 1] == []
    os.close(output)
    os.close(write_end)
