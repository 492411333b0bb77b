"""The node addresses of this host. Each process of an application claims one address, and the data directory for it.

A process claims an address by locking a file. The kernel releases the locks when a process ends, however it ends.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import ClassVar, Final
from weakref import WeakSet

from peercron.core.limits import MEMBERS_MAX
from peercron.net.address import beside, split_address

#: A node's HTTP port is its peer port plus this offset. `peercron node` has the same default.
HTTP_OFFSET: Final = 1_000
#: How many times a process tries to claim each voter address. One try is not enough: a free address seems taken for a
#: moment while another process tests its lock.
TRIES: Final = 10
#: The setting that an error message suggests if another application on this host uses the node's port.
OTHER_PEERS: Final = "PEERCRON_PEERS=127.0.0.1:7500,127.0.0.1:7501,127.0.0.1:7502"


class FileLock:
    """A lock that this process holds."""

    #: All locks of this process. A forked process closes its copies. Otherwise the child would still hold the locks
    #: after this process has ended.
    _held: ClassVar[WeakSet[FileLock]] = WeakSet()

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._held.add(self)

    @classmethod
    def release_all(cls) -> None:
        for lock in list(cls._held):
            lock.release()

    def release(self) -> None:
        """Release the lock. The kernel does the same when the process ends."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


os.register_at_fork(after_in_child=FileLock.release_all)


class Place(FileLock):
    """A node address of this host that this process has claimed."""

    def __init__(self, address: str, descriptor: int, *, votes: bool) -> None:
        super().__init__(descriptor)
        self.address = address
        #: True: the node at this address votes. False: the node is a learner, which may leave at any time.
        self.votes = votes


