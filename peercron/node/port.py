"""The node as the layers above it see it: the HTTP server, the background tasks and the doctor."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from peercron.core.cluster_state import ClusterState, Resource
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.model.idempotency import Once
from peercron.core.model.tokens import KnownTokens
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.formats.wire.worker_messages import OutputPiece
from peercron.node.history.audit_table import AuditGap
from peercron.node.history.damage import Loss
from peercron.node.history.history_file import Answer, Gap, HistoryFile, Question
from peercron.node.python_jobs.jobs_from_modules import ModuleResult
from peercron.node.workers.connections import Origin, WorkerConnection
from peercron.node.workers.outputs import OutputKeeper
from peercron.system.config.settings import Settings
from peercron.system.telemetry.counters import Counters, Gauges
from peercron.views.problems.problem import PlanningStop

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.slice_mode import Slices


class HistoryPort(Protocol):
    """The history of the node; see `peercron.node.history`."""

    #: Why the history cannot be written at the moment. Empty: there is no problem.
    problem: str
    #: Why gaps cannot be filled from other members, and what to do. Empty: no known reason. The copier sets it.
    copy_problem: str
    #: The periods whose runs may be missing in the file.
    gaps: Sequence[Gap]
    audit_gaps: Sequence[AuditGap]

    @property
    def loss(self) -> Loss | None:
        """When and why the history file was last lost. None: it never was."""
        ...

    @property
    def is_behind(self) -> bool:
        """Whether some ended runs are still waiting to be written to the history file."""
        ...

    def file_marks(self) -> object:
        """Return a value that differs after each change of the history file."""
        ...

    async def flush(self) -> bool:
        """Wait a moment until the file has the rows of all applied commands. Returns whether it has."""
        ...

    async def fill(self, change: Callable[[HistoryFile], None]) -> None:
        """Call a function that adds rows from another node to the history file.

        Raises sqlite3.Error or OSError if the file cannot be written.
        """
        ...

    async def ask(self, question: Question[Answer]) -> Answer:
        """Call `question` with a connection to the history file, and return its result.

        Raises:
            Refused: this node keeps no history, the file cannot be read, or `question` takes too long.
        """
        ...


class NodePort(Protocol):
    """The node as higher layers see it. `NodeApi` implements this; tests use a fake with a real `ClusterState`."""

    @property
    def settings(self) -> Settings: ...

    @property
    def name(self) -> str:
        """Name of this node in the cluster."""
        ...

    @property
    def state(self) -> ClusterState:
        """The replicated state as this node has applied it. It can change at every `await`."""
        ...

    @property
    def term(self) -> int: ...

    @property
    def history(self) -> HistoryPort: ...

    @property
    def credential_key(self) -> bytes:
        """The key that signs root credentials and the credentials of runs.

        It is the cluster's secret. A node without a cluster secret uses a secret of its own.
        """
        ...

    def access(self) -> KnownTokens:
        """Return the access tokens.

        They can be newer than those in `state`: after a restart, the node accepts the tokens in its log even before it
        has applied the log.
        """
        ...

    def planning_stop(self) -> PlanningStop | None:
        """Return why the leader plans no slots. None: it plans them, or this node knows no leader."""
        ...

    def leader(self) -> str | None:
        """Return the name of the leader, or None if this node knows of none."""
        ...

    async def propose(self, command: Command, timeout_s: float, once: Once | None = None, by: str = "") -> Done:
        """Propose a command through the leader and return its result.

        With `once`, a command that was applied before is not applied again; its first result is returned.
        `by` says who asked for the command, for the audit log.

        Raises:
            Refused, NoLeader, Busy, OutcomeUnknown.
        """
        ...

    async def read_barrier(self, timeout_s: float) -> None:
        """Wait until `state` contains every write that was acknowledged before this call.

        Raises NoLeader if no leader answers in time.
        """
        ...

    async def wait_changed(self, index: int, timeout_s: float) -> None:
        """Wait until `state.index` is greater than `index`, or until the timeout."""
        ...

    async def outlast_member_leases(self) -> None:
        """Wait until each lease that a member has now, in any cluster with this node's timeouts, has run out."""
        ...

    async def wait_for(self, resource: Resource, timeout_s: float) -> bool:
        """Wait for a change of the resource (kind, namespace, name) and return True; return False at the timeout.

        An empty name matches every name of that kind and namespace. To miss no change, read `state` and call this
        method without an `await` in between.
        """
        ...

    async def renew(self, lease: int, timeout_s: float) -> int:
        """Renew a lease and return its new lifetime in ms, counted from this call.

        Raises:
            Refused: the lease has ended (stale_token).
            NoLeader, OutcomeUnknown: no leader answered; the lease may have been renewed.
        """
        ...

    def status(self) -> Status:
        """Return the status of the cluster as this node sees it, as JSON. Works without a leader."""
        ...

    @property
    def counters(self) -> Counters:
        """Counters and histograms of this node."""
        ...

    def gauges(self) -> Gauges:
        """Return the current Raft measurements, such as log indexes and clock offsets. Works without a leader."""
        ...

    def slices(self) -> Slices:
        """Return what this node knows about its own slots in mode slice. Works without a leader."""
        ...

    def snapshot_blocks(self) -> Iterator[bytes]:
        """Return the current state as snapshot blocks. Later changes of the state do not affect them."""
        ...

    def run_log_path(self, run_id: str, token: int) -> Path | None:
        """Return the output file of an attempt, or None if the attempt did not run here or the file was deleted."""
        ...

    def live_attempts(self) -> Sequence[tuple[str, int]]:
        """Return run id and token of each attempt that `runs_here`."""
        ...

    def unwritten_outputs(self) -> Mapping[str, bytes]:
        """Return what is left of the last outputs that this node's disk has refused, by the names of their files."""
        ...

    def runs_here(self, run_id: str, token: int) -> bool:
        """Tell whether this attempt is alive on this node, even if the replicated state does not know it."""
        ...

    def started_spec(self, run_id: str, token: int) -> AttemptSpec | None:
        """Return the spec of an attempt that `runs_here`. None: it does not, or this process has only adopted it."""
        ...

    async def serve_worker(self, connection: WorkerConnection, origin: Origin) -> None:
        """Authenticate the worker on a new connection, and serve it until either side closes the connection."""
        ...

    async def read_worker_output(self, worker_id: str, run_id: str, token: int, offset: int) -> OutputPiece | None:
        """Send a `ReadOutput` to a worker. None: this node does not serve it, or got no answer in time."""
        ...

    def keep_worker_outputs(self, keeper: OutputKeeper) -> None:
        """Set the function that stores the outputs which workers upload to this node."""
        ...

    def alive(self) -> bool:
        """Tell whether this node's Raft loop is still running. This does not depend on a quorum."""
        ...

    def ready(self) -> list[tuple[str, bool, str]]:
        """Return the readiness checks: (name, whether it passed, detail)."""
        ...

    async def remove_member(self, member: str, timeout_s: float) -> None:
        """Remove the member with this id, and return when the cluster has committed the change.

        Raises:
            NoLeader, Refused, OutcomeUnknown.
        """
        ...

    async def reload_modules(self) -> Sequence[ModuleResult]:
        """Import the modules of this node again, and apply their jobs. Waits while there is no leader.

        Idle processes for Python jobs are replaced, so that later attempts run the new code.
        """
        ...

    async def transfer_leadership(self, to: str | None) -> None:
        """Transfer leadership to the member named `to`. If `to` is None, pick another voter that has the whole log.

        Raises:
            NoLeader, Refused.
        """
        ...
