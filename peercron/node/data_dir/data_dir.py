"""Data directory of a member: its identity and its own secret."""

from __future__ import annotations

import hashlib
import json
import logging
import secrets
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, Final

from peercron.core.struct_rows import as_struct
from peercron.errors import ConfigError, DataDirError, Problem, TooOld
from peercron.formats.service_steps import received, step_views
from peercron.system.host.file_status import exists
from peercron.system.host.locked_directory import SESSION_STEP, LockedDirectory
from peercron.system.service_steps import JOIN, JOIN_ANEW, ServiceStep, advised, change_setting, steps_of

FORMAT: Final = 2
#: The file with this node's own secret. If the cluster has no shared secret, this secret signs the HTTP credentials of
#: root and of runs. Any user who can read the file can then send requests to this node as root.
OWN_SECRET: Final = "root.secret"
OWN_SECRET_BYTES: Final = 32
#: If a file with this name exists, the directory must not be used any more. The file contains the reason.
RETIRED: Final = "retired"
#: The steps of that reason, as JSON. Release 0.6.0 has not written this file.
RETIRED_STEPS: Final = "retired-steps.json"
#: Name of the file with the events that a snapshot covers; see `early_snapshots`.
EVENTS: Final = "events.json"
#: This file exists while the state comes from a leader's snapshot and no majority has confirmed it.
STATE_COPIED: Final = "state-copied"
#: The file with the identity, and its second copy. The copy is written first, and is read only if the file is damaged.
IDENTITY, IDENTITY_COPY = "identity.json", "identity.copy"

log = logging.getLogger(__name__)


class IdentityDamaged(DataDirError):
    """Neither copy of the identity is readable."""


@as_struct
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

    @property
    def founded_alone(self) -> bool:
        """True: this member was the only founder, so there may be no other copy of its log."""
        return self.founders == (self.member,)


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


def stored_identity(folder: Path) -> Identity | None:
    """Return the identity in a data directory without locking it; see `DataDir.read`."""
    return _identity_in(lambda: _intact_text(folder), folder / IDENTITY)


def _checksum(document: dict[str, Any]) -> str:
    fields = [document[key] for key in ("format", "cluster", "member", "incarnation", "address", "founders", "session")]
    return hashlib.blake2b(json.dumps(fields).encode(), digest_size=8).hexdigest()


def _flaw(text: str) -> str:
    """Return what is wrong with the text of an identity, or "". Releases up to 0.5.0 wrote no checksum."""
    try:
        document = json.loads(text)
        if "checksum" not in document and document["format"] != FORMAT:
            return ""  # the reader names the format
        expected = _checksum(document)
        return "" if document.get("checksum", expected) == expected else "its checksum does not match its content"
    except KeyError as error:
        return f"{error} is missing"
    except (ValueError, TypeError) as error:
        return str(error)


def _intact_text(folder: Path) -> str | None:
    """Return the text of the identity, or that of its copy if only this is intact. None: the directory is new."""
    if not exists(folder / IDENTITY):
        return None
    text = (folder / IDENTITY).read_text(encoding="utf-8", errors="replace")
    if _flaw(text) and exists(folder / IDENTITY_COPY):
        copy = (folder / IDENTITY_COPY).read_text(encoding="utf-8", errors="replace")
        return text if _flaw(copy) else copy
    return text


def _identity_in(load: Callable[[], str | None], path: Path) -> Identity | None:
    try:
        if (text := load()) is None:
            return None
        if flaw := _flaw(text):
            raise ValueError(flaw)
        data = json.loads(text)
        if data["format"] > FORMAT:
            raise TooOld(f"{path} is of format {data['format']}, but this version reads format {FORMAT}")
        if data["format"] != FORMAT:
            raise DataDirError(f"{path} has format {data['format']}, but this version reads format {FORMAT}")
        cluster, member, incarnation, address = (data[k] for k in ("cluster", "member", "incarnation", "address"))
        return Identity(cluster, member, incarnation, address, tuple(data["founders"]), int(data["session"]))
    except OSError as error:
        raise DataDirError(f"{path} is unreadable: {error.strerror}") from error
    except (ValueError, TypeError) as error:
        raise IdentityDamaged(f"{path.name} is unreadable: {error}") from error


