"""The ways out of damaged data: the intact part of the log, the newest intact backup, or the other members.

The first two make the node the only member of a new cluster, as `recovery` does with a whole log. The damaged files are
kept; see `node.data_dir.data_replacement`. History, outputs and backups stay in use, because the node keeps its
incarnation.
"""

from __future__ import annotations

import secrets
import shlex
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from peercron.client.backup_files import PIECE_BYTES, Backup, backup_folder, list_backups, origin_of, verify
from peercron.consensus.configurations import encode, founding
from peercron.consensus.damaged_log import DamagedLog
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.log_entry import BATCH, NO_OP, Entry
from peercron.consensus.snapshot_store import SnapshotStore, split_header, with_header
from peercron.core.apply.administration.tokens import revoke_token
from peercron.core.apply.restores.lost_time import go_on_after_damage
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.members import DrainMember
from peercron.core.commands.runs import AttemptFinished
from peercron.core.commands.snapshot_restore import AdoptSnapshot, RaiseGeneration
from peercron.core.commands.tokens import RevokeToken
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.runs import AttemptState
from peercron.daemon.recovery.recovery import apply_entry, next_cluster
from peercron.errors import DataDirError, SnapshotDamaged, SnapshotTooNew, TooOld
from peercron.first_use import dataclass, lazy_pattern
from peercron.formats.wire import snapshot
from peercron.formats.wire.codec import UnknownRow, unpack_proposal
from peercron.formats.wire.snapshot_file import SnapshotFileReader, decompress_chunk
from peercron.formats.wire.untyped_msgpack import unpack
from peercron.node.data_dir.data_dir import (
    IDENTITY,
    IDENTITY_COPY,
    DataDir,
    Identity,
    IdentityDamaged,
    cluster_name,
    stored_identity,
)
from peercron.node.data_dir.data_replacement import last_kept, replacement, restore_owner
from peercron.node.data_dir.open_data_dir import founders
from peercron.node.history.forks import Author
from peercron.node.history.history_file import note_old_author
from peercron.node.history.schema import connect_for_reading
from peercron.node.injected_dependencies import HISTORY
from peercron.node.membership.rejoin import CLUSTER_SEEN
from peercron.node.membership.successor import PREDECESSOR, Predecessor, predecessor_text
from peercron.node.replication.state_machine import StateMachine
from peercron.node.restores.lost_successes import Found, Search
from peercron.system.config.settings import Settings
from peercron.system.host.atomic_files import make_folders, write_atomically
from peercron.system.host.file_status import exists
from peercron.system.service_steps import Action, ServiceStep, advised

#: An unreadable frame of the log may have held a restore, which starts a generation. So a recovery skips this many
#: generations beyond the highest one that the readable files show.
SKIPPED_GENERATIONS: Final = 2
_CLUSTER_NAME: Final = lazy_pattern(r'"cluster": "([\w.-]+)-[0-9a-f]{12}"')


@dataclass(frozen=True, slots=True)
class Offer:
    """A state that the node can go on from."""

    state: ClusterState
    #: The log had at least this many later entries.
    lost_entries: int
    #: True: `lost_entries` is the exact number, and not only a lower bound.
    is_loss_known: bool
    #: None: the state comes from the log.
    backup: Backup | None = None


