"""Joins: jobs whose upstream jobs belong to different flows.

A join runs once for each *join slot*: a slot of the rarest schedule before the join. Of each other upstream job, the
slot that is nearest in time belongs to it; see `schedule.pairing`. Only the leader can read schedules, so an end waits
in `ClusterState.upstream_ends` until `planner.joins` has found its join slots.

Ends that have no schedule behind them need no leader. They form a join slot as soon as each upstream job has one.
"""

from __future__ import annotations

from peercron.core.model.runs import RunState
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct

#: In `UpstreamEnd.results`, in the place of a JSON object: see `queries.flows.joins.replaced_list`.
LIST_NOT_KEPT = "null"


@as_struct
class UpstreamEnd:
    """The outcome of an upstream job of a join, for one slot."""

    job_key: str
    slot_ms: int
    #: Id of the run or the ledger entry. Empty: the job has neither for this slot, so the join slot has no partner.
    run_id: str = ""
    state: RunState = RunState.SKIPPED
    reason: str = ""
    ended_ms: int = 0
    #: Id of the flow. Empty: the flow never began, or is unknown.
    flow: str = ""
    #: `failed` and `needless` are explained in `model.flows.Step`.
    failed: bool = False
    needless: bool = False
    #: (job key, result) for this step and the steps before it.
    results: tuple[tuple[str, str], ...] = ()
    #: The `beside` of the flow; see `model.flows.Flow`. It is above 0 in a backfill.
    beside: int = 0
    #: No schedule has made the slot: a user or an event began the flow.
    unscheduled: bool = False
    #: False: the leader need not look at this end. It only stays in case a later end needs a partner.
    is_new: bool = True
    #: As in `model.runs.Run`. The join's run inherits them.
    is_repair: bool = since(5, default=False)
    is_forced: bool = since(5, default=False)

    @property
    def is_well(self) -> bool:
        return self.state is RunState.SUCCEEDED or self.needless

    @property
    def has_begun(self) -> bool:
        """Whether the job's flow has begun for this join slot. If not, no `require` lets the join run."""
        return bool(self.flow) or self.failed or self.is_well


@as_struct
class JoinSlot:
    """A slot for which a join has run or was skipped."""

    slot_ms: int
    #: The newest end of each upstream job.
    ends: tuple[UpstreamEnd, ...]
    #: The upstream jobs that must end again before the join is decided again: those that had not succeeded, or else
    #: all of them. So a retry completes the join slot, and a backfill of all upstream jobs repeats it only once.
    awaited: tuple[str, ...] = ()
    #: No schedule has made the slot. It is the time at which the last upstream job ended.
    unscheduled: bool = False


@as_struct
class Pairing:
    """The slots that belong to one join slot."""

    slot_ms: int
    #: (job key, slot) for each upstream job.
    slots: tuple[tuple[str, int], ...]
