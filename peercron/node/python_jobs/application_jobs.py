"""Duties of the node of an application: defines the jobs that its processes declare, and prepares for their slots."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final

from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.model.task_kinds import ClassTask
from peercron.errors import ProposalError
from peercron.execution.attached.application import Application
from peercron.node.python_jobs.jobs_from_modules import PROPOSAL_S, ReplicatedState, module_of
from peercron.system import periodic

#: A class process starts this long before a slot, so that the run does not wait for its imports.
AHEAD_S: Final = 5.0
#: How often the node looks for such slots, and how many jobs it checks in one turn of the event loop.
CHECK_S: Final = 1.0
JOBS_PER_TURN: Final = 2_000
#: Pause before the node asks for a leader again.
LEADER_PAUSE_S: Final = 0.05


async def define_declared_jobs(
    application: Application, cluster: ReplicatedState, import_jobs: Callable[[], Awaitable[object]]
) -> None:
    """Call `import_jobs` whenever a process brings a newer version of a module. Runs until it is cancelled."""
    is_importing = False

    def imported_target(key: str) -> str | None:
        if not module_of(state := cluster.state, key):
            return ""
        if is_importing or application.modules.has_news():
            return None
        task = state.jobs[state.job_uids[key]].definition.task
        return task.target if isinstance(task, ClassTask) else ""

    application.attempts.imported_target = imported_target
    while True:
        if not application.modules.has_news():
            application.processes.confirm_import()
            await application.processes.changed()
            continue
        # After a restart of the node, the newest process may connect last. It has until there is a leader.
        is_importing = True
        with suppress(ProposalError):
            await cluster.read_barrier(PROPOSAL_S)
            await import_jobs()
        is_importing = False
        await asyncio.sleep(LEADER_PAUSE_S)


async def prepare_for_slots(application: Application, cluster: ReplicatedState, clock: Clock) -> None:
    """Keep a class process ready shortly before each slot of a declared job that needs one."""
    while True:
        await periodic.pause(CHECK_S)
        keys = application.modules.job_keys()
        for start in range(0, len(keys), JOBS_PER_TURN):
            for target in _due_soon(cluster.state, keys[start : start + JOBS_PER_TURN], clock.wall_ms()):
                application.prepare(target, AHEAD_S)
            await asyncio.sleep(0)


def _due_soon(state: ClusterState, keys: Iterable[str], now_ms: int) -> Iterable[str]:
    """Yield the classes of those jobs that have a slot within AHEAD_S."""
    for key in () if state.paused else keys:
        job = state.jobs.get(state.job_uids.get(key, ""))
        if job is not None and not job.paused and isinstance(job.definition.task, ClassTask):
            next_ms = state.cursors[job.uid].next_ms
            if next_ms is not None and now_ms - job.definition.jitter_ms <= next_ms <= now_ms + AHEAD_S * 1_000:
                yield job.definition.task.target
