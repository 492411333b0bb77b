"""Mode slice: time is cut into equal parts (slices), which the nodes of a job own in turn."""

from __future__ import annotations

from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode, OnAbsent
from peercron.core.model.runs import RunState
from peercron.core.struct_rows import as_struct


@as_struct
class Share:
    """An assignment of slices to nodes."""

    #: The assignment is valid after this instant.
    since_ms: int
    #: Length of a slice. Slice number k begins at k * slice_ms.
    slice_ms: int
    #: Names of the owners: slice number k belongs to nodes[k % len(nodes)]. Empty: the slices have no owner.
    nodes: tuple[str, ...]


@as_struct
class Slices:
    """The assignments of a job's slices to nodes, oldest first. The last assignment can begin in the future."""

    shares: tuple[Share, ...]


@as_struct
class SliceEntry:
    """The result of one slot in mode slice."""

    slot_ms: int
    outcome: RunState
    reason: str = ""
    #: When the attempt started. None: the slot got no run, or it is not known whether an attempt started.
    started_ms: int | None = None
    finished_ms: int | None = None
    exit_code: int | None = None
    output_tail: str = ""


def is_leaderless(definition: Definition) -> bool:
    """Return whether the job's nodes fire its slots by themselves, without a leader."""
    return definition.mode is Mode.SLICE and definition.on_absent is OnAbsent.SKIP
