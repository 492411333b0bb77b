"""TCP between simulated processes: ordered and reliable until the connection breaks.

Each direction between two hosts can be cut or delayed. Data sent during a cut arrives when the cut is over, unless the
connection was closed first. The end of a connection is announced by a packet, which can be delayed like any other. A
machine without power announces nothing. After its restart it resets connections that it does not know.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.sim.nodes.event_loop import ProcessLoop, SimulationTime

#: This item in a packet says that the sender has closed the connection. All other items are bytes.
END = None
Address = tuple[str, int]


class SimNetwork:
    """The network between all hosts.

    Args:
        time: the simulation time.
        rng: decides the latencies.
    """

    def __init__(self, time: SimulationTime, rng: random.Random) -> None:
        self.time, self.rng = time, rng
        self.latency_s = (0.000_2, 0.002)
        self.listening: dict[Address, tuple[ProcessLoop, Callable[[], asyncio.Protocol]]] = {}
        #: (from, to): directions that are cut, oldest first.
        self.cut: dict[tuple[str, str], None] = {}
        #: The directions in `cut` that `heal` leaves cut.
        self.lasting: set[tuple[str, str]] = set()
        #: (from, to) -> (probability that a packet is delayed, longest delay in seconds).
        self.late: dict[tuple[str, str], tuple[float, float]] = {}
        #: Hosts without power.
        self.powered_off: dict[str, None] = {}
        #: Open ends of connections, oldest first.
        self.ends: dict[ConnectionEnd, None] = {}

    # Faults.

    def block(self, a: str, b: str) -> None:
        """Let nothing from host a reach host b until `unblock` is called."""
        self.cut[a, b] = None

    def unblock(self, a: str, b: str) -> None:
        if (a, b) in self.cut:
            del self.cut[a, b]
            for end in list(self.ends):
                if end.host == a and end.other.host == b:
                    stalled, end.stalled = end.stalled, []
                    for packet in stalled:
                        self._travel(end, packet, self.time.now_s)

    def heal(self) -> None:
        for a, b in [way for way in self.cut if way not in self.lasting]:
            self.unblock(a, b)
        self.late.clear()

    def ends_between(self, a: str, b: str) -> list[ConnectionEnd]:
        """Return host a's ends of its connections to host b."""
        return [end for end in self.ends if end.host == a and end.other.host == b]

    def reset(self, a: str, b: str) -> None:
        """Break all connections between two hosts. Both ends notice it."""
        for end in (*self.ends_between(a, b), *self.ends_between(b, a)):
            end.break_after(self.rng.uniform(*self.latency_s))

    def forget(self, a: str, b: str) -> None:
        """Close host a's ends of its connections to host b. Host b does not notice this until it sends data."""
        for end in self.ends_between(a, b):
            end.break_after(0.0)

    def died(self, loop: ProcessLoop, *, power: bool) -> None:
        """Close the connections of a dead process. After a power failure the other ends notice nothing."""
        for address, (owner, _) in list(self.listening.items()):
            if owner is loop:
                del self.listening[address]
        if power:
            self.powered_off[loop.host] = None
        for end in [end for end in self.ends if end.loop is loop]:
            if power:
                del self.ends[end]
            else:
                end.close_with_notice()

    # Connecting.

    def connect(self, loop: ProcessLoop, factory: Callable[[], asyncio.Protocol], address: Address) -> Any:
        """Return a future of (transport, protocol). The future never ends if nothing answers."""
        future = loop.create_future()
        here, there = loop.host, address[0]

        def arrive() -> None:
            if (here, there) in self.cut or there in self.powered_off or not loop.alive:
                return
            found = self.listening.get(address)
            if found is None:
                self._answer(loop, there, lambda: _fail(future, ConnectionRefusedError(111, "Connection refused")))
                return
            mine, theirs = pair(self, loop, found[0])
            # The kernel accepts the connection at once. The process handles it later, when the process runs.
            found[0].call_soon(theirs.begin, found[1])
            self._answer(loop, there, lambda: mine.connected(future, factory))

        self.time.at(loop.now_s + self.way_s(here, there), arrive)
        return future

    def _answer(self, loop: ProcessLoop, there: str, act: Callable[[], None]) -> None:
        def arrive() -> None:
            if (there, loop.host) not in self.cut:
                loop.call_soon(act)

        self.time.after(self.way_s(there, loop.host), arrive)

    def listen(self, loop: ProcessLoop, factory: Callable[[], asyncio.Protocol], address: Address) -> Server:
        if address in self.listening:
            raise OSError(98, "Address already in use")
        self.listening[address] = (loop, factory)
        return Server(self, address)

    # Packets.

    def way_s(self, a: str, b: str) -> float:
        delay_s = self.rng.uniform(*self.latency_s)
        late = self.late.get((a, b)) if self.late else None
        if late is not None and self.rng.random() < late[0]:
            delay_s += self.rng.uniform(0.05, late[1])
        return delay_s

    def send(self, end: ConnectionEnd, what: bytes | None) -> None:
        now_s = end.loop.now_s
        if end.packet is not None and end.packet_s == now_s:
            end.packet.append(what)  # data that is sent at the same instant travels in one packet
            return
        packet = [what]
        if (end.host, end.other.host) in self.cut:
            end.stalled.append(packet)
        else:
            end.packet, end.packet_s = packet, now_s
            self._travel(end, packet, now_s)

    def _travel(self, end: ConnectionEnd, packet: list[bytes | None], from_s: float) -> None:
        other = end.other
        end.arrival_s = max(from_s + self.way_s(end.host, other.host), end.arrival_s + 1e-6)

        def arrive() -> None:
            if end.packet is packet:
                end.packet = None
            if end.loop.died_s < from_s:
                return  # the sender died before the time at which it would have sent the packet
            if (end.host, other.host) in self.cut:
                end.stalled.append(packet)
            elif other in self.ends:
                other.loop.call_soon(other.receive, packet)
            elif other.host not in self.powered_off and (other.host, end.host) not in self.cut and packet != [END]:
                # The other host does not know the connection any more, and resets it.
                end.break_after(self.way_s(other.host, end.host))

        self.time.at(end.arrival_s, arrive)


