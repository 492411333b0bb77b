"""The identity of the files that `on.file` watches, so that a file in a shared folder starts its job once."""

from __future__ import annotations

from typing import Final

from peercron.core.struct_rows import as_struct

#: `FileIdentity.disk` of a file system that several hosts can mount.
SHARED_DISK: Final = 0


@as_struct
class FileIdentity:
    """The facts of a file that has appeared or disappeared on a node. See `execution.probes.file_identity`."""

    #: Digests of facts that are equal on all clients of a file server. Each is enough to recognise the file.
    fingerprints: tuple[int, ...]
    #: A digest that tells the local file system from those of other hosts, also of clones. Otherwise SHARED_DISK.
    disk: int = SHARED_DISK

    @property
    def version(self) -> int:
        """Return a negative digest that changes when the file is written or replaced, or 0 if it is unknown.

        It travels as the last fingerprint, because a worker cannot know whether its member would read a new field.
        """
        return min(0, self.fingerprints[-1]) if self.fingerprints else 0


@as_struct
class SeenFile:
    """A file that has started its job."""

    identity: FileIdentity
    #: Ids of the first FILE_OBSERVERS_MAX nodes that have reported it since that start.
    observers: tuple[str, ...]


def is_same_file(one: FileIdentity, other: FileIdentity) -> bool:
    """Return whether both mean one file. A file server has on its own disk what its clients have on a shared one.

    >>> is_same_file(FileIdentity((1, 2)), FileIdentity((2, 3), disk=7))
    True
    >>> is_same_file(FileIdentity((1, 2), disk=8), FileIdentity((1, 2), disk=7))
    False
    """
    is_one_disk = one.disk == other.disk or SHARED_DISK in (one.disk, other.disk)
    return is_one_disk and any(each in other.fingerprints for each in one.fingerprints)
