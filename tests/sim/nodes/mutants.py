"""Nodes with one rule broken on purpose. The simulation must find a violation for each of these mutants.

Each mutant is named after what it does wrong. Those of Raft itself are in `tests.sim.consensus_mutants`.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from typing import Any, NamedTuple
from unittest.mock import patch

from peercron.client.lock_holds import LockHold
from peercron.consensus import member_leases
from peercron.consensus.driver import Driver, PeerTransport
from peercron.consensus.member_leases import SessionLease, SessionLeases
from peercron.consensus.step_output import Output
from peercron.core import apply, rules
from peercron.core.apply.flows import downstream_jobs
from peercron.core.apply.runs import attempts as attempt_module
from peercron.core.apply.runs import runs
from peercron.core.apply.runs.attempt_grants import grant
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands import Proposal
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.runs import Attempt, Run
from peercron.core.queries.slots.misfire_and_overlap import Admission
from peercron.node.data_dir import open_data_dir
from peercron.node.membership.member_sessions import NodeSessions
from peercron.node.replication import state_machine
from tests.core.progress import begins_flows_unmarked
from tests.sim import consensus_mutants
from tests.sim.nodes import scenes

Broken = Callable[[], AbstractContextManager[object]]


class Mutant(NamedTuple):
    """A broken rule, a scene that ends well without it, and the kind of violation that it causes there."""

    broken: Broken
    scene: Callable[..., Any]
    violation: str


def instead(owner: Any, name: str, mutant: Any) -> Broken:
    """Return a function that puts `mutant` in the place of `owner.name`.

    Raises TypeError if a function lacks parameters of its original. It would crash the node and break no rule.
    """
    if inspect.isfunction(mutant) and inspect.isfunction(original := getattr(owner, name)):
        parameters = inspect.signature(original).parameters.values()
        named = {each.name: None for each in parameters if each.kind is each.KEYWORD_ONLY}
        positional = [None for each in parameters if each.kind <= each.POSITIONAL_OR_KEYWORD]
        inspect.signature(mutant).bind(*positional, **named)
    return lambda: patch.object(owner, name, mutant)


def replicas(mutant: type) -> Broken:
    return instead(open_data_dir, "Replica", mutant)


def talks_before_flush(self: Driver, transport: PeerTransport) -> Output:
    """Messages are sent before the log is written to disk."""
    now_s = self._clock.monotonic()
    self.turns += 1
    out = self.replica.step(now_s, self._clock.wall_ms(), late=now_s - self._timer_due_s > 2 * self._heartbeat_s)
    for peer, message in (*out.early, *out.late):
        transport.send(peer, message)
    self.replica.journal.flush()
    return out


class TrustsTheCache(open_data_dir.Journal):
    """Writes to the log without waiting for the disk."""

    def flush(self) -> None:
        sync, self._disk.sync = self._disk.sync, lambda _: None  # type: ignore[method-assign]
        try:
            super().flush()
        finally:
            self._disk.sync = sync  # type: ignore[method-assign]


def gives_up_early(self: SessionLeases, open_sessions: Any, now_s: float, every_s: float) -> Any:
    """The leader expires sessions before the nodes stop their attempts."""
    with patch.object(member_leases, "CLOCK_RATE_SHARE", -0.5):
        return expired(self, open_sessions, now_s, every_s)


expired = SessionLeases.expired


def counts_from_the_answer(self: SessionLease, number: int, now_s: float, held_ms: float, leader_wall_ms: int) -> bool:
    """A node counts its lease from the confirmation instead of the request."""
    known = confirmed(self, number, now_s, held_ms, leader_wall_ms)
    if known:
        self.sent_s = now_s
    return known


confirmed = SessionLease.confirmed


async def confirms_unasked(
    self: NodeSessions, sessions: SessionLeases, session: Any, number: int, heard_s: float, *, urgent: bool
) -> None:
    """A leader confirms renewals without proof that it still leads."""
    await asyncio.sleep(0)
    body = (number, (self._clock.monotonic() - heard_s) * 1000, self._clock.wall_ms())
    if session[0] == self._driver.replica.me:
        self.on_mail(session[0], "renewed", body)
    else:
        self._driver.replica.mail(session[0], "renewed", body)
        self._driver.schedule_turn()


def grants_old_token(state: ClusterState, job: Job, run: Run, member: Member, why: str) -> None:
    """A retry gets the fencing token of the first attempt."""
    grant(state, job, run, member, why)
    granted = state.runs[run.id]
    if len(granted.attempts) > 1:
        token = granted.attempts[0].token
        attempts: tuple[Attempt, ...] = (*granted.attempts[:-1], replace(granted.attempts[-1], token=token))
        state.runs[run.id] = replace(granted, attempts=attempts)
        state.live_attempts[member.info.id][run.id] = token


def applies_backwards(self: state_machine.StateMachine, index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None:
    """One member applies the commands of an entry in another order."""
    apply_entry(self, index, now_ms, payloads[::-1] if self._me.startswith("n2") else payloads)


apply_entry = state_machine.StateMachine.apply


def applies_retries(state: ClusterState, proposal: Proposal, now_ms: int) -> Verdict:
    """A repeated proposal is applied again."""
    results = state.results.get(proposal.member)
    if results is not None and state.members[proposal.member].session == proposal.session:
        results.pop(proposal.seq, None)
    return apply_proposal(state, proposal, now_ms)


apply_proposal = apply.apply_proposal


def believes_late_results(state: ClusterState, command: AttemptFinished) -> Verdict:
    """Results of old attempts are accepted."""
    run = state.runs.get(command.run_id)
    live = run.live_attempt if run is not None else None
    return attempt_finished(state, replace(command, token=live.token) if live is not None else command)


attempt_finished = attempt_module.attempt_finished


@contextmanager
def checks_when_planned() -> Iterator[None]:
    """The overlap policy is checked when a slot is planned, but not when a node gets the run."""
    with (
        patch.object(runs, "admission", lambda *_, **__: Admission.START),
        patch.object(runs, "turn_has_come", lambda *_: True),
    ):
        yield


async def uses_late_grants(self: LockHold, until_s: float | None) -> int:
    """A client believes that it holds a lock, however long the answer took."""
    answer, sent_s = await self._request_grant(until_s)
    self.token = int(answer["token"])
    self._lease = self._new_lease(answer["expires_in"], sent_s)
    return self.token


#: Under each rule are the mutants that break it.
MUTANTS: dict[str, Mutant] = {
    # rule: term, vote and entries are on disk before a message depends on them
    "sends before the flush": Mutant(
        instead(Driver, "_step", talks_before_flush), scenes.a_follower_dies_before_it_writes, "not linearizable"
    ),
    "does not wait for the disk": Mutant(
        instead(open_data_dir, "Journal", TrustsTheCache),
        scenes.power_fails_everywhere_after_a_write,
        "not linearizable",
    ),
    # rule: acknowledged means durable on a majority
    "commits alone": Mutant(
        replicas(consensus_mutants.CommitsAlone), scenes.write_at_an_isolated_leader, "not linearizable"
    ),
    # rule: all members apply every entry once, in the same order
    "applies in another order": Mutant(
        instead(state_machine.StateMachine, "apply", applies_backwards),
        scenes.two_writes_share_an_entry,
        "state machine safety",
    ),
    "applies retries": Mutant(
        instead(state_machine, "apply_proposal", applies_retries), scenes.a_proposal_is_sent_again, "not linearizable"
    ),
    # rule: each fencing token is larger than all earlier ones
    "grants an old token": Mutant(
        instead(runs, "grant", grants_old_token), scenes.a_result_is_repeated_during_the_retry, "token twice"
    ),
    "believes late results": Mutant(
        instead(apply, "APPLY", apply.APPLY | {AttemptFinished: believes_late_results}),
        scenes.a_result_is_repeated_during_the_retry,
        "lost while alive",
    ),
    # rule: a lease never expires on the leader before it expires on its holder
    "expires sessions early": Mutant(
        instead(SessionLeases, "expired", gives_up_early), scenes.a_busy_follower_is_cut_off, "lost while alive"
    ),
    "counts the lease from the answer": Mutant(
        instead(SessionLease, "confirmed", counts_from_the_answer),
        scenes.the_last_confirmation_is_late,
        "lost while alive",
    ),
    "confirms without a majority": Mutant(
        instead(NodeSessions, "_confirm", confirms_unasked),
        scenes.a_replaced_leader_keeps_a_busy_follower,
        "lost while alive",
    ),
    # rule: the command that starts an attempt also checks the overlap policy of the job
    "checks the overlap when it plans": Mutant(checks_when_planned, scenes.a_run_outlasts_the_next_slot, "overlap"),
    # rule: a node gets no more attempts than it can run at the same time
    "places attempts on full nodes": Mutant(
        instead(rules, "NODE_CAPACITY", frozenset()), scenes.more_jobs_are_due_than_fit, "burst"
    ),
    # rule: once the faults have ended, all that can start does
    "overlooks waiting flows": Mutant(
        instead(downstream_jobs, "begin_waiting_flows", begins_flows_unmarked),
        scenes.flows_of_a_backfill_wait,
        "overlooked",
    ),
    # rule: a client starts no work under a lock that it may have lost
    "uses a lock whose grant came late": Mutant(
        instead(LockHold, "_ask", uses_late_grants), scenes.a_grant_arrives_after_its_lease, "lock"
    ),
}
