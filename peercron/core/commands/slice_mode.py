"""Commands for mode slice with on_absent = skip, in which nodes fire slots without the leader."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command
from peercron.core.model.slice_mode import SliceEntry


@command("slices", since=2)
class RecordSlices(Command):
    """Record the outcomes of slots that a node owns. A repeated report changes nothing.

    Each member reports its own slots. The leader reports the slots of nodes that have left the cluster or have not
    joined yet.
    """

    #: Name of the node that owns the slots.
    node: str
    job_uid: str
    #: The outcomes, in ascending order of their slots.
    entries: tuple[SliceEntry, ...]
    #: After this command, the state has the outcomes of all the node's slots up to this instant.
    through_ms: int


@command("arrange", since=2)
class ArrangeSlices(Command):
    """Reassign the slices of jobs to nodes after the cluster's membership has changed."""

    #: The command is refused (stale_plan) if this differs from `ClusterState.roster_revision`.
    roster_revision: int
