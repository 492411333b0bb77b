"""The counters and gauges of a node, which `GET /metrics` and `peercron doctor` read."""

from __future__ import annotations

from collections import Counter
from dataclasses import field
from typing import Final

from peercron.core.histogram import Histogram
from peercron.first_use import dataclass

FLUSH_S: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0)
PROPOSAL_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
LAG_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0)
REQUEST_S: Final = (0.001, 0.005, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0)
#: The status of a request whose client disconnected before the response.
DISCONNECTED: Final = "gone"
SNAPSHOT_S: Final = (0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0)


@dataclass(slots=True)
class Counters:
    """Events and durations since the start of the process."""

    #: How long each write to the log took, including the sync to disk. Each turn of the consensus loop writes at most
    #: once.
    flush_s: Histogram = field(default_factory=lambda: Histogram(FLUSH_S))
    #: Event loop lag: how late the timer of the consensus loop fired.
    lag_s: Histogram = field(default_factory=lambda: Histogram(LAG_S))
    #: Proposals of this node by outcome, and the time from a proposal to its outcome.
    proposals: Counter[str] = field(default_factory=Counter)
    proposal_s: Histogram = field(default_factory=lambda: Histogram(PROPOSAL_S))
    #: How many snapshots this node wrote or failed to write, how long writing took, and the size of the newest one.
    snapshots: Counter[str] = field(default_factory=Counter)
    snapshot_s: Histogram = field(default_factory=lambda: Histogram(SNAPSHOT_S))
    snapshot_bytes: int = 0
    #: When this node saved its newest backup. None: it has none, or has not looked yet.
    backup_ms: int | None = None
    #: Why its last try to save one failed. Empty: it did not.
    backup_problem: str = ""
    #: Why its last import has left out Python jobs. Empty: it has not.
    import_problem: str = ""
    #: The comparisons of states that this node has led, by outcome.
    comparisons: Counter[str] = field(default_factory=Counter)
    #: The requests over HTTP and over the host's socket, by method, route and class of status; and their durations.
    requests: Counter[tuple[str, ...]] = field(default_factory=Counter)
    request_s: dict[tuple[str, ...], Histogram] = field(default_factory=dict)

    def count_request(self, method: str, route: str, status: int | None, seconds: float) -> None:
        """Count a request. Without a status, its client has disconnected."""
        self.requests[method, route, DISCONNECTED if status is None else f"{status // 100}xx"] += 1
        if (method, route) not in self.request_s:
            self.request_s[method, route] = Histogram(REQUEST_S)
        self.request_s[method, route].observe(seconds)


@dataclass(frozen=True, slots=True)
class LogRoom:
    """The room of the log while the disk has none for a snapshot."""

    reserve_bytes: int = 0
    is_over_quota: bool = False
    #: How much the log may grow without a snapshot.
    growth_bytes_max: int = 0
    #: How fast it has grown lately.
    bytes_per_s: float = 0.0

    def left_s(self, free_bytes: int) -> float:
        """Return for how long the log can go on growing so. Infinite if it does not grow."""
        room = min(self.reserve_bytes + free_bytes, self.growth_bytes_max)
        return room / self.bytes_per_s if self.bytes_per_s else float("inf")


@dataclass(frozen=True, slots=True)
class Gauges:
    """The state of a node's consensus at one moment."""

    leads: bool = False
    #: Indexes in the log: of the last committed entry, of the last applied entry, and of the last entry.
    commit: int = 0
    applied: int = 0
    last: int = 0
    journal_bytes: int = 0
    #: How often this node was a candidate, and how often the leader changed, since the process started.
    campaigns: int = 0
    leader_changes: int = 0
    #: Proposals of this node whose outcome is not known yet.
    pending: int = 0
    #: Peer -> its clock minus the clock of this node, in ms.
    offsets_ms: dict[str, float] = field(default_factory=dict)
    #: The clock of this node minus the median of all clocks, in ms. It is 0 if fewer than three clocks are known.
    deviation_ms: int = 0
    #: When the next planned command is due, in UTC milliseconds. None: no command is planned, or this node does not
    #: lead.
    due_ms: int | None = None
    log_room: LogRoom = LogRoom()


@dataclass(slots=True)
class LogDrops:
    """Counts the lines that this process has dropped because its log was read too slowly (--log-job-output)."""

    job_lines: int = 0
    job_bytes: int = 0
    own_lines: int = 0


LOG_DROPS: Final = LogDrops()
