"""Shards: a run that uses several nodes has one shard per node, or as many as `shards` or `for_each` says.

`placement.shard_actions` decides what happens to the shards next.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from peercron.core import rules
from peercron.core.apply.flows.results import lacks_result, why_dropped
from peercron.core.apply.pools.node_capacity_queues import stop_waiting
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused, refuse
from peercron.core.dropped_results import RESULT_DROPPED
from peercron.core.limits import BARRIER_MS_MAX, SHARD_TAILS_KEPT, SHARDS_SHOWN_MAX
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.parts import with_part_result
from peercron.core.model.policies import Mode
from peercron.core.model.runs import Run, RunState, Shard, ShardCounts
from peercron.core.placement.eligibility import exclusion, is_candidate
from peercron.core.placement.modes.parallel import absent_nodes, shard_members
from peercron.core.placement.shard_actions import member_of_shard, shard_id
from peercron.core.queries.attempts.uncertain_attempts import is_shard_done
from peercron.core.queries.flows.part_plans import PartPlan
from peercron.core.queries.jobs.revisions import number_for_run
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.queries.nodes.workers import worker_named
from peercron.core.queries.runs.counted_shards import counts_shards, has_failed_on_node
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.reasons import coded, joined, stored
from peercron.core.row_copies import replace


def create_shards(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> bool:
    """Create a shard for each node of the run.

    In mode contend, only offer the run to the nodes. Each node gets its shard when it accepts.

    Returns whether the run has begun. It cannot begin if none of the nodes in the job's `order` is a candidate.
    """
    definition = run.definition or job.definition
    if definition.mode is Mode.CONTEND:
        state.contests[run.id] = tuple([member.info.id for member in candidates])
        _begin(state, run, job, candidates, shards=run.shards)
        return True
    if run.elements is not None:
        _create_parts(state, job, run)
        return True
    if run.earlier:
        _repeat_failed_shards(state, job, run)
        return True
    if definition.shards:
        parent = _begin(state, run, job, candidates, shards=definition.shards)
        for n in range(definition.shards):
            add_shard(state, parent, n, "")
        return True
    members = shard_members(state, definition, run, candidates)
    if all(exclusion(state, definition, member) for member in members):
        return False
    if definition.sync and state.level in rules.NODE_CAPACITY:
        # Every run with `sync` places its shards in the order of the member ids. Otherwise two runs could deadlock on
        # full nodes. See `shard_before`.
        members.sort(key=lambda member: member.info.id)
    parent = _begin(state, run, job, members, shards=len(members))
    offline = []
    for n, member in enumerate(members):
        if (not member.open or member.stopping) and (why := exclusion(state, definition, member)):
            reason = stored(state.level, coded("node_says", member.info.name, why))
            offline.append(Shard(n, member.info.id, RunState.LOST, (), state.now_ms, reason))
        else:
            add_shard(state, parent, n, member.info.id)
    _add_ended(state, run.id, offline)
    return True


def with_plan(state: ClusterState, job: Job, run: Run, plan: PartPlan) -> Run:
    """Return a queued run with its list, and with the parts that earlier runs have done."""
    before = coded("shard_succeeded_before")
    done = []
    for part in plan.done:
        why = why_dropped(part.reason) if part.state is RunState.SUCCEEDED else "it was reported too late"
        reason = stored(state.level, joined([before, RESULT_DROPPED + why]) if why else before)
        if state.level in rules.WHOLE_INPUT:
            reason = stored(state.level, coded("part_without_result") if lacks_result(part) else before)
        done.append(Shard(part.n, part.member, RunState.SUCCEEDED, (), state.now_ms, reason))
    return replace(
        run,
        revision_number=number_for_run(state, job, run),
        shards=len(plan.elements or ()),
        ended=tuple(done),
        earlier=(),
        elements=plan.elements,
        elements_are_json=plan.elements_are_json,
        list_source=plan.list_source,
        part_results=plan.part_results,
    )


def _create_parts(state: ClusterState, job: Job, run: Run) -> None:
    """Create a shard for each element that is not done. `run`: the result of `with_plan`."""
    parent, done = _begin(state, run, job, (), shards=run.shards), {part.n for part in run.ended}
    for n in range(run.shards):
        if n not in done:
            add_shard(state, parent, n, "")


def _repeat_failed_shards(state: ClusterState, job: Job, run: Run) -> None:
    """Give the run the shards of the run that it repeats, with their numbers. Earlier successes count again."""
    parent = state.runs[run.id] = replace(_begin(state, run, job, (), shards=len(run.earlier)), absent=(), earlier=())
    reason, done = stored(state.level, coded("shard_succeeded_before")), []
    for n, (member_id, succeeded) in enumerate(run.earlier):
        if succeeded:
            done.append(Shard(n, member_id, RunState.SUCCEEDED, (), state.now_ms, reason))
        else:
            is_numbered = parent.definition is not None and parent.definition.shards
            add_shard(state, parent, n, "" if is_numbered else _successor(state, member_id))
    _add_ended(state, run.id, done)


def _successor(state: ClusterState, member_id: str) -> str:
    """Return the id of the worker that has taken the name of this removed worker, or else `member_id`."""
    worker = worker_named(state, state.removed_workers.get(member_id, ""))
    return member_id if worker is None else worker.info.id


def _add_ended(state: ClusterState, run_id: str, rows: Sequence[Shard]) -> None:
    """Add ended shards to their run, and count those that have failed."""
    parent = state.runs[run_id]
    state.runs[run_id] = replace(parent, ended=parent.ended + tuple(rows))
    if (counts := state.shard_counts.get(run_id)) is not None:
        failed = sum(row.state not in {RunState.SUCCEEDED, RunState.SKIPPED} for row in rows)
        active = counts.active - sum(row.n < counts.next for row in rows)
        state.shard_counts[run_id] = replace(counts, failed=counts.failed + failed, active=active)


def shards_to_repeat(state: ClusterState, job: Job, run_id: str) -> tuple[tuple[str, bool], ...] | Refused:
    """Return `Run.earlier` for a run that repeats the failed shards of this ended run, or why there can be none.

    With `for_each`, it is empty, because `queries.flows.part_plans` finds the failed parts when the run begins.
    """
    run = find_run(state, run_id)
    if job.definition.for_each is not None:
        return _refusal_of_parts(state, run_id, run) or ()
    if run is None or not run.ended or run.elements is not None or job.definition.mode is not Mode.PARALLEL:
        return refuse(state.index, Refusal.CONFLICT, "shards_unknown", run_id)
    if all(shard.state is RunState.SUCCEEDED for shard in run.ended):
        return refuse(state.index, Refusal.CONFLICT, "no_shard_failed", run_id)
    by_number = sorted(run.ended, key=lambda shard: shard.n)
    return tuple([(shard.member, is_shard_done(shard, state.level)) for shard in by_number])


def _refusal_of_parts(state: ClusterState, run_id: str, run: Run | None) -> Refused | None:
    if run is None:
        entry = find_entry(state, run_id)
        has_begun = entry is None or entry.attempts
        return refuse(state.index, Refusal.CONFLICT, "parts_unknown", run_id) if has_begun else None
    if run.elements is None:  # it has never begun, or the job had no `for_each`
        return refuse(state.index, Refusal.CONFLICT, "shards_unknown", run_id) if run.tries else None
    if run.state is RunState.SUCCEEDED and all(part.state is RunState.SUCCEEDED for part in run.ended):
        return refuse(state.index, Refusal.CONFLICT, "no_shard_failed", run_id)
    return None


def has_host_for_repeat(state: ClusterState, job: Job, shards: Sequence[tuple[str, bool]]) -> bool:
    """Return whether the job may still use the host of one of the failed shards that `shards_to_repeat` has given."""
    hosts = (find_node(state, _successor(state, member_id)) for member_id, succeeded in shards if not succeeded)
    return job.definition.has_numbered_shards or any(
        is_candidate(state, job.definition, host) for host in hosts if host
    )


def _begin(state: ClusterState, run: Run, job: Job, present: Sequence[Member], *, shards: int) -> Run:
    definition = run.definition or job.definition
    by_ms = state.now_ms + BARRIER_MS_MAX if definition.mode is Mode.PARALLEL and definition.sync else 0
    begun = replace(
        run,
        state=RunState.RUNNING,
        reason="",
        definition=definition,
        revision_number=number_for_run(state, job, run),
        not_before_ms=0,
        shards=shards,
        barrier_by_ms=by_ms,
        absent=absent_nodes(state, definition, present),
    )
    state.runs[run.id] = begun
    if counts_shards(definition):
        state.shard_counts[run.id] = ShardCounts()
    stop_waiting(state, run.id)
    return begun


def add_shard(state: ClusterState, parent: Run, n: int, member_id: str) -> None:
    """Add a queued shard. With an empty `member_id`, any eligible member may run it."""
    name = shard_id(parent.id, n)
    state.runs[name] = Run(
        id=name,
        job_uid=parent.job_uid,
        job_key=parent.job_key,
        slot_ms=parent.slot_ms,
        manual=parent.manual,
        state=RunState.QUEUED,
        created_ms=state.now_ms,
        definition=parent.definition,
        revision_number=parent.revision_number,
        params=parent.params,
        parent=parent.id,
        shard=n,
        shards=parent.shards,
        member=member_id,
    )


def store_outcome(state: ClusterState, ended: Run) -> None:
    """Store the outcome of an ended shard in its parent run."""
    parent = state.runs[ended.parent]
    assert ended.finished_ms is not None, "an ended run has an end time"
    row = Shard(ended.shard, member_of_shard(ended), ended.state, ended.attempts, ended.finished_ms, ended.reason)
    if parent.shards > SHARDS_SHOWN_MAX and state.level in rules.SILENT_ATTEMPTS:
        marked = [each if each.output_tail else replace(each, had_no_tail=True) for each in row.attempts]
        row = replace(row, attempts=tuple(marked))
    if parent.elements is not None:
        if row.state is RunState.SUCCEEDED and (result := row.attempts[-1].result):
            state.runs[parent.id] = replace(parent, part_results=with_part_result(parent.part_results, row.n, result))
        row = _without(row, "result")
    if parent.id in state.shard_counts and parent.shards > SHARDS_SHOWN_MAX:
        row = _with_one_result(state, parent, _with_first_tails(state, parent, row))
    _add_ended(state, parent.id, (row,))


def _with_first_tails(state: ClusterState, parent: Run, row: Shard) -> Shard:
    """Return the shard without the tails of its output, unless it is one of the first that have failed.

    Of the other shards, only the first keeps its error output.
    """
    counts = state.shard_counts[parent.id]
    if counts.tails < SHARD_TAILS_KEPT and has_failed_on_node(row.state, row.attempts):
        state.shard_counts[parent.id] = replace(counts, tails=counts.tails + 1)
        return row
    if counts.has_error_output or not (row.attempts and row.attempts[-1].error_output):
        row = _without(row, "error_output")
    else:
        state.shard_counts[parent.id] = replace(counts, has_error_output=True)
    return _without(row, "output_tail")


def _with_one_result(state: ClusterState, parent: Run, row: Shard) -> Shard:
    """Keep only the result that later steps of a flow get: that of the successful attempt with the largest token."""
    counts, ended = state.shard_counts[parent.id], parent.ended
    at = counts.result_at
    if row.state is not RunState.SUCCEEDED or not row.attempts[-1].result:
        return _without(row, "result")
    if at >= 0 and ended[at].attempts[-1].result != row.attempts[-1].result and state.level in rules.LEFT_OUT_RESULTS:
        counts = state.shard_counts[parent.id] = replace(counts, results_differ=True)
    if at >= 0 and ended[at].attempts[-1].token > row.attempts[-1].token:
        return _without(row, "result")
    if at >= 0:
        state.runs[parent.id] = replace(parent, ended=(*ended[:at], _without(ended[at], "result"), *ended[at + 1 :]))
    state.shard_counts[parent.id] = replace(counts, result_at=len(ended))
    return row


def _without(row: Shard, field: str) -> Shard:
    """Return the shard with this text of its attempts emptied."""
    if not any(getattr(attempt, field) for attempt in row.attempts):
        return row
    emptied: dict[str, Any] = {field: ""}
    return replace(row, attempts=tuple([replace(attempt, **emptied) for attempt in row.attempts]))


def with_attempts_of(run: Run, shard: Run) -> Run:
    """Return the parent run `run`, updated with the attempts of its ended shard `shard`."""
    kept = [replace(row, attempts=shard.attempts) if row.n == shard.shard else row for row in run.ended]
    return replace(run, ended=tuple(kept))
