"""Copies of outputs, on other nodes and in an archive. They remain if the node that wrote an output is lost."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import BinaryIO, NamedTuple

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.core.model.runs import Run
from peercron.execution.constants import OUTPUT_FILES_MAX
from peercron.execution.outputs.checksums import checked_pieces
from peercron.execution.outputs.pieces import size_of
from peercron.execution.outputs.retention import prune
from peercron.execution.outputs.syncer import sync_files
from peercron.execution.process_attempts import file_stem
from peercron.first_use import lazy_pattern
from peercron.formats.outputs.packing import PIECES_MAX, has_known_end, pack, unpack
from peercron.formats.outputs.pieces import Incomplete, Loss, Piece, unknown_end
from peercron.system.host.atomic_files import atomic_file, make_folders, sync_folder
from peercron.system.host.file_status import is_file

#: Names of output files, as `file_stem` makes them.
NAME = lazy_pattern(r"\d{1,18}-[A-Za-z0-9%._~-]{1,180}\.log")
SUFFIX = ".gz"
#: The node removes old copies each time it has added this many new ones, or this many bytes.
PRUNE_EVERY = 100
PRUNE_EVERY_BYTES = 32 << 20


class Extent(NamedTuple):
    """How much of an output a copy has. The larger one is the better copy."""

    end: int
    kept_bytes: int
    is_end_known: bool


class NewCopy(NamedTuple):
    """A compressed output that is to be stored, with the time of its last byte."""

    name: str
    data: bytes
    written_ms: int


class OutputCopies:
    """The compressed outputs that this node keeps for other nodes.

    Old copies are removed by the same rules as the node's own outputs.

    `bytes_max`: maximum total size of the copies.
    """

    def __init__(self, data_dir: Path, bytes_max: int) -> None:
        self.folder = data_dir / "output-copies"
        self._bytes_max = bytes_max
        self._added = self._added_bytes = 0
        self._writing = threading.Lock()

    def path(self, run_id: str, token: int) -> Path | None:
        """Return the path of the copy of an attempt's output, or None if there is no copy."""
        path = self.folder / f"{file_stem(run_id, token)}.log{SUFFIX}"
        return path if is_file(path) else None

    def add(self, name: str, data: bytes, written_ms: int | None = None) -> None:
        """Store a compressed output under this file name; see `store_copy`.

        Raises ValueError if name or data are wrong, and OSError if the file cannot be written.
        """
        if NAME.fullmatch(name) is None:
            raise ValueError("the name in the URL is not the name of an output")
        extent = check_copy(data)
        with self._writing:
            make_folders(self.folder, mode=0o700)
            store_copy(self.folder / f"{name}{SUFFIX}", data, extent, written_ms=written_ms)
            self._prune_if_due(added=1, added_bytes=len(data))

    def add_all(self, copies: Sequence[NewCopy]) -> None:
        """Like `add` for each copy, but the new files are synced together. After a ValueError, none is stored."""
        if len({copy.name for copy in copies if NAME.fullmatch(copy.name)}) < len(copies):
            raise ValueError("must have the names of different outputs")
        extents = [check_copy(copy.data) for copy in copies]
        with self._writing:
            make_folders(self.folder, mode=0o700)
            missing = {}
            for copy, extent in zip(copies, extents, strict=True):
                if not _sync_if_as_good(path := self.folder / f"{copy.name}{SUFFIX}", extent):
                    missing[path] = copy
            self._write_all(missing)
            sync_folder(self.folder)
            self._prune_if_due(added=len(copies), added_bytes=sum(len(copy.data) for copy in copies))

    def _write_all(self, copies: Mapping[Path, NewCopy]) -> None:
        """Write and sync temporary files, and only then give them their names. One file is open at a time."""
        with ExitStack() as renames:
            temporaries = []
            for path, copy in copies.items():
                with renames.enter_context(atomic_file(path)) as file:
                    _write(file, copy.data, copy.written_ms)
                temporaries.append(file.name)
            if errors := sync_files(self.folder, temporaries):
                raise errors[0]

    def _prune_if_due(self, *, added: int, added_bytes: int) -> None:
        self._added += added
        self._added_bytes += added_bytes
        if self._added >= PRUNE_EVERY or self._added_bytes >= PRUNE_EVERY_BYTES:
            self._added = self._added_bytes = 0
            prune(self.folder, keep=(), files_max=OUTPUT_FILES_MAX, bytes_max=self._bytes_max)


