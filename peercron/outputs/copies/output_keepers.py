"""The members that keep copies of outputs: which ones come first, and the requests to them."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, suppress
from hashlib import blake2b
from typing import Any, Final
from urllib.parse import quote

import aiohttp
import msgspec

from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.model.members import Member, Role
from peercron.core.queries.nodes.member_names_and_sessions import stays
from peercron.formats.api.credentials import root_credential
from peercron.formats.api.runs import (
    CHECK_OUTPUTS,
    HOLDER,
    KEEP_OUTPUTS,
    WRITTEN,
    OutputsChecked,
    OutputsToKeep,
    OutputToKeep,
)
from peercron.formats.outputs.packing import short_copy
from peercron.node.outgoing.outgoing_session import url_of
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates

SEND_S_MAX: Final = 30.0
#: If a node does not accept a copy, the next node is asked. One try asks at most this many nodes.
TRIED_MAX: Final = 2


def keepers(state: ClusterState, run_id: str, owner: str) -> list[Member]:
    """Return the nodes that may keep a copy of the output of a run, the best one first.

    `owner`: id of the member that has the output. Nodes at another site than this member come first, and those
    that leave last.
    """
    ran = state.members.get(owner)
    site = ran.info.dc if ran is not None else ""
    others = [member for member in state.members.values() if member.info.id != owner and member.open]
    usable = [member for member in others if member.info.role is not Role.WITNESS]
    return sorted(usable, key=lambda each: (not stays(state, each), each.info.dc == site, _rank(run_id, each.info.id)))


def _rank(run_id: str, member_id: str) -> bytes:
    """Return the hash by which `keepers` sorts members. It depends on the run, and is the same on every node."""
    return blake2b(f"{run_id}\n{member_id}".encode(), digest_size=8).digest()


class KeeperRequests:
    """Sends copies to other members, and asks which outputs they have."""

    def __init__(
        self, node: NodePort, clock: Clock, peers: aiohttp.ClientSession, certificates: NodeCertificates | None
    ) -> None:
        self._node, self._clock, self._peers, self._certificates = node, clock, peers, certificates

    async def put(
        self, member: Member, name: str, data: bytes, *, is_short: bool = False, written_ms: int | None = None
    ) -> bool:
        """Send a compressed output to a member. Returns whether it has stored the copy.

        `written_ms`: this node keeps the output too, and that is the time of its last byte.
        """
        if is_short:
            data = await asyncio.to_thread(short_copy, data)
        headers = {"Content-Type": "application/gzip"}
        if written_ms is not None:
            headers |= {HOLDER: self._node.name, WRITTEN: str(written_ms)}
        with suppress(aiohttp.ClientError, OSError, TimeoutError):
            async with (
                asyncio.timeout(SEND_S_MAX),
                self._request("PUT", member, f"/v1/outputs/{quote(name)}", headers, data=io.BytesIO(data)) as response,
            ):
                return response.status == 200
        return False

    async def put_all(self, member: Member, copies: list[OutputToKeep]) -> bool:
        """Send outputs that this node keeps too. Returns whether the member has stored all."""
        body = msgspec.to_builtins(OutputsToKeep(copies, self._node.name))
        with suppress(aiohttp.ClientError, OSError, TimeoutError):
            async with (
                asyncio.timeout(SEND_S_MAX),
                self._request("POST", member, KEEP_OUTPUTS.path, {}, json=body) as response,
            ):
                return response.status == 200
        return False

    async def check(self, member: Member, names: Sequence[str], damaged: Sequence[str] = ()) -> OutputsChecked | None:
        """Ask a member which of these outputs it has. None: it has not answered."""
        body = {"names": names, "damaged": damaged}
        with suppress(aiohttp.ClientError, OSError, TimeoutError, msgspec.DecodeError):
            async with (
                asyncio.timeout(SEND_S_MAX),
                self._request("POST", member, CHECK_OUTPUTS.path, {}, json=body) as response,
            ):
                if response.status == 200:
                    return msgspec.json.decode(await response.read(), type=OutputsChecked)
        return None

    def _request(
        self, method: str, member: Member, path: str, headers: dict[str, str], **body: Any
    ) -> AbstractAsyncContextManager[aiohttp.ClientResponse]:
        node, certificates = self._node, self._certificates
        if self._peers.closed:
            raise ConnectionAbortedError("the node stops")
        credential = root_credential(node.credential_key, node.settings.cluster, self._clock.wall_ms())
        return self._peers.request(
            method,
            url_of(node, member, path),
            headers={"Authorization": f"Bearer {credential}", **headers},
            ssl=certificates.current.http_client if certificates else True,
            **body,
        )
