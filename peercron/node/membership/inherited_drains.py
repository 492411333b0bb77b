"""Passes the drain of a member on to its successor: the node that replaces it at its address (--rejoin, `successor`).

The cluster forgets a drain when it removes the member. So the successor stores it first, and names it in each request
to join. It is drained before it learns of its admission, and so before it opens a session.

If the cluster has not stored the drain, the successor drains itself as it opens its session.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from peercron.clock import Clock
from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands.members import DrainMember
from peercron.errors import DataDirError, NoLeader, ProposalError
from peercron.node.data_dir.data_dir import DataDir
from peercron.node.membership.successor import read_predecessor
from peercron.node.replication.proposals import Submit
from peercron.node.replication.state_machine import StateMachine

#: Timeout for reading a drain, and for writing one.
DRAIN_S: Final = 5.0
#: Name of the file in the data directory with the `Inheritance`. It exists until the node has opened a session.
INHERITANCE: Final = "inherited-drain.json"


class Inheritance(msgspec.Struct, frozen=True):
    """What a joining node knows of the old member at its address."""

    drained: bool = False
    #: True: the cluster still had the old member when this node asked to join.
    was_member: bool = False


def read_inheritance(data_dir: DataDir) -> Inheritance:
    """Return what the cluster has told this node, or else what the data of the old member have shown."""
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(data_dir.read_note(INHERITANCE) or "", type=Inheritance)
    old = read_predecessor(data_dir)
    return Inheritance(drained=old is not None and old.drained)


def store_inheritance(data_dir: DataDir, inheritance: Inheritance) -> None:
    """Store it durably. Raises DataDirError."""
    data_dir.write_note(INHERITANCE, msgspec.json.encode(inheritance).decode())


class InheritedDrains:
    """Reads and writes drains for the member that answers a successor. All methods raise ProposalError."""

    def __init__(self, driver: Driver, state: Callable[[], ClusterState], submit: Submit, clock: Clock) -> None:
        self._driver, self._state, self._submit, self._clock = driver, state, submit, clock

    async def of_predecessor(self, successor: str, address: str) -> bool | None:
        """Return whether the old member at this address is drained, or None if it is already removed."""
        await self._driver.read_barrier(self._clock.monotonic() + DRAIN_S)
        state = self._state()
        old = (seat for seat in state.seats.values() if seat.address == address and seat.id != successor)
        return next((seat.id in state.drained for seat in old), None)

    async def drain(self, successor: str) -> None:
        if not isinstance(await self._submit(DrainMember(successor), DRAIN_S), Done):
            raise NoLeader("the new member could not be drained yet")


class OwnDrain:
    """Drains this new member if it inherits a drain that the cluster has not stored."""

    def __init__(self, member: str, address: str, data_dir: DataDir, machine: StateMachine, submit: Submit) -> None:
        self._member, self._address = member, address
        self._data_dir, self._machine, self._submit = data_dir, machine, submit
        self._inheritance = read_inheritance(data_dir) if data_dir.read_note(INHERITANCE) is not None else None
        self._is_proposing = False

    def is_due(self) -> bool:
        """Return whether this node counts as drained, although its state does not say so yet."""
        if (old := self._inheritance) is None or self._member in self._machine.state.drained:
            return False
        return self._machine.drained_at_removal.get(self._address, old.drained) if old.was_member else old.drained

    def propose(self) -> None:
        """Propose the drain if it is due. Call this right after the request for a session, so that it gets no run."""
        if self.is_due():
            with suppress(ProposalError):
                self._submit(DrainMember(self._member), DRAIN_S).add_done_callback(self._proposed)
                self._is_proposing = True

    def settle(self) -> None:
        """Repeat a proposal that has failed, or else forget the inheritance. Call this while the session is open."""
        if self._inheritance is None or self._is_proposing:
            return
        if self.is_due():
            self.propose()
        else:
            self._forget()

    def _proposed(self, verdict: asyncio.Future[Verdict]) -> None:
        self._is_proposing = False
        if not verdict.cancelled() and verdict.exception() is None and isinstance(verdict.result(), Done):
            self._forget()

    def _forget(self) -> None:
        self._inheritance = None
        with suppress(DataDirError, OSError):  # the next start tries again
            store_inheritance(self._data_dir, Inheritance())  # a power failure can undo the deletion
            self._data_dir.remove_note(INHERITANCE)