class Places:
    """The node addresses of this host: first those of voters, then those of learners, which may leave at any time.

    Args:
        folder: contains the data directories of the nodes, and the locked files that say which addresses are claimed.
        voting: the addresses of the voters on this host. These nodes start the cluster.
        elsewhere: number of voters on other hosts.
        grows: if True, the node at the first address founds the cluster alone, and the others join it.
        keeps_address: False if the host's address may change. Data directories are then named after the port alone.
        count_max: maximum number of nodes in the cluster.

    Raises OSError if this process cannot write into the folder.
    """

    def __init__(
        self,
        folder: Path,
        voting: Sequence[str],
        *,
        elsewhere: int = 0,
        grows: bool = False,
        keeps_address: bool = True,
        count_max: int = MEMBERS_MAX,
    ) -> None:
        self._folder, self.voting, self.grows, self._keeps_address = folder, tuple(voting), grows, keeps_address
        self._elsewhere = elsewhere
        self._further_max = max(0, count_max - len(self.voting) - elsewhere)
        try:
            folder.mkdir(parents=True, exist_ok=True)
            if not os.access(folder, os.W_OK):
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        except OSError as error:
            advice = "let the user of this process write there, or give another folder as data_dir"
            text = f"cannot keep the data of the node in {folder}: {error.strerror}; {advice}"
            raise OSError(error.errno, text) from error

    def data_dir(self, address: str) -> Path:
        name = address if self._keeps_address else str(split_address(address)[1])
        return self._folder / name.replace(":", "-")

    def take(self) -> Place | None:
        """Claim and return the first free address, or return None if all are in use.

        The addresses are tried in this order:
        1. Voters that have joined the cluster but do not run now. In a rolling restart of the application, the old
           processes wait for these voters before they exit.
        2. The other voters.
        3. Learners.
        """
        for _ in range(TRIES):
            for address in sorted(self.voting, key=lambda each: self.node_runs(each) or not self.is_member(each)):
                if (descriptor := _try_lock(self._lock_file(address))) is not None:
                    return Place(address, descriptor, votes=True)
        for address in self._further():
            if (descriptor := _try_lock(self._lock_file(address))) is None:
                continue
            if self.node_runs(address) or (_can_listen(address) and _can_listen(beside(address, HTTP_OFFSET))):
                return Place(address, descriptor, votes=False)
            os.close(descriptor)  # another program uses the port
        return None

    def untaken(self) -> list[str]:
        """Return the voters' addresses that no process has claimed. Any process on this host may run their nodes."""
        return [address for address in self._voters() if not _is_locked(self._lock_file(address))]

    def has_majority(self) -> bool:
        """Return whether a majority of the voters runs. Assumes that the voters on other hosts run."""
        voters = self._voters()
        running = self._elsewhere + sum(map(self.node_runs, voters))
        return 2 * running > self._elsewhere + len(voters)

    def _voters(self) -> list[str]:
        if not self.grows:
            return list(self.voting)
        # Until there is a cluster, the first node must run to found it, and the others wait.
        return [address for address in self.voting if self.is_member(address)] or list(self.voting[:1])

    def is_member(self, address: str) -> bool:
        """Return whether the node at this address has joined a cluster."""
        try:
            text = (self.data_dir(address) / "identity.json").read_text(encoding="utf-8")
            return bool(json.loads(text)["cluster"])
        except FileNotFoundError:
            return False
        except (OSError, ValueError, KeyError):
            return True  # the file is damaged or unreadable; the node reports this when it starts

    def lock_node(self, address: str) -> FileLock | None:
        """Take the lock that a process needs to run the node at an address. Returns None if it is already held."""
        descriptor = _try_lock(self._folder / f"{self.data_dir(address).name}.node")
        return None if descriptor is None else FileLock(descriptor)

    def are_taken(self) -> bool:
        """Return whether any process has claimed an address."""
        return any(map(_is_locked, self._folder.glob("*.lock")))

    def have_newcomer(self) -> bool:
        """Return whether a process has claimed the address of a voter that has not joined the cluster yet."""
        return any(_is_locked(self._lock_file(each)) and not self.is_member(each) for each in self.voting)

    def lock_exit(self) -> FileLock | None:
        """Take the lock that an exiting process needs to stop its voter nodes. Returns None if it is already held."""
        descriptor = _try_lock(self._folder / "exit")
        return None if descriptor is None else FileLock(descriptor)

    def node_runs(self, address: str) -> bool:
        """Return whether a node still uses the data directory of this address. A node may outlive its application."""
        return _is_locked(self.data_dir(address) / "lock")

    def obstacle(self, address: str) -> str:
        """Return why a node cannot start at this address, or "" if there is no obstacle.

        A previous node that still runs at the address does not count as an obstacle.
        """
        if not self.node_runs(address) and not _can_listen(address):
            advice = f"if that program also uses peercron, start one of the two with other ports: {OTHER_PEERS}"
            return f"another program uses the port; {advice}"
        if self.grows and address != self.voting[0] and not any(map(self.is_member, self.voting)):
            return f"{self.voting[0]} must found the cluster first"
        return ""

    def _lock_file(self, address: str) -> Path:
        return self._folder / f"{self.data_dir(address).name}.lock"

    def _further(self) -> Iterator[str]:
        """Yield the addresses for learners. Their ports follow the highest port of a voter on this host."""
        if not self.voting:
            return
        last = max(self.voting, key=lambda address: split_address(address)[1])
        for offset in range(1, self._further_max + 1):
            try:
                address = beside(last, offset)
                beside(address, HTTP_OFFSET)
            except ValueError:  # there are no more ports
                return
            yield address


def _try_lock(path: Path) -> int | None:
    """Lock the file and return its descriptor, or None if the file is already locked.

    Raises OSError if the file cannot be opened, or if its file system has no locks.
    """
    descriptor = os.open(path, os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        if isinstance(error, BlockingIOError | PermissionError):  # PermissionError: on SMB file systems
            return None
        raise
    return descriptor


def _is_locked(path: Path) -> bool:
    if not path.exists():
        return False
    descriptor = _try_lock(path)
    if descriptor is not None:
        os.close(descriptor)
    return descriptor is None


def _can_listen(address: str) -> bool:
    """Return whether the port is free."""
    host, port = split_address(address)
    try:
        socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    except OSError:
        return False
    return True
