"""While this node leads, it tells the log which members it suspects to be down, so that new runs avoid them.

A suspicion is only a hint for placement. It ends no attempt and no session, so a wrong one does no harm.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection
from functools import partial
from typing import Final

from peercron.consensus.driver import Driver
from peercron.consensus.raft import ACKNOWLEDGE_EVERY
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands.members import SuspectSession
from peercron.core.model.members import Member, Role
from peercron.errors import ProposalError
from peercron.first_use import dataclass
from peercron.node.replication.proposals import Submit
from peercron.system.config.timeouts import Timers

log = logging.getLogger(__name__)

SUBMIT_TIMEOUT_S: Final = 2.0
#: A suspect must answer for this long before it gets new runs again. Each further suspicion doubles the time, up to
#: HOLD_S_MAX. So a link that flaps for good costs two commands per HOLD_S_MAX at most.
HOLD_S: Final = 0.5
HOLD_S_MAX: Final = 16.0
#: After this time without trouble, the next suspicion begins with HOLD_S again.
FORGOTTEN_S: Final = 60.0
#: A former leader is suspect at once if it has missed this many of its heartbeats. Also, if this node has had no turn
#: for this many heartbeats, it was stalled itself.
MISSED_HEARTBEATS: Final = 3


@dataclass(slots=True)
class _Trouble:
    """When a session was last disconnected or silent, in monotonic seconds, and how long it must answer after that."""

    session: int
    last_s: float = -math.inf
    hold_s: float = HOLD_S


class SuspectMembers:
    """Proposes SuspectSession when a member's connection closes or it falls silent, and again when it has recovered.

    Args:
        driver: the consensus, which knows the connections, and when each peer was last heard.
        timers: heartbeat interval and election timeout.
        submit: submits a command, see `Proposals.submit`.
        now_s: returns monotonic seconds.
    """

    def __init__(self, driver: Driver, timers: Timers, submit: Submit, now_s: Callable[[], float]) -> None:
        self._driver, self._submit, self._now_s = driver, submit, now_s
        self._heartbeat_s = timers.heartbeat_ms / 1000
        #: A follower of an idle cluster answers only one of ACKNOWLEDGE_EVERY heartbeats.
        self._silent_s = (timers.suspect_ms or ACKNOWLEDGE_EVERY * timers.heartbeat_ms + timers.election_min_ms) / 1000
        #: The term in which this node leads. None: it does not lead.
        self._term: int | None = None
        #: The last other leader, if it was silent when this node took over and has not been heard since.
        self._former_leader: str | None = None
        #: Since when this node has sent heartbeats without a break. Before that, a follower had nothing to answer.
        self._asks_since_s = self._checked_s = -math.inf
        self._connections = 0
        self._troubles: dict[str, _Trouble] = {}
        self._proposed: set[str] = set()

    def after_turn(self, state: ClusterState, without_session: Collection[str] = ()) -> None:
        """Propose what has changed. Call this before the planner, so that it precedes a new leader's first slots.

        `without_session`: members that answer, but would start no attempt.
        """
        kernel = self._driver.replica.kernel
        if not kernel.noop_applied:
            self._term = None
            if not kernel.is_leader:
                self._former_leader = kernel.leader or self._former_leader
            return
        now_s, connections = self._now_s(), len(self._driver.connected)
        is_new, pause_s = kernel.term != self._term, now_s - self._checked_s
        if not is_new and connections == self._connections and pause_s < self._heartbeat_s / 2:
            return
        if is_new or pause_s > MISSED_HEARTBEATS * self._heartbeat_s:
            self._asks_since_s = now_s
        if self._former_leader and self._silence_s(self._former_leader, now_s) < MISSED_HEARTBEATS * self._heartbeat_s:
            self._former_leader = None
        self._term, self._checked_s, self._connections = kernel.term, now_s, connections
        if self._driver.replica.me in without_session:
            return  # the command would be refused
        self._troubles = {id_: trouble for id_, trouble in self._troubles.items() if id_ in state.members}
        for id_, member in state.members.items():
            if member.open and not member.stopping and member.info.role is not Role.WITNESS:
                suspect = id_ != self._driver.replica.me and (self._is_suspect(member, now_s) or id_ in without_session)
                if suspect != member.suspect and id_ not in self._proposed:
                    self._propose(member, suspect=suspect)

    def _silence_s(self, member_id: str, now_s: float) -> float:
        return now_s - self._driver.heard_s.get(member_id, -math.inf)

    def _is_suspect(self, member: Member, now_s: float) -> bool:
        id_ = member.info.id
        trouble = self._troubles.get(id_)
        if trouble is None or trouble.session != member.session:
            # A suspicion of an earlier leader lasts until the member has answered this one for a while.
            trouble = self._troubles[id_] = _Trouble(member.session, now_s if member.suspect else -math.inf)
        is_silent = min(self._silence_s(id_, now_s), now_s - self._asks_since_s) > self._silent_s
        calm_s = now_s - trouble.last_s
        if id_ not in self._driver.connected or is_silent or id_ == self._former_leader:
            if calm_s >= trouble.hold_s:
                trouble.hold_s = HOLD_S if calm_s > FORGOTTEN_S else min(2 * trouble.hold_s, HOLD_S_MAX)
            trouble.last_s = now_s
            return True
        return calm_s < trouble.hold_s or (member.suspect and self._silence_s(id_, now_s) > self._silent_s)

    def _propose(self, member: Member, *, suspect: bool) -> None:
        try:
            verdict = self._submit(SuspectSession(member.info.id, member.session, suspect), SUBMIT_TIMEOUT_S)
        except ProposalError:
            return  # the next check proposes it again
        log.info("member_suspect" if suspect else "member_trusted", extra={"member": member.info.name})
        self._proposed.add(member.info.id)
        verdict.add_done_callback(partial(self._settle, member.info.id))

    def _settle(self, member_id: str, verdict: asyncio.Future[Verdict]) -> None:
        self._proposed.discard(member_id)
        if not verdict.cancelled():
            verdict.exception()  # whatever the outcome, the next check compares with the state
