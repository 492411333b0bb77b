"""The states that flows and their steps are shown in. They follow from the runs, and are not stored."""

from enum import StrEnum


class FlowState(StrEnum):
    """The state of a flow. In any state but queued and running, the flow has ended, and only a retry can resume it."""

    QUEUED = "queued"  # the first run of the flow has not started yet
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"  # nothing failed, but a step did not run, for example because its job was paused


class StepState(StrEnum):
    """The state of a step: waiting, not needed, or the state of its run."""

    QUEUED = "queued"
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    TIMED_OUT = "timed_out"
    CANCELLED = "cancelled"
    LOST = "lost"
    SKIPPED = "skipped"
    MISSED = "missed"
    WAITING = "waiting"  # the step waits for earlier steps
    #: The step did not run, either because it handles failures and no earlier step failed, or because all steps that it
    #: waits for are NOT_NEEDED too.
    NOT_NEEDED = "not_needed"
