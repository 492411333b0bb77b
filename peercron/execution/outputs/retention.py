"""Removes old outputs from a folder, if they exceed the limits of the node or of their job."""

from __future__ import annotations

import heapq
import os
from collections import defaultdict, deque
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from peercron.core.model.policies import Keep


class _OutputFile(NamedTuple):
    """A file in the folder of outputs. Files are sorted by their first field, so that the oldest comes first."""

    written_ns: int
    path: str
    size: int


def prune(folder: Path, *, keep: Collection[str], files_max: int, bytes_max: int) -> int:
    """Remove old files until neither limit is exceeded. Returns the number of removed files.

    The next file to remove is always the oldest one of the job with the most files or bytes. So a job that writes much
    does not displace the output of a job that writes little. Files named in `keep` stay and do not count.
    """
    files = list(_files_of_jobs(folder, keep).values())
    return _remove(_take_excess(files, files_max, lambda _: 1) + _take_excess(files, bytes_max, lambda file: file.size))


def remove_expired(
    folder: Path, *, keep: Collection[str], now_ms: int, keep_ms: int, limits_of: Callable[[str], Keep]
) -> int:
    """Remove the files that are beyond the age limit or the size limit of their job. Returns how many were removed.

    `limits_of` returns the limits of a job, given its uid. `keep_ms` is the default age limit (0: no limit), for jobs
    that do not set their own. Files named in `keep` stay and do not count.
    """
    removed: list[_OutputFile] = []
    for uid, files in _files_of_jobs(folder, keep).items():
        limits = limits_of(uid)
        if job_keep_ms := limits.output_ms or keep_ms:
            before_ns = (now_ms - job_keep_ms) * 1_000_000
            while files and files[0].written_ns < before_ns:
                removed.append(files.popleft())
        if limits.output_bytes_max:
            removed += _take_excess([files], limits.output_bytes_max, lambda file: file.size)
    return _remove(removed)


def _files_of_jobs(folder: Path, keep: Collection[str]) -> dict[str, deque[_OutputFile]]:
    """Return the files of each job, the oldest first, without those named in `keep`."""
    jobs: defaultdict[str, list[_OutputFile]] = defaultdict(list)
    with os.scandir(folder) as entries:
        for entry in entries:
            if entry.name not in keep:
                with suppress(FileNotFoundError):  # another thread has removed the file
                    status = entry.stat()
                    jobs[_job_of(entry.name)].append(_OutputFile(status.st_mtime_ns, entry.path, status.st_size))
    return {uid: deque(sorted(files)) for uid, files in jobs.items()}


def _remove(files: Collection[_OutputFile]) -> int:
    for file in files:
        with suppress(FileNotFoundError):
            os.unlink(file.path)
    return len(files)


def _job_of(name: str) -> str:
    """Return the job's uid from the name of an output file; see `process_attempts.file_stem`."""
    return name.partition("-")[2].partition("%2F")[0]


def _take_excess(jobs: list[deque[_OutputFile]], limit: int, weight: Callable[[_OutputFile], int]) -> list[_OutputFile]:
    """Remove files from these lists until the sum of the remaining files is at most `limit`. Returns the removed files.

    `weight` returns what a file adds to the sum: its size, or 1 to count the files. The next file to remove is always
    the oldest one of the job with the largest sum.
    """
    taken: list[_OutputFile] = []
    sums = [sum(map(weight, files)) for files in jobs]
    total = sum(sums)
    heaviest = [(-used, files[0], place) for place, (used, files) in enumerate(zip(sums, jobs, strict=True)) if files]
    heapq.heapify(heaviest)
    while total > limit and heaviest:
        used, file, place = heapq.heappop(heaviest)
        taken.append(jobs[place].popleft())
        total -= weight(file)
        if jobs[place]:
            heapq.heappush(heaviest, (used + weight(file), jobs[place][0], place))
    return taken