class Remains:
    """The readable rest of the member in a data directory. It needs no lock, and applies no entry."""

    def __init__(self, path: Path) -> None:
        self.identity: Identity | None = None
        with suppress(IdentityDamaged):
            self.identity = stored_identity(path)
        is_founder = self.identity is not None and self.identity.founded
        first = founding(founders(self.identity.founders)) if self.identity and is_founder else None
        self.disk = FolderDisk(path / "log")
        self.log = DamagedLog(self.disk, first)
        #: The newest readable list of the members, and its index in the log.
        self.configured_at, self.configuration = self.log.configuration() or (0, Configuration())

    @property
    def seat(self) -> Seat | None:
        if self.identity is not None:
            return self.configuration.seat(self.identity.member)
        return self.configuration.seats[0] if len(self.configuration.seats) == 1 else None

    @property
    def others(self) -> tuple[Seat, ...]:
        return tuple(seat for seat in self.configuration.seats if seat != self.seat)

    @property
    def was_alone(self) -> bool:
        """Whether the member was the only voter, so that no other one can have led its cluster."""
        if self.seat is None or self.configuration.voters != (self.seat.id,):
            return False
        # The entry that added other members may be unreadable. So also look for later proposals of unknown members.
        part = self.log.intact_part(was_alone=False)
        later = self.log.entries_after(max(self.configured_at, part.last_index if part else 0))
        return all(self.configuration.seat(proposal.member) for proposal in _proposals(later))

    @property
    def peers_may_have_more(self) -> bool:
        """Whether another member, also a learner, may have changes that the intact part of the log lacks."""
        if not self.was_alone:
            return True
        if not self.others:
            return False
        part = self.log.intact_part(was_alone=True)
        return part is None or part.last_index < self.log.last_index or self.log.has_unreadable_end

    @property
    def first_step(self) -> str:
        """The advice that lets the others admit this node again, or "" if they have a majority without it."""
        voters = self.configuration.voters
        if self.was_alone and self.others:
            names = " or ".join(seat.name for seat in self.others)
            survivor = f"the learner with the newest log ({names})" if self.others[1:] else f"the learner {names}"
        elif len(voters) == 2 and self.seat is None:
            survivor = "the other voter or witness"
        elif len(voters) == 2 and self.seat is not None and self.seat.id in voters:
            survivor = next(f"the {seat.role} {seat.name}" for seat in self.others if seat.id in voters)
        else:
            return ""
        options = ("--role", "voter") if len(voters) == 1 else ()
        start = f"start it with {shlex.join(options)}" if options else "start it"
        further = "; each further member then needs --from-peers too" * (len(self.configuration.seats) > 2)
        return advised(
            f"there is no majority without this node, so first stop {survivor}, "
            f"run `peercron recover --force-new-cluster --data-dir DIR` there, and {start}{further}",
            ServiceStep(Action.FORCE_NEW_CLUSTER, options, host=survivor),
        )


def first_step_of_kept(path: Path) -> str:
    """Return `Remains.first_step` for a node that has given up its data, or "" if the kept files are gone."""
    if (kept := last_kept(path)) is None:
        return ""
    remains = Remains(kept)
    with closing(remains.disk):
        return remains.first_step


def advice_for(settings: Settings) -> str:
    """Return the way out for the damaged data of a node with these settings."""
    folder = ["--data-dir", str(settings.data_dir.absolute())]
    try:
        remains = Remains(settings.data_dir)
        with closing(remains.disk):
            has_peers, first = remains.peers_may_have_more, remains.first_step
        if not remains.configuration.voters:  # no list of the members is readable
            has_peers = bool({*settings.peers, *settings.join} - {settings.self_address})
    except (OSError, DataDirError, TooOld):
        has_peers, first = False, ""
    if has_peers:
        command = shlex.join(["peercron", "recover", "--from-peers", *folder])
        advice = f"to get the data from the other members, run `{command}`, then start this node again"
        step = ServiceStep(Action.RECOVER_FROM_PEERS, tuple(folder))
        return advised(f"{first}; {advice}" if first else advice, first, step)
    backups = ["--backup-dir", str(settings.backup_dir.absolute())] if settings.backup_dir else []
    command = shlex.join(["peercron", "recover", *folder, *backups])
    return advised(f"to see what can be saved, run `{command}`", ServiceStep(Action.SEE_DAMAGE, (*folder, *backups)))


