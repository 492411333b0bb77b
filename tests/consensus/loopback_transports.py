"""Real transports on loopback ports. `RecordingListener` and `ScriptedAdmission` record what the transports report."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from peercron.consensus.messages import ProtocolError
from peercron.consensus.transport import PeerAdmission, Transport
from peercron.formats.wire.frames import Claim, Credentials, secret_key
from tests.reserved_ports import free_port

KEY = secret_key(b"open sesame")
HOST = "127.0.0.1"


class RecordingListener:
    """Records what a transport reports, so that a test can wait for it."""

    def __init__(self) -> None:
        self.peers: set[str] = set()
        self.log: list[tuple[str, Any]] = []
        self._heard = asyncio.Event()

    def peer_connected(self, peer: str) -> None:
        self.peers.add(peer)
        self._note("connected", peer)

    def peer_disconnected(self, peer: str) -> None:
        self.peers.discard(peer)
        self._note("disconnected", peer)

    def peer_message(self, peer: str, message: Any) -> None:
        if message == "nonsense":
            raise ProtocolError("nonsense")
        self._note(peer, message)

    def _note(self, *what: Any) -> None:
        self.log.append(what)
        self._heard.set()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(20):
            while not condition():
                self._heard.clear()
                await self._heard.wait()


class Network:
    """Some members on free ports of this machine."""

    def __init__(self) -> None:
        self.ports: dict[str, int] = {}
        self.listeners: dict[str, RecordingListener] = {}
        self.transports: list[Transport] = []

    def make(
        self,
        me: str,
        *,
        key: bytes = KEY,
        cluster: str = "c",
        known: str = "abc",
        admission: PeerAdmission | None = None,
        born: str = "",
    ) -> Transport:
        for name in (*known, me):
            if name not in self.ports:
                self.ports[name] = free_port()
        peers = {name: (HOST, self.ports[name]) for name in known if name != me}
        self.listeners[me] = RecordingListener()
        self.transports.append(
            Transport(Credentials(me, cluster, key, born), peers, self.listeners[me], admission=admission)
        )
        return self.transports[-1]

    async def connected(self, *names: str) -> None:
        """Wait until each of these members is connected to exactly the others."""
        for name in names:
            others = set(names) - {name}
            await self.listeners[name].until(lambda name=name, others=others: self.listeners[name].peers == others)  # type: ignore[misc]

    def where(self, *names: str) -> dict[str, tuple[str, int]]:
        return {name: (HOST, self.ports[name]) for name in names}

    async def start(self, *names: str, **options: Any) -> list[Transport]:
        started = [self.make(name, **options) for name in names]
        for transport in started:
            await transport.start(HOST, self.ports[transport.me])
        return started

    async def raw(self, me: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a plain TCP connection to a member."""
        return await asyncio.open_connection(HOST, self.ports[me])


class ScriptedAdmission:
    """Rejects the members in `rejected`. Guests (nodes that ask to join) get an answer while `may_answer` is set.

    The request "crash" raises an error.
    """

    def __init__(self, **rejected: str) -> None:
        self.rejected = rejected
        self.claims: list[Claim] = []
        self.refusals: list[tuple[str, str, str]] = []
        #: Member id -> the session that another process with this id has opened.
        self.sessions: dict[str, int] = {}
        self.reported: list[int] = []
        self.asked: list[Any] = []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.heard = asyncio.Event()

    def rejection(self, claim: Claim) -> tuple[str, str] | None:
        self.claims.append(claim)
        code = self.rejected.get(claim.member)
        return None if code is None else (code, f"{claim.member} is {code}")

    def refused(self, peer: str, code: str, detail: str) -> None:
        self.refusals.append((peer, code, detail))
        self.heard.set()

    def session_of_copy(self, claim: Claim) -> int:
        return self.sessions.get(claim.member, 0)

    def session_reported(self, session: int) -> None:
        self.reported.append(session)
        self.heard.set()

    async def answer_guest(self, request: Any) -> Mapping[str, Any]:
        self.asked.append(request)
        await self.may_answer.wait()
        if request == "crash":
            raise RuntimeError
        return {"answer": request}