class DataDir(LockedDirectory):
    """The data directory of a member, locked for this process."""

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
            steps = _steps_of_retirement(retired, self.read_note(RETIRED_STEPS))
            raise DataDirError(advised(f"{self.path} cannot be used any more: {retired.strip()}", *steps))
        known = self.read()
        if known is None:
            known = self.found(name, address, peers, fresh)
        if not known.cluster:
            raise DataDirError(
                advised(
                    f"{self.path} belongs to a node that has not joined its cluster yet; start it with --join", JOIN
                )
            )
        if cluster_name(known.cluster) != name:
            raise DataDirError(
                advised(
                    f"{self.path} belongs to the cluster {cluster_name(known.cluster)}, but --cluster is {name}",
                    change_setting("--cluster"),
                )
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
        if _flaw(self.read_note(IDENTITY) or "") and self.read_note(IDENTITY_COPY):
            log.warning("identity_repaired", extra={"reason": f"{self.path / IDENTITY} was damaged, but not its copy"})
        following = replace(identity, session=self.session_after(identity.session))
        self.write(following)
        return following

    def write(self, identity: Identity) -> None:
        """Save the identity durably.

        Raises:
            DataDirError: the directory cannot be written. If the disk is full, the subclass DiskFull is raised.
        """
        self._store(self.identity_text(identity), IDENTITY)

    def identity_text(self, identity: Identity) -> str:
        """Return the content of the file for an identity."""
        document = {"format": FORMAT, **asdict(identity), "place": self._place(), "machine": self._machine()}
        return json.dumps(document | {"checksum": _checksum(document)}, indent=1) + "\n"

    def was_moved(self) -> bool:
        """Return whether the directory was copied, or the machine restarted, since the identity was written.

        Call this before the next `write`. If the directory is a copy, the original node and its attempts may still be
        running on another machine.
        """
        last = json.loads(self._load() or "{}").get("place")
        return last is not None and last != self._place()

    def read(self) -> Identity | None:
        """Return the identity; None if the directory is new.

        Raises:
            DataDirError: the file is unreadable. The subclass IdentityDamaged: its content is.
            TooOld: a newer release of peercron wrote the file.
        """
        return _identity_in(self._load, self.path / IDENTITY)

    def own_secret(self) -> bytes:
        """Return this node's secret, creating it on the first call. Only users who can read the directory know it.

        Raises:
            DataDirError: the directory cannot be read or written.
        """
        path = self.path / OWN_SECRET
        try:
            if not exists(path) or not path.read_bytes().strip(b"\0\n"):  # anybody could guess an empty secret
                self._store(f"{secrets.token_hex(OWN_SECRET_BYTES)}\n", OWN_SECRET)
            return path.read_bytes().strip()
        except OSError as error:
            raise DataDirError(f"{path} is unreadable: {error.strerror}") from error

    def forget(self) -> None:
        """Delete the identity, so that the directory counts as new."""
        self.remove_note(IDENTITY)
        self.remove_note(IDENTITY_COPY)
        self.remove_note(EVENTS)
        self.remove_note(STATE_COPIED)

    def _load(self) -> str | None:
        return _intact_text(self.path)

    def _store(self, text: str, name: str) -> None:
        names = [IDENTITY_COPY, name] if name == IDENTITY else [name]
        if name == IDENTITY and self._is_intact(IDENTITY_COPY) and not self._is_intact(IDENTITY):
            names.reverse()  # the only intact file comes last
        for each in names:
            super()._store(text, each)

    def _may_overwrite(self, text: str, name: str) -> bool:
        """Return whether a file may be overwritten in place. An identity file may be, while its other copy is intact.

        After a torn write, the checksum reveals the damage, and the node reads the other copy.
        """
        other = {IDENTITY: IDENTITY_COPY, IDENTITY_COPY: IDENTITY}.get(name)
        return super()._may_overwrite(text, name) if other is None else self._is_intact(other)

    def _is_intact(self, name: str) -> bool:
        try:
            return not _flaw(self.read_note(name) or "")
        except OSError:
            return False


def retirement_notes(reason: str) -> list[tuple[str, str]]:
    """Return the name and the text of each note that retires a directory, in the order in which to write them."""
    steps = [(RETIRED_STEPS, json.dumps(views))] if (views := step_views(reason)) else []
    return [*steps, (RETIRED, reason)]


def _steps_of_retirement(reason: str, stored: str | None) -> tuple[ServiceStep, ...]:
    """Only the copy of another node's directory is retired, so it must join anew even if the notes are damaged."""
    try:
        views = None if stored is None else json.loads(stored)
    except ValueError:
        views = []
    return steps_of(received(reason, views)) or (JOIN_ANEW,)
