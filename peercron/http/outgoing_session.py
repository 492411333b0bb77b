"""Requests of this node to other nodes."""

from __future__ import annotations

from typing import Final

import aiohttp
from aiohttp import web

from peercron.core.model.members import Member
from peercron.node.port import NodePort

PEER_CONNECT_S: Final = 2.0
#: The HTTP client for requests to other nodes, alert channels and external watchers.
PEERS: web.AppKey[aiohttp.ClientSession] = web.AppKey("peers", aiohttp.ClientSession)


def url_of(node: NodePort, member: Member, path: str) -> str:
    """Return the URL of a path on another node. Either all nodes of a cluster use TLS, or none."""
    return f"{'https' if node.settings.tls_cert else 'http'}://{member.info.http}{path}"
