"""How a request handler finds the node, the clock, and the other parts that all requests share."""

from __future__ import annotations

import aiohttp
from aiohttp import web

from peercron.background.tasks import BackgroundTasks
from peercron.clock import Clock
from peercron.execution.outputs.copies import OutputCopies
from peercron.node.coordination.lock_waiters import LockWaiters
from peercron.node.coordination.queue_waiters import WaitersByQueue
from peercron.node.coordination.shared_state_feed import StateFeed
from peercron.node.port import NodePort
from peercron.outputs.reading.recent import RecentOutputs
from peercron.system.net.tls.certificates import NodeCertificates

NODE: web.AppKey[NodePort] = web.AppKey("node", NodePort)
CLOCK: web.AppKey[Clock] = web.AppKey("clock", Clock)
BACKGROUND: web.AppKey[BackgroundTasks] = web.AppKey("background", BackgroundTasks)
LOCK_WAITERS: web.AppKey[LockWaiters] = web.AppKey("lock_waiters", LockWaiters)
QUEUE_WAITERS: web.AppKey[WaitersByQueue] = web.AppKey("queue_waiters", WaitersByQueue)
STATE_FEED: web.AppKey[StateFeed] = web.AppKey("state_feed", StateFeed)
#: The HTTP client for requests to other nodes.
PEERS: web.AppKey[aiohttp.ClientSession] = web.AppKey("peers", aiohttp.ClientSession)
#: Copies of the output of attempts that ran on other nodes.
OUTPUT_COPIES: web.AppKey[OutputCopies] = web.AppKey("output_copies", OutputCopies)
RECENT_OUTPUTS: web.AppKey[RecentOutputs] = web.AppKey("recent_outputs", RecentOutputs)
#: The node's TLS certificates, or None if the node does not use TLS.
CERTIFICATES: web.AppKey[NodeCertificates | None] = web.AppKey("certificates")


def node_of(request: web.Request) -> NodePort:
    """Return the node that serves this request."""
    return request.app[NODE]
