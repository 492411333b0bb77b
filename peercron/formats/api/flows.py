"""Flows. A flow is a run with all runs that follow from it through `after`."""

from typing import Annotated, Final, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoFields, NoQuery, Reads
from peercron.formats.api.field_types import AnyJson, Count, Instant, JsonObject, Key, Query, ValueOf
from peercron.formats.api.parameters import After, Limit, QueryInstant, text
from peercron.formats.api.repairs import RepairView
from peercron.formats.flow_states import FlowState, StepState


class StepView(TypedDict):
    """A step of a flow: the newest run of a job in the flow, or why the job did not run.

    reason: why the step is waiting, or the reason for its outcome
    reason_code: stable name of the reason, for programs; empty: it has none
    run: id of the run, or of the slot that got no run; null: there is none yet
    started_at: start of the first attempt; null if the step did not start, or the cluster no longer keeps its run
    duration_ms: from the start of the first attempt to the end of the run; null if either time is unknown
    nodes: nodes that ran its attempts, in order
    attempts: number of attempts
    result: the JSON object that the step returned for later steps
    after: the steps for which it waits
    error: the error line of its run; missing: there is none, or the cluster no longer keeps the run
    """

    job: Key
    state: ValueOf[StepState]
    reason: str
    reason_code: str
    run: str | None
    started_at: Instant | None
    finished_at: Instant | None
    duration_ms: Count | None
    nodes: list[str]
    attempts: Count
    result: dict[str, AnyJson] | None
    after: list[Key]
    error: NotRequired[str]


class FlowView(TypedDict):
    """A flow: a run, and the runs of all jobs that come `after` its job.

    id: id of its first run
    job: job of its first run
    slot: the slot that all runs of the flow share, in milliseconds since 1970
    timezone: time zone in the schedule of its first job; UTC if there is none
    state: "skipped" means that nothing failed, but a step did not run, for example because its job was paused
    reason: why the flow is in this state, and which step is the cause; empty if the flow has succeeded
    params: values that it was started with; each step gets them
    started_at: start of its first run, or of its earliest step if that run got no attempt; null: nothing has started
    duration_ms: from its start to its end; null: it has not started, or has not ended
    within_ms: if it takes longer than this, a problem is reported; null: no limit
    steps: the steps in dependency order: each comes after the steps that it waits for
    retry: steps that a retry would run now
    repair: the next step towards the end of the flow, which is not always its retry; null: no step needs a retry
    unrepaired: the flow has left work undone, and is kept until it is repaired or dismissed; missing until all
        members run release 0.7.0
    """

    id: str
    job: Key
    slot: int
    scheduled_for: Instant
    timezone: str
    state: ValueOf[FlowState]
    reason: str
    params: dict[str, str]
    created_at: Instant
    started_at: Instant | None
    finished_at: Instant | None
    duration_ms: Count | None
    within_ms: Count | None
    steps: list[StepView]
    retry: list[Key]
    repair: NotRequired[RepairView | None]
    unrepaired: NotRequired[bool]


class FlowId(TypedDict):
    """The id of a flow that is no longer kept: this request has dismissed it, or its job was deleted."""

    id: str


class FlowList(TypedDict):
    """Flows, the newest first.

    next: to get the next page, send this text as `after`; left out on the last page
    """

    flows: list[FlowView]
    next: NotRequired[str]


class FlowOfSlot(TypedDict):
    """A flow and its slot."""

    id: str
    scheduled_for: Instant


class ComparedFlow(FlowOfSlot):
    """The outcome of a flow and of its steps.

    steps: the state of each step, by its job
    slow: the steps that took more than a minute, and more than twice as long as usual
    """

    state: ValueOf[FlowState]
    duration_ms: Count | None
    steps: dict[str, ValueOf[StepState]]
    slow: list[Key]


class UsualStep(TypedDict):
    """The usual times of a step. A median is null if the step has succeeded fewer than five times.

    start_ms: median time from the start of the flow to the start of the step
    took_ms: median duration
    same_error: if the step has failed: the newest earlier flow in which it failed with the same error line
    """

    start_ms: Count | None
    took_ms: Count | None
    same_error: NotRequired[FlowOfSlot]


class FlowComparison(TypedDict):
    """A flow among the other flows of its job.

    flows: up to 12 flows in the order of their slots, with this one among them
    earlier: id of the flow before this one; null: the cluster keeps none
    later: id of the flow after this one
    usual_ms: median duration of the flows that succeeded; null: there are fewer than five
    steps: by the job of each step
    """

    flows: list[ComparedFlow]
    earlier: str | None
    later: str | None
    usual_ms: Count | None
    steps: dict[str, UsualStep]


class FlowRetryBody(JsonObject):
    """Which steps run again. Without `from`: the steps that did not succeed, and all steps after them.

    from: name of a job in the flow; its step and all steps after it run again
    dry_run: only list the steps
    """

    from_: str = msgspec.field(name="from", default="")
    dry_run: bool = False


class RetriedSteps(TypedDict):
    """The effect that a retry would have.

    again: steps that would run again
    kept: steps whose outcome would stay
    """

    flow: str
    again: list[Key]
    kept: list[Key]


class FlowsQuery(Query):
    """Which flows are listed.

    job: only flows in which this job takes part: its name in the caller's own namespace, or namespace/name
    state: only flows in these states, separated by commas
    since: only flows that were live at this instant or later
    newest: of the flows that begin with one job, only the newest
    limit: maximum number of flows
    """

    job: str | None = None
    after: After | None = None
    limit: Limit = 100
    state: Annotated[str, Meta(examples=["failed,cancelled"])] = ""
    since: QueryInstant | None = None
    newest: bool = False


#: The response to a change of a flow. It is a FlowId if the flow was dropped because its job had been deleted.
ChangedFlow = FlowView | FlowId
_FLOW: Final = "/v1/flows/{id:[^:]+}"
_ID: Final = {"id": text("id of a flow; its slash may be sent as / or as %2F", minLength=1)}

LIST: Final = Endpoint[FlowsQuery, FlowList](
    "listFlows", "GET", "/v1/flows", Scope.READ, Access.LIST, reads=Reads.BLOCKING
)
GET: Final = Endpoint[NoQuery, FlowView](
    "getFlow", "GET", _FLOW, Scope.READ, Access.ID, reads=Reads.BLOCKING, path_parameters=_ID
)
COMPARE: Final = Endpoint[NoQuery, FlowComparison](
    "compareFlow", "GET", f"{_FLOW}:compare", Scope.READ, Access.ID, reads=Reads.ONCE, path_parameters=_ID
)
RETRY: Final = Endpoint[FlowRetryBody, RetriedSteps | ChangedFlow](
    "retryFlow",
    "POST",
    f"{_FLOW}:retry",
    Scope.RUN,
    Access.ID,
    responses={200: Content(RetriedSteps), 202: Content(ChangedFlow)},
    path_parameters=_ID,
)
CANCEL: Final = Endpoint[NoFields, ChangedFlow](
    "cancelFlow", "POST", f"{_FLOW}:cancel", Scope.RUN, Access.ID, status=202, path_parameters=_ID
)
DISMISS: Final = Endpoint[NoFields, ChangedFlow](
    "dismissFlow", "POST", f"{_FLOW}:dismiss", Scope.RUN, Access.ID, status=202, path_parameters=_ID
)
