"""A folder with compressed copies of outputs takes only complete files of a limited size."""

from __future__ import annotations

import gzip
import zlib
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.runs import Run, RunState
from peercron.execution.outputs import copies as output_copies
from peercron.execution.outputs.copies import OutputCopies, archive_path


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
