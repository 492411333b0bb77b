"""Test harness for one replica. The test delivers messages of peers, and reads the messages of the replica."""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from peercron.consensus.configurations import founding
from peercron.consensus.journal import Journal
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.messages import Message
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.consensus.step_output import Output
from peercron.core.model.members import Configuration, Seat
from peercron.formats.wire.untyped_msgpack import pack
from tests.sim.consensus_cluster import CollectedRestoration
from tests.sim.simulated_disk import SimDisk


@dataclass(frozen=True)
class Timing:
    heartbeat_ms: int = 50
    election_min_ms: int = 300
    election_max_ms: int = 600


@dataclass
class Values:
    """A state machine that records the payloads of the applied entries."""

    values: list[bytes] = field(default_factory=list)
    configuration: Configuration = field(default_factory=Configuration)

    def apply(self, index: int, now_ms: int, payloads: tuple[bytes, ...]) -> None:
        self.values.extend(payloads)

    def configured(self, configuration: Configuration) -> None:
        self.configuration = configuration

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.values = b"".join(chunks).split()

    def restoration(self) -> CollectedRestoration:
        return CollectedRestoration(self)


def command(*payloads: bytes) -> bytes:
    """Return the command of a log entry with these payloads."""
    return b"\x00" + pack((1, 0, payloads))


def new_disk() -> SimDisk:
    return SimDisk(random.Random(1))


def voters(*names: str) -> Configuration:
    return Configuration(tuple(Seat(name, name, f"{name}:1") for name in names))


def caught_up_disk(*names: str) -> SimDisk:
    """Return a disk whose journal is marked as complete, as if a leader had brought it up to date."""
    disk = new_disk()
    journal = Journal(disk, founding(voters(*names)))
    journal.mark_complete()
    journal.flush()
    return disk


class ReplicaHarness:
    """Member "a" of a cluster. `peers` are the other voters.

    `kinds` may hold other classes for `machine`, `journal` and `replica`, and another first log entry as `birth`.
    """

    def __init__(self, *peers: str, disk: SimDisk | None = None, **kinds: Any) -> None:
        self.disk = disk or caught_up_disk("a", *peers)
        self.now_s = 1_000.0
        #: A fixed wall clock in ms; None: the wall clock follows `now_s`.
        self.wall_ms: int | None = None
        self.kinds = kinds
        self.peers = peers
        self.boot()

    def boot(self) -> None:
        self.machine = self.kinds.get("machine", Values)()
        birth = self.kinds.get("birth", founding(voters("a", *self.peers)))
        journal = self.kinds.get("journal", Journal)(self.disk, birth)
        self.replica: Replica = self.kinds.get("replica", Replica)(
            "a", LogStorage(journal, SnapshotStore(self.disk)), self.machine, Timing(), random.Random(2), self.now_s
        )
        for peer in self.peers:
            self.replica.connected(peer, self.now_s)
        self.last = self.turn()

    def lose_power(self) -> None:
        self.disk.lose_power()
        self.boot()

    def turn(self, seconds: float = 0.0) -> Output:
        """Let time pass, run one step, and flush the journal."""
        self.now_s += seconds
        out = self.replica.step(self.now_s, int(self.now_s * 1000) if self.wall_ms is None else self.wall_ms)
        self.replica.journal.flush()
        self.last = out
        return out

    def receive(self, peer: str, kind: str, _t: int | None = None, **fields: Any) -> Output:
        """Deliver a message of a peer, and run one step."""
        self.deliver(peer, kind, _t, **fields)
        return self.turn()

    def deliver(self, peer: str, kind: str, _t: int | None = None, **fields: Any) -> None:
        term = fields.get("term", self.replica.kernel.term) if _t is None else _t
        self.replica.receive(peer, {"type": kind, "_t": term, "_w": 0, **fields}, self.now_s)

    def append(
        self, peer: str, term: int, previous: tuple[int, int] | None, *entries: tuple[bytes, int, int], commit: int = 1
    ) -> Output:
        index, previous_term = previous or (None, None)
        return self.receive(
            peer,
            "append_entries",
            term=term,
            commit_index=commit,
            prevLogIdx=index,
            prevLogTerm=previous_term,
            entries=entries,
            quiet=False,
            step=1,
        )

    def acknowledge(self, peer: str, index: int, _t: int | None = None, step: int = 0) -> Output:
        return self.receive(peer, "next_node_idx", _t, next_node_idx=index + 1, reset=False, success=True, step=step)

    def sent(self, kind: str, to: str | None = None) -> list[Message]:
        messages = [*self.last.early, *self.last.late]
        return [m for peer, m in messages if m["type"] == kind and to in (None, peer)]

    def request(self, peer: str, term: int, position: tuple[int, int] = (9, 9), *, transfer: bool = False) -> bool:
        """Deliver a request for a vote. Returns whether the replica gave its vote."""
        self.receive(
            peer, "request_vote", term=term, last_log_term=position[0], last_log_index=position[1], transfer=transfer
        )
        return bool(self.sent("response_vote", peer))

    def campaign(self) -> int:
        """Let the replica campaign: no leader is heard, and all peers grant a pre-vote. Returns the election's term."""
        self.turn(1.0)
        rounds = self.sent("prevote")
        for peer in self.peers:
            if rounds:
                self.deliver(peer, "prevote_ok", round=rounds[0]["round"])
        self.turn()
        return int(self.replica.kernel.term)

    def lead(self) -> int:
        """Make the replica the leader. Returns its term."""
        term = self.campaign()
        for peer in self.peers:
            self.deliver(peer, "response_vote", term=term)
        self.turn()
        assert self.replica.kernel.is_leader
        return term
