"""Unrepaired flows: flows that did not reach their end. They are kept apart, so that no success pushes them out."""

from __future__ import annotations

from peercron.core.model.params import Params
from peercron.core.struct_rows import as_struct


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
