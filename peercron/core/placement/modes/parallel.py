"""Mode parallel: choose the members for the shards of a run."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from itertools import islice

from peercron.core import rules
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import ATTACHED_PROCESSES_MAX, SHARDS_MAX, WORKERS_COMPARED
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Member
from peercron.core.model.one_off_jobs import is_one_off
from peercron.core.model.policies import Losers, Mode, RetryOn
from peercron.core.model.runs import AttemptState, Run, Shard
from peercron.core.model.workers import Worker
from peercron.core.part_names import part_name
from peercron.core.placement.eligibility import exclusion, is_candidate, is_meant_for
from peercron.core.placement.missing_job_classes import untried_members
from peercron.core.placement.modes.single import hash_weight, live_attempts_on
from peercron.core.placement.workers import ring, takes_any_worker
from peercron.core.queries.nodes.health_checks import health_problem
from peercron.core.queries.nodes.member_names_and_sessions import name_to_store
from peercron.core.queries.nodes.workers import nodes_for, worker_index
from peercron.core.queries.pools.capacity import node_full
from peercron.core.reasons import coded

#: The reason of a run names at most this many of them.
ABSENT_NAMED_MAX = 5


def shard_members(state: ClusterState, definition: Definition, run: Run, candidates: Sequence[Member]) -> list[Member]:
    """Return the members that get a shard.

    If the job has `order`, these are the candidates named there, in that order. If it has `count`, they are the least
    loaded candidates. Otherwise, all candidates get one. Except with `order`, the node of an application counts once
    for each attached process.

    With `max_failures` or `workers`, they are in the order of their names, unless the job has `order`. With
    `max_failures`, offline members get a shard too, unless the job has `count`.
    """
    if definition.max_failures is None and not definition.workers:
        return _chosen(state, definition, run, candidates)
    offline = (
        []
        if definition.count or definition.max_failures is None
        else [each for each in nodes_for(state, definition) if is_missed(state, definition, each)]
    )
    members = _chosen(state, definition, run, [*candidates, *offline])
    return members if definition.order else sorted(members, key=lambda member: member.info.name)


def is_missed(state: ClusterState, definition: Definition, member: Member) -> bool:
    """Return whether the member should run the job but is offline or stopping.

    A drained member is not missed, and neither is an ephemeral worker.
    """
    is_away = (not member.open or member.stopping) and not (isinstance(member, Worker) and member.ephemeral)
    return is_away and member.info.id not in state.drained and is_candidate(state, definition, member)


def _chosen(state: ClusterState, definition: Definition, run: Run, candidates: Sequence[Member]) -> list[Member]:
    if definition.order:
        by_name = {member.info.name: member for member in candidates}
        return [by_name[name] for name in definition.order if name in by_name]
    if not definition.count:
        is_once = state.level in rules.ONCE_PER_NODE and is_one_off(definition)
        return list(candidates) if is_once else _per_process(candidates)
    return _per_process(_by_load(state, definition, run, candidates))[: definition.count]


def _per_process(members: Sequence[Member]) -> list[Member]:
    """Return the members, and then those of an application again for each further process, up to SHARDS_MAX in all."""
    shared = [member for member in members if member.processes > 1 and member.open and not member.stopping]
    again = [member for n in range(1, ATTACHED_PROCESSES_MAX) for member in shared if member.processes > n]
    return [*members, *again[: max(0, SHARDS_MAX - len(members))]]


def absent_nodes(state: ClusterState, definition: Definition, present: Sequence[Member]) -> tuple[tuple[str, str], ...]:
    """Return the nodes that a new run is meant for but that are not in `present`, each as (name, reason code).

    A run is not meant for particular nodes if it has as many as its `count` asks for, if its job has `shards`, or if
    one node does all its work.
    """
    one_does_all = definition.mode is Mode.CONTEND and definition.losers is Losers.SKIP
    if (
        state.level not in rules.ABSENT_NODES
        or one_does_all
        or definition.has_numbered_shards
        or 0 < definition.count <= len(present)
    ):
        return ()
    named = definition.order or definition.nodes
    absent: dict[str, str] = dict.fromkeys(named, coded("node_name_unknown"))
    if not (
        named or definition.where or definition.workers
    ):  # a node that has never had a session has no tags for `where`
        absent |= {seat.name: coded("session_closed") for seat in state.seats.values() if seat.runs_jobs and seat.name}
    ids = {member.info.id for member in present}
    for member in nodes_for(state, definition):
        if (
            member.info.id not in ids
            and is_meant_for(state, definition, member)
            and (not named or member.info.name in named)
        ):
            why = exclusion(state, definition, member) or health_problem(state, definition, member)
            absent[member.info.name] = why or coded("node_lacks_class")
        else:
            absent.pop(member.info.name, None)
    for member in present:
        absent.pop(member.info.name, None)
    return tuple(sorted([(name, str(why)) for name, why in absent.items()]))


def success_without(run: Run, succeeded: int) -> str:
    """Return the reason of a successful run that has left nodes out."""
    name, why = run.absent[0]
    if len(run.absent) == 1:
        return coded("node_left_out", succeeded, run.shards, name, why)
    return coded("nodes_left_out", succeeded, run.shards, len(run.absent), some_names([each for each, _ in run.absent]))


def shard_name(state: ClusterState, run: Run, shard: Shard) -> str:
    """Return the name of an ended shard of a live run: its element, its number if any node may run it, or its node."""
    if run.elements:
        return part_name(run.elements[shard.n])
    is_numbered = not shard.member or (run.definition is not None and run.definition.shards)
    return f"shard {shard.n}" if is_numbered else name_to_store(state, shard.member)


def some_names(names: Sequence[str]) -> str:
    """Join the first ABSENT_NAMED_MAX names for the reason of a run."""
    return ", ".join(names[:ABSENT_NAMED_MAX]) + ", …" * (len(names) > ABSENT_NAMED_MAX)


def substitute(state: ClusterState, definition: Definition, shard: Run, taken: Collection[str]) -> str:
    """Choose another member to take over the shard. Return the id of that member, or "" if there is none.

    A shard can move only in a job with `count`, where any member may do the work. The members whose ids are in `taken`
    are not chosen, because they already have or had a shard of this run.
    """
    was_refused = bool(shard.attempts) and shard.attempts[-1].state is AttemptState.REFUSED
    returns = definition.retry.on is RetryOn.SAME_NODE and not was_refused
    if (
        not definition.count
        or definition.order
        or returns
        or state.level not in rules.SHARD_TAKEOVER
        or (state.stage is not None and state.stage.ending)
    ):
        return ""
    is_group = takes_any_worker(definition)
    nodes = (
        ring(state, worker_index(state).available, definition, shard.id) if is_group else nodes_for(state, definition)
    )
    free = (
        member
        for member in nodes
        if member.info.id not in taken
        and not exclusion(state, definition, member)
        and not health_problem(state, definition, member)
    )
    able = untried_members(state, definition, shard, list(islice(free, WORKERS_COMPARED if is_group else None)))
    return _by_load(state, definition, shard, able)[0].info.id if able else ""


def shard_reason(definition: Definition, shard: Run) -> str:
    """Return the reason why a shard runs on its node."""
    if definition.order:
        return coded("shard_in_order", shard.shard + 1, shard.shards)
    if definition.count:
        return coded("shard_least_loaded", shard.shards, definition.count)
    return coded("shard_on_each", shard.shards)


def _by_load(state: ClusterState, definition: Definition, run: Run, members: Iterable[Member]) -> list[Member]:
    """Return the members, the least loaded first. A hash of the run id and the member's name breaks ties.

    Suspects come last. Before them come the members on which the shard would wait for other attempts of the job.
    """

    def rank(member: Member) -> tuple[bool, bool, int, bytes]:
        waits = bool(node_full(state, definition, member.info.id))
        return member.suspect, waits, live_attempts_on(state, member), hash_weight(run.id, member.info.name)

    return sorted(members, key=rank)
