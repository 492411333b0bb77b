"""A folder with compressed copies of outputs takes only complete files of a limited size."""

from __future__ import annotations

import errno
import gzip
import os
import zlib
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.runs import Run, RunState
from peercron.execution.outputs import copies as output_copies
from peercron.execution.outputs.copies import NewCopy, OutputCopies, archive_path


def test_a_copy_is_found_by_its_attempt_and_only_its_owner_can_read_it(tmp_path: Path) -> None:
    copies = OutputCopies(tmp_path / "new" / "data", 1_000)
    data = gzip.compress(b"done\n")
    for _ in range(2):
        copies.add("5-r%2F1.log", data)
    path = copies.path("r/1", 5)
    assert path is not None
    assert path.read_bytes() == data
    assert copies.path("r/1", 6) is None
    assert [path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777] == [0o600, 0o700]
    assert list(path.parent.iterdir()) == [path]


def test_the_archive_has_a_folder_for_each_job() -> None:
    run = Run("7f/1", "7f", "ops/backup", 1_766_023_259_999, manual=False, state=RunState.FAILED, created_ms=0)
    assert archive_path(Path("/logs"), run, 42) == Path("/logs/ops/backup/2025-12-18T020059Z-42.log.gz")


def test_a_copy_in_another_format_is_refused(tmp_path: Path) -> None:
    copies = OutputCopies(tmp_path, 1_000)
    for data in (b"done\n", zlib.compress(b"done\n")):
        with pytest.raises(ValueError, match="must be compressed with gzip"):
            copies.add("5-r%2F1.log", data)


def test_old_copies_are_removed_after_a_number_of_new_ones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pruned: list[dict[str, Any]] = []
    monkeypatch.setattr(output_copies, "PRUNE_EVERY", 2)
    monkeypatch.setattr(output_copies, "prune", lambda folder, **limits: pruned.append({"folder": folder, **limits}))
    copies = OutputCopies(tmp_path, 1_000)
    for token in range(1, 6):
        copies.add(f"{token}-r%2F1.log", gzip.compress(b""))
        assert len(pruned) == token // 2
    assert pruned[0] == {"folder": copies.folder, "keep": (), "files_max": 10_000, "bytes_max": 1_000}


def test_a_copy_has_a_maximum_size(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("peercron.formats.outputs.packing.SHORT_BYTES_MAX", 10)
    copies = OutputCopies(tmp_path, 1_000)
    copies.add("5-r%2F1.log", gzip.compress(b"x" * 10))
    for data in (gzip.compress(b"x" * 11), gzip.compress(b"x" * 10)[:-1]):
        with pytest.raises(ValueError, match="complete, and at most 10 bytes"):
            copies.add("6-r%2F1.log", data)
    assert copies.path("r/1", 6) is None


def batch(*texts: bytes) -> list[NewCopy]:
    return [NewCopy(f"{token}-r%2F1.log", gzip.compress(text), 1_000 * token) for token, text in enumerate(texts)]


def texts_in(copies: OutputCopies) -> list[bytes]:
    return [gzip.decompress(path.read_bytes()) for path in sorted(copies.folder.iterdir())]


def test_a_batch_is_synced_before_it_gets_its_names_and_its_folder_after_that(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copies, synced = OutputCopies(tmp_path, 1_000), set()

    def note_sync(descriptor: int) -> None:
        status = os.fstat(descriptor)
        synced.add((status.st_ino, status.st_size, len(list(copies.folder.glob("*.gz")))))

    monkeypatch.setattr(os, "fsync", note_sync)
    copies.add_all(batch(b"a", b"b"))
    files, folder = [path.stat() for path in sorted(copies.folder.iterdir())], copies.folder.stat()
    assert synced >= {(file.st_ino, file.st_size, 0) for file in files} | {(folder.st_ino, folder.st_size, 2)}
    assert [(file.st_mtime, file.st_mode & 0o777) for file in files] == [(0, 0o600), (1, 0o600)]


def test_a_batch_that_cannot_be_synced_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_: int) -> None:
        raise OSError(errno.EIO, "broken disk")

    (copies := OutputCopies(tmp_path, 1_000)).add_all(batch(b"a"))
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="broken disk"):
        copies.add_all(batch(b"longer", b"b"))
    assert texts_in(copies) == [b"a"]


def test_a_batch_replaces_only_the_copies_that_have_less(tmp_path: Path) -> None:
    (copies := OutputCopies(tmp_path, 1_000)).add_all(batch(b"whole", b"wh"))
    copies.add_all(batch(b"wh", b"whole", b"new"))
    assert texts_in(copies) == [b"whole", b"whole", b"new"]


def test_each_copy_of_a_batch_counts_for_the_removal_of_old_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(output_copies, "PRUNE_EVERY", 3)
    (copies := OutputCopies(tmp_path, len(gzip.compress(b"c")))).add_all(batch(b"a", b"b", b"c"))
    assert texts_in(copies) == [b"c"]