class DamagedMember:
    """The data directory of a stopped node, locked for this process.

    Args:
        path: the data directory.
        backup_dir: the node's setting of this name.
        name: the name of the cluster, in case no file tells it any more.
        has_given_up: the node waits for the data of its peers. They may have none either, so read the kept files.

    Raises:
        DataDirError: the node is running.
        OSError: a file cannot be read.
    """

    def __init__(
        self, path: Path, backup_dir: Path | None = None, name: str | None = None, *, has_given_up: bool = False
    ) -> None:
        self._data_dir = DataDir(path)
        try:
            self.remains = remains = Remains((last_kept(path) if has_given_up else None) or path)
            self.backup_folder = backup_folder(path, backup_dir)
            #: Why the backups cannot be listed, or "". The other ways out do not need them.
            self.backup_error = ""
            try:
                self._backups = list_backups(self.backup_folder)
            except OSError as error:
                self._backups, self.backup_error = [], f"{self.backup_folder} cannot be read: {error.strerror}"
            self._about = _about_history(path / HISTORY)
        except BaseException:
            self._unlock()
            raise
        known = remains.identity
        self._incarnation = known.incarnation if known else str(self._about.get("owner") or secrets.token_hex(8))
        self._own_backups = [each for each in self._backups if each.origin == origin_of(self._incarnation)]
        #: The name of the cluster.
        self.cluster = (cluster_name(known.cluster) if known else "") or self._guessed_name() or name or "peercron"
        knows_no_change = remains.configured_at <= 1 and remains.log.intact_part(was_alone=True) is None
        if knows_no_change and (offer := self.from_backup()) is not None:
            remains.configuration = Configuration(tuple(offer.state.seats.values()), offer.state.recoveries)

    def close(self) -> None:
        self.remains.disk.close()
        self._unlock()

    def from_log(self) -> Offer | None:
        """Return the intact part of the log, or None if there is none."""
        log = self.remains.log
        if (part := log.intact_part(was_alone=self.remains.was_alone)) is None:
            return None
        machine = StateMachine("")
        if part.snapshot is not None:
            try:
                machine.restore(split_header(log.store.contents(part.snapshot))[1])
            except snapshot.SnapshotUnreadable:
                return None
        for entry in part.entries:
            apply_entry(machine, entry)
        self._revoke_again(machine.state, log.entries_after(part.last_index))
        return Offer(machine.state, log.last_index - part.last_index, is_loss_known=not log.has_unreadable_end)

    def from_backup(self) -> Offer | None:
        """Return the newest intact backup of this data directory, or None. Other clusters may share the folder."""
        for backup in self._own_backups:
            with suppress(OSError, SnapshotDamaged, SnapshotTooNew, snapshot.SnapshotUnreadable):
                verify(backup.path)
                state = snapshot.read_snapshot(_contents(backup.path))
                lost = [each for each in self.remains.log.entries_after(0) if next(_times([each]), 0) > state.now_ms]
                self._revoke_again(state, lost)
                return Offer(state, len(lost), is_loss_known=False, backup=backup)
        return None

    def _revoke_again(self, state: ClusterState, lost: Iterable[Entry]) -> None:
        """Revoke the tokens that the audit log or a lost entry has revoked since this state. The last admin stays."""
        logged = (each.command.name for each in _proposals(lost) if isinstance(each.command, RevokeToken))
        for name in (*_revoked_after(self._data_dir.path / HISTORY, state.index), *logged):
            revoke_token(state, RevokeToken(name))

    @property
    def last_change_ms(self) -> int | None:
        """The time of the newest readable entry, or of the newest one in the history."""
        return max(0, int(self._about.get("through_ms", 0)), *_times(self.remains.log.entries_after(0))) or None

    def go_on_from(self, offer: Offer, now_ms: int) -> Path:
        """Make the node the only member of a new cluster with this state. Return the folder with the damaged files."""
        state, log = offer.state, self.remains.log
        identity, seat = self._member_of(state)
        alone = Configuration((replace(seat, role=Role.VOTER),), state.recoveries)
        recoveries = max(state.recoveries, self.remains.configuration.recoveries) + 1
        generation = state.generation
        state.generation = self._last_generation(offer) + SKIPPED_GENERATIONS  # the recovery begins the next one
        # A node reads the audit log from its history file only up to the index of its snapshot.
        state.index = max(state.index, int(self._about.get("audit_through", 0)))
        if self.remains.others or not self.remains.was_alone:
            # Other members may have history from the lost entries. Skip past them, so that they become a gap.
            state.index = max(state.index, (state.generation - 1) << GENERATION_SHIFT)
            state.now_ms = max(state.now_ms, now_ms)
        if offer.backup is not None or offer.lost_entries or not offer.is_loss_known or not self.remains.was_alone:
            self._begin_lost_time(state, generation, max(now_ms, state.now_ms, self.last_change_ms or 0))
        index, term = max(log.last_index, 1) + 1, log.term + 1
        with replacement(self._data_dir.path, now_ms) as new, closing(FolderDisk(new / "log")) as disk:
            writer = SnapshotStore(disk).writer(index, term)
            writer.write(with_header(encode(alone)))
            for block in snapshot.blocks(snapshot.freeze(state)):
                writer.write(block)
            writer.finish()
            journal = Journal(disk, (NO_OP, index, term))
            journal.setCurrentTerm(term, identity.member)
            journal.add(encode(replace(alone, recoveries=recoveries, at_ms=now_ms)), index + 1, term)
            journal.mark_complete()
            journal.flush()
            self._write_identity(new, replace(identity, cluster=next_cluster(identity, recoveries)))
        return new.parent

    def _begin_lost_time(self, state: ClusterState, generation: int, through_ms: int) -> None:
        """Record in `state` the runs that succeeded after it, according to the history and the readable log entries.

        `generation` is the one that the state had. In a later one, a uid may mean a job of another cluster.
        """
        search, history = Search(state, through_ms), self._data_dir.path / HISTORY
        for job in state.jobs.values():
            search.want(job)
        commands = [each.command for each in _proposals(self.remains.log.entries_after(0))]
        if exists(history):
            with suppress(sqlite3.Error), closing(connect_for_reading(history)) as connection:
                names = connection.execute("SELECT uid, key FROM jobs").fetchall()  # a job may have been renamed
                if int(self._about.get("generation", 0)) > generation:
                    names, search.foreign = [], set(state.jobs)
                names += [(uid, state.jobs[uid].key) for uid in search.slots]
                for name in dict.fromkeys([name for name in names if name[0] in search.slots]):
                    for uid, found in search.read(connection, [name]):
                        search.add(uid, found)
        for command in reversed(commands):  # the history may lack the last half second, or be damaged too
            if not isinstance(command, AttemptFinished) or command.token >> GENERATION_SHIFT >= generation:
                continue
            if command.outcome is AttemptState.SUCCEEDED:
                uid, _, name = command.run_id.partition("/")
                if (run := state.runs.get(command.run_id)) is not None and not run.parent:
                    search.add(uid, Found(run.id, run.slot_ms, run.flow))
                elif name.isdecimal():
                    search.add(uid, Found(command.run_id, int(name)))
        for key, run_id in state.lost_successes.items():
            search.inherit(state, key, run_id)
        go_on_after_damage(state, search.successes, through_ms)

    def give_up_data(self, now_ms: int) -> Path:
        """Make the node join as a new member at its next start. Return the folder with the damaged files."""
        known, seat = self.remains.identity, self.remains.seat
        peers = (*(each.address for each in self.remains.others), *(known.founders if known else ()))
        old = Predecessor(peers=tuple(dict.fromkeys(peers)))
        if seat is not None:
            role = seat.becomes if seat.role is Role.LEARNER else seat.role
            old = Predecessor(seat.name, role.value, old.peers, drained=self._was_drained(seat.id))
        identity = Identity("", secrets.token_hex(8), self._incarnation, known.address if known else "", (), 0)
        author = Author(known.cluster, known.member) if known else Author("", seat.id if seat else "")
        note_old_author(self._data_dir.path / HISTORY, author)
        with replacement(self._data_dir.path, now_ms) as new:
            for folder in ("log", "slices"):
                make_folders(new / folder, mode=0o700)
            write_atomically(new / PREDECESSOR, predecessor_text(old).encode(), durable=True)
            write_atomically(new / CLUSTER_SEEN, b"", durable=True)
            self._write_identity(new, identity)
        return new.parent

    def _was_drained(self, member: str) -> bool:
        """Return whether the member is drained, as far as its readable data tell."""
        commands = (each.command for each in _proposals(self.remains.log.entries_after(0)))
        if drains := [each.drained for each in commands if isinstance(each, DrainMember) and each.member == member]:
            return drains[-1]
        with suppress(OSError, TooOld):
            if states := [offer.state for offer in (self.from_log(), self.from_backup()) if offer]:
                return member in max(states, key=lambda state: state.index).drained
        return False

    def _member_of(self, state: ClusterState) -> tuple[Identity, Seat]:
        """Return the identity and the seat of this node. A lost identity is made again from the state."""
        known, seat = self.remains.identity, self.remains.seat
        if known is not None and known.cluster:
            if (seat := state.seats.get(known.member) or seat) is not None:
                return known, seat
        else:
            own = [id_ for id_, each in state.members.items() if each.info.incarnation == self._incarnation]
            if (seat := seat or next((state.seats[each] for each in own if each in state.seats), None)) is not None:
                row = state.members.get(seat.id)
                session = self._data_dir.session_after(row.session if row else 0)
                cluster = f"{self.cluster}-{secrets.token_hex(6)}"
                return Identity(cluster, seat.id, self._incarnation, seat.address, (), session), seat
        raise DataDirError(
            f"no readable list of members in {self._data_dir.path} has this node; "
            "start a new cluster in another data directory, and use `peercron snapshot restore` there"
        )

    def _last_generation(self, offer: Offer) -> int:
        """Return a generation that is at least that of the lost entries, as far as any file tells."""
        named = [each.header.generation for each in self._backups if each.header.cluster == self.cluster]
        known = max(offer.state.generation, int(self._about.get("generation", 0)), *named)
        # Each restore and each recovery among the lost entries has begun a further one.
        log = self.remains.log
        lost = log.entries_after(log.last_index - offer.lost_entries if offer.backup is None else 0)
        restores = 0
        for proposal in _proposals(lost):
            restores += isinstance(proposal.command, AdoptSnapshot)
            if isinstance(proposal.command, RaiseGeneration):
                known = max(known, proposal.command.above + 1)
        return known + restores + max(0, self.remains.configuration.recoveries - offer.state.recoveries)

    def _guessed_name(self) -> str:
        for name in (IDENTITY, IDENTITY_COPY):
            if found := _CLUSTER_NAME.search(self._data_dir.read_note(name) or ""):
                return found[1]
        return self._own_backups[0].header.cluster if self._own_backups else ""

    def _write_identity(self, folder: Path, identity: Identity) -> None:
        for name in (IDENTITY, IDENTITY_COPY):
            write_atomically(folder / name, self._data_dir.identity_text(identity).encode(), durable=True)

    def _unlock(self) -> None:
        restore_owner(self._data_dir.path)
        self._data_dir.close()


