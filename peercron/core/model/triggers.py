"""Triggers: a job is started by a schedule, a condition, an event, a queue, a probe, or a request."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.model.health_checks import Check
from peercron.core.model.task_kinds import EnvEntry
from peercron.core.stored_format import since, tagged
from peercron.core.struct_rows import as_struct


class DstGap(StrEnum):
    """Policy for a slot whose local time does not exist, because daylight saving time moves the clock forward."""

    RUN_AFTER = "run_after"
    SKIP = "skip"


class DstOverlap(StrEnum):
    """Policy for a slot whose local time occurs twice, because the clock moves back after daylight saving time."""

    FIRST = "first"
    SECOND = "second"
    BOTH = "both"


@tagged("cron", since=1)
@as_struct
class CronTrigger:
    """Slots from a cron expression in a time zone.

    If `dst_gap` or `dst_overlap` is None, a default applies that depends on the expression. For fixed times of day, the
    defaults are dst_gap = run_after and dst_overlap = first. If the minute or hour field begins with `*`, they are
    dst_gap = skip and dst_overlap = both, so that the slots follow the real elapsed time.
    """

    expression: str
    timezone: str = "UTC"
    dst_gap: DstGap | None = None
    dst_overlap: DstOverlap | None = None
    #: Further expressions. An instant that several expressions match is one slot.
    more: tuple[str, ...] = since(4, default=())
    #: The first and the last instant that can be a slot. 0: no limit.
    not_before_ms: int = since(4, default=0)
    not_after_ms: int = since(4, default=0)

    @property
    def expressions(self) -> tuple[str, ...]:
        return (self.expression, *self.more)


@tagged("every", since=1)
@as_struct
class EveryTrigger:
    """Slots at anchor_ms + k * every_ms, for every integer k."""

    every_ms: int
    anchor_ms: int = 0
    #: The first and the last instant that can be a slot. 0: no limit.
    not_before_ms: int = since(4, default=0)
    not_after_ms: int = since(4, default=0)
    #: The zone of the job's days and local times. The instants do not depend on it.
    timezone: str = since(5, default="UTC")


@tagged("at", since=1)
@as_struct
class AtTrigger:
    """A single slot."""

    at_ms: int
    #: As in `EveryTrigger`.
    timezone: str = since(5, default="UTC")


@tagged("manual", since=1)
@as_struct
class ManualTrigger:
    """A trigger that creates no slots.

    The job runs on request, after the jobs in its `after` setting, or for the items of the queue in its `queue`
    setting.
    """


@tagged("when", since=2)
@as_struct
class ConditionTrigger:
    """A slot whenever the condition on the shared state becomes true; see `expressions.state_conditions`."""

    condition: str


@tagged("webhook", since=2)
@as_struct
class HookTrigger:
    """A slot for each POST /v1/hooks/{job}."""

    #: Where the nodes find the secret with which the sender must sign the request. None: no signature is needed.
    secret: EnvEntry | None = None


@tagged("on_event", since=2)
@as_struct
class EventTrigger:
    """A slot for each event of this name."""

    namespace: str
    name: str


@tagged("on_queue", since=2)
@as_struct
class QueueTrigger:
    """A slot whenever an item is put into this queue."""

    namespace: str
    name: str


@tagged("on_probe", since=2)
@as_struct
class ProbeTrigger:
    """Creates a slot whenever a probe begins to pass, or begins to fail. The field `well` says which.

    The probe runs on all nodes that may run the job. For a file probe, each node has its own result, and a change on
    one node is enough to create a slot. For all other probes, the majority of these nodes decides whether the probe
    passes.
    """

    check: Check
    #: True: a slot when the probe begins to pass. False: a slot when the probe begins to fail.
    well: bool = True


Trigger = (
    CronTrigger
    | EveryTrigger
    | AtTrigger
    | ManualTrigger
    | ConditionTrigger
    | HookTrigger
    | EventTrigger
    | QueueTrigger
    | ProbeTrigger
)
#: Triggers whose slots follow the clock. The others wait for an event or a request.
TIMED = (CronTrigger, EveryTrigger, AtTrigger)
#: Triggers whose slots repeat. They can have a first and a last date.
REPEATING = (CronTrigger, EveryTrigger)


def timezone_of(trigger: Trigger) -> str:
    """Return the name of the job's time zone. A job without a schedule has UTC."""
    return trigger.timezone if isinstance(trigger, TIMED) else "UTC"


def dates_of(trigger: Trigger) -> tuple[int, int]:
    """Return the first and the last instant that can be a slot. 0: no limit."""
    return (trigger.not_before_ms, trigger.not_after_ms) if isinstance(trigger, REPEATING) else (0, 0)
