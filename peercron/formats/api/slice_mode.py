"""Mode slice: the slots that one node runs without the leader."""

from typing import TypedDict

from peercron.core.model.runs import RunState
from peercron.formats.api.field_types import Instant, Key, ValueOf


class SliceSlot(TypedDict):
    """A slot that runs on the answering node now."""

    slot: int
    scheduled_for: Instant


class SliceEntry(TypedDict):
    """An outcome that the answering node has not reported to the cluster yet."""

    slot: int
    scheduled_for: Instant
    outcome: ValueOf[RunState]
    reason: str
    started_at: Instant | None
    finished_at: Instant | None
    exit_code: int | None


class SliceJob(TypedDict):
    """The answering node's own slots of a job.

    nodes: nodes that take turns at running the job, in this order
    next: the next slot of the answering node
    untold: outcomes that the answering node has not reported to the cluster yet
    """

    job: Key
    nodes: list[str]
    next: Instant | None
    running: list[SliceSlot]
    untold: list[SliceEntry]


class Slices(TypedDict):
    """Jobs in mode slice with `on_absent` = skip, as the answering node knows them. They need no quorum.

    doubt: the clock problem that keeps the node from starting slots; null if there is none
    """

    node: str
    doubt: str | None
    jobs: list[SliceJob]
