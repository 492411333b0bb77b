"""Members of the cluster: their seats in the Raft configuration, and their sessions."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.limits import NODE_RUNS_MAX
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass


class Role(StrEnum):
    VOTER = "voter"  # Votes and runs jobs.
    WITNESS = "witness"  # Votes, but runs no jobs.
    LEARNER = "learner"  # Receives the log, but does not vote. `Seat.becomes` is the role it will be promoted to.


#: Roles that count for a majority.
VOTING = frozenset({Role.VOTER, Role.WITNESS})


@as_struct
class Seat:
    """A member in the Raft configuration. Its `address` ("host:port") can change, its `id` never does."""

    #: The id is permanently tied to one data directory. The id of a founding member is its first address. Other members
    #: have random ids.
    id: str
    #: No other member of the cluster has this name.
    name: str
    address: str
    role: Role = Role.VOTER
    #: The role that a learner gets when it has received the whole log. If this is LEARNER, the member is never
    #: promoted: it runs jobs, but does not vote.
    becomes: Role = Role.VOTER

    @property
    def runs_jobs(self) -> bool:
        return self.role is Role.VOTER or self.role is self.becomes is Role.LEARNER


@as_struct
class Invitation:
    """Allows the node at `address` to join with this `role`. If `name` is empty, the node may have any name."""

    address: str
    role: Role
    name: str
    invited_ms: int


@as_struct
class Recovery:
    """Where a forced recovery has left the old cluster: its log may differ from `first_index` and `from_ms` on.

    All indexes after `last_index` are those of the new cluster.
    """

    first_index: int
    last_index: int
    from_ms: int


@as_struct
class Configuration:
    """All members of the cluster, as one log entry lists them.

    A configuration takes effect when its log entry is appended, before the entry is committed (Raft dissertation,
    chapter 4).
    """

    seats: tuple[Seat, ...] = ()
    #: How many times the cluster was recovered after the loss of its majority.
    recoveries: int = 0
    #: When the members were changed. 0: unknown, so the events of the change get the time of the last command.
    at_ms: int = since(6, default=0)
    #: For a forced recovery: `ClusterState.index` and `now_ms` after an entry that was certainly committed before. The
    #: old cluster may have replaced later ones. None: the last entry counts as committed.
    committed: tuple[int, int] | None = since(6, default=None)

    def seat(self, id: str) -> Seat | None:  # noqa: A002 - named like the field of `Seat`
        return next((seat for seat in self.seats if seat.id == id), None)

    @property
    def voters(self) -> tuple[str, ...]:
        """Return the ids of all members that count for a majority, including witnesses."""
        return tuple(seat.id for seat in self.seats if seat.role in VOTING)

    @property
    def learners(self) -> tuple[str, ...]:
        return tuple(seat.id for seat in self.seats if seat.role is Role.LEARNER)


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """The data that a node reports about itself when it opens a session."""

    #: The same id as in the member's `Seat`.
    id: str
    #: Unique among the members.
    name: str
    address: str
    http: str
    dc: str = ""
    tags: tuple[tuple[str, str], ...] = ()
    role: Role = Role.VOTER
    version: str = ""
    #: The highest feature level that the node's release supports; see `feature_level`.
    level: int = 1
    #: Id of the data directory. Empty: unknown. If a known member reports another id, its data directory was replaced,
    #: and the votes stored there are lost.
    incarnation: str = ""
    #: Maximum number of attempts that the cluster lets the node run at the same time.
    runs_max: int = since(3, default=NODE_RUNS_MAX)
    #: Names the data directory in this boot of the host. A reboot and a copy change it. Empty: unknown.
    place: str = since(4, default="")
    #: Names the data directory on this hardware. A copy changes it, a reboot does not. Empty: unknown.
    machine: str = since(4, default="")
    #: The node's `--lost-after-max`. None: unknown, so its attempts get a `lost_after` only when the node asks for one.
    lost_after_max_ms: int | None = since(6, default=None)
    #: The lease of a member, if it has grown beyond that of the profile; see `membership.lease_length`. 0: it has not.
    lease_ms: int = since(6, default=0)
    #: Grows with each change of `lease_ms` within a session.
    lease_revision: int = since(6, default=0)
    #: The user id of a worker's process, "@", and a digest that names its host. Empty: unknown, or a member.
    account: str = since(6, default="")


@dataclass(frozen=True, slots=True)
class Member:
    """A member and its last session. Its lock waiters end with the session, and its attempts without `lost_after`."""

    info: MemberInfo
    #: Number of the session. Each new session of the member has a larger number.
    session: int
    #: False: the session has ended.
    open: bool
    opened_ms: int
    expired_ms: int | None = None
    #: True: the session is open, but its node is about to stop or to restart.
    stopping: bool = since(4, default=False)
    #: True: the session is open, but the leader has lost its connection to the node, or gets no answers from it.
    suspect: bool = since(4, default=False)
    #: On the node of an application: how many of its processes are attached. Any other node counts as one.
    processes: int = since(4, default=1)
