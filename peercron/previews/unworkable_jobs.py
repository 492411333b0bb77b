"""Finds the keys of a new or changed job that cannot work in this cluster. The routes refuse such a job.

These are no rules of the state machine, so a stored job goes on running, and an unchanged one can be applied again.
"""

from __future__ import annotations

from collections.abc import Iterator

from peercron.access.sight import sight_of
from peercron.core.cluster_state import ClusterState
from peercron.core.model.job_statuses import JobStatus
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import AtTrigger
from peercron.core.placement.eligibility import is_candidate
from peercron.core.queries.jobs.deleted_jobs import returning_job
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.slots.misfire_and_overlap import window_ms
from peercron.errors import Problem
from peercron.formats.api.cluster import Status
from peercron.formats.jobspec.parse import JobSpec
from peercron.system.host.job_users import install_command, is_named
from peercron.units import format_duration, format_instant
from peercron.views.teams.team_advice import whom_to_ask


def problems_of_job(
    state: ClusterState, spec: JobSpec, present: Job | None, node: Status, now_ms: int
) -> Iterator[Problem]:
    """Yield why the job cannot work, with its key as the path. `present`: the job that it replaces."""
    definition = spec.definition
    if present is not None and present.definition == definition:
        return
    yield from missing_resources(state, definition)
    if not definition.workers:
        yield from _problems_on_members(state, definition, node)
    if present is None and (deleted := returning_job(sight_of(state).state, definition, now_ms)) is not None:
        present = deleted.job
    # Time passes, so the slot is checked only when its key is written.
    if present is None or present.definition.trigger != definition.trigger:
        yield from _lost_slot(definition, spec.status or JobStatus(), now_ms)


def missing_resources(state: ClusterState, definition: Definition, *, is_seed: bool = False) -> Iterator[Problem]:
    """Yield a problem for the pool and each channel that the job names and the state lacks."""

    def missing(path: str, noun: str, name: str, rest: str) -> Problem:
        mend = f"declare it in [[{noun}s]] of " + ("this file" if is_seed else "a job file, or create it: ")
        return Problem(
            path, f"there is no {noun} {name}; {mend}" + f"peercron {noun} set {name} {rest}" * (not is_seed)
        )

    if (pool := definition.pool) and pool not in state.pools:
        yield missing("pool", "pool", pool, f"SIZE{whom_to_ask(state, definition.key, pool)}")
    for name in [name for name in definition.notify.to if name not in state.channels]:
        yield missing("notify", "channel", name, f"…{whom_to_ask(state, definition.key)}")


def _problems_on_members(state: ClusterState, definition: Definition, node: Status) -> Iterator[Problem]:
    for worker in filter(None, (worker_named(state, name) for name in (*definition.nodes, *definition.order))):
        if all(member.info.name != worker.info.name for member in state.members.values()):
            yield Problem("nodes", f'{worker.info.name} is a worker, not a member; add workers = ["{worker.group}"]')
    task = definition.task
    user = task.user if isinstance(task, CommandTask) and task.container is None else ""
    if not (user or definition.sync):
        return
    hosts = [each.info.name for each in state.members.values() if is_candidate(state, definition, each)]
    if definition.sync and state.pools.get(pool := definition.pool):  # the size 0 holds runs back on purpose
        parts, rate = definition.count or len(hosts), state.pool_rates.get(pool)
        if (most := min(state.pools[pool], rate.count if rate else parts)) < parts:
            mend = "give the pool a larger size or rate, or the job a smaller `count`"
            yield Problem("sync", f"pool {pool} can start only {most} of {parts} parts together; {mend}")
    # A node knows only its own host. On another one, the run fails with the same advice.
    runs_as, named = node.get("runs_as", "root"), node.get("job_users", [])
    if user and hosts == [node["node"]] and runs_as != "root" and not is_named(user, [runs_as, *named]):
        mend = f"remove the key, or enter there: {install_command([*named, user])}"
        yield Problem("user", f"node {node['node']} runs as {runs_as}, and cannot take the user {user}; {mend}")


def _lost_slot(definition: Definition, status: JobStatus, now_ms: int) -> Iterator[Problem]:
    """Yield a problem if the only slot is too old to run, and the file does not say that it has had its turn."""
    trigger, window = definition.trigger, window_ms(definition.misfire, 0)
    if not isinstance(trigger, AtTrigger) or definition.move is not None or now_ms - trigger.at_ms <= window:
        return
    if not (status.is_done or (status.pause is not None and trigger.at_ms <= status.pause.end_ms)):
        fact = f"{format_instant(trigger.at_ms)} has passed by more than misfire.window ({format_duration(window)})"
        yield Problem("at", f"{fact}, so the job would never run; give a later time, or done = true if it has run")
