"""Nodes that break one rule about attempts that outlive their session. Each is named after what it does wrong."""

from __future__ import annotations

from dataclasses import replace
from typing import Any
from unittest.mock import patch

from peercron.consensus.member_leases import CLOCK_RATE_SHARE, AttemptLeases
from peercron.core.apply.members import member_sessions
from peercron.core.apply.runs import disconnected_attempts
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member
from peercron.core.queries.attempts.uncertain_attempts import all_disconnected, is_disconnected
from peercron.core.reconciler import assignments
from peercron.execution.reconciler.attempt_extensions import AttemptExtensions
from peercron.execution.reconciler.reconciler import Reconciler
from peercron.node import Node
from peercron.node.leader.attempt_expiry import AttemptExpiry
from tests.sim.nodes.mutants import Broken, instead

extend, check, watch = AttemptExtensions._extend, AttemptExpiry.check, AttemptLeases.watch
lose_or_disconnect, session_lost = disconnected_attempts.lose_or_disconnect, Node.session_lost


async def extends_before_the_commit(self: AttemptExtensions, key: tuple[str, int], lost_after_ms: int) -> None:
    self._supervisor.extend(*key, lost_after_ms / 1000)
    await extend(self, key, lost_after_ms)


def counts_by_wall_time(self: AttemptExpiry, state: ClusterState, now_s: float) -> None:
    for run, attempt in all_disconnected(state):
        passed_s = (state.now_ms - (state.members[attempt.member].expired_ms or state.now_ms)) / 1000
        end_s = now_s - passed_s + self._leases.wait_s(attempt.lost_after_ms / 1000)
        self._leases._ends_s.setdefault((run.id, attempt.token, attempt.session), end_s)
    check(self, state, now_s)


def keeps_old_counts() -> Any:
    first_ends_s: dict[int, float] = {}

    def broken(self: AttemptLeases, lost_after_s: Any, now_s: float) -> None:
        watch(self, lost_after_s, now_s)
        self._ends_s = {key: first_ends_s.setdefault(key[1], end_s) for key, end_s in self._ends_s.items()}

    return patch.object(AttemptLeases, "watch", broken)


def loses_all(state: ClusterState, ended: Member, reason: str, *, successor: Any) -> None:
    known = replace(ended, info=replace(ended.info, place="here"))
    lose_or_disconnect(state, known, reason, successor=known.info)


MUTANTS: dict[str, Broken] = {
    # rule: an attempt is dead when the log loses it
    "relies on an uncommitted value": instead(AttemptExtensions, "_extend", extends_before_the_commit),
    "leaves out the 2 %": instead(AttemptLeases, "wait_s", lambda self, seconds: self.lease_s + seconds),
    "leaves out the lease": instead(AttemptLeases, "wait_s", lambda _, seconds: seconds * (1 + CLOCK_RATE_SHARE)),
    "counts by wall time": instead(AttemptExpiry, "check", counts_by_wall_time),
    "keeps an old count": keeps_old_counts,
    "expires an attempt of any session": instead(
        disconnected_attempts, "_is_disconnected_from", lambda state, attempt, _: is_disconnected(state, attempt)
    ),
    # rule: a clone proves no death, and starts no attempt of its original
    "believes a clone": instead(disconnected_attempts, "is_same_host", lambda *_: True),
    "believes the second session of a clone": instead(disconnected_attempts, "_is_of", lambda *_: True),
    "starts the attempts of other sessions": instead(
        assignments, "_held", lambda state, member_id, _: state.live_attempts.get(member_id, {})
    ),
    # rule: no attempt is lost if its node returns in time
    "loses all attempts with the session": instead(member_sessions, "lose_or_disconnect", loses_all),
    "ends its attempts when it returns": instead(
        Node, "session_lost", lambda self, for_good: session_lost(self, for_good=True)
    ),
    "adopts nothing of an earlier process": instead(Reconciler, "inherit", lambda _: None),
    "never extends an attempt": instead(AttemptExtensions, "ask", lambda *_, **__: None),
}