class ConnectionEnd(asyncio.Transport):
    """One end of a connection."""

    other: ConnectionEnd

    def __init__(self, network: SimNetwork, loop: ProcessLoop) -> None:
        super().__init__()
        self._wires, self.loop, self.host = network, loop, loop.host
        self._protocol: Any = None
        self._early: list[list[bytes | None]] = []
        self.arrival_s = 0.0
        self.packet: list[bytes | None] | None = None
        self.packet_s = -1.0
        self.stalled: list[list[bytes | None]] = []
        network.ends[self] = None

    # The interface of asyncio.Transport.

    def write(self, data: Any) -> None:
        if self in self._wires.ends:
            self._wires.send(self, bytes(data))

    def is_closing(self) -> bool:
        return self not in self._wires.ends

    def close(self) -> None:
        self.abort()

    def abort(self) -> None:
        if self in self._wires.ends:
            self.close_with_notice()
            self.loop.call_soon(self._lost)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default

    def get_write_buffer_size(self) -> int:
        return sum(len(what or b"") for packet in self.stalled for what in packet)

    def get_protocol(self) -> Any:
        return self._protocol

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def pause_reading(self) -> None:
        """Do nothing, because the simulated processes read fast enough."""

    def resume_reading(self) -> None:
        """Do nothing, because reading never pauses."""

    # Called by the simulated operating system.

    def begin(self, factory: Callable[[], asyncio.Protocol]) -> None:
        if self in self._wires.ends:
            self._protocol = factory()
            self._protocol.connection_made(self)
            early, self._early = self._early, []
            for packet in early:
                self.receive(packet)

    def connected(self, future: asyncio.Future[Any], factory: Callable[[], asyncio.Protocol]) -> None:
        if future.done():  # the caller no longer waits
            if self in self._wires.ends:
                self.close_with_notice()
            return
        self.begin(factory)
        if not future.done():
            future.set_result((self, self._protocol))

    def receive(self, packet: list[bytes | None]) -> None:
        if self not in self._wires.ends:
            return
        if self._protocol is None:
            self._early.append(packet)
            return
        data = b"".join(what for what in packet if what is not END)
        if data:
            self._protocol.data_received(data)
        if END in packet:
            self._end()

    def close_with_notice(self) -> None:
        """Tell the other side that the connection is closed, and close this side."""
        self._wires.send(self, END)
        del self._wires.ends[self]

    def break_after(self, delay_s: float) -> None:
        self._wires.time.after(delay_s, lambda: self.loop.call_soon(self._end))

    def _end(self) -> None:
        if self in self._wires.ends:
            del self._wires.ends[self]
            self._lost()

    def _lost(self) -> None:
        if self._protocol is not None:
            self._protocol.connection_lost(None)


def pair(network: SimNetwork, dialer: ProcessLoop, listener: ProcessLoop) -> tuple[ConnectionEnd, ConnectionEnd]:
    """Return both ends of a new connection."""
    a, b = ConnectionEnd(network, dialer), ConnectionEnd(network, listener)
    a.other, b.other = b, a
    return a, b


class Server(asyncio.AbstractServer):
    """A listening socket."""

    def __init__(self, network: SimNetwork, address: Address) -> None:
        self._wires, self._address = network, address

    def close(self) -> None:
        self._wires.listening.pop(self._address, None)

    async def wait_closed(self) -> None:
        """Return at once."""


def _fail(future: asyncio.Future[Any], error: Exception) -> None:
    if not future.done():
        future.set_exception(error)
