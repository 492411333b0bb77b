"""Commands that restore a snapshot into the cluster, and that tell it what the restore has lost."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command
from peercron.core.model.repairs import Success
from peercron.core.stored_format import since


@command("begin_restore", since=1)
class BeginRestore(Command):
    """Begin to restore a snapshot, or continue the restore that has the same id, parts and size.

    If a different restore is under way, that restore is abandoned.
    """

    restore_id: str
    #: Number of parts of the snapshot.
    parts: int
    #: Size of the snapshot, in bytes.
    size: int
    #: True: the snapshot may replace existing data. False: refuse the command (conflict) if the cluster has data.
    force: bool = False
    #: The feature level that the snapshot is written in.
    level: int = 1


@command("stage", since=1)
class StageSnapshot(Command):
    """Upload one part of the snapshot. The parts may come in any order, and more than once."""

    restore_id: str
    #: Number of the part, from 0.
    part: int
    data: bytes


@command("end_runs", since=1)
class EndRuns(Command):
    """Cancel all runs before a forced restore. No run starts until the restore is over."""

    restore_id: str
    #: Stop at the first job after this many runs were cancelled, so that the command is short. 0: cancel all runs.
    most: int = since(4, default=0)


@command("stage_successes", since=7)
class StageSuccesses(Command):
    """Upload successes that the snapshot lacks, so that the restore does not repeat them. It may be repeated."""

    restore_id: str
    #: Rows for `ClusterState.lost_successes`, at most OLD_SUCCESSES_MAX.
    successes: tuple[tuple[str, str], ...]


@command("adopt", since=1)
class AdoptSnapshot(Command):
    """Replace the cluster's data with the uploaded snapshot. Refused while a part is missing or an attempt is live."""

    restore_id: str
    parts: int
    #: BLAKE2b hash (32 bytes) of all parts in order.
    digest: bytes
    force: bool = False
    #: True: all schedules are paused afterwards, without an end.
    paused: bool = since(7, default=False)


@command("stop_awaiting_workers", since=5)
class StopAwaitingWorkers(Command):
    """Let the jobs of workers start again. After a recovery or a restore, the workers have had their time to return."""

    #: `ClusterState.generation` of the wait that the leader has counted.
    generation: int


@command("abandon", since=1)
class AbandonRestore(Command):
    """Abandon a restore. The cluster keeps its data, but runs that were cancelled for the restore stay cancelled."""

    restore_id: str
    #: Refuse (stale_plan) if the restore has made progress after this instant. None: do not check.
    if_touched_ms: int | None = None


# Commands that tell the state what a history knows of another cluster, or of the time that a restore has lost.


@command("raise_generation", since=6)
class RaiseGeneration(Command):
    """Go on in a generation after that of a cluster from which a member has returned."""

    above: int


@command("record_successes", since=6)
class RecordSuccesses(Command):
    """Remember successes that the ledger lacks, so that no repair repeats them."""

    successes: tuple[Success, ...]
