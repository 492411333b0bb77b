"""Compares the states of the members at one index of the log, now and then.

The leader asks for the state after the last entry of its log. No member can have applied more, and the request arrives
before the news that a later entry is committed. So each member can freeze its state exactly there, however busy the
cluster is. It hashes that state in short steps, and answers. Only a problem that begins or ends enters the log.

A member that has got a leader's snapshot would share that leader's fault. So it answers that it is a copy, until a
request says that all members have agreed with its last answer.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core import rules
from peercron.core.commands import Command
from peercron.core.commands.alerts import ReportProblems
from peercron.errors import ProposalError
from peercron.formats.wire.snapshot import freeze
from peercron.formats.wire.state_digests import Digests, fill_digests
from peercron.node.state_machine import StateMachine
from peercron.system.background_tasks import Tasks
from peercron.version import __version__
from peercron.views.problems.state_differences import judge, open_differences

log = logging.getLogger(__name__)

#: The types of the messages. Older releases ignore them.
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
    all_agree: bool = False


class StateComparison:
    """Answers the leader's requests, and compares the answers while this node leads. `cluster`: the cluster's name."""

    def __init__(
        self,
        cluster: str,
        driver: Driver,
        machine: StateMachine,
        submit: Callable[[Command, float], object],
        clock: Clock,
    ) -> None:
        self._cluster = cluster
        self._driver = driver
        self._machine = machine
        self._submit = submit
        self._clock = clock
        self._replica = driver.replica
        #: Only members of one release compare, because another one may encode the same rows differently.
        self.release = __version__
        #: When any leader last began a comparison. So a change of leader does not postpone the next one.
        self._begun_s = clock.monotonic()
        #: The request whose index this node has not reached yet.
        self._request: _Request | None = None
        self._round: _Round | None = None
        #: This member is a copy while it has loaded more snapshots. The one on the disk may be a leader's too, which
        #: matters if it has an open difference.
        self._trusted_snapshots = 0 if open_differences(machine.state, cluster) else machine.snapshots_loaded
        #: The log index of the last hashed state, and how many snapshots were loaded before it.
        self._hashed_index = 0
        self._hashed_snapshots = 0
        self._hashing = Tasks()
        self._replica.before_apply = self.freeze_if_reached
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
        if not leads or is_outdated or state.level not in rules.STATE_COMPARISONS:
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
        agreed_index = self._round.log_index if self._round is not None and self._round.all_agree else 0
        body = log_index, self.release, agreed_index
        self._round = _Round(log_index, self._replica.kernel.term, frozenset({me, *self._driver.connected}))
        for peer in sorted(self._driver.connected):
            self._replica.mail(peer, REQUEST, body)
        self._on_request(me, body)
        self._driver.schedule_turn()

    def _judge(self, ended: _Round) -> None:
        answers = {member: digests for member, digests in ended.answers.items() if digests is not None}
        are_equal = len({frozenset(digests.items()) for digests in answers.values()}) == 1
        ended.all_agree = are_equal and answers.keys() >= self._machine.state.seats.keys()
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

    def _on_request(self, peer: str, body: Any) -> None:
        match body:
            case (int(log_index), str(release), int(agreed_index), *_) if peer == self._replica.kernel.leader:
                self._begun_s = self._clock.monotonic()
                if agreed_index and agreed_index == self._hashed_index:
                    self._trusted_snapshots = self._hashed_snapshots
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
            self._hashed_index, self._hashed_snapshots = request.log_index, self._machine.snapshots_loaded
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
        is_copy = self._machine.snapshots_loaded > self._trusted_snapshots
        body = request.log_index, None if digests is None else tuple(digests.items()), is_copy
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
