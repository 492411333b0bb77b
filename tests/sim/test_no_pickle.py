"""A simulated cluster never uses pickle for messages, the journal or snapshots."""

from __future__ import annotations

import itertools
import pickle  # noqa: TID251 - the tests replace its functions
from collections.abc import Callable
from typing import Any, NoReturn

import pytest

from peercron.consensus.replica import Replica
from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.members import MemberInfo
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Credentials, secret_key
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.node.replication.state_machine import StateMachine
from tests.formats.wire.random_rows import COMMANDS
from tests.sim.consensus_cluster import Member, World

KEY = secret_key(b"s")


def trap(*_: Any, **__: Any) -> NoReturn:
    raise BaseException("pickle was called")  # noqa: TRY002 - no handler may catch it


@pytest.fixture
def trapped(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in (
        "loads",
        "load",
        "dumps",
        "dump",
        "Unpickler",
        "Pickler",
        "_Unpickler",
        "_Pickler",
        "_loads",
        "_dumps",
    ):
        monkeypatch.setattr(pickle, name, trap)


class RealStateMachine(StateMachine):
    """The real state machine in the simulator."""

    def __init__(self, member: Member) -> None:
        super().__init__(member.name)
        self.member = member

    @property
    def values(self) -> list[int]:
        return [self.state.index] * self.state.index


class RealMember(Member):
    """A member with the real state machine."""

    def make_machine(self) -> Any:
        return RealStateMachine(self)

    def _snapshot(self, replica: Replica) -> None:
        writer = replica.begin_snapshot()
        for block in self.machine.snapshot_blocks():
            writer.write(block)
        writer.seal()
        writer.sync()
        replica.storage.snapshot_published(writer.publish().index)


class FramedWorld(World):
    """A simulated cluster whose messages travel as authenticated frames."""

    frames = 0

    def packer(self, a: str, b: str, number: int) -> tuple[Callable[[Any], bytes], Callable[[bytes], Any]]:
        ends = self.__dict__.setdefault("ends", {})
        if (a, b, number) not in ends:
            nonces = (bytes([number % 256]) * NONCE_BYTES, bytes(NONCE_BYTES))
            dialer = Channel(Credentials(a, "c", KEY), nonces[0], dialer=True, expect=b)
            listener = Channel(Credentials(b, "c", KEY), nonces[1], dialer=False)
            listener.receive(dialer.greeting())
            dialer.receive(listener.greeting() + listener.take())
            listener.receive(dialer.take())
            ends[a, b, number] = (dialer, listener)
        dialer, listener = ends[a, b, number]
        return lambda message: dialer.seal(pack(message)), lambda raw: self._open(listener, raw)

    def _open(self, listener: Channel, raw: bytes) -> Any:
        self.frames += 1
        (payload,) = listener.receive(raw)
        return unpack(payload)


@pytest.mark.usefixtures("trapped")
def test_no_path_from_frames_to_snapshots_uses_pickle() -> None:
    world = FramedWorld(5, 3, member_type=RealMember, compact_every=20)
    assert world.run_until(lambda: world.leader() is not None, 20)
    seqs = itertools.count(1)

    def propose_all() -> None:
        me = OpenSession(MemberInfo("a", "a", "a", "http://x"), 1)
        for command in (me, *COMMANDS, *(PutKey("n", f"k{i}", b"v") for i in range(15)), RunJob("ops/nightly")):
            member = next(m for m in world.members.values() if m.up)
            payload = pack_proposal(Proposal("a", 1, next(seqs), 1, command))
            member.guarded(lambda replica, payload=payload: replica.propose([(1, payload)]))  # type: ignore[misc]
            member.turn_soon()
            world.run(0.05)

    propose_all()
    victim = next(m for m in world.members.values() if not m.leads)
    victim.kill()
    propose_all()
    propose_all()
    victim.start()
    assert world.run_until(lambda: world.converged() and victim.machine.state.index > 60, 20)
    assert world.violations == []
    assert victim.replica is not None
    assert victim.replica.storage.snapshot_index > 1
    states: list[ClusterState] = [m.machine.state for m in world.members.values()]
    assert states[0] == states[1] == states[2]
    assert any(m.machine.generation for m in world.members.values())  # a member was restored from a snapshot
    assert world.frames > 500


def test_the_pickle_trap_works(trapped: None) -> None:
    with pytest.raises(BaseException, match="pickle was called"):
        pickle.loads(b"")
