"""Flows: a flow is a run of a job, together with the runs of downstream jobs that follow from it.

A run that belongs to no flow yet begins a new one if its job has downstream jobs or `flow` settings. Each job in the
flow is a step. The run of a step gets the slot and the params of the flow, and waits only for steps of the same flow.
So the runs of two flows never mix.
"""

from __future__ import annotations

from dataclasses import field
from typing import Final

from peercron.core.model.params import Params
from peercron.core.model.runs import RunState
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass

#: Value of `Run.flow` for a run that a user started without its downstream jobs.
ALONE: Final = "-"


@as_struct
class CallArguments:
    """The arguments of the call that has begun a flow; see `queries.flows.call_arguments`."""

    #: The payload of the call's item. Empty: the call has not ended, or its item is no JSON.
    item: str = ""
    #: The function's parameters for the arguments that the item has by position. None: they are not known.
    positional: tuple[str, ...] | None = None


@as_struct
class Flow:
    """A flow. `id` is the id of its first run."""

    id: str
    #: The job of the flow's first run.
    job_uid: str
    job_key: str
    slot_ms: int
    created_ms: int
    #: The params with which the flow was started. Each step gets them too.
    params: Params = ()
    #: How many flows that begin with this job (`job_uid`) may run at the same time. This flow's first run waits while
    #: that many earlier flows are live. Its later steps ignore the `overlap` setting of their jobs.
    #: 0: there is no limit, and each step follows the `overlap` setting of its job.
    beside: int = 0
    #: Number of the flow's live runs.
    live: int = 0
    #: The flow was cancelled, so no further step starts.
    cancelled: bool = False
    #: When the flow's last run ended. 0: the flow is live.
    ended_ms: int = 0
    #: Number of characters in the results of all steps.
    results_length: int = 0
    #: The default params with which the first job has run. A later step gets those for which it has no default.
    defaults: Params = since(6, default=())
    #: Pairs of (job uid, names separated by spaces): the `params` that the job's function accepted when the flow began.
    takers: tuple[tuple[str, str], ...] = since(7, default=())
    #: None: no call has begun the flow.
    arguments: CallArguments | None = since(8, default=None)


@as_struct
class Step:
    """One job's step in a flow: the job's newest run in that flow, or the reason why it got no run."""

    run_id: str
    #: Ids of the upstream runs to which this step has already reacted, by running or by being skipped.
    after: tuple[str, ...] = ()
    #: The outcome of the run. Until the run ends, the value is QUEUED, even while the run is running.
    state: RunState = RunState.QUEUED
    ended_ms: int = 0
    reason: str = ""
    #: The run did not succeed, or was skipped because a step before it had failed.
    failed: bool = False
    #: The step was skipped because it was not needed. For example, it runs only after a failure (require = any_failed),
    #: and no step before it has failed. Later steps ignore this step.
    needless: bool = False
    #: The result that the run left for later steps: a JSON object. Empty: none.
    result: str = ""
    #: A request has asked to repeat a success of this step or of one before it, so the steps after it are repeated too.
    #: It holds only while the flow is live.
    is_forced: bool = since(5, default=False)


@as_struct
class End:
    """The outcome of a run, or of a slot that got no run. The downstream jobs react to this outcome."""

    job_key: str
    run_id: str
    slot_ms: int
    state: RunState
    #: Id of the flow to which the run or slot belongs. Empty: it belongs to no flow. ALONE: a user started the run
    #: without its downstream jobs, so those jobs ignore this outcome.
    flow: str = ""
    #: False: the slot got no run.
    has_run: bool = True
    reason: str = ""
    result: str = ""


@dataclass(slots=True)
class FlowGraph:
    """Cached results of `queries.flows.jobs_of_flow`. The cache is cleared when a job's `after` setting changes."""

    #: Maps the key of a job to the key of the job that begins its flows.
    first_jobs: dict[str, str] = field(default_factory=dict)
    #: Job key -> keys of the jobs that come after this job in its flows.
    behind: dict[str, dict[str, None]] = field(default_factory=dict)


# Unrepaired flows: flows that did not reach their end. They are kept apart, so that no success pushes them out.


@as_struct
class UnrepairedFlow:
    """Work that a flow has left undone. The row begins with the first step of the flow that does not succeed."""

    flow_id: str
    #: True: a call, an item, an event or a request with params has begun the flow, so no other flow does its work.
    #: False: the flow is that of a slot, which a backfill can repair too.
    is_requested: bool
    #: The params of a request. A later request with the same params does the same work.
    params: Params = ()
    #: The packed flow. Empty: the flow is live.
    packed: bytes = b""
    #: Id of the last failed run of each step that has not succeeded since.
    failed: tuple[str, ...] = ()
    #: Ids of the steps that were skipped or cancelled, and have not succeeded since.
    unfinished: tuple[str, ...] = ()
    #: True: a step has failed, or was cut short. False: at most a pause or an edit has stopped the flow.
    is_wrong: bool = False
    #: Ids of its runs in `ClusterState.unrepaired_runs`, sorted by job uid, and then in order of their ends.
    runs: tuple[str, ...] = ()
    #: True: `runs` lacks no step that has begun without success. That may not hold for a flow of an older level.
    has_all_runs: bool = False
    #: The bytes that the row and its runs count against UNREPAIRED_FLOWS_BYTES.
    weight: int = 0
    #: True: a user has cancelled one of its runs.
    is_cancelled: bool = False

    @property
    def awaits_repair(self) -> bool:
        """Whether a retry of all flows includes this one. A user who has cancelled a run may not want its work."""
        return bool(self.packed) and (self.is_wrong or not self.is_cancelled)

    @property
    def is_problem(self) -> bool:
        """Whether the flow is a problem by itself. The problems of slots come from their history."""
        return self.is_requested and self.is_wrong
