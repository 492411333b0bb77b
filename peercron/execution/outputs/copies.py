"""Copies of outputs, on other nodes and in an archive. They remain if the node that wrote an output is lost."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.core.model.runs import Run
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.outputs.pieces import size_of
from peercron.execution.outputs.retention import prune
from peercron.execution.outputs.short_form import read_any_piece
from peercron.execution.process_attempts import file_stem
from peercron.formats.outputs.packing import PIECES_MAX, pack, unpack
from peercron.formats.outputs.pieces import Piece
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.file_status import is_file

#: Names of output files, as `file_stem` makes them.
_NAME = re.compile(r"\d{1,18}-[A-Za-z0-9%._-]{1,180}\.log")
SUFFIX = ".gz"
#: The node removes old copies each time it has added this many new ones, or this many bytes.
PRUNE_EVERY = 100
PRUNE_EVERY_BYTES = 32 << 20


class OutputCopies:
    """The compressed outputs that this node keeps for other nodes.

    Old copies are removed by the same rules as the node's own outputs.

    `bytes_max`: maximum total size of the copies.
    """

    def __init__(self, data_dir: Path, bytes_max: int) -> None:
        self.folder = data_dir / "output-copies"
        self._bytes_max = bytes_max
        self._added = self._added_bytes = 0

    def path(self, run_id: str, token: int) -> Path | None:
        """Return the path of the copy of an attempt's output, or None if there is no copy."""
        path = self.folder / f"{file_stem(run_id, token)}.log{SUFFIX}"
        return path if is_file(path) else None

    def add(self, name: str, data: bytes) -> None:
        """Store a compressed output under this file name.

        Raises ValueError if name or data are wrong, and OSError if the file cannot be written.
        """
        if _NAME.fullmatch(name) is None:
            raise ValueError("the name in the URL is not the name of an output")
        check_copy(data)
        self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(self.folder / f"{name}{SUFFIX}", data)
        self._added += 1
        self._added_bytes += len(data)
        if self._added >= PRUNE_EVERY or self._added_bytes >= PRUNE_EVERY_BYTES:
            self._added = self._added_bytes = 0
            prune(self.folder, keep=(), files_max=OUTPUT_FILES_MAX, bytes_max=self._bytes_max)


def check_copy(data: bytes) -> None:
    """Raise ValueError unless the bytes are one compressed output, and nothing more."""
    for _ in unpack(data):
        pass


def make_copy(path: Path) -> bytes:
    """Return the packed form of an ended output: its first MiB and its newest, as far as they fit. Raises OSError."""
    pieces = [read_any_piece(path, 0)]
    newest = ((size_of(path) - 1) // OUTPUT_SEGMENT_BYTES - PIECES_MAX + 2) * OUTPUT_SEGMENT_BYTES
    while len(pieces) < PIECES_MAX and pieces[-1].data:
        pieces.append(read_any_piece(path, max(newest, pieces[-1].end)))
    return pack([piece for piece in pieces if piece.data])


def read_copy(path: Path, offset: int = 0) -> Iterator[Piece]:
    """Yield the pieces of a copy from `offset` on. Raises OSError, also if the copy is damaged."""
    try:
        yield from unpack(path.read_bytes(), offset)
    except ValueError as error:
        raise OSError(f"the copy {path.name} is damaged: it {error}") from None


def archive_path(archive: Path, run: Run, token: int) -> Path:
    """Return the path of an attempt's output in the archive. Each job has a folder, whose file names sort by slot.

    >>> from peercron.core.model.runs import RunState
    >>> str(archive_path(Path("/logs"), Run("7f/1", "7f", "ops/backup", 1766023200000, False, RunState.FAILED, 0), 42))
    '/logs/ops/backup/2025-12-18T020000Z-42.log.gz'
    """
    slot = datetime.fromtimestamp(run.slot_ms / 1_000, UTC).strftime("%Y-%m-%dT%H%M%SZ")
    return archive / run.job_key / f"{slot}-{token}.log{SUFFIX}"
