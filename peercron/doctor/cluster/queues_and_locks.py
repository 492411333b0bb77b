"""Findings on queues and locks: old items, locks that are held for long, and locks with many waiters."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.model.message_queues import Queue, oldest_ms
from peercron.core.names import short_name
from peercron.units import counted, span
from peercron.views.findings import Finding, note, warning

#: A queue is reported if one of its items has waited this long for a consumer.
ITEM_OLD_MS: Final = 3_600_000
#: A lock is reported if it has been held this long and other requests wait for it.
HELD_WHILE_WAITED_MS: Final = 3_600_000
#: A lock that has been held this long is reported even if no request waits for it.
HELD_LONG_MS: Final = 24 * 3_600_000
#: A lock with this many waiters is reported.
WAITERS_MANY: Final = 100


def of_queues(state: ClusterState, now_ms: int) -> Iterator[Finding | None]:
    """Yield findings on items that have waited long.

    Also yields None once per queue, so that the caller can let other work run during a long search.
    """
    queues = tuple(state.queues.values())
    dead_letter_queues = {f"{queue.namespace}/{queue.dead_letter_name}": None for queue in queues}
    for queue in queues:
        yield None
        if queue.key not in dead_letter_queues:
            yield from _old(state, queue, now_ms)


def of_lock(state: ClusterState, key: str, now_ms: int) -> Iterator[Finding]:
    """Yield a finding if many requests wait for the lock, and one for each holder that has held it for too long."""
    waiting = len(state.lock_waiters.get(key, ()))
    see = f"peercron lock show {short_name(key)}"
    if waiting >= WAITERS_MANY:
        yield warning("lock_line", f"lock {key}", f"{waiting} requests wait for it", see)
    for token, grant in tuple(state.lock_grants.get(key, {}).items()):
        held_ms = now_ms - grant.granted_ms
        what = f"held for {span(held_ms)} by {grant.claim.owner}"
        if waiting and held_ms >= HELD_WHILE_WAITED_MS:
            advice = f"{see}; to take it from its holder: peercron lock release {short_name(key)} {token}"
            yield warning("lock_held", f"lock {key}", f"{what}, with {counted(waiting, 'waiter', 'waiters')}", advice)
        elif held_ms >= HELD_LONG_MS:
            yield note("lock_held", f"lock {key}", what, see)


def _old(state: ClusterState, queue: Queue, now_ms: int) -> Iterator[Finding]:
    waiting = (item for item in state.items.get(queue.key, {}).values() if not item.token)
    since_ms = oldest_ms(waiting, now_ms)
    if since_ms is not None and now_ms - since_ms >= ITEM_OLD_MS:
        items = len(state.items[queue.key])
        what = f"{counted(items, 'item')} in the queue, one of them waiting for {span(now_ms - since_ms)}"
        advice = f"check that consumers run and keep up; peercron queue peek {short_name(queue.key)}"
        yield warning("queue_old", f"queue {queue.key}", what, advice)
