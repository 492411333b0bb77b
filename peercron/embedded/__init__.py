"""Embeds a node in an application. The node has its own process, so node and application cannot block each other.

    async with peercron.Node(jobs=[nightly_report]) as node:
        ...

A host has one node for each application, which its data directory identifies. The application's processes attach to
that node. The first one starts it, and it ends after the last one.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from peercron.embedded.node import Node
    from peercron.embedded.node_for_threads import NodeInThread, start_in_thread

__all__ = ["Node", "NodeInThread", "start_in_thread"]


def __getattr__(name: str) -> object:
    """Import the application's side when it is used. The node's own process is in this package too, and needs none."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{'node' if name == 'Node' else 'node_for_threads'}"), name)
