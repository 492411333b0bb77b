"""Embeds a node in an application. The node has its own process, so node and application cannot block each other.

    async with peercron.Node(jobs=[nightly_report]) as node:
        ...

Each process of the application has a node, up to 32 in all. When a process ends, its node ends too, and another process
can claim the node's address.
"""

from __future__ import annotations

from peercron.embedded.node import Node
from peercron.embedded.node_for_threads import NodeInThread, start_in_thread

__all__ = ["Node", "NodeInThread", "start_in_thread"]
