"""Triggers: a job is started by a schedule, a condition, an event, a queue, a probe, or a request."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from peercron.core.model.health_checks import Check
from peercron.core.model.task_kinds import EnvEntry


class DstGap(StrEnum):
    """The policy for a slot at a fixed time of day that a clock change skips."""

    RUN_AFTER = "run_after"
    SKIP = "skip"


class DstOverlap(StrEnum):
    """The policy for a slot at a fixed time of day that occurs twice because of a clock change."""

    FIRST = "first"
    SECOND = "second"
    BOTH = "both"


@dataclass(frozen=True, slots=True)
class CronTrigger:
    """Slots from a cron expression in a time zone.

    If `dst_gap` or `dst_overlap` is None, its value depends on the expression. For fixed times of day, the values are
    `run_after` and `first`. If the minute or the hour begins with `*`, they are `skip` and `both`, so the slots follow
    the real elapsed time.
    """

    expression: str
    timezone: str = "UTC"
    dst_gap: DstGap | None = None
    dst_overlap: DstOverlap | None = None


@dataclass(frozen=True, slots=True)
class EveryTrigger:
    """Slots at anchor_ms + k * every_ms, for every integer k."""

    every_ms: int
    anchor_ms: int = 0


@dataclass(frozen=True, slots=True)
class AtTrigger:
    """A single slot."""

    at_ms: int


@dataclass(frozen=True, slots=True)
class ManualTrigger:
    """No slots. The job runs on request, after other jobs (key `after`), or for the items of a queue (key `queue`)."""


@dataclass(frozen=True, slots=True)
class ConditionTrigger:
    """A slot whenever the condition on the shared state becomes true; see `expressions.state_conditions`."""

    condition: str


@dataclass(frozen=True, slots=True)
class HookTrigger:
    """A slot for each POST /v1/hooks/{job}."""

    #: Where the nodes find the secret with which the sender must sign the request. None: no signature is needed.
    secret: EnvEntry | None = None


@dataclass(frozen=True, slots=True)
class EventTrigger:
    """A slot for each event of this name."""

    namespace: str
    name: str


@dataclass(frozen=True, slots=True)
class QueueTrigger:
    """A slot whenever an item is put into this queue."""

    namespace: str
    name: str


@dataclass(frozen=True, slots=True)
class ProbeTrigger:
    """A slot whenever a probe begins to pass, or whenever it begins to fail: see `well`.

    All nodes that may run the job run the probe. If the probe looks for a file, each node has a result of its own, and
    a change on one node is enough for a slot. Any other probe has one result: that of the majority of these nodes.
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
