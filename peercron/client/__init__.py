"""The client library: talks to a cluster over HTTP, through any of its nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from peercron.client.blocking_connection import Answer, Connection
    from peercron.client.client import Client
    from peercron.client.locks import Lock
    from peercron.client.queues import Delivery, Item, Queue
    from peercron.client.shared_state import Change, Entry, Listing
    from peercron.client.sync import SyncClient, SyncQueue
    from peercron.client.sync_locks import SyncLock

__all__ = [
    "Answer",
    "Change",
    "Client",
    "Connection",
    "Delivery",
    "Entry",
    "Item",
    "Listing",
    "Lock",
    "Queue",
    "SyncClient",
    "SyncLock",
    "SyncQueue",
]

#: Exported name -> its module. The modules are imported on first use, so that the CLI does not have to load aiohttp.
_LAZY_MODULES = {
    "Answer": "blocking_connection",
    "Change": "shared_state",
    "Client": "client",
    "Connection": "blocking_connection",
    "Delivery": "queues",
    "Entry": "shared_state",
    "Item": "queues",
    "Listing": "shared_state",
    "Lock": "locks",
    "Queue": "queues",
    "SyncClient": "sync",
    "SyncLock": "sync_locks",
    "SyncQueue": "sync",
}


if not TYPE_CHECKING:  # hidden from type checkers, because they would otherwise accept any name from this module

    def __getattr__(name: str) -> object:
        if name not in _LAZY_MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib import import_module

        return getattr(import_module(f"{__name__}.{_LAZY_MODULES[name]}"), name)
