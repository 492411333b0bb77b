"""Joins a running cluster: a new node asks the members to admit it, and stores their answer before it starts."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from peercron.errors import ConfigError, PeerRejected, Problem, Refused
from peercron.formats.service_steps import received
from peercron.formats.wire.frames import credentials_of
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.membership.inherited_drains import Inheritance, read_inheritance, store_inheritance
from peercron.node.membership.non_member_requests import ask_as_new_node
from peercron.system.config.settings import Settings
from peercron.system.net.address import is_local, split_address
from peercron.system.net.host_addresses import cannot_listen, is_missing_address
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.handshake_errors import reason_of
from peercron.system.service_steps import advised

log = logging.getLogger(__name__)

#: The pause between two rounds of requests starts at the first value and grows up to the second.
PAUSE_S: Final = (0.1, 2.0)
#: The node gives up after this many successive rounds in which every address of --join rejected the connection. A
#: member that dies during the handshake also seems to reject the connection, so one round is not enough.
REJECTED_ROUNDS_MAX: Final = 3
#: Timeout of a request to one member.
ANSWER_S: Final = 10.0


class AddressLost(OSError):
    """The host has lost the address that the node had found, before the node has joined with it."""


async def join(
    settings: Settings, data_dir: DataDir, fresh: Callable[[], str], certificates: NodeCertificates | None
) -> Settings:
    """Join the cluster of `settings.join`, unless the data directory already belongs to a cluster.

    Asks the members again and again until one of them admits or refuses this node.

    Args:
        settings: the settings of the new node.
        data_dir: its data directory.
        fresh: returns a random id.
        certificates: the node's TLS certificates, or None if it uses no TLS.

    Returns:
        the settings. If the node has just joined, `join` in them also lists the members that the answer named, and
            `name` is the name that the cluster gave this node.

    Raises:
        Refused: the cluster refused this node.
        PeerRejected: every address in `settings.join` rejected the connection, in several rounds.
        ConfigError: the node cannot listen on its own address.
        AddressLost: the node must find its address again.
        DataDirError: the directory cannot be used.
    """
    identity = data_dir.newcomer(settings.self_address, fresh)
    if identity.cluster:
        return settings
    await _check_own_address(settings)
    if set(settings.join) == {settings.self_address}:
        # This node would only ask itself, for ever.
        what = f"{settings.self_address} is the address of this node; give the address of a member of the cluster"
        raise ConfigError([Problem("--join", what)])
    log.info("joining", extra={"via": ", ".join(settings.join), "id": identity.member})
    answer = await _Joiner(settings, data_dir, identity, certificates).ask_until_admitted()
    cluster = str(answer["cluster"])
    founders = tuple(str(address) for address in answer["founders"])
    data_dir.write(replace(identity, cluster=cluster, founders=founders))
    log.info("joined", extra={"cluster": cluster, "node": answer["name"]})
    # The answer is the only source of the node's name until the log arrives.
    return replace(settings, name=str(answer["name"]), join=_merged(settings.join, answer["members"]))


class _Joiner:
    """Asks one member after the other to admit this node, in rounds."""

    def __init__(
        self, settings: Settings, data_dir: DataDir, identity: Identity, certificates: NodeCertificates | None
    ) -> None:
        self._settings, self._identity, self._certificates = settings, identity, certificates
        self._data_dir, self._addresses = data_dir, settings.join
        self._old = read_inheritance(data_dir)
        self._rng = random.Random()
        #: Address of a member -> the last logged reason why that member did not admit this node.
        self._logged: dict[str, str] = {}

    async def ask_until_admitted(self) -> Mapping[str, Any]:
        if self._old.drained:
            self._remember(self._old)
        delay_s, rejected = PAUSE_S[0], 0
        while True:
            rejections: dict[str, PeerRejected] = {}
            for address in self._addresses:
                await self._require_address()
                answer = await self._ask(address, rejections)
                if answer is not None:
                    return answer
            rejected = rejected + 1 if rejections.keys() >= set(self._settings.join) else 0
            if rejected >= REJECTED_ROUNDS_MAX:
                raise next(iter(rejections.values()))
            await asyncio.sleep(delay_s * self._rng.uniform(0.7, 1.3))
            delay_s = min(delay_s * 1.6, PAUSE_S[1])

    async def _require_address(self) -> None:
        host = split_address(self._settings.self_address)[0]
        if self._settings.finds_address and not await asyncio.to_thread(is_local, host):
            raise AddressLost(f"this host no longer has the address {host}")

    async def _ask(self, address: str, rejections: dict[str, PeerRejected]) -> Mapping[str, Any] | None:
        """Ask one member to admit this node. Return its answer if it does, or None if this node must ask again later.

        Raises:
            Refused: the cluster refused this node.
        """
        try:
            async with asyncio.timeout(ANSWER_S):
                answer = await self._request(address)
        except PeerRejected as error:
            reason = str(error)
            reason = advised(reason if reason.startswith(f"{address} ") else f"{address}: {reason}", error)
            rejections[address] = PeerRejected(reason)
            self._log(address, reason)
            return None
        except (OSError, TimeoutError) as error:
            reason = reason_of(error) or "no answer in time"
            self._log(address, advised(f"{address}: {reason}", reason))
            return None
        detail = received(str(answer["detail"]), answer.get("steps")) if answer.get("detail") else ""
        match answer.get("type"):
            case "admitted":
                return answer
            case "refused" if answer["code"] == "conflict" and self._settings.rejoin and not self._old.was_member:
                self._remember(Inheritance(drained=self._old.drained, was_member=True))
                return await self._ask(address, rejections)
            case "refused":
                raise Refused(str(answer["code"]), advised(f"the cluster refused this node: {detail}", detail))
            case "later" if "drained" in answer:
                self._remember(Inheritance(drained=bool(answer["drained"]), was_member=True))
                return None
            case _:
                self._addresses = _merged(self._addresses, answer.get("members", ()))
                self._log(address, advised(f"{address}: {detail or 'try again later'}", detail))
                return None

    def _remember(self, old: Inheritance) -> None:
        store_inheritance(self._data_dir, old)
        self._old = old

    async def _request(self, address: str) -> Mapping[str, Any]:
        settings = self._settings
        own = credentials_of(settings.secrets, self._identity.member, "", address=settings.self_address)
        request = self._admit_request()
        return await ask_as_new_node(address, own, request, self._certificates, may_drop_tls=settings.may_drop_tls)

    def _admit_request(self) -> dict[str, object]:
        settings = self._settings
        name = settings.name if settings.name_given else ""
        own = {"id": self._identity.member, "name": name, "address": settings.self_address, "role": settings.role}
        # The node asks for the removal of the old member only after the cluster has refused it with a conflict. So the
        # node always learns whether it replaces a member.
        more = {"rejoin": self._old.was_member, "drained": self._old.drained} if settings.rejoin else {}
        return {"type": "admit", **own, "cluster": settings.cluster, **more}

    def _log(self, address: str, reason: str) -> None:
        """Log why the member at this address did not admit the node, unless the reason is the same as before."""
        if reason != self._logged.get(address):
            self._logged[address] = reason
            log.warning("not_joined_yet", extra={"reason": reason})


async def _check_own_address(settings: Settings) -> None:
    """Raise ConfigError if this node cannot listen on its address. The members would see such a node as dead."""
    loop = asyncio.get_running_loop()
    host, port = split_address(settings.self_address)
    try:
        # With `start_serving=True`, cancelling this call would leave the socket open and the address in use.
        server = await loop.create_server(asyncio.Protocol, host, port, start_serving=False)
    except OSError as error:
        if is_missing_address(error) and await asyncio.to_thread(is_local, host):
            return  # the name has a further address, which this host lacks
        raise cannot_listen("--self", settings.self_address, error) from error
    server.close()
    await server.wait_closed()


def _merged(addresses: Iterable[str], more: Iterable[Any]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*addresses, *map(str, more))))
