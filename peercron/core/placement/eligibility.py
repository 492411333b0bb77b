"""Eligibility: whether a member can run a job now, and the reason if not."""

from __future__ import annotations

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.expressions.node_filter import matches
from peercron.core.feature_level import LEVEL, level_of
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member, Role
from peercron.core.model.policies import Concurrency, Losers, Mode
from peercron.core.model.secrets import is_stored
from peercron.core.model.task_kinds import ClassTask, without_script_name, without_token_fields
from peercron.core.model.triggers import HookTrigger
from peercron.core.model.workers import Worker
from peercron.core.queries.nodes.health_checks import health_problem, is_probed_by_members
from peercron.core.queries.nodes.workers import each_node_for
from peercron.core.queries.pools.capacity import node_full, per_node_of
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


def eligible(state: ClusterState, definition: Definition, *, minds_limit: bool = True) -> list[Member]:
    """Return the members that can run the job now, in the order of `state.members`.

    The list is empty while the cluster ends all runs to restore a backup.
    """
    if state.stage is not None and state.stage.ending:
        return []
    nodes, minds_limit = each_node_for(state, definition), minds_limit and bool(per_node_of(state, definition))
    return [member for member in nodes if not ineligibility(state, definition, member, minds_limit=minds_limit)]


def eligible_for_shards(state: ClusterState, definition: Definition) -> list[Member]:
    """Return the members that can get a shard of a new run, in the order of `state.members`.

    A member gets a shard even if it has reached the job's limit `concurrency.per_node`. The shard then waits. Such a
    member is left out in two cases: below `rules.WAITING_SHARDS`, or in mode contend with losers = skip, where one node
    does all the work.
    """
    one_does_all = definition.mode is Mode.CONTEND and definition.losers is Losers.SKIP
    if state.level not in rules.WAITING_SHARDS or one_does_all or not per_node_of(state, definition):
        return eligible(state, definition)
    return eligible(state, replace(definition, concurrency=Concurrency()), minds_limit=False)


def ineligibility(state: ClusterState, definition: Definition, member: Member, *, minds_limit: bool = True) -> str:
    """Return why the member cannot run the job now, or "" if it can. `minds_limit`: the job's `per_node` counts."""
    reason = exclusion(state, definition, member)
    if not reason and definition.checks:
        reason = health_problem(state, definition, member)
    if not reason and minds_limit:
        reason = node_full(state, definition, member.info.id)
    return reason


def may_run(state: ClusterState, member: Member, definition: Definition) -> bool:
    """Return whether the member may run the job, ignoring health checks and concurrency limits."""
    return not exclusion(state, definition, member)


def may_probe(state: ClusterState, member: Member, definition: Definition) -> bool:
    """Return whether the member probes the endpoint or the URL of the job's trigger."""
    if is_probed_by_members(definition):
        definition = replace(definition, workers=(), nodes=(), where="")
    return may_run(state, member, definition)


def exclusion(state: ClusterState, definition: Definition, member: Member) -> str:
    """Return why the member may not run the job, or "" if it may.

    A member is excluded if it is offline, stopping, drained, or not a candidate (see `is_candidate`). The node of
    an application is excluded from Python jobs while none of its processes is attached.
    """
    if not member.open:
        return coded("session_closed")
    if member.stopping:
        return coded("session_stopping")
    if member.info.id in state.drained:
        return coded("drained")
    if not member.processes and isinstance(definition.task, ClassTask):
        return coded("no_process_attached")
    return _why_no_candidate(state, definition, member)


def is_candidate(state: ClusterState, definition: Definition, member: Member) -> bool:
    """Return whether the member would be allowed to run the job if it were online and not drained."""
    return not _why_no_candidate(state, definition, member)


def is_meant_for(state: ClusterState, definition: Definition, member: Member) -> bool:
    """Return whether the member is a candidate for the job, or is a worker that would be one after its upgrade."""
    if state.level in rules.OLD_WORKERS and isinstance(member, Worker) and member.info.level < LEVEL:
        member = replace(member, info=replace(member.info, level=LEVEL))
    return is_candidate(state, definition, member)


def _why_no_candidate(state: ClusterState, definition: Definition, member: Member) -> str:
    """Return why the member is not a candidate for the job, or "" if it is a candidate.

    A candidate is a member whose role runs jobs, and that matches the job's `nodes` and `where` settings.
    """
    if isinstance(member, Worker):
        if reason := _why_not_worker(definition, member):
            return reason
    elif definition.workers:
        return coded("only_on_workers")
    else:
        seat = state.seats.get(member.info.id)
        if not (seat.runs_jobs if seat else member.info.role is Role.VOTER):
            return coded("not_a_voter")
        if seat is None and state.seats:
            return coded("not_a_member")
    if definition.nodes and member.info.name not in definition.nodes:
        return coded("not_in_nodes")
    if definition.where and not matches(definition.where, member.info):
        return coded("not_in_where")
    return ""


def _level_to_run(definition: Definition) -> int:
    """Return the level that a worker needs for the job. An older worker gets a script without its name."""
    if definition.priority or definition.lock_per or definition.for_each or definition.together_on:
        definition = replace(definition, priority=0, lock_per="", for_each=None, together_on="")  # only for the voters
    if is_stored(definition.ping_reference):
        definition = replace(definition, ping_reference=None)
    if isinstance(definition.trigger, HookTrigger) and is_stored(definition.trigger.secret):
        definition = replace(definition, trigger=HookTrigger(None))
    task = without_token_fields(without_script_name(definition.task))
    return level_of(definition if task is definition.task else replace(definition, task=task))


def _why_not_worker(definition: Definition, worker: Worker) -> str:
    if worker.group not in definition.workers:
        return coded("not_in_workers")
    if worker.removed:
        return coded("worker_removed")
    if worker.info.level < LEVEL and worker.info.level < _level_to_run(definition):
        return coded("worker_too_old", worker.info.version)
    return ""