def store_copy(
    path: Path, data: bytes, extent: Extent, *, written_ms: int | None = None, shared_folder: bool = False
) -> None:
    """Write a copy so that it outlives a power cut, unless an intact one has at least as much. Raises OSError.

    `written_ms` is the time of the output's last byte. The copy gets it as its mtime, so copying does not reset the
    output's age.
    """
    if _sync_if_as_good(path, extent):
        sync_folder(path.parent)  # an earlier try may have failed before this step
        return
    with atomic_file(path, durable=True, shared_folder=shared_folder) as file:
        _write(file, data, written_ms)


def _sync_if_as_good(path: Path, extent: Extent) -> bool:
    """Return whether the file is an intact copy that has at least as much. It is synced then."""
    with suppress(OSError, ValueError), path.open("rb") as present:
        if check_copy(present.read()) >= extent:
            os.fsync(present.fileno())  # release 0.5 has not synced it
            return True
    return False


def _write(file: BinaryIO, data: bytes, written_ms: int | None) -> None:
    file.write(data)
    if written_ms is not None:
        file.flush()
        os.utime(file.name, ns=(written_ms * 1_000_000,) * 2)


def check_copy(data: bytes) -> Extent:
    """Return how much a copy has. Raises ValueError unless the bytes are one compressed output, and nothing more."""
    end = kept_bytes = 0
    for piece in unpack(data):
        end, kept_bytes = piece.end, kept_bytes + len(piece.data)
    return Extent(end, kept_bytes, has_known_end(data))


def make_copy(path: Path) -> bytes:
    """Return the packed form of an ended output; see `read_for_copy`."""
    pieces, loss = read_for_copy(path)
    return pack(pieces, is_end_known=not loss)


def read_for_copy(path: Path) -> tuple[list[Piece], Loss]:
    """Return the first MiB of an ended output and its newest, as far as they fit, and whether the rest is lost.

    Raises Incomplete if nothing is left, and OSError.
    """
    newest = ((size_of(path) - 1) // OUTPUT_SEGMENT_BYTES - PIECES_MAX + 2) * OUTPUT_SEGMENT_BYTES
    pieces, loss = list[Piece](), Loss.NONE
    try:
        rest = checked_pieces(path)
        pieces += islice(rest, 1)
        pieces += islice(checked_pieces(path, newest) if pieces and pieces[0].end < newest else rest, PIECES_MAX)
    except Incomplete as error:
        if not pieces:
            raise
        loss = error.loss
    if not pieces:
        raise Incomplete("its file is empty")
    return pieces[:PIECES_MAX], loss


def read_copy(path: Path, offset: int = 0) -> Iterator[Piece]:
    """Yield the pieces of a copy from `offset` on. Raises Incomplete in place of a lost part, and OSError."""
    data = path.read_bytes()
    try:
        extent = check_copy(data)  # first, because the checksum of gzip comes after the last piece
    except ValueError:
        raise Incomplete("its copy is damaged") from None
    if not extent.end:  # release 0.5 has copied the files that a power cut had emptied
        raise Incomplete("its copy is empty")
    yield from unpack(data, offset)
    if not extent.is_end_known:
        raise unknown_end()


def read_checked(path: Path, offset: int = 0) -> Iterator[Piece]:
    """Yield the pieces of an output or a copy from `offset` on. Raises like `read_copy`."""
    return read_copy(path, offset) if path.name.endswith(SUFFIX) else checked_pieces(path, offset)


def archive_path(archive: Path, run: Run, token: int) -> Path:
    """Return the path of an attempt's output in the archive. Each job has a folder, whose file names sort by slot.

    >>> from peercron.core.model.runs import RunState
    >>> str(archive_path(Path("/logs"), Run("7f/1", "7f", "ops/backup", 1766023200000, False, RunState.FAILED, 0), 42))
    '/logs/ops/backup/2025-12-18T020000Z-42.log.gz'
    """
    slot = datetime.fromtimestamp(run.slot_ms / 1_000, UTC).strftime("%Y-%m-%dT%H%M%SZ")
    return archive / run.job_key / f"{slot}-{token}.log{SUFFIX}"
