"""Workers and voters that break one rule on purpose. Each is named after what it does wrong."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from peercron.core.apply.workers import sessions
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.errors import ProposalError
from peercron.execution.reconciler.reconciler import REPORT_TIMEOUT_S, Reconciler
from peercron.node.workers import admission
from peercron.node.workers.heartbeats import HeartbeatRelay
from peercron.node.workers.leases import WorkerLeases
from peercron.worker.session import WorkerSession
from tests.sim.nodes.mutants import Broken, instead

tell_workers, begin_leases = HeartbeatRelay._tell_workers, WorkerLeases.__init__
session_for, old_session = admission.session_for, sessions._old_session


async def confirms_at_once(self: WorkerLeases, heard: Any) -> list[int]:
    return [at for at, session in enumerate(heard) if not self._may_renew(session)]


def confirms_the_newest(self: HeartbeatRelay, batch: Any, left_out: Any) -> Any:
    return tell_workers(self, [(worker, self._unconfirmed.get(worker, n)) for worker, n in batch], left_out)


@contextmanager
def acts_on_older_states() -> Iterator[None]:
    """The voter and the worker each keep this rule, so both must break it."""

    async def passed(_: object) -> bool:
        return True

    with (
        patch.object(admission.SharedBarrier, "passed", passed),
        patch.object(WorkerSession, "_state_index", property(lambda _: 0, lambda *_: None), create=True),
    ):
        yield


async def reports_once(self: Reconciler, command: Any) -> None:
    with suppress(ProposalError):
        await self._submit(command, REPORT_TIMEOUT_S)


def counts_from_the_opening(self: WorkerLeases, *arguments: Any) -> None:
    begin_leases(self, *arguments)
    now_s, now_ms = self._clock.monotonic(), self._clock.wall_ms()
    for id_, row in self._machine.state.workers.items():
        self._sessions.heard((id_, row.session), now_s - (now_ms - row.opened_ms) / 1000)


def waits_for_a_members_lease(self: WorkerLeases, worker_ids: list[str]) -> dict[Any, float]:
    found = [each for id_ in worker_ids for each in disconnected_on(self._machine.state, id_)]
    self._disconnected = {attempt.member for _, attempt in found}
    return {(run.id, a.token, a.session): (self._timers.lease_ms + a.lost_after_ms) / 1000 for run, a in found}


@contextmanager
def ignores_the_place() -> Iterator[None]:
    """The voter and `apply` each keep this rule, so both must break it."""

    def as_restart(state: Any, hello: Any, *arguments: Any, **keys: Any) -> Any:
        known = state.workers.get(hello.info.id)
        here = replace(hello, info=replace(hello.info, place=known.info.place)) if known else hello
        found = session_for(state, here, *arguments, **keys)
        return replace(found, info=hello.info) if isinstance(found, sessions.OpenWorkerSession) else found

    def any_place(state: Any, command: Any, known: Any) -> Any:
        return old_session(state, command, known and replace(known, info=command.info))

    with patch.object(admission, "session_for", as_restart), patch.object(sessions, "_old_session", any_place):
        yield


MUTANTS: dict[str, Broken] = {
    "confirms without a barrier": instead(WorkerLeases, "confirm", confirms_at_once),
    "confirms a later heartbeat": instead(HeartbeatRelay, "_tell_workers", confirms_the_newest),
    "acts on an older state index": acts_on_older_states,
    "gives up a report without a verdict": instead(Reconciler, "_report_end", reports_once),
    "does not restart the leases as a new leader": instead(WorkerLeases, "__init__", counts_from_the_opening),
    "expires an attempt after a member's lease": instead(
        WorkerLeases, "_disconnected_attempts", waits_for_a_members_lease
    ),
    "lets a copy take the session": ignores_the_place,
}
