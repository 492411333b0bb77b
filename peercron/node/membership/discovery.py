"""Finds a cluster for a node without data. The node queries the peers listed in DNS until it can join or found one."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import closing
from dataclasses import replace
from typing import Any, Final

from peercron.consensus.transport import DIAL_TIMEOUT_S, UNPROVEN_MAX
from peercron.core.limits import MEMBERS_MAX
from peercron.errors import PeerRejected
from peercron.formats.wire.frames import NONCE_BYTES, Channel, Credentials, credentials_of
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.node.data_dir.open_data_dir import discard_founding, never_took_part
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership.bootstrap import Answer, Bootstrap, Found, Join, Member, Waiting
from peercron.node.membership.non_member_requests import LOOK, ask_as_new_node, read
from peercron.node.membership.rejoin import CLUSTER_SEEN
from peercron.system.config.settings import Settings
from peercron.system.net.acceptor import Acceptor
from peercron.system.net.address import join_address, split_address
from peercron.system.net.host_addresses import cannot_listen
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.handshake_errors import is_without_tls, reason_of
from peercron.system.service_steps import advised

log = logging.getLogger(__name__)

#: If a node has looked for its cluster for this long, it begins to log why it still waits, and repeats that.
PATIENCE_S, REPEAT_S = 3.0, 60.0
#: A node listens this long before it founds a cluster. The last voter of an old one is not in DNS, but calls it.
LISTEN_S: Final = 1.5
#: Pause between two rounds of questions.
PAUSE_S: Final = 0.5
#: Timeout of one question, including the time to connect. It must be longer than DIAL_TIMEOUT_S: a failed TLS handshake
#: may raise its error only after DIAL_TIMEOUT_S. If the question timed out earlier, that error would be lost.
ANSWER_S: Final = DIAL_TIMEOUT_S + 0.5
#: How long this node remembers the sender of a question. During that time it asks the sender in each round, even if DNS
#: does not list the sender.
CALLER_S: Final = 10.0
#: Maximum number of nodes that are asked in one round. A cluster has fewer, so a DNS name with more addresses is
#: probably wrong.
ASKED_MAX: Final = 4 * MEMBERS_MAX

#: Returns the addresses that DNS has for a HOST:PORT now. The result may be empty.
Resolve = Callable[[str], Awaitable[Iterable[str]]]


async def resolve(name: str) -> list[str]:
    """Look up a HOST:PORT in DNS. Return its IP addresses, each with this port, or [] if the lookup fails."""
    host, port = split_address(name)
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except OSError:
        return []
    return sorted({join_address(str(address), port) for *_, (address, *_) in found})


async def listed_addresses(names: Iterable[str], resolve: Resolve = resolve) -> list[str]:
    """Return the addresses that DNS has for these names now, at most ASKED_MAX."""
    return sorted({address for name in names for address in await resolve(name)})[:ASKED_MAX]


async def look_at(
    addresses: Iterable[str],
    settings: Settings,
    certificates: NodeCertificates | None,
    refused: Callable[[str], object] = lambda _: None,
) -> dict[str, Answer]:
    """Ask the other nodes at these addresses about their cluster. `refused` gets the reason of each refusal.

    Raises ClusterWithoutTls if `settings.may_drop_tls`.
    """
    guest = _as_guest(settings)

    async def ask(address: str) -> Answer:
        try:
            async with asyncio.timeout(ANSWER_S):
                asking = ask_as_new_node(address, guest, LOOK, certificates, may_drop_tls=settings.may_drop_tls)
                return answer_of(await asking)
        except (PeerRejected, ssl.SSLError) as error:
            reason = reason_of(error)
            refused(advised(f"{address}: {reason}", reason))
        except (OSError, TimeoutError, ValueError):  # ValueError: another node has named an invalid address
            pass
        return None

    asked = sorted(set(addresses) - {settings.self_address})[:ASKED_MAX]
    return dict(zip(asked, await asyncio.gather(*map(ask, asked)), strict=True))


def _as_guest(settings: Settings) -> Credentials:
    me = settings.self_address
    return credentials_of(settings.secrets, f"{me} (waits for its cluster)", "", address=me)


async def find_cluster(
    settings: Settings,
    dependencies: NodeDependencies,
    certificates: NodeCertificates | None,
    resolve: Resolve = resolve,
) -> Settings:
    """Wait until the node can found a cluster or join one. Return at once if it is already a member.

    Args:
        settings: the node's settings. `peers` contains names in DNS.
        dependencies: clock and disks.
        certificates: for TLS. None: no TLS.
        resolve: asks DNS.

    Returns:
        the settings. If the node founds a cluster, `peers` has the founders. Otherwise `peers` is empty, and `join` has
        the DNS names and the members' addresses.

    Raises:
        DataDirError: the data directory cannot be used.
        ConfigError: the node cannot listen on its own address.
    """
    if _is_member(dependencies):
        # The members may get new addresses, so keep the DNS names too. Each connection attempt resolves them again.
        found = [address for name in settings.peers for address in await resolve(name)]
        return replace(settings, peers=(), join=tuple(dict.fromkeys((*settings.peers, *found[:MEMBERS_MAX]))))
    inquiry = _Inquiry(settings, dependencies, certificates, resolve)
    try:
        await inquiry.listen()
        return await inquiry.ask_until_decided()
    finally:
        await inquiry.close()


def _is_member(dependencies: NodeDependencies) -> bool:
    """Return whether this node is a member of a cluster.

    A founder counts as a member only after its log has a second entry or it has voted for another founder. If neither
    has happened, this function deletes the node's log and membership, and returns False. The node can then found or
    join a cluster like a new node.
    """
    data_dir = dependencies.data_dir()
    try:
        identity = data_dir.read()
        if identity is None or not identity.cluster:
            return False
        if not identity.founded or not never_took_part(dependencies, identity.member):
            return True
        discard_founding(dependencies, data_dir)
        return False
    finally:
        data_dir.close()


class _Inquiry:
    """Asks the other nodes whether they belong to a cluster. Also answers when they ask this node the same."""

    def __init__(
        self,
        settings: Settings,
        dependencies: NodeDependencies,
        certificates: NodeCertificates | None,
        resolve: Resolve,
    ) -> None:
        self._settings, self._certificates, self._resolve = settings, certificates, resolve
        self._clock, self._rng = dependencies.clock, dependencies.rng
        self._me = settings.self_address
        self._credentials, self._dependencies = _as_guest(settings), dependencies
        with closing(dependencies.data_dir()) as data_dir:
            seen_s = None if data_dir.read_note(CLUSTER_SEEN) is None else self._clock.monotonic()
        after_s = None if settings.recover_after_ms is None else settings.recover_after_ms / 1000
        self._bootstrap = Bootstrap(self._me, settings.expect, settings.bootstrap, after_s, seen_s)
        self._acceptor = Acceptor(
            lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(), self._serve),
            tls=lambda _: certificates.current.peer_server if certificates else None,
            admit=lambda: self._questions < UNPROVEN_MAX,
            failed=self._note_call_without_tls if settings.may_drop_tls else None,
        )
        #: The nodes that have called without TLS since the last round. The last voter of a cluster is not in DNS.
        self._plain_callers: set[str] = set()
        #: Maps the address of another node to the time when its last question arrived. This node asks these nodes in
        #: return, even if DNS does not list them yet.
        self._callers: dict[str, float] = {}
        #: How many questions are being answered.
        self._questions = 0
        self._began_s = self._logged_s = self._clock.monotonic()
        self._logged = ""

    def _note_call_without_tls(self, host: str, error: ssl.SSLError) -> None:
        if is_without_tls(error) and len(self._plain_callers) < ASKED_MAX:
            self._plain_callers.add(join_address(host, split_address(self._me)[1]))

    async def listen(self) -> None:
        """Listen at this node's address and answer the questions of other nodes, until `close`."""
        try:
            await self._acceptor.listen(*split_address(self._me))
        except OSError as error:
            raise cannot_listen("--self", self._me, error) from error

    async def close(self) -> None:
        await self._acceptor.close()

    async def ask_until_decided(self) -> Settings:
        answers: dict[str, Answer] = {}
        while True:
            plain_callers, self._plain_callers = self._plain_callers, set()
            await look_at(plain_callers, self._settings, self._certificates)
            resolved = set(await listed_addresses(self._settings.peers, self._resolve))
            # Read the clock after the DNS queries. Otherwise a slow DNS server would make all answers count as too old.
            began_s = self._clock.monotonic()
            self._callers = {each: at_s for each, at_s in self._callers.items() if began_s - at_s < CALLER_S}
            seen = (resolved | self._callers.keys()) - {self._me}
            # Other nodes may find addresses in DNS that this node does not find yet.
            told = {each for answer in answers.values() if isinstance(answer, Waiting) for each in answer.sees}
            refusals: list[str] = []
            answers = await look_at(seen | told, self._settings, self._certificates, refusals.append)
            is_new = self._bootstrap.seen_s is None
            decision = self._bootstrap.decide(seen, answers, began_s, self._clock.monotonic())
            if is_new and self._bootstrap.seen_s is not None:
                self._remember_cluster()
            match decision:
                case Found() if began_s - self._began_s < LISTEN_S:
                    pass
                case Found(founders):
                    self._forget_cluster()
                    log.info("founding", extra={"founders": ", ".join(founders)})
                    return replace(self._settings, peers=founders)
                case Join(members):
                    # Keep the DNS names as a fallback. If all these members are replaced before this node has joined,
                    # DNS finds the new ones.
                    names = self._settings.peers
                    return replace(
                        self._settings, peers=(), join=tuple(dict.fromkeys((*members[:MEMBERS_MAX], *names)))
                    )
                case waits:
                    self._log(advised("; ".join((waits.reason, *sorted(refusals))), waits.reason, *sorted(refusals)))
            await asyncio.sleep(PAUSE_S * self._rng.uniform(0.7, 1.3))

    def _remember_cluster(self) -> None:
        with closing(self._dependencies.data_dir()) as data_dir:
            data_dir.write_note(CLUSTER_SEEN, "")

    def _forget_cluster(self) -> None:
        """Make the data directory new. An earlier try to join has left an identity there."""
        with closing(self._dependencies.data_dir()) as data_dir:
            data_dir.forget()
            data_dir.remove_note(CLUSTER_SEEN)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one question of another node."""
        self._questions += 1
        try:
            async with asyncio.timeout(ANSWER_S):
                await self._converse(reader, writer)
        except (OSError, TimeoutError, PeerRejected, ValueError):
            return
        finally:
            self._questions -= 1
            writer.transport.abort()

    async def _converse(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        channel = Channel(self._credentials, os.urandom(NONCE_BYTES), dialer=False)
        writer.write(channel.greeting())
        payloads: list[bytes] = []
        while not payloads:
            if not (data := await read(reader)):
                return
            payloads = channel.receive(data)
            writer.write(channel.take())
        if channel.claimed.address and len(self._callers) < ASKED_MAX:
            self._callers[channel.claimed.address] = self._clock.monotonic()
        writer.write(channel.seal(pack(self._reply(unpack(payloads[0])))))
        while await read(reader):  # the other end closes the connection when it has the answer
            pass

    def _reply(self, request: Any) -> dict[str, object]:
        if not isinstance(request, dict) or request.get("type") != "look":
            return {"type": "later", "detail": f"{self._me} does not belong to a cluster yet", "steps": []}
        own = self._bootstrap.answer(self._clock.monotonic())
        return {"type": "waiting", "expect": own.expect, "founders": own.founders, "sees": own.sees} | (
            {"has_seen": True} if own.has_seen else {}
        )

    def _log(self, reason: str) -> None:
        """Log why the node waits, unless it has just started or has logged the same a short time ago."""
        now_s = self._clock.monotonic()
        if (reason != self._logged or now_s - self._logged_s > REPEAT_S) and now_s - self._began_s > PATIENCE_S:
            self._logged, self._logged_s = reason, now_s
            log.warning("waits_for_cluster", extra={"reason": reason})


def answer_of(message: Mapping[str, Any]) -> Answer:
    """Parse another node's reply to the question whether it belongs to a cluster."""
    match message:
        case {"type": "waiting", "expect": int(expect), "founders": tuple(founders), "sees": tuple(sees)}:
            return Waiting(
                expect, tuple(map(str, founders)), tuple(map(str, sees[:ASKED_MAX])), message.get("has_seen") is True
            )
        case {
            "type": "member", "founders": tuple(founders), "had_leader": bool(had_leader),
            "has_leader": bool(has_leader), "recoveries": int(recoveries), "last": (int(term), int(index)),
        }:  # fmt: skip
            return Member(tuple(map(str, founders)), had_leader, has_leader, recoveries, (term, index))
        case _:  # an unknown answer must never let this node found a second cluster
            return Member((), had_leader=True)
