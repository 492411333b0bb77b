"""Data directory: the identity of this member, and a lock so that only one process uses it."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import secrets
import threading
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

from peercron.errors import ConfigError, DataDirError, Problem, TooOld
from peercron.host.full_disk_errors import disk_full
from peercron.host.machine import machine_identity

FORMAT: Final = 2
#: The file with this node's own secret. If the cluster has no shared secret, this secret signs the HTTP credentials of
#: root and of runs. Any user who can read the file can then send requests to this node as root.
OWN_SECRET: Final = "root.secret"
OWN_SECRET_BYTES: Final = 32
#: A session number is `count * SESSION_STEP + random part`, where `count` is the number of sessions so far. Because of
#: the random part, two processes that start from copies of one directory almost certainly get different numbers.
SESSION_STEP: Final = 1_000_000
#: If a file with this name exists, the directory must not be used any more. The file contains the reason.
RETIRED: Final = "retired"
#: At each boot, the kernel puts a new random id into this file.
BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
#: Maximum number of tries to lock the node's directory, and the pause between two tries. One try is not enough: an
#: application with embedded nodes takes this lock for a moment to test whether a node runs (`embedded.address_claims`).
LOCK_TRIES, LOCK_PAUSE_S = 10, 0.02
#: Advice for users with a damaged data directory.
REJOIN_ADVICE: Final = (
    "remove this node with `peercron member remove` at another node, then start it with an empty --data-dir and --join;"
    " if the cluster has lost its majority, see `peercron recover`"
)


@dataclass(frozen=True, slots=True)
class Identity:
    """The identity of a member. It is created with the data directory, and stored there."""

    #: The id of the member's cluster. Empty: the node has not joined a cluster yet.
    cluster: str
    #: The member's id, which never changes. A founder's id is its first address, a later member's id is random.
    member: str
    #: A random id that is created with the directory. A founder that comes back with a wiped directory has the same
    #: `member` id, but a new incarnation.
    incarnation: str
    #: Address at which the other members reach this one. May change at a restart.
    address: str
    #: The addresses of the members that founded the cluster.
    founders: tuple[str, ...]
    #: Number of the newest session, which grows with each start; see `SESSION_STEP`.
    session: int

    @property
    def founded(self) -> bool:
        """True: this member founded the cluster, so its log began with the cluster's first entry."""
        return self.member in self.founders


def cluster_id(name: str, peers: Sequence[str]) -> str:
    """Return the id of a cluster with these founders. The order of `peers` does not matter."""
    digest = hashlib.sha256("\n".join([name, *sorted(peers)]).encode()).hexdigest()
    return f"{name}-{digest[:12]}"


def cluster_name(cluster: str) -> str:
    """Return the name of the cluster from its id."""
    return cluster.rpartition("-")[0]


def is_of_copy(opened: int, session: int) -> bool:
    """Return whether the session `opened` seems to belong to another process, which uses a copy of the data directory.

    Each session number contains a count that grows with each start; see `SESSION_STEP`. So the directory's own earlier
    sessions have a smaller count. A different session with the same or a larger count comes from a copy.

    Args:
        opened: number of the session that may come from a copy.
        session: number of the newest session that was opened with the directory itself.
    """
    return opened != session and opened // SESSION_STEP >= session // SESSION_STEP


