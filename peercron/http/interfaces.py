"""How a request handler finds the node and the clock."""

from __future__ import annotations

from aiohttp import web

from peercron.clock import Clock
from peercron.execution.output_copies import OutputCopies
from peercron.net.tls.certificates import NodeCertificates
from peercron.node.port import NodePort

NODE: web.AppKey[NodePort] = web.AppKey("node", NodePort)
CLOCK: web.AppKey[Clock] = web.AppKey("clock", Clock)
#: Copies of the output of attempts that ran on other nodes.
OUTPUT_COPIES: web.AppKey[OutputCopies] = web.AppKey("output_copies", OutputCopies)
#: The node's TLS certificates, or None if the node does not use TLS.
CERTIFICATES: web.AppKey[NodeCertificates | None] = web.AppKey("certificates")


def node_of(request: web.Request) -> NodePort:
    """Return the node that serves this request."""
    return request.app[NODE]
