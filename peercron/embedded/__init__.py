"""Embeds a node in an application. The node has its own process, so node and application cannot block each other.

    async with peercron.Node(jobs=[nightly_report]) as node:
        ...

A host has one node for each application, which its data directory identifies. The application's processes attach to
that node. The first one starts it, and it ends after the last one.
"""

from __future__ import annotations

from peercron.embedded.node import Node
from peercron.embedded.node_for_threads import NodeInThread, start_in_thread

__all__ = ["Node", "NodeInThread", "start_in_thread"]