def _proposals(entries: Iterable[Entry]) -> Iterator[Proposal]:
    for command, _, _ in entries:
        for payload in unpack(command[len(BATCH) :])[2] if command[:1] == BATCH else ():
            with suppress(UnknownRow, ValueError, TypeError):  # the state machine skips these too, or stops at them
                yield unpack_proposal(payload)


def _times(entries: Iterable[Entry]) -> Iterator[int]:
    return (unpack(command[len(BATCH) :])[1] for command, _, _ in entries if command[:1] == BATCH)


def _contents(path: Path) -> Iterator[bytes]:
    reader = SnapshotFileReader()
    with path.open("rb") as file:
        while piece := file.read(PIECE_BYTES):
            yield from map(decompress_chunk, reader.feed(piece))


def _about_history(path: Path) -> dict[str, Any]:
    """Return what the history file says about itself, such as its owner and its generation."""
    if exists(path):
        with suppress(sqlite3.Error), closing(connect_for_reading(path)) as connection:
            return dict(connection.execute("SELECT key, value FROM about"))
    return {}


def _revoked_after(path: Path, index: int) -> list[str]:
    """Return the names of the tokens that were revoked after an index, as far as the history file tells."""
    if exists(path):
        with suppress(sqlite3.Error), closing(connect_for_reading(path)) as connection:
            query = "SELECT name FROM audit WHERE idx > ? AND what = 'revoke_token' ORDER BY idx"
            return [name for (name,) in connection.execute(query, (index,))]
    return []
