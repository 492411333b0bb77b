"""Findings of `peercron doctor` about this node's host: its disk, its clock and its backups."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from peercron.core.limits import CLOCK_BOUND_MS
from peercron.system.host.disk_space import DiskSpace, disk_space
from peercron.system.host.full_disk_errors import free_space
from peercron.system.host.systems import is_linux
from peercron.system.telemetry.counters import Counters, Gauges, LogRoom
from peercron.views.findings import Finding, critical, warning

# Findings of `peercron doctor` about the backups of this node.


def backup_findings(where: str, counters: Counters) -> Iterator[Finding]:
    """Yield a finding if the last try to save a backup has failed."""
    if counters.backup_problem:
        advice = "repair that folder or its disk, or name another one in --backup-dir; the node tries again each minute"
        yield warning("backup_failed", where, counters.backup_problem, advice)


def import_findings(where: str, counters: Counters) -> Iterator[Finding]:
    """Yield a finding if the last import of this node's Python modules has left out a job."""
    if counters.import_problem:
        advice = "correct the module or the job; then enter `peercron reload`, or restart the application"
        yield warning("import_failed", where, counters.import_problem, advice)


# The finding of `peercron doctor` about the clock of this host.


def clock_findings(where: str, gauges: Gauges) -> Iterator[Finding]:
    """Yield a finding if the clock of this host differs too much from the others."""
    off_ms = gauges.deviation_ms
    reference, effect = "the median of all clocks", "so the node should not lead, and cannot run jobs in mode slice"
    if len(gauges.offsets_ms) == 1:  # two clocks have no useful median, so report how far they are apart
        (peer, offset_ms), *_ = gauges.offsets_ms.items()
        off_ms, reference = -round(offset_ms), f"the clock of {peer}"
        effect = "so jobs in mode slice may stop on one or both nodes"
    what = f"the clock is {off_ms:+} ms off {reference}; the limit is {CLOCK_BOUND_MS} ms"
    advice = "check the time service of the host: chronyc tracking, or timedatectl"
    if abs(off_ms) > CLOCK_BOUND_MS:
        yield critical("clock_off", where, f"{what}, {effect}", advice)
    elif abs(off_ms) > CLOCK_BOUND_MS // 2:
        yield warning("clock_off", where, what, advice)


# Findings of `peercron doctor` about the disk of this node's data directory.

#: Before its disk is full, a node warns below this free space or a quarter of all, and below this many free inodes or a
#: tenth of all.
FREE_BYTES_MIN: Final = 1 << 30
FREE_INODES_MIN: Final = 10_000
#: The finding is critical below this free space, or a tenth of all.
FREE_BYTES_CRITICAL: Final = 100 << 20
#: A longer time that is left is not named.
LEFT_S_MAX: Final = 30 * 86_400
_UNITS: Final = (("days", 86_400), ("h", 3_600), ("min", 60))


class FullDisk(NamedTuple):
    text: str
    #: For how long the log has room, at most LEFT_S_MAX.
    left_s: float


def full_disk(data_dir: Path, room: LogRoom) -> FullDisk | None:
    """Describe the disk of the data directory if it is full, so that the node lives on the reserve of its log."""
    try:
        return _full_disk(data_dir, disk_space(data_dir), room) if is_linux() else None
    except OSError:
        return None


def _full_disk(data_dir: Path, disk: DiskSpace, room: LogRoom) -> FullDisk | None:
    if not disk.is_full and not room.is_over_quota:
        return None
    free_bytes = 0 if room.is_over_quota else disk.free_bytes
    left_s = min(room.left_s(free_bytes), LEFT_S_MAX)
    what = f"the disk of {data_dir} is full ({free_space(data_dir)})"
    if room.is_over_quota:
        what = f"the quota of {data_dir} is used up"
    if not room.reserve_bytes and not free_bytes:
        return FullDisk(f"{what}; the log has no reserve, so the node can halt at any moment", 0.0)
    time = f"about {_roughly(left_s)}" if left_s < LEFT_S_MAX else f"more than {_roughly(left_s)}"
    return FullDisk(f"{what}; the log has room for {time}, and then the node halts", left_s)


def _roughly(seconds: float) -> str:
    """Round down to the largest unit of which there are two."""
    unit, length = next((each for each in _UNITS if seconds >= 2 * each[1]), ("s", 1))
    return f"{int(seconds // length)} {unit}"


def disk_findings(where: str, data_dir: Path, room: LogRoom) -> Iterator[Finding]:
    """Yield a finding if the disk with the data directory is full or nearly so, is read-only, or cannot be read."""
    if not is_linux():  # the scheduler for development keeps its state in memory
        return
    try:
        disk = disk_space(data_dir)
    except OSError as error:
        advice = "check the disk and its mount; if the data is lost, replace the node"
        yield critical("disk_unseen", where, f"cannot read {data_dir}: {error.strerror}", advice)
        return
    advice = "make space on this disk; jobs go on, but outputs, history and backups may lack this time"
    if disk.is_read_only:
        yield critical(
            "disk_full", where, f"the disk of {data_dir} is read-only", "repair the disk, and mount it again"
        )
    elif full := _full_disk(data_dir, disk, room):
        yield critical("disk_full", where, full.text, advice)
    elif disk.free_bytes < min(FREE_BYTES_MIN, disk.total_bytes // 4):
        what = f"{disk.free_bytes >> 20} of {disk.total_bytes >> 20} MiB are free in {data_dir}"
        severity = critical if disk.free_bytes < min(FREE_BYTES_CRITICAL, disk.total_bytes // 10) else warning
        yield severity("disk_full", where, what, "make space on this disk before it is full")
    elif disk.lacks_inodes(FREE_INODES_MIN):
        what = f"{disk.free_inodes:,} of {disk.total_inodes:,} inodes are free in {data_dir}"
        yield warning("disk_full", where, what, "delete files on this disk before it is full; `df -i` shows its inodes")
