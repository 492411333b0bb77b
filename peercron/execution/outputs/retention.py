"""Removes old outputs from a folder, or their middles, if they exceed the limits of the node or of their job.

The middle of an output is all segments between the first and the last two. So its beginning and its end stay longest.
"""

from __future__ import annotations

import heapq
import json
import os
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from peercron.core.model.policies import Keep
from peercron.execution.outputs.segments import TIMES_SUFFIX, parse_name
from peercron.system.host.atomic_files import atomic_file

#: The last segment may have only one byte, so the end of an output is this many segments.
END_SEGMENTS: Final = 2


class _Files(NamedTuple):
    """Files that are removed together. They are sorted by their first field, so that the oldest come first."""

    written_ns: int
    paths: list[str]
    size: int


#: How much room something takes, and its files in the order in which it gives them up.
_Share = tuple[int, Iterator[_Files]]


class _Output:
    """The files of an output, or the one file of a copy."""

    def __init__(self, segments: dict[int, list[_Files]]) -> None:
        first, *later = (_joined(segments[number]) for number in sorted(segments))
        self.ends = _joined([first, *later[-END_SEGMENTS:]])
        self.middle = later[:-END_SEGMENTS]

    def whole(self) -> _Files:
        return _joined([self.ends, *self.middle])


class _Job:
    """The outputs of a job. Of a live output, only the middle counts, and only the middle may be removed."""

    def __init__(self) -> None:
        #: The oldest comes first.
        self.ended: deque[_Output] = deque()
        self.live: list[_Output] = []

    def size(self) -> int:
        middles = (segment.size for output in (*self.ended, *self.live) for segment in output.middle)
        return sum(output.ends.size for output in self.ended) + sum(middles)

    def least_needed(self, *, spares_newest: bool = False) -> Iterator[_Files]:
        """Yield all that may be removed, in the order in which the job gives it up.

        The middles of earlier outputs go first. Then the rest of these outputs shares the room equally with the middles
        of the current ones: the live outputs, and the last one that has ended. The rest of that one goes last.
        """
        earlier, newest = list(self.ended)[:-1], list(self.ended)[-1:]
        yield from (segment for output in earlier for segment in output.middle)
        middles = list(heapq.merge(*(output.middle for output in (*newest, *self.live))))
        yield from _from_largest([_share([output.ends for output in earlier]), _share(middles)], _size)
        yield from (output.ends for output in newest if not spares_newest)


def prune(folder: Path, *, keep: Collection[str], files_max: int, bytes_max: int) -> int:
    """Remove outputs and segments until neither limit is exceeded. Returns how many of both were removed.

    The job with the most outputs or bytes is always the next to lose some. So a job that writes much does not displace
    the output of a job that writes little. `files_max` counts outputs. `keep` names the live outputs; see `_Job`.
    """
    files = _list(folder)
    outputs_at_most = len({name.removesuffix(TIMES_SUFFIX) for name in files})
    if outputs_at_most <= files_max and sum(map(_size, files.values())) <= bytes_max:
        return 0  # grouping the files costs more than listing them
    jobs = _jobs(files, keep).values()
    job_of = {output.ends.paths[0]: job for job in jobs for output in job.ended}
    counts = [(len(job.ended), iter([output.ends for output in job.ended])) for job in jobs]
    removed = [job_of[ends.paths[0]].ended.popleft().whole() for ends in _excess(counts, files_max, lambda _: 1)]
    return _remove(folder, removed + _excess([(job.size(), job.least_needed()) for job in jobs], bytes_max, _size))


def remove_expired(
    folder: Path, *, keep: Collection[str], now_ms: int, keep_ms: int, limits_of: Callable[[str], Keep]
) -> int:
    """Remove what is beyond the age limit or the size limit of its job. Returns the number of outputs and segments.

    `limits_of` returns the limits of a job, given its uid. `keep_ms` is the default age limit (0: no limit), for jobs
    that do not set their own. `keep` names the live outputs; see `_Job`.
    """
    removed: list[_Files] = []
    for uid, job in _jobs(_list(folder), keep).items():
        limits = limits_of(uid)
        if job_keep_ms := limits.output_ms or keep_ms:
            before_ns = (now_ms - job_keep_ms) * 1_000_000
            while job.ended and job.ended[0].ends.written_ns < before_ns:
                removed.append(job.ended.popleft().whole())
        if limits.output_bytes_max:
            removed += _excess([(job.size(), job.least_needed(spares_newest=True))], limits.output_bytes_max, _size)
    return _remove(folder, removed)


def _list(folder: Path) -> dict[str, _Files]:
    """Return each file in a folder, by its name."""
    files = {}
    with os.scandir(folder) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):  # its writer or another thread has removed the file
                status = entry.stat()
                files[entry.name] = _Files(status.st_mtime_ns, [entry.path], status.st_size)
    return files


