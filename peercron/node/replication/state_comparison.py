"""Compares the states of the members at one index of the log, now and then.

The leader asks for the state after the last entry of its log. No member can have applied more, and the request arrives
before the news that a later entry is committed. So each member can freeze its state exactly there, however busy the
cluster is. It hashes that state in short steps, and answers. Only a problem that begins or ends enters the log.

A member that has got a leader's snapshot would share that leader's fault. So it answers that it is a copy, until a
request says that a majority has agreed with its last answer. A file in the data directory keeps this over restarts.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field
from typing import Any, Final, NamedTuple

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core.commands import Command
from peercron.core.commands.alerts import ReportProblems
from peercron.errors import ProposalError
from peercron.first_use import dataclass
from peercron.formats.wire.snapshot import freeze
from peercron.formats.wire.state_digests import Digests, fill_digests
from peercron.node.data_dir.data_dir import STATE_COPIED, DataDir
from peercron.node.replication.state_machine import StateMachine
from peercron.system.background_tasks import Tasks
from peercron.version import __version__
from peercron.views.problems.state_differences import confirmed_members, judge, open_differences

log = logging.getLogger(__name__)

#: The types of the messages.
REQUEST, ANSWER = "compare", "compared"
COMPARE_EVERY_S: Final = 900.0
#: Replaces COMPARE_EVERY_S after a difference, so that the problem ends soon after its repair.
RECHECK_EVERY_S: Final = 60.0
#: After its own result, the leader waits this long for the others. A later answer still counts.
ANSWER_S: Final = 30.0
REPORT_S: Final = 5.0
#: Hashing rests for REST_S after each SLICE_S. All members hash at the same time, and writes must stay quick.
SLICE_S: Final = 0.002
REST_S: Final = 0.004


class _Request(NamedTuple):
    leader: str
    log_index: int


@dataclass(slots=True)
class _Round:
    """One comparison, as its leader sees it."""

    log_index: int
    term: int
    asked: frozenset[str]
    #: Member id -> its digests. None: the member takes no part.
    answers: dict[str, Digests | None] = field(default_factory=dict)
    copies: set[str] = field(default_factory=set)
    deadline_s: float = math.inf
    #: How many answers there were at the last judgement.
    judged: int = 0
    has_reports: bool = False
    confirmed: set[str] = field(default_factory=set)


class StateComparison:
    """Answers the leader's requests, and compares the answers while this node leads. `cluster`: the cluster's name."""

    def __init__(
        self,
        cluster: str,
        driver: Driver,
        machine: StateMachine,
        submit: Callable[[Command, float], object],
        clock: Clock,
        data_dir: DataDir,
    ) -> None:
        self._cluster = cluster
        self._driver = driver
        self._machine = machine
        self._submit = submit
        self._clock = clock
        self._data_dir = data_dir
        self._replica = driver.replica
        #: Only members of one release compare, because another one may encode the same rows differently.
        self.release = __version__
        #: When any leader last began a comparison. So a change of leader does not postpone the next one.
        self._begun_s = clock.monotonic()
        #: The request whose index this node has not reached yet.
        self._request: _Request | None = None
        self._round: _Round | None = None
        self._is_copy = True
        with suppress(OSError, UnicodeError):  # an unreadable file counts too
            self._is_copy = data_dir.read_note(STATE_COPIED) is not None
        #: The log index of the last hashed state. None: there is none, or a snapshot has replaced that state since.
        self._hashed_index: int | None = None
        self._hashing = Tasks()
        self._replica.before_apply = self.freeze_if_reached
        self._replica.storage.before_install = self._become_copy
        self._replica.urgent_mail[REQUEST] = self._on_request

    async def close(self) -> None:
        self._request = None
        self._replica.urgent_mail.pop(REQUEST, None)
        await self._hashing.close()

    def check(self) -> None:
        """Judge the answers, and begin the next comparison when it is due. Call this every few seconds."""
        state, now_s, last = self._machine.state, self._clock.monotonic(), self._round
        leads = self._replica.kernel.is_leader and self._driver.halt_reason is None
        is_outdated = last is not None and last.term != self._replica.kernel.term
        if not leads or is_outdated:
            self._round = None
        elif last is not None and (not last.judged or last.judged < len(last.answers)):
            awaited = (last.asked & {self._replica.me, *self._driver.connected}) - last.answers.keys()
            if not awaited or now_s >= last.deadline_s:
                self._judge(last)
        elif open_differences(state, self._cluster) or (last is not None and last.has_reports):
            if now_s - self._begun_s >= RECHECK_EVERY_S:
                self._begin()
        elif now_s - self._begun_s >= COMPARE_EVERY_S and self._driver.connected:
            self._begin()

    def _begin(self) -> None:
        me, log_index = self._replica.me, self._replica.journal.last[0]
        confirmed_at = {} if self._round is None else dict.fromkeys(self._round.confirmed, self._round.log_index)
        self._round = _Round(log_index, self._replica.kernel.term, frozenset({me, *self._driver.connected}))
        for peer in sorted(self._driver.connected):
            self._replica.mail(peer, REQUEST, (log_index, self.release, confirmed_at.get(peer, 0)))
        self._on_request(me, (log_index, self.release, confirmed_at.get(me, 0)))
        self._driver.schedule_turn()

    def _judge(self, ended: _Round) -> None:
        answers = {member: digests for member, digests in ended.answers.items() if digests is not None}
        are_equal = len({frozenset(digests.items()) for digests in answers.values()}) == 1
        ended.confirmed = confirmed_members(self._machine.state, answers, ended.copies)
        if not ended.judged and len(answers) > 1:
            self._driver.counters.comparisons["equal" if are_equal else "different"] += 1
        reports = judge(self._machine.state, self._cluster, answers, ended.copies)
        ended.judged, ended.has_reports = len(ended.answers), bool(reports)
        for report in reports:
            if report.is_open:
                log.error(
                    "state_differs", extra={"of": report.subject, "entry": ended.log_index, "reason": report.reason}
                )
        if reports:
            with suppress(ProposalError):  # the next comparison reports them again
                self._submit(ReportProblems(tuple(reports)), REPORT_S)

    def on_answer(self, peer: str, body: Any) -> None:
        """Store the digests of a member. Raises TypeError or ValueError if they are malformed."""
        log_index, rows, is_copy, *_ = body
        if self._round is not None and log_index == self._round.log_index:
            self._round.answers[peer] = None if rows is None else {str(table): int(digest) for table, digest in rows}
            if is_copy:
                self._round.copies.add(peer)
            if peer == self._replica.me:
                self._round.deadline_s = self._clock.monotonic() + ANSWER_S

    # What each member does.

    def _become_copy(self) -> None:
        """Raises DataDirError if the disk fails. The node then halts, as if it could not write the snapshot."""
        self._data_dir.write_note(STATE_COPIED, "The state is a leader's copy, and no majority has confirmed it.\n")
        self._is_copy = True
        self._hashed_index = None

    def _on_request(self, peer: str, body: Any) -> None:
        match body:
            case (int(log_index), str(release), int(confirmed_index), *_) if peer == self._replica.kernel.leader:
                self._begun_s = self._clock.monotonic()
                if self._is_copy and confirmed_index == self._hashed_index:
                    with suppress(OSError):  # the next comparison tries again
                        self._data_dir.remove_note(STATE_COPIED)
                        self._is_copy = False
                if release == self.release:
                    self._request = _Request(peer, log_index)
                    self.freeze_if_reached()
                else:
                    self._answer(_Request(peer, log_index), None)

    def freeze_if_reached(self) -> None:
        """Begin to hash the state if it is at the requested index. Call this before each entry and after each turn."""
        request = self._request
        if request is None or self._replica.kernel.applied < request.log_index:
            return
        self._request = None
        if self._replica.kernel.applied > request.log_index:  # for example, a snapshot has skipped the index
            self._answer(request, None)
        else:
            self._hashed_index = request.log_index
            self._hashing.cancel()
            self._hashing.start(self._hash(request, freeze(self._machine.state)))

    async def _hash(self, request: _Request, frozen: dict[str, Any]) -> None:
        try:
            digests = await digests_of(frozen, self._clock)
        except Exception:  # the leader must not wait for its own answer for ever
            self._answer(request, None)
            raise
        self._answer(request, digests)

    def _answer(self, request: _Request, digests: Digests | None) -> None:
        body = request.log_index, None if digests is None else tuple(digests.items()), self._is_copy
        if request.leader == self._replica.me:
            self.on_answer(request.leader, body)
        elif request.leader in self._driver.connected:
            self._replica.mail(request.leader, ANSWER, body)
            self._driver.schedule_turn()


async def digests_of(frozen: dict[str, Any], clock: Clock) -> Digests:
    """Return the digests of a frozen state. Other tasks run in between."""
    digests: Digests = {}
    until_s = clock.monotonic() + SLICE_S
    for _ in fill_digests(digests, frozen):
        if clock.monotonic() > until_s:
            await asyncio.sleep(REST_S)
            until_s = clock.monotonic() + SLICE_S
    return digests
