from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from peercron.system.host.atomic_files import atomic_file, write_atomically


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.is_file()}


@pytest.mark.parametrize("durable", [True, False])
def test_a_durable_file_is_synced_before_it_has_its_name_and_its_folder_afterwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, durable: bool
) -> None:
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((stat.S_ISDIR(os.fstat(fd).st_mode), contents(tmp_path))))
    write_atomically(tmp_path / "a", b"new", durable=durable)
    assert synced == [(False, {"a.new": b"new"}), (True, {"a": b"new"})] * durable


@pytest.mark.parametrize("shared_folder", [True, False])
def test_a_file_is_private_from_the_start_and_an_interruption_leaves_the_old_one(
    tmp_path: Path, shared_folder: bool
) -> None:
    def write() -> None:
        with atomic_file(tmp_path / "a", shared_folder=shared_folder) as file:
            assert stat.S_IMODE(os.fstat(file.fileno()).st_mode) == 0o600
            file.write(b"half")
            raise KeyboardInterrupt

    write_atomically(tmp_path / "a", b"old")
    with pytest.raises(KeyboardInterrupt):
        write()
    assert contents(tmp_path) == {"a": b"old"}


def test_a_file_that_cannot_get_its_name_leaves_nothing_behind(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    with pytest.raises(IsADirectoryError):
        write_atomically(tmp_path / "a", b"data")
    assert contents(tmp_path) == {}


def test_the_next_write_replaces_what_a_crash_has_left(tmp_path: Path) -> None:
    (tmp_path / "a.new").write_bytes(b"a long half")
    write_atomically(tmp_path / "a", b"new")
    assert contents(tmp_path) == {"a": b"new"}


def test_of_two_writers_that_must_not_overwrite_the_first_to_end_wins(tmp_path: Path) -> None:
    def write_both() -> None:
        with atomic_file(tmp_path / "a", shared_folder=True, overwrite=False) as slow:
            slow.write(b"slow")
            with atomic_file(tmp_path / "a", shared_folder=True, overwrite=False) as fast:
                fast.write(b"fast")

    with pytest.raises(FileExistsError):
        write_both()
    assert contents(tmp_path) == {"a": b"fast"}
