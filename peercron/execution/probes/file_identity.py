"""Identifies a watched file in a way that all hosts which share its folder agree on, and no other host.

The clients of a file server have their own device numbers. Inode numbers and timestamps come from the server. A copy
can keep the size and the mtime, and on a clone it may get the same inode number. But only the kernel sets the ctime and
the birth time. So each fingerprint is an inode number with one of these times, in nanoseconds:

- the file's ctime, which stays while nothing changes the file;
- its folder's ctime, which stays while the file is still being written;
- its birth time, which stays in both cases. Older clients of NFS do not get it.

In doubt a file has no fingerprint, because a lost start is worse than a second one.
"""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

from peercron.clock import SystemClock
from peercron.core.limits import FILE_FINGERPRINTS_MAX
from peercron.core.model.watched_files import SHARED_DISK, FileIdentity
from peercron.execution.probes.limits import CACHED_DISKS_MAX
from peercron.execution.probes.settling_files import Content
from peercron.system.host.machine import boot_id
from peercron.system.linux import birth_time_ns

MOUNTS: Final = Path("/proc/self/mountinfo")
#: The file systems that several hosts can mount, as MOUNTS names them.
SHARED_TYPES: Final = frozenset({
    b"nfs", b"nfs4", b"cifs", b"smb3", b"ceph", b"lustre", b"gpfs", b"beegfs", b"gfs2", b"ocfs2", b"virtiofs",
    b"fuse.ceph-fuse", b"fuse.glusterfs",
})  # fmt: skip
SECOND_NS: Final = 10**9
#: A file that was born before this process may be part of an image, and so have the same birth time on each clone.
STARTED_NS: Final = SystemClock().wall_ms() * 10**6


def identify(path: str, file: os.stat_result) -> FileIdentity | None:
    """Return the identity of the file with this path and status. None: it has none that can be trusted."""
    try:
        facts, folder = [("file", file.st_ino, file.st_ctime_ns)], _nearest_folder(path)
        if folder.st_dev == file.st_dev:  # the folder of a mount point says nothing about what is mounted
            facts.append((f"in {folder.st_ino}", file.st_ino, folder.st_ctime_ns))
        if (born_ns := birth_time_ns(path)) > STARTED_NS:
            facts.append(("born", file.st_ino, born_ns))
        return _identity(facts, file)
    except OSError:
        return None


def identify_absence(path: str) -> FileIdentity | None:
    """Return the identity of the folder's present contents, which lack the path. None: as for `identify`."""
    try:
        folder = _nearest_folder(path)
        return _identity([("gone", folder.st_ino, folder.st_ctime_ns)], folder)
    except OSError:
        return None


def after_removal(absence: FileIdentity | None, file: FileIdentity | None) -> FileIdentity | None:
    """Return the identity of a file's removal, or None if it has none that can be trusted.

    It combines the fingerprints of `absence`, from `identify_absence`, with those that the file had last.
    """
    if absence is None or file is None:
        return absence
    if absence.disk != file.disk:  # this host has unmounted it
        return None
    return FileIdentity((*absence.fingerprints, *file.fingerprints)[:FILE_FINGERPRINTS_MAX], file.disk)


def with_version(file: FileIdentity | None, content: Content) -> FileIdentity | None:
    """Return the identity of a file that has stopped changing; see `FileIdentity.version`."""
    return file and FileIdentity((*file.fingerprints, -_digest(tuple(content))), file.disk)


def _identity(facts: list[tuple[str, int, int]], status: os.stat_result) -> FileIdentity | None:
    """Make a fingerprint of each (kind, inode, time). With whole seconds, two clones could get the same by chance."""
    fingerprints = tuple([_digest(fact) for fact in facts if fact[2] % SECOND_NS])
    return FileIdentity(fingerprints, _disk(status.st_dev, status.st_ino)) if fingerprints else None


def _nearest_folder(path: str) -> os.stat_result:
    """Return the status of the path's folder, or of the nearest folder above it that exists."""
    folder = Path(os.path.realpath(os.path.dirname(path.rstrip("/")) or "/"))
    for each in (folder, *folder.parents):
        with suppress(FileNotFoundError, NotADirectoryError):
            return each.stat()
    raise FileNotFoundError(path)


@lru_cache(CACHED_DISKS_MAX)
def _disk(device: int, _inode: int) -> int:
    """Return `FileIdentity.disk`. The inode is part of the cache's key, because a later mount may reuse the device."""
    mounts = MOUNTS.read_bytes()  # only Linux has this file
    number = f"{os.major(device)}:{os.minor(device)}".encode()
    for line in mounts.splitlines():
        mount, _, source = line.partition(b" - ")
        if mount.split()[2] == number and source.split()[0] in SHARED_TYPES:
            return SHARED_DISK
    # Containers that share a volume have one boot id. Clones of a disk have different ones.
    if not (boot := boot_id()):
        raise FileNotFoundError("this boot has no id")
    return _digest((boot, device))


def _digest(fact: object) -> int:
    """Return a positive integer of 63 bits."""
    return int.from_bytes(hashlib.blake2b(repr(fact).encode(), digest_size=8).digest()) >> 1 or 1