def _jobs(files: dict[str, _Files], keep: Collection[str]) -> dict[str, _Job]:
    """Return the outputs that these files make up, by the uid of their job."""
    found: defaultdict[str, defaultdict[int, list[_Files]]] = defaultdict(lambda: defaultdict(list))
    for file_name, file in files.items():
        name, number, _ = parse_name(file_name) or (file_name, 0, False)
        found[name][number].append(file)
    outputs = [(name, _Output(segments)) for name, segments in found.items()]
    jobs: defaultdict[str, _Job] = defaultdict(_Job)
    for name, output in sorted(outputs, key=lambda each: each[1].ends):
        job = jobs[job_of(name)]
        (job.live if name in keep else job.ended).append(output)
    return jobs


def job_of(name: str) -> str:
    """Return the job's uid from the name of an output file; see `process_attempts.file_stem`."""
    return name.partition("-")[2].partition("%2F")[0]


def _joined(parts: list[_Files]) -> _Files:
    """Return all the files as one group. The first file of an output comes first: without it, readers find nothing."""
    if len(parts) == 1:
        return parts[0]
    written_ns, paths, sizes = zip(*parts, strict=True)
    return _Files(max(written_ns), sorted(chain.from_iterable(paths)), sum(sizes))


def _size(files: _Files) -> int:
    return files.size


def _share(files: list[_Files]) -> _Share:
    return sum(map(_size, files)), iter(files)


def _remove(folder: Path, removed: Collection[_Files]) -> int:
    outputs = []
    for files in removed:
        for path in files.paths:
            with suppress(FileNotFoundError):
                os.unlink(path)
        name = os.path.basename(files.paths[0])
        if name.endswith((".log", ".log.gz")) and (token := name.partition("-")[0]).isdecimal():
            outputs.append((job_of(name), Removal(files.written_ns // 1_000_000, int(token))))
    if outputs:
        record_removals(folder, outputs)
    return len(removed)


def _excess(shares: list[_Share], limit: int, weight: Callable[[_Files], int]) -> list[_Files]:
    """Return the files without which the shares together are within the limit, as far as there are any."""
    taken: list[_Files] = []
    total, order = sum(used for used, _ in shares), _from_largest(shares, weight)
    while total > limit and (files := next(order, None)) is not None:
        taken.append(files)
        total -= weight(files)
    return taken


def _from_largest(shares: Iterable[_Share], weight: Callable[[_Files], int]) -> Iterator[_Files]:
    """Yield the files of all shares, each time from the share that is now the largest.

    `weight` returns what files add to their share: their size, or 1 to count them.
    """
    largest = [(-used, files, rest) for used, rest in shares if (files := next(rest, None)) is not None]
    heapq.heapify(largest)
    while largest:
        used, files, rest = heapq.heappop(largest)
        yield files
        if (following := next(rest, None)) is not None:
            heapq.heappush(largest, (used + weight(files), following, rest))


# Records up to where the outputs of each job were removed from a folder. A missing file alone may be a silent run.

#: The record names this many jobs. Those with older removals share the entry ANY_JOB.
JOBS_MAX: Final = 1_000
ANY_JOB: Final = ""
_WRITING: Final = threading.Lock()


class Removal(NamedTuple):
    """The newest time and the highest fencing token of some removed outputs."""

    written_ms: int = 0
    token: int = 0

    def joined(self, other: Removal) -> Removal:
        return Removal(max(self.written_ms, other.written_ms), max(self.token, other.token))


def read_removals(folder: Path) -> dict[str, Removal]:
    """Return the removals by the uid of their job."""
    try:
        return {uid: Removal(*map(int, row)) for uid, row in json.loads(_path(folder).read_bytes()).items()}
    except (OSError, ValueError, TypeError, AttributeError):
        return {}


def record_removals(folder: Path, removed: Iterable[tuple[str, Removal]]) -> None:
    """Add removed outputs, each with the uid of its job."""
    with _WRITING:
        known = read_removals(folder)
        for uid, removal in removed:
            known[uid] = removal.joined(known.get(uid, removal))
        for uid in sorted(known.keys() - {ANY_JOB}, key=known.__getitem__)[:-JOBS_MAX]:
            known[ANY_JOB] = known.pop(uid).joined(known.get(ANY_JOB, Removal()))
        with suppress(OSError), atomic_file(_path(folder)) as file:  # a full disk must not stop the removal
            file.write(json.dumps(known).encode())


def may_be_removed(folder: Path, run_id: str, token: int) -> bool:
    """Return whether the attempt's output may have been removed. False: if it has no file, it has never had one."""
    known = read_removals(folder)
    return any(token <= known[uid].token for uid in (run_id.partition("/")[0], ANY_JOB) if uid in known)


def _path(folder: Path) -> Path:
    return folder.with_name(f"removed-{folder.name}.json")
