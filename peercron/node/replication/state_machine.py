"""State machine: applies the log to the state of the cluster, and collects the verdicts for this member's clients."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from peercron.core import feature_level
from peercron.core.apply import apply_proposal
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.commands.members import DrainMember, ExpireSession, OpenSession
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, StageSnapshot
from peercron.core.model.event_log import EventLog
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.members import Configuration
from peercron.core.queries.namespaces import namespaces_with_data
from peercron.core.reasons import words
from peercron.errors import SnapshotTooNew, TooOld
from peercron.formats.wire import snapshot
from peercron.formats.wire.codec import UnknownRow, unpack_proposal
from peercron.formats.wire.snapshot_parts_reader import Staging
from peercron.node.replication.gradual_release import replaceable_tables
from peercron.views.missing_members import with_missing_members

log = logging.getLogger(__name__)

#: A cluster that leaves its first level within this many commands is new, so it has no old entries to get rid of.
FOUNDING_COMMANDS_MAX = 100
#: Commands that upload a snapshot in parts for a restore, or give up the upload.
_STAGING = frozenset({BeginRestore, StageSnapshot, AbandonRestore})
#: Commands that a node proposes at any level. Sessions raise the level, and a new member begins with its drain.
_NEVER_EARLY = frozenset({OpenSession, ExpireSession, DrainMember})


class StateMachine:
    """The ClusterState of one member.

    Args:
        me: this member's id. The verdicts on this member's proposals are collected in `verdicts`.
        release: gets the tables that a restore has replaced, to free them.
    """

    def __init__(self, me: str, release: Callable[[list[Any]], None] = list.clear) -> None:
        self._me, self._release = me, release
        self.state = ClusterState(event_log=EventLog(0))
        self._staging = Staging()
        self._tally = Statistics()
        #: Counts how often a snapshot has replaced `state` or its tables, or a rewind has changed them all.
        self.generation = 0
        #: True: the feature level has risen, so a snapshot is due. `EarlySnapshots` resets this.
        self.has_new_level = False
        #: The generation and the time of the state after the last entry from before this process, and that entry.
        self.before_start, self._last_old_index = (0, 0), 0
        #: Address -> whether the last member there was drained at its removal. It lacks those that a snapshot covers.
        self.drained_at_removal: dict[str, bool] = {}
        #: (session, sequence number, verdict) of this member's proposals. The node takes them after each turn of the
        #: consensus loop.
        self.verdicts: list[tuple[int, int, Verdict]] = []

    def note_start(self, last_old_index: int) -> None:
        """Keep `before_start` current while the log is applied up to this index."""
        self.before_start, self._last_old_index = (self.state.generation, self.state.now_ms), last_old_index

    def apply(self, index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None:
        """Apply the proposals of one log entry. Malformed proposals are skipped; all members skip the same ones.

        Raises:
            TooOld: only a newer version of peercron can apply the entry. The caller must not apply any further entry.
        """
        before = self.state.level
        for proposal in self._read(index, payloads):
            self._check_level(f"entry {index} of the log", self.state)
            verdict = self._apply(index, proposal, now_ms)
            if self.state.internal_error is not None:
                self._log_internal_error(index, proposal.command)
            if proposal.member == self._me:
                self.verdicts.append((proposal.session, proposal.seq, verdict))
        if index <= self._last_old_index:
            self.note_start(self._last_old_index)
        self._note_new_level(before)

    def objection(self, command: Command) -> str:
        """Return why the command must not be proposed yet, or "" if all members support it."""
        if self.is_early(command) and feature_level.level_of(command) <= feature_level.SERVED_LEVEL:
            return ""
        reason = feature_level.objection(self.state, command)
        return with_missing_members(self.state, words(reason)) if reason else ""

    def is_early(self, command: Command) -> bool:
        """Return whether the command must wait until the cluster has reached `SERVED_LEVEL`."""
        return not feature_level.is_served(self.state) and type(command) not in _NEVER_EARLY

    def configured(self, configuration: Configuration) -> None:
        """Apply a change of the cluster's members. Raises TooOld like `apply`."""
        before = self.state.level
        self._check_level("a configuration", self.state)
        if self._me not in self.state.members:  # only a new member needs this
            gone = [seat for seat in self.state.seats.values() if configuration.seat(seat.id) is None]
            self.drained_at_removal |= {seat.address: seat.id in self.state.drained for seat in gone}
        configure(self.state, configuration)
        self._note_new_level(before)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Replace the state with the one in a snapshot.

        The snapshot also holds verdicts on this member's proposals. They are added to `verdicts`.

        Raises:
            TooOld: only a newer version of peercron can read the snapshot. The state has not changed.
            SnapshotUnreadable: the bytes are not a snapshot. The state has not changed.
        """
        restoration = self.restoration()
        for chunk in chunks:
            restoration.feed(chunk)
        restoration.take_over()

    def restoration(self) -> Restoration:
        """Return an object that restores a snapshot chunk by chunk, with the same result as `restore`."""
        return Restoration(self)

    def take_over(self, state: ClusterState) -> None:
        """Replace the state like `restore`, but with a `state` that was already read from a snapshot."""
        self._check_level("the snapshot", state)
        counting, unwritten = self.state.statistics is not None, self.state.unwritten
        self.state, self.drained_at_removal = state, {}
        state.event_log = EventLog(state.index)
        state.event_log.audit.data_changes.note_earlier(namespaces_with_data(state), state.now_ms)
        state.unwritten = unwritten
        if counting:
            self.count()
        self._staging = Staging()
        self.generation += 1
        member = self.state.members.get(self._me)
        if member is not None:
            for seq, verdict in self.state.results.get(self._me, {}).items():
                self.verdicts.append((member.session, seq, verdict))

    def count(self) -> None:
        """Begin to collect statistics for the metrics. They start with the existing leases and paused jobs."""
        self._tally.recount(self.state.jobs.values(), self.state.leases.values())
        self.state.statistics = self._tally

    def snapshot_blocks(self) -> Iterator[bytes]:
        """Return a snapshot of the current state, in blocks."""
        return snapshot.blocks(snapshot.freeze(self.state))

    def _apply(self, index: int, proposal: Proposal, now_ms: int) -> Verdict:
        """Apply one proposal. The core does not parse bytes, so the snapshot of a restore is parsed here."""
        state, kind = self.state, type(proposal.command)
        if kind is not AdoptSnapshot:
            verdict = apply_proposal(state, proposal, now_ms)
            if kind in _STAGING:
                self._staging.read_on(state)
            elif kind is RewindTime and state.rewind is not None and verdict == Done(state.index):
                self.generation += 1
                if index > self._last_old_index:
                    log.warning("time_rewound", extra={"ms": state.rewind.by_ms})
            return verdict
        generation = state.generation
        try:
            state.staged_state = self._staging.take(state)
        except SnapshotTooNew as error:
            # Members with a newer version can restore this snapshot. This member cannot, so it must stop: otherwise its
            # state would differ from theirs.
            raise self.too_old(f"entry {index} of the log restores a snapshot: {error}", state) from None
        before = replaceable_tables(state)
        verdict = apply_proposal(state, proposal, now_ms)
        state.staged_state = None
        if state.generation != generation:
            self.generation += 1
            self._release(before)
        return verdict

    def _log_internal_error(self, index: int, command: Command) -> None:
        """Log the exception with its traceback. The verdict has only the type of the exception."""
        error, self.state.internal_error = self.state.internal_error, None
        log.error("command_failed", extra={"entry": index, "command": type(command).__name__}, exc_info=error)

    def _read(self, index: int, payloads: tuple[bytes, ...]) -> list[Proposal]:
        """Return the valid proposals of an entry. Raises TooOld if this version does not know one of the commands."""
        proposals = []
        for payload in payloads:
            try:
                proposals.append(unpack_proposal(payload))
            except UnknownRow as unknown:
                what = f"entry {index} of the log holds {unknown}, which this version does not know"
                raise self.too_old(what, self.state) from None
            except (ValueError, TypeError) as error:
                log.warning("unreadable_proposal", extra={"entry": index, "reason": str(error)})
        return proposals

    def _note_new_level(self, before: int) -> None:
        level = self.state.level
        if level != before:
            self.has_new_level = before > 1 or self.state.index > FOUNDING_COMMANDS_MAX
            # Each new cluster raises its level. Only an upgrade is news to an operator.
            severity = logging.INFO if self.state.index > FOUNDING_COMMANDS_MAX else logging.DEBUG
            log.log(severity, "level_raised", extra={"spoken": level, "release": feature_level.RELEASES.get(level)})

    def _check_level(self, what: str, state: ClusterState) -> None:
        """Raise TooOld if this version does not know the feature level of the state.

        This version must not continue then, because log entries can have another meaning at a higher feature level.
        """
        if state.level > feature_level.LEVEL:
            detail = f"{what} has feature level {state.level}, this version knows {feature_level.LEVEL}"
            raise self.too_old(detail, state)

    def too_old(self, what: str, state: ClusterState | None = None) -> TooOld:
        """Return a TooOld error. If another member runs a newer version, the message names that member.

        Args:
            what: the beginning of the message. It says which data this version cannot read.
            state: the state that lists the members. None: the current state.
        """
        members = (state or self.state).members
        others = [member.info for member_id, member in members.items() if member_id != self._me]
        newer = [info for info in others if info.level > feature_level.LEVEL]
        return TooOld(f"{what} ({newer[0].name} runs {newer[0].version})" if newer else what)


class Restoration:
    """Reads a snapshot chunk by chunk, and then replaces the state of a state machine.

    Raises the errors of `StateMachine.restore`. For malformed bytes, `feed` may raise other errors too.
    """

    def __init__(self, machine: StateMachine) -> None:
        self._machine, self._reader = machine, snapshot.SnapshotReader(machine.state)

    def feed(self, chunk: bytes) -> None:
        try:
            self._reader.feed(chunk)
        except TooOld as error:
            raise self._machine.too_old(error.what) from None

    def take_over(self) -> None:
        self._machine.take_over(self._reader.finish())
