"""Finds successes that only the history has after a recovery or a restore, and tells the state of them.

`apply` cannot read a history. So a node records the successes that a repair could repeat before it proposes the repair.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import product, takewhile
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.snapshot_restore import RecordSuccesses
from peercron.core.limits import LEDGER_KEPT_PER_JOB, OLD_SUCCESSES_MAX
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.flows import ALONE
from peercron.core.model.history_rows import HistoryRow
from peercron.core.model.jobs import Job
from peercron.core.model.repairs import Success
from peercron.core.model.runs import UNREPORTED_STATES, RunState
from peercron.core.queries.runs.lookups import find_entry, find_run
from peercron.core.queries.slots.admission import is_scheduled, retry_of
from peercron.core.queries.slots.lost_time import awaits_lost_outcome
from peercron.core.queries.slots.outcomes import jobs_of_slot, ledger_lacks_through_ms
from peercron.errors import Refused
from peercron.node.history.merged_runs import ends_of_live_runs
from peercron.node.history.queries import slots_of_job
from peercron.node.history.slot_outcomes import nearest_successes
from peercron.node.port import NodePort
from peercron.node.replication.commit import TIMEOUT_S
from peercron.system.cooperative_iteration import filter_cooperatively, in_parts, iterate_cooperatively

#: The slot of a join can differ from that of a job before it. This covers schedules with one slot in a year.
_JOIN_DISTANCE_MS_MAX: Final = 366 * 86_400_000


async def successes_of_slot(node: NodePort, job: Job, slot_ms: int, origin: str) -> list[Success]:
    """Return the successes that the ledger lacks for the work of a slot, of the job and of its later steps."""
    if node.state.generation == 1:
        return []
    jobs, found = jobs_of_slot(node.state, job), []
    with suppress(Refused):  # the state is all that is known now
        of_jobs = await node.history.ask(lambda connection: [_rows(connection, each, slot_ms) for each in jobs])
        async for rows in iterate_cooperatively(of_jobs):
            found += await _success_among(node, rows, origin)
    return found


async def successes_of_joins(node: NodePort, job: Job, slots: Sequence[int]) -> list[Success]:
    """Return the successes that the ledger lacks, of the joins that these slots of the job lead to, and their steps."""
    if node.state.generation == 1 or not (jobs := _jobs_behind_joins(node.state, job)):
        return []

    def question(connection: sqlite3.Connection) -> list[Success]:
        found = dict[str, int]()
        for each, slot_ms in product(jobs, slots):
            same = {row.slot_ms: row.run_id for row in _successful(_rows(connection, each, slot_ms))}
            near = nearest_successes(connection, each, [slot_ms], _JOIN_DISTANCE_MS_MAX)
            found |= {run_id: at_ms for at_ms, run_id in (near | same).items()}
        return [Success(run_id, at_ms) for run_id, at_ms in found.items()]

    with suppress(Refused):
        successes = await node.history.ask(question)
        return await filter_cooperatively(lambda success: _is_lacking(node.state, success.run_id), successes)
    return []


async def prepare_retry(node: NodePort, job: Job, slot_ms: int, origin: str) -> None:
    """Record the successes that a retry of the job's work for a slot could repeat. Raises as `record_successes`."""
    of_steps = await successes_of_slot(node, job, slot_ms, origin)
    await record_successes(node, [*of_steps, *await successes_of_joins(node, job, [slot_ms])])


async def close_repaired_problems(node: NodePort, checked: set[str]) -> None:
    """Record the successes of the slots that open problems call failed or missed. Raises as `record_successes`.

    A reported failure needs a later success. `checked` remembers the runs of the problems that need no second look.
    """
    problems = [each for each in node.state.problems.values() if each.kind in (ProblemKind.FAILED, ProblemKind.MISSED)]
    checked.intersection_update(problem.run_id for problem in problems)
    async for problem in iterate_cooperatively(each for each in problems if each.run_id not in checked):
        state = node.state
        job, entry = state.jobs.get(state.job_uids.get(problem.subject, "")), find_entry(state, problem.run_id)
        if job is not None and entry is not None:
            origin = retry_of(state, problem.run_id).origin
            rows = await node.history.ask(partial(_rows, job=job, slot_ms=problem.slot_ms))
            since_ms = 0 if entry.outcome in UNREPORTED_STATES else entry.decided_ms
            await record_successes(node, await _success_among(node, rows, origin, since_ms))
        checked.add(problem.run_id)