class DataDir:
    """The data directory, locked for this process.

    Args:
        path: the directory. It is created if it does not exist.

    Raises:
        DataDirError: it cannot be used, or another process uses it.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._lock = os.open(path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            _take_lock(self._lock)
        except BlockingIOError:
            os.close(self._lock)
            raise DataDirError(
                f"{path} is in use by another peercron node; each node needs its own --data-dir"
            ) from None
        except OSError as error:
            raise disk_full(error, path) or DataDirError(f"{path} cannot be used: {error.strerror}") from error

    def close(self) -> None:
        os.close(self._lock)

    def identify(self, name: str, address: str, peers: Sequence[str], fresh: Callable[[], str]) -> Identity:
        """Return the identity of this member. In a new directory, first create the identity of a founder.

        Args:
            name: the name of the cluster.
            address: where the other members reach this one now.
            peers: the founders; only used for a new directory.
            fresh: makes a random id.

        Raises:
            ConfigError: the directory is new, and `address` is not among the peers.
            DataDirError: the directory was retired, or it belongs to another cluster, or its node has not joined a
                cluster yet.
        """
        if retired := self.read_note(RETIRED):
            raise DataDirError(f"{self.path} cannot be used any more: {retired.strip()}")
        known = self.read()
        if known is None:
            known = self.found(name, address, peers, fresh)
        if not known.cluster:
            raise DataDirError(
                f"{self.path} belongs to a node that has not joined its cluster yet; start it with --join"
            )
        if cluster_name(known.cluster) != name:
            raise DataDirError(
                f"{self.path} belongs to the cluster {cluster_name(known.cluster)}, but --cluster is {name}"
            )
        return replace(known, address=address)

    def found(self, name: str, address: str, peers: Sequence[str], fresh: Callable[[], str]) -> Identity:
        """Write and return the identity of a founder. The arguments are those of `identify`.

        Raises ConfigError if `address` is not among the peers, and DataDirError if the directory cannot be written.
        """
        if address not in peers:
            raise ConfigError([Problem("--self", f"{address} must be one of the peers {', '.join(peers)}")])
        founder = Identity(cluster_id(name, peers), address, fresh(), address, tuple(sorted(peers)), 0)
        self.write(founder)
        return founder

    def newcomer(self, address: str, fresh: Callable[[], str]) -> Identity:
        """Return the identity with which this node asks to join a cluster. It is saved, so a retry has the same id."""
        known = self.read()
        if known is None:
            own = fresh()
            known = Identity("", own, own, address, (), 0)
        if not known.cluster:
            self.write(replace(known, address=address))
        return replace(known, address=address)

    def next_session(self, identity: Identity) -> Identity:
        """Save the identity with the next session number durably, and return it."""
        count = identity.session // SESSION_STEP + 1
        following = replace(identity, session=count * SESSION_STEP + self._random_below(SESSION_STEP))
        self.write(following)
        return following

    def write(self, identity: Identity) -> None:
        """Save the identity durably.

        Raises:
            DataDirError: the directory cannot be written. If the disk is full, the subclass DiskFull is raised.
        """
        document = {"format": FORMAT, **asdict(identity), "place": self._place()}
        self._store(json.dumps(document, indent=1) + "\n")

    def was_moved(self) -> bool:
        """Return whether the directory was copied, or the machine restarted, since the identity was written.

        Call this before the next `write`. If the directory is a copy, the original node and its attempts may still be
        running on another machine.
        """
        last = json.loads(self._load() or "{}").get("place")
        return last is not None and last != self._place()

    def place(self) -> str:
        """Return `MemberInfo.place`. Without the id of the boot it is unknown, because a clone has the same inodes."""
        place = self._place()
        return "" if place.startswith(" ") else _digest(place)

    def machine(self) -> str:
        """Return `MemberInfo.machine`, or "" if the hardware is unknown."""
        return _digest(machine) if (machine := self._machine()) else ""

    def read(self) -> Identity | None:
        """Return the identity; None if the directory is new.

        Raises:
            DataDirError: the file is unreadable.
            TooOld: a newer release of peercron wrote the file.
        """
        path = self.path / "identity.json"
        try:
            text = self._load()
            if text is None:
                return None
            data = json.loads(text)
            if data["format"] > FORMAT:
                raise TooOld(f"{path} is of format {data['format']}, but this version reads format {FORMAT}")
            if data["format"] != FORMAT:
                raise DataDirError(f"{path} has format {data['format']}, but this version reads format {FORMAT}")
            cluster, member, incarnation, address = (data[k] for k in ("cluster", "member", "incarnation", "address"))
            return Identity(cluster, member, incarnation, address, tuple(data["founders"]), int(data["session"]))
        except (OSError, ValueError, KeyError, TypeError) as error:
            why = f"{error} is missing" if isinstance(error, KeyError) else error
            raise DataDirError(f"{path} is unreadable: {why}; {REJOIN_ADVICE}") from error

    def own_secret(self) -> bytes:
        """Return this node's secret, creating it on the first call. Only users who can read the directory know it.

        Raises:
            DataDirError: the directory cannot be read or written.
        """
        path = self.path / OWN_SECRET
        try:
            if not path.exists():
                self._store(f"{secrets.token_hex(OWN_SECRET_BYTES)}\n", OWN_SECRET)
            return path.read_bytes().strip()
        except OSError as error:
            raise DataDirError(f"{path} is unreadable: {error.strerror}") from error

    def read_note(self, name: str) -> str | None:
        """Return the content of a small file in the directory; None if there is no such file."""
        try:
            return (self.path / name).read_text(encoding="utf-8")
        except FileNotFoundError:
            return None

    def forget(self) -> None:
        """Delete the identity, so that the directory counts as new."""
        self.remove_note("identity.json")

    def write_note(self, name: str, text: str) -> None:
        """Write a small file durably. Raises DataDirError if that fails."""
        self._store(text, name)

    def remove_note(self, name: str) -> None:
        (self.path / name).unlink(missing_ok=True)

    # Methods for randomness and files. The simulator overrides them.

    def _place(self) -> str:
        """Return a text that changes when the machine restarts, and when the directory is copied."""
        try:
            boot = BOOT_ID.read_text(encoding="ascii").strip()
        except OSError:
            boot = ""
        file = os.fstat(self._lock)
        return f"{boot} {file.st_dev}:{file.st_ino}"

    def _machine(self) -> str:
        """Return a text that a restart of the machine keeps, and a copy of the directory changes. Empty: unknown."""
        hardware = machine_identity()
        return hardware and f"{hardware} {os.fstat(self._lock).st_ino}"

    def _random_below(self, limit: int) -> int:
        return secrets.randbelow(limit)

    def _load(self) -> str | None:
        try:
            return (self.path / "identity.json").read_text(encoding="utf-8")
        except FileNotFoundError:
            return None

    def _store(self, text: str, name: str = "identity.json") -> None:
        """Write a file atomically and durably. Only its owner can read it."""
        unfinished = self.path / f"{name}.new"
        try:
            with open(unfinished, "w", encoding="utf-8", opener=_private) as file:
                file.write(text)
                file.flush()
                os.fsync(file.fileno())
            os.replace(unfinished, self.path / name)
            folder = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)
        except OSError as error:
            cannot = DataDirError(f"{self.path} cannot be written: {error.strerror}")
            raise disk_full(error, self.path) or cannot from error


def _digest(text: str) -> str:
    """Return a short digest. The machine ID is confidential, so it must not enter the replicated state."""
    return hashlib.blake2b(text.encode(), digest_size=16, person=b"peercron").hexdigest()


def _take_lock(descriptor: int) -> None:
    """Lock an open file. Raises BlockingIOError if another process holds the lock."""
    for left in reversed(range(LOCK_TRIES)):
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if not left:
                raise
            threading.Event().wait(LOCK_PAUSE_S)
        else:
            return


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
