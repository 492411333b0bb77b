"""Mode slice with on_absent = fill: if the owner of a slice cannot run the job, the next node takes over."""

from __future__ import annotations

from collections.abc import Sequence

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.model.members import Member
from peercron.core.model.runs import Run
from peercron.core.placement.result import Choice
from peercron.core.queries.attempts.retries import prefer_by_policy
from peercron.core.queries.nodes.job_nodes import roster
from peercron.core.reasons import coded

ITS_SLICE = coded("own_slice")


def slice_owner(state: ClusterState, job: Job, run: Run, candidates: Sequence[Member]) -> Choice:
    order = roster(state, job.definition)
    turn = run.slot_ms // job.definition.slice_ms
    by_name = {member.info.name: member for member in prefer_by_policy(run, candidates)}
    in_turn = [order[(turn + more) % len(order)] for more in range(len(order))]
    chosen = next(
        (by_name[name] for name in in_turn if name in by_name),
        next(iter(by_name.values())),
    )
    owner = in_turn[0]
    return Choice(chosen, ITS_SLICE if chosen.info.name == owner else coded("fills_slice", owner))