async def end_succeeded_runs(node: NodePort) -> None:
    """Record the successes that another cluster has seen of runs that are live here. Raises as `record_successes`."""
    if not (through_ms := node.state.lost_through_ms):
        return
    older = tuple(takewhile(lambda run: run.created_ms < through_ms, node.state.runs.values()))
    runs = await filter_cooperatively(partial(awaits_lost_outcome, node.state), older)
    for part in in_parts(runs):
        origins = {run.id: run.origin if run.is_repair else "" if is_scheduled(run) else run.id for run in part}
        rows = _successful(await ends_of_live_runs(node, part))
        await record_successes(node, [Success(row.run_id, row.slot_ms, origins[row.run_id]) for row in rows])


async def record_successes(node: NodePort, successes: Sequence[Success]) -> None:
    """Store successes in the state.

    Raises:
        Refused: they are too many, or a member runs an older release.
        ProposalError: the cluster has not confirmed the write.
    """
    if not successes:
        return
    lost = f"run {successes[0].run_id} has succeeded, but a recovery or a restore has lost that outcome"
    if len(successes) > OLD_SUCCESSES_MAX:
        raise Refused("limit", f"{lost}, and at least {OLD_SUCCESSES_MAX} others; choose fewer slots or steps")
    await node.propose(RecordSuccesses(tuple(successes)), TIMEOUT_S)


async def _success_among(node: NodePort, rows: list[HistoryRow], origin: str, since_ms: int = 0) -> list[Success]:
    """Return at most one success that the ledger lacks, among the rows of one job and slot."""
    async for row in iterate_cooperatively(_successful(rows)):
        state = node.state
        if row.ended_ms >= since_ms and _is_lacking(state, row.run_id) and _has_done(state, row, origin, rows):
            return [Success(row.run_id, row.slot_ms, origin)]
    return []


def _rows(connection: sqlite3.Connection, job: Job, slot_ms: int) -> list[HistoryRow]:
    rows = slots_of_job(connection, job.key, slot_ms, slot_ms, LEDGER_KEPT_PER_JOB)
    return [row for row in rows if row.job_uid == job.uid]


def _successful(rows: Iterable[HistoryRow]) -> list[HistoryRow]:
    return [row for row in rows if row.outcome == RunState.SUCCEEDED]


def _is_lacking(state: ClusterState, run_id: str) -> bool:
    entry = find_entry(state, run_id)
    return entry is None or entry.outcome is not RunState.SUCCEEDED


def _has_done(state: ClusterState, row: HistoryRow, origin: str, of_slot: Sequence[HistoryRow]) -> bool:
    """Return whether a run has done the work with this origin. `of_slot`: all rows of its job and slot.

    Requests and events of one millisecond share a slot, and a row does not say which of them it has retried. So a retry
    outside the flow counts only if the slot has no other work.
    """
    if not origin or origin in (row.run_id, row.flow):
        return True
    if not row.manual or row.flow not in ("", ALONE) or row.ended_ms <= ledger_lacks_through_ms(state, row.job_uid):
        return False
    known = (each.run_id for each in of_slot if find_entry(state, each.run_id) or find_run(state, each.run_id))
    return all(retry_of(state, run_id).origin == origin for run_id in known)


def _jobs_behind_joins(state: ClusterState, job: Job) -> list[Job]:
    steps = {each.uid: each for each in jobs_of_slot(state, job)}
    found, left = dict[str, Job](), list(steps.values())
    while left:
        for uid in state.followers.get(left.pop().key, ()):
            if uid not in steps and uid not in found:
                found[uid] = state.jobs[uid]
                left.append(found[uid])
    return list(found.values())
