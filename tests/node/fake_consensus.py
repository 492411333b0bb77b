"""A fake consensus for tests of node parts: a driver and a replica that record what is requested of them."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

from peercron.consensus.clock_offsets import MovedClock
from peercron.core.model.members import Configuration, Role, Seat


@dataclass
class Kernel:
    leader: str | None = "a"
    noop_applied: bool = True
    is_leader: bool = True
    followers: tuple[str, ...] = ()
    term: int = 1
    commit: int = 9
    #: Ids of the followers that have not answered this node since it became the leader.
    unheard: set[str] = field(default_factory=set)

    def match_index(self, peer: str) -> int:
        return 0 if peer in self.unheard else self.commit - 2


@dataclass
class Journal:
    #: Index and term of the last entry.
    last: tuple[int, int] = (1, 0)
    incomplete: bool = False


@dataclass
class ClockOffsets:
    suspect: bool = False
    two: MovedClock | None = None

    def moved(self) -> MovedClock | None:
        return self.two

    def apart_ms(self) -> int:
        return 7_000

    def time_ahead_ms(self, now_s: float) -> int:
        return 0

    def deviation_ms(self) -> int:
        return 7_000


@dataclass
class Replica:
    """A fake replica that records changes of the members. `commits`: whether changes are committed at once. `holds`:
    the reason with which changes are refused, or None.
    """

    me: str = "a"
    configuration: Configuration = field(default_factory=Configuration)
    kernel: Kernel = field(default_factory=Kernel)
    commits: bool = True
    holds: str | None = None
    removed: bool = False
    journal: Journal = field(default_factory=Journal)
    clocks: ClockOffsets = field(default_factory=ClockOffsets)
    changes: list[tuple[Seat, ...]] = field(default_factory=list)
    mails: list[tuple[str, str, Any]] = field(default_factory=list)
    #: (id of the next leader, deadline) of each attempt to hand leadership over. An id of None: any suitable member.
    transfers: list[tuple[str | None, float]] = field(default_factory=list)
    committed_configuration: Configuration = field(init=False)

    def __post_init__(self) -> None:
        self.committed_configuration = self.configuration

    @property
    def configuration_settled(self) -> bool:
        return self.committed_configuration == self.configuration

    def change(self, seats: tuple[Seat, ...]) -> str | None:
        if self.holds is not None:
            return self.holds
        self.changes.append(seats)
        self.configuration = replace(self.configuration, seats=seats)
        if self.commits:
            self.committed_configuration = self.configuration
        return None

    def mail(self, peer: str, kind: str, body: Any) -> None:
        self.mails.append((peer, kind, body))

    def transfer_leadership(self, to: str | None, until_s: float) -> None:
        self.transfers.append((to, until_s))


@dataclass
class Driver:
    replica: Replica = field(default_factory=Replica)
    connected: set[str] = field(default_factory=set)
    halt_reason: str | None = None
    kicks: int = 0

    def schedule_turn(self) -> None:
        self.kicks += 1

    def change_members(self, seats: tuple[Seat, ...]) -> str | None:
        self.schedule_turn()
        return self.replica.change(seats)


def driver(*names: str, there: str | None = None, **roles: Role) -> Driver:
    """Return the driver of leader `a`.

    Args:
        names: the voters.
        there: the connected members, one letter for each. Default: all.
        roles: further members, each with its role.
    """
    members = [Seat(name, name, f"{name}:7400", roles.get(name, Role.VOTER)) for name in (*names, *roles)]
    ids = [seat.id for seat in members]
    present = set(ids if there is None else there) - {"a"}
    kernel = Kernel(followers=tuple(id_ for id_ in ids if id_ != "a"))
    return Driver(Replica(configuration=Configuration(tuple(members)), kernel=kernel), present)
