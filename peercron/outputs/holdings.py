"""What a member has of each output: the original, a copy, or both. Each method uses the disk."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from peercron.core.model.runs import Attempt, AttemptState
from peercron.execution.outputs.checksums import lacks_checksum
from peercron.execution.outputs.copies import NAME, SUFFIX, Extent, check_copy, read_checked, read_for_copy
from peercron.execution.outputs.output import ends_at
from peercron.execution.outputs.pieces import segments_of
from peercron.execution.outputs.segments import segment_path
from peercron.formats.outputs.packing import pack
from peercron.formats.outputs.pieces import Incomplete, Loss


class Packed(NamedTuple):
    """An output in the form in which it is copied."""

    extent: Extent
    data: bytes
    #: The time of its last byte.
    written_ms: int
    #: True: its end is unknown only because its checksum is still to come.
    is_early: bool = False


class Verdict(NamedTuple):
    #: None: there is no such output.
    is_whole: bool | None
    read_bytes: int


def attempt_ends_at(attempt: Attempt | None, end: int) -> bool | None:
    """Return whether the output of an attempt ends at this offset, or before. None: the state does not tell."""
    verdict = None if attempt is None else ends_at(attempt.output_tail, end)
    # The tail of a lost attempt may have been read from what a power cut has left.
    return None if verdict and attempt is not None and attempt.state is AttemptState.LOST else verdict


def _is_whole(attempt: Attempt | None, end: int, loss: Loss) -> bool:
    """Return whether a file that was read up to `end` is the complete output.

    Unless a loss is certain, the attempt's output tail in the state decides. If the tail does not tell, `loss` does.
    """
    verdict = attempt_ends_at(attempt, end)
    return end > 0 and loss is not Loss.CERTAIN and (not loss if verdict is None else verdict)


class Listing:
    """The names of the outputs in a folder. The folder is listed only if it may have changed."""

    def __init__(self, folder: Path, suffix: str = "") -> None:
        self.folder, self._suffix = folder, suffix
        self._names: frozenset[str] = frozenset()
        #: A file system counts time in ticks, so only the second listing after a change is known to be complete.
        self._listed_ns: tuple[int, int] = (0, 0)

    def names(self) -> frozenset[str]:
        """Return the same object as long as the names are the same. Raises OSError."""
        with suppress(FileNotFoundError):  # there was no output yet
            if self._listed_ns != (changed_ns := self.folder.stat().st_mtime_ns,) * 2:
                ending = f".log{self._suffix}"
                found = {name.removesuffix(self._suffix) for name in os.listdir(self.folder) if name.endswith(ending)}
                found -= {name for name in found - self._names if not NAME.fullmatch(name)}
                self._names = self._names if found == self._names else frozenset(found)
                self._listed_ns = (self._listed_ns[1], changed_ns)
        return self._names

    def written_since(self, names: frozenset[str], since_ms: float) -> set[str]:
        """Return those of the outputs whose first file was written after this time."""
        found = set()
        for name in names:
            with suppress(FileNotFoundError):
                if (self.folder / f"{name}{self._suffix}").stat().st_mtime * 1_000 > since_ms:
                    found.add(name)
        return found


class Holdings:
    """The outputs in the data directory of a member. `attempt` is what the replicated state knows of one."""

    def __init__(self, data_dir: Path) -> None:
        self.own, self.copies = Listing(data_dir / "output"), Listing(data_dir / "output-copies", SUFFIX)

    def packed(self, name: str, attempt: Attempt | None) -> Packed:
        """Return the best that there is of an output. Raises FileNotFoundError, and Incomplete if nothing is left."""
        found, failure = [], OSError()
        for read in (self._packed_original, self._packed_copy):
            try:
                found.append(read(name, attempt))
            except OSError as error:
                failure = failure if isinstance(failure, Incomplete) else error
            if found and found[0].extent.is_end_known:
                break
        if not found:
            raise failure
        return max(found)

    def packed_short(self, attempts: Mapping[str, Attempt | None], bytes_max: int) -> dict[str, Packed]:
        """Return those of the named outputs that are whole, and have at most `bytes_max` on the disk and packed."""
        found = {}
        for name, attempt in attempts.items():
            with suppress(OSError):
                if self._first_file_bytes(name) <= bytes_max:
                    packed = self.packed(name, attempt)
                    if packed.extent.is_end_known and len(packed.data) <= bytes_max:
                        found[name] = packed
        return found

    def verify(self, name: str, attempt: Attempt | None) -> Verdict:
        """Read an output, and return whether its original or its copy is whole."""
        is_whole, read_bytes = None, 0
        for path in (self.own.folder / name, self.copies.folder / f"{name}{SUFFIX}"):
            end, loss = 0, Loss.NONE
            try:
                for piece in read_checked(path):
                    end, read_bytes = piece.end, read_bytes + len(piece.data)
            except FileNotFoundError:
                continue
            except OSError as error:
                loss = error.loss if isinstance(error, Incomplete) else Loss.CERTAIN
            if is_whole := _is_whole(attempt, end, loss):
                break
        return Verdict(is_whole, read_bytes)

    def _first_file_bytes(self, name: str) -> int:
        try:
            return (self.own.folder / name).stat().st_size
        except FileNotFoundError:
            return (self.copies.folder / f"{name}{SUFFIX}").stat().st_size

    def _packed_original(self, name: str, attempt: Attempt | None) -> Packed:
        path = self.own.folder / name
        may_be_early = lacks_checksum(path)
        pieces, loss = read_for_copy(path)
        is_whole = _is_whole(attempt, pieces[-1].end, max(loss, Loss.POSSIBLE if may_be_early else Loss.NONE))
        extent = Extent(pieces[-1].end, sum(len(piece.data) for piece in pieces), is_whole)
        written_ns = os.stat(segment_path(str(path), segments_of(str(path))[-1])).st_mtime_ns
        return Packed(
            extent, pack(pieces, is_end_known=is_whole), written_ns // 1_000_000, may_be_early and not is_whole
        )

    def _packed_copy(self, name: str, _: Attempt | None) -> Packed:
        path = self.copies.folder / f"{name}{SUFFIX}"
        try:
            extent = check_copy(data := path.read_bytes())
        except ValueError:
            raise Incomplete("its copy is damaged") from None
        if not extent.end:
            raise Incomplete("its copy is empty")
        return Packed(extent, data, path.stat().st_mtime_ns // 1_000_000)
