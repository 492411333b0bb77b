"""The timeouts for heartbeats, elections and session leases, one set for each kind of network."""

from __future__ import annotations

from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class Timers:
    """The timeouts of one profile, in milliseconds.

    A leader counts as lost after a silence of `election_min_ms` to `election_max_ms`. Within this range, the timeout
    rises when the leader's messages arrive late; see `peercron/consensus/election_rules.py`.

    A node renews its session every `renew_ms`. The leader expires the session `lease_ms` after the last renewal. By
    then the node's attempts must be dead. So its guardian process sends them SIGTERM after `stop_ms` and SIGKILL after
    `kill_ms`, both counted from the last confirmed renewal.
    """

    heartbeat_ms: int
    election_min_ms: int
    election_max_ms: int
    lease_ms: int
    renew_ms: int
    stop_ms: int
    kill_ms: int
    #: The lease of a worker's session. All other times of a worker are fractions of it.
    worker_lease_ms: int = 15_000
    #: A member that is silent for this long is suspect. None: the time between its answers plus `election_min_ms`.
    suspect_ms: int | None = None

    def __post_init__(self) -> None:
        assert self.heartbeat_ms * 3 <= self.election_min_ms < self.election_max_ms
        assert self.renew_ms * 2 <= self.stop_ms < self.kill_ms
        # The clocks of two machines may run at rates that differ by 2 %.
        assert self.kill_ms * 1.02 < self.lease_ms

    @property
    def longest_lease_ms(self) -> int:
        """The length to which the lease of a member can grow. `stop_ms` and `kill_ms` grow in proportion."""
        return max(self.lease_ms, self.worker_lease_ms)


PROFILES = {
    "lan": Timers(62, 250, 600, 1_500, 300, 900, 1_300, suspect_ms=450),
    "wan": Timers(250, 1_500, 3_000, 6_000, 1_200, 3_600, 5_200, worker_lease_ms=30_000),
    "demo": Timers(50, 200, 400, 1_000, 200, 600, 850, worker_lease_ms=5_000),
}
WORKER_LEASE_MS_LONGEST = max(timers.worker_lease_ms for timers in PROFILES.values())
