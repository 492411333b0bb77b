"""Wakes callers that wait until the replicated state reaches an index or until one resource changes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from peercron.core.cluster_state import ClusterState, Resource


class StateWaiters:
    """The callers that wait for a change of the replicated state.

    Args:
        state: returns the state as applied on this node.
    """

    def __init__(self, state: Callable[[], ClusterState]) -> None:
        self._state = state
        #: (index, future): the future is resolved when the state's index is greater than this index.
        self._index_waiters: list[tuple[int, asyncio.Future[None]]] = []
        self._resource_waiters: dict[Resource, list[asyncio.Future[None]]] = {}

    async def wait_beyond(self, index: int, timeout_s: float) -> None:
        """Wait until the index of the state is greater than `index`, but for at most `timeout_s`."""
        if self._state().index <= index:
            future = self._future()
            self._index_waiters.append((index, future))
            await _done_within(future, timeout_s)

    async def wait_for_change(self, resource: Resource, timeout_s: float) -> bool:
        """Wait for the next change of a resource. Return False if the time is up first.

        If the name in `resource` is "", wait for any resource of that kind and namespace. Read the state and call this
        method with no await in between, so that no change is missed.
        """
        future = self._future()
        waiters = self._resource_waiters.setdefault(resource, [])
        waiters.append(future)
        try:
            return await _done_within(future, timeout_s)
        finally:
            if future.cancelled():  # the wait timed out, or the caller was cancelled
                waiters.remove(future)
                if not waiters and self._resource_waiters.get(resource) is waiters:
                    del self._resource_waiters[resource]

    def notify(self) -> None:
        """Wake the callers whose awaited change has happened. Called whenever the state may have changed."""
        state = self._state()
        if self._index_waiters:
            for index, future in self._index_waiters:
                if state.index > index and not future.done():
                    future.set_result(None)
            self._index_waiters = [(i, f) for i, f in self._index_waiters if not f.done()]
        changed, state.changed_resources = state.changed_resources, {}
        if changed is None:  # a snapshot replaced the state: any resource may have changed
            self._wake(*self._resource_waiters)
        elif changed and self._resource_waiters:
            self._wake(*changed, *{(kind, namespace, ""): None for kind, namespace, _ in changed})

    def _wake(self, *resources: Resource) -> None:
        for resource in resources:
            for future in self._resource_waiters.pop(resource, ()):
                if not future.done():
                    future.set_result(None)

    @staticmethod
    def _future() -> asyncio.Future[None]:
        return asyncio.get_running_loop().create_future()


async def _done_within(future: asyncio.Future[None], timeout_s: float) -> bool:
    try:
        await asyncio.wait([future], timeout=timeout_s)
        return future.done()
    finally:
        future.cancel()
