"""A change of a resource wakes the callers that wait for it, and no others."""

from __future__ import annotations

import asyncio

from peercron.core.cluster_state import ClusterState
from peercron.node.replication.change_waiters import StateWaiters
from tests.polling import until


class Waiter:
    def __init__(self, watch: StateWaiters, *resource: str) -> None:
        kind, namespace, name = resource
        self.changed = asyncio.ensure_future(watch.wait_for_change((kind, namespace, name), 60.0))


async def waiters(watch: StateWaiters, *names: str) -> dict[str, Waiter]:
    found = {name: Waiter(watch, "lock", "default", name) for name in names}
    await asyncio.sleep(0)
    return found


async def test_only_waiters_for_the_resource_are_woken() -> None:
    state = ClusterState()
    watch = StateWaiters(lambda: state)
    watch.notify()
    found = await waiters(watch, "a", "b", "")
    state.notify("lock", "default", "a")
    state.notify("queue", "default", "b")
    watch.notify()
    assert await found["a"].changed
    assert await found[""].changed  # waits for any lock of the namespace
    assert not found["b"].changed.done()
    state.notify("lock", "other", "b")
    watch.notify()
    await asyncio.sleep(0)
    assert not found["b"].changed.done()
    found["b"].changed.cancel()


async def test_a_wait_ends_when_the_time_is_up() -> None:
    state = ClusterState()
    watch = StateWaiters(lambda: state)
    assert not await watch.wait_for_change(("lock", "default", "a"), 0.0)
    assert watch._resource_waiters == {}


async def test_a_replaced_state_wakes_all_waiters() -> None:
    states = [ClusterState(), ClusterState()]
    watch = StateWaiters(lambda: states[-1])
    watch.notify()
    found = await waiters(watch, "a", "b")
    states.append(ClusterState(index=5))
    watch.notify()
    assert [await each.changed for each in found.values()] == [True, True]


async def test_a_caller_can_wait_for_an_index() -> None:
    state = ClusterState(index=4)
    watch = StateWaiters(lambda: state)
    await watch.wait_beyond(3, 60.0)
    waits = asyncio.ensure_future(watch.wait_beyond(4, 60.0))
    later = asyncio.ensure_future(watch.wait_beyond(5, 60.0))
    await until(lambda: len(watch._index_waiters) == 2)
    watch.notify()
    assert not waits.done()
    state.index = 5
    watch.notify()
    await waits
    assert not later.done()
    state.index = 7
    watch.notify()
    await later


async def test_callers_that_gave_up_are_forgotten() -> None:
    state = ClusterState(index=4)
    watch = StateWaiters(lambda: state)
    patient = (await waiters(watch, "a"))["a"]
    assert not await watch.wait_for_change(("lock", "default", "a"), 0.0)
    await watch.wait_beyond(4, 0.0)
    state.index = 5
    state.notify("lock", "default", "a")
    watch.notify()
    assert await patient.changed, "another caller still waits for this resource"
    assert (watch._index_waiters, watch._resource_waiters) == ([], {})


async def test_a_caller_that_was_woken_and_cancelled_at_once_does_no_harm() -> None:
    state = ClusterState()
    watch = StateWaiters(lambda: state)
    found = await waiters(watch, "a")
    (future,) = watch._resource_waiters["lock", "default", "a"]
    future.cancel()
    state.notify("lock", "default", "a")
    watch.notify()
    await asyncio.wait([found["a"].changed])


async def test_a_client_that_disconnects_leaves_nothing_behind() -> None:
    """The waiter must be removed at once, because the resource may never change."""
    watch = StateWaiters(ClusterState)
    found = await waiters(watch, "a", "b")
    for waiter in found.values():
        waiter.changed.cancel()
    await asyncio.wait([waiter.changed for waiter in found.values()])
    assert watch._resource_waiters == {}
