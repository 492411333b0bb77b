"""Copies of outputs, on other nodes and in an archive. They remain if the node that wrote an output is lost."""

from __future__ import annotations

import re
import zlib
from datetime import UTC, datetime
from pathlib import Path

from peercron.core.model.runs import Run
from peercron.execution.constants import OUTPUT_FILE_BYTES_MAX, OUTPUT_FILES_MAX
from peercron.execution.outputs.retention import prune
from peercron.execution.process_attempts import file_stem
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.file_status import is_file

#: Names of output files, as `file_stem` makes them.
_NAME = re.compile(r"\d{1,18}-[A-Za-z0-9%._-]{1,180}\.log")
SUFFIX = ".gz"
#: A compressed output can be a little longer than the output itself.
COPY_BYTES_MAX = OUTPUT_FILE_BYTES_MAX + OUTPUT_FILE_BYTES_MAX // 100
#: The node removes old copies each time it has added this many new ones.
PRUNE_EVERY = 100


class OutputCopies:
    """The compressed outputs that this node keeps for other nodes.

    Old copies are removed by the same rules as the node's own outputs.

    `bytes_max`: maximum total size of the copies.
    """

    def __init__(self, data_dir: Path, bytes_max: int) -> None:
        self.folder = data_dir / "output-copies"
        self._bytes_max = bytes_max
        self._added = 0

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
        if self._added % PRUNE_EVERY == 0:
            prune(self.folder, keep=(), files_max=OUTPUT_FILES_MAX, bytes_max=self._bytes_max)


def check_copy(data: bytes) -> None:
    """Raise ValueError unless the bytes are one compressed output, and nothing more."""
    gzip = zlib.decompressobj(wbits=31)
    try:
        output = gzip.decompress(data, OUTPUT_FILE_BYTES_MAX + 1)
    except zlib.error:
        raise ValueError("must be compressed with gzip") from None
    if not gzip.eof or gzip.unused_data or len(output) > OUTPUT_FILE_BYTES_MAX:
        raise ValueError(f"must be complete, and at most {OUTPUT_FILE_BYTES_MAX} bytes long when unpacked")


def archive_path(archive: Path, run: Run, token: int) -> Path:
    """Return the path of an attempt's output in the archive. Each job has a folder, whose file names sort by slot.

    >>> from peercron.core.model.runs import RunState
    >>> str(archive_path(Path("/logs"), Run("7f/1", "7f", "ops/backup", 1766023200000, False, RunState.FAILED, 0), 42))
    '/logs/ops/backup/2025-12-18T020000Z-42.log.gz'
    """
    slot = datetime.fromtimestamp(run.slot_ms / 1_000, UTC).strftime("%Y-%m-%dT%H%M%SZ")
    return archive / run.job_key / f"{slot}-{token}.log{SUFFIX}"
