"""Queues: settings, items and deliveries, and an index that finds the next item.

The index is not replicated, because each member can build it from the items.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from itertools import islice

from peercron.core.limits import OLDEST_SEARCHED_MAX
from peercron.core.model.call_results import Tries
from peercron.core.model.delayed_groups import DelayedGroups
from peercron.core.model.lazy_heap import LazyHeap
from peercron.core.stored_format import since
from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class Queue:
    """The settings of a queue. Putting an item into a missing queue creates the queue with defaults."""

    namespace: str
    name: str
    #: Default visibility timeout: how long a received item is hidden from other receivers.
    visibility_ms: int
    #: Maximum number of deliveries of an item. If the last one fails, the item becomes a dead letter. 0: no limit.
    max_attempts: int
    #: Name of the queue for dead letters, in the same namespace. Empty: `name` + DEAD_LETTER_SUFFIX.
    dead_letters: str
    #: Index of the command that last changed these settings.
    revision: int
    #: Key of the queue to which its calls were last moved. Their callers find them there. Empty: none were.
    moved_to: str = since(6, default="")

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def dead_letter_name(self) -> str:
        return self.dead_letters or self.name + DEAD_LETTER_SUFFIX


#: A call that has lost so many attempts is a problem. Two deployments in a row can cause fewer.
CRASHING_LOSSES = 3
#: Suffix in the name of the default queue for dead letters.
DEAD_LETTER_SUFFIX = ".dead"


@dataclass(frozen=True, slots=True)
class CallProgress:
    """The state that a call keeps between its runs. To its job, they look like the attempts of one run."""

    #: The job gets this as its `ctx.run_id` in all runs.
    first_run_id: str
    attempts: int = 0
    #: How many of the attempts were lost after their start.
    losses: int = 0
    #: Ids of the nodes of the last failed attempts, the oldest first.
    failed_on: tuple[str, ...] = ()
    checkpoint: bytes = b""


@dataclass(frozen=True, slots=True)
class Item:
    """An item of a queue."""

    #: The id never changes, even if the item moves to another queue.
    id: int
    #: Sequence number: an item that enters a queue gets a larger number than all earlier items. Items of equal priority
    #: are delivered in this order.
    place: int
    payload: bytes
    #: True: the payload is arbitrary bytes. False: the payload is JSON text.
    binary: bool
    key: str
    priority: int
    group: str
    put_ms: int
    #: The item is not delivered before this instant.
    not_before_ms: int
    #: Number of deliveries that count towards `Queue.max_attempts`.
    attempts: int = 0
    #: Token of the current delivery. 0: the item is waiting in the queue.
    token: int = 0
    #: For a dead letter: key of the queue in which its deliveries failed. Otherwise empty.
    origin: str = ""
    #: Why the last delivery of the item failed.
    reason: str = ""
    #: If the item is a call: the attempts of its ended runs. None: there were none.
    tries: Tries | None = since(4, default=None)
    #: If the item is a call: its function, as "module:name". No other function gets it. Empty: any job may.
    callee: str = since(5, default="")
    #: True: the item becomes a dead letter when the first run with an attempt has not succeeded.
    has_one_run: bool = since(5, default=False)
    #: When `not_before_ms` was set; see `model.rewinds`. 0: the item was never delayed or returned.
    delay_set_ms: int = since(6, default=0)
    #: If the item is a call: what the caller's hooks send to its runs, as a JSON object of texts. Empty: nothing.
    headers: str = since(6, default="")
    #: None: the item is no call, none of its runs has had an attempt, or it is a dead letter.
    progress: CallProgress | None = since(6, default=None)
    #: True: the item is not delivered until the leader has reviewed the backfill of its run.
    is_held: bool = since(6, default=False)
    #: `Run.stays_on` of its last run, for the next one. A dead letter has none.
    stays_on: str = since(7, default="")

    @property
    def is_call(self) -> bool:
        """Return whether `enqueue` has put the item. A task of Django has no callee, and at least empty headers."""
        return bool(self.callee or self.headers)

    @property
    def losses(self) -> int:
        return self.progress.losses if self.progress is not None else 0

    @property
    def size(self) -> int:
        """Return how many bytes of the item count towards ITEMS_BYTES_MAX."""
        return len(self.payload) + len(self.headers) + (len(self.progress.checkpoint) if self.progress else 0)


@dataclass(frozen=True, slots=True)
class Delivery:
    """Items that one receiver is processing.

    The token of a delivery is the index of the command that created it. `ClusterState.deliveries` is keyed by this
    token. A delivery to a client has a lease whose id is the token, and ends when this lease ends. A delivery to a run
    has no lease.
    """

    queue: str
    items: tuple[int, ...]
    #: Human-readable name of the receiver.
    owner: str
    received_ms: int


class QueueIndex:
    """An index of the items of one queue. Each item is in one of these states:

    ready      the item can be delivered now
    delayed    the item becomes ready later
    in flight  a delivery holds the item
    behind     the item waits for an earlier item of its group, or is held

    Only the first item of a group can be ready, delayed or in flight. So the items of a group are delivered strictly in
    order. An index that was just built delivers the same items as one that was updated with every change.

    Args:
        items: the queue's table in `ClusterState.items`, not a copy.
        now_ms: `ClusterState.now_ms`.
    """

    __slots__ = (
        "_delayed",
        "_groups",
        "_ready",
        "behind",
        "crashing",
        "delayed_groups",
        "failed",
        "in_flight",
        "items",
        "keys",
    )

    def __init__(self, items: dict[int, Item], now_ms: int) -> None:
        self.items: dict[int, Item] = items
        #: Unique key -> id of its item.
        self.keys: dict[str, int] = {item.key: item.id for item in items.values() if item.key}
        #: Ids of the calls that have lost at least CRASHING_LOSSES attempts.
        self.crashing: set[int] = {item.id for item in items.values() if item.losses >= CRASHING_LOSSES}
        #: Ids of the items of which a delivery has failed.
        self.failed: set[int] = {item.id for item in items.values() if item.reason}
        self.delayed_groups: DelayedGroups = DelayedGroups()
        ready: list[tuple[int, ...]] = []
        delayed: list[tuple[int, ...]] = []
        #: Group -> ids of its items, in order. A plain dict would search for its first key after many deletions.
        self._groups: dict[str, OrderedDict[int, None]] = {}
        self.in_flight: int = 0
        self.behind: int = 0
        for item in items.values():
            if item.token:
                self.in_flight += 1
            if self._stand_in_group(item) and not item.token:
                if item.is_held:
                    self.behind += 1
                elif item.not_before_ms > now_ms:
                    delayed.append((item.not_before_ms, item.id))
                    self._delay_group(item)
                else:
                    ready.append(rank_of_item(item))
        self._ready, self._delayed = LazyHeap(ready), LazyHeap(delayed)

    @property
    def ready(self) -> int:
        """Return the number of ready items. Items whose delay is over count only after `release` has been called."""
        return len(self._ready)

    @property
    def delayed(self) -> int:
        return len(self._delayed)

    @property
    def next_ms(self) -> int | None:
        """Return when the next delayed item becomes ready. None: no item is delayed."""
        return self._delayed.first[0] if self._delayed.first is not None else None

    def release(self, now_ms: int) -> None:
        """Make delayed items ready if their delay is over."""
        while (first := self._delayed.first) is not None and first[0] <= now_ms:
            item = self.items[first[-1]]
            self._ready.push(rank_of_item(item))
            self._delayed.pop()
            if item.group:
                self.delayed_groups.discard(item.group)

    def first(self, most: int) -> list[Item]:
        """Return up to `most` ready items, in the order of their delivery."""
        return [self.items[rank[-1]] for rank in self._ready.smallest(most)]

    @property
    def next(self) -> Item | None:
        """Return the next item to deliver. None: no item is ready."""
        return self.items[self._ready.first[-1]] if self._ready.first is not None else None

    def first_of_group(self, group: str) -> int | None:
        """Return the id of the item for which the others of its group wait. None: the group has no items."""
        return next(iter(self._groups.get(group, ())), None)

    @property
    def next_blocking(self) -> Item | None:
        """Return the next delayed item to become ready, of those that hold up their group. None: none does."""
        id_ = self.delayed_groups.first_id
        return None if id_ is None else self.items[id_]

    def take(self) -> None:
        """Mark the next item as in flight. The caller updates the item in `items`."""
        self._ready.pop()
        self.in_flight += 1

    def add(self, item: Item, now_ms: int) -> None:
        """Add an item to the index. The caller has already put it into `items`."""
        if item.key:
            self.keys[item.key] = item.id
        if item.reason:
            self.failed.add(item.id)
        if self._stand_in_group(item):
            self._wait(item, now_ms)

    def give_back(self, item: Item, now_ms: int) -> None:
        """Put an in-flight item back into its place in the queue. The caller has already updated it in `items`."""
        self.in_flight -= 1
        if item.reason:
            self.failed.add(item.id)
        else:
            self.failed.discard(item.id)
        self._wait(item, now_ms)

    def remove(self, item: Item, now_ms: int) -> None:
        """Remove an in-flight item from the index. The caller has already deleted it from `items`."""
        self.in_flight -= 1
        self.crashing.discard(item.id)
        self.failed.discard(item.id)
        if item.key:
            self.keys.pop(item.key, None)
        was_first = self._leave_group(item, now_ms)
        assert was_first, "only the first item of a group can be in flight"

    def discard(self, item: Item, now_ms: int) -> None:
        """Remove a waiting item from the index. The caller has already deleted it from `items`.

        Args:
            item: the deleted item.
            now_ms: the time that was last passed to `release`.
        """
        self.crashing.discard(item.id)
        self.failed.discard(item.id)
        if item.key:
            self.keys.pop(item.key, None)
        if self._leave_group(item, now_ms):
            self._stop_waiting(item, now_ms)

    def update(self, item: Item, now_ms: int) -> None:
        """Replace an item in `items` by one with the same key, group, token and reason. `now_ms`: see `discard`."""
        old, self.items[item.id] = self.items[item.id], item
        if not item.token and (not item.group or self.first_of_group(item.group) == item.id):
            self._stop_waiting(old, now_ms)
            self.delayed_groups.discard(item.group)
            self._wait(item, now_ms)

    def _stop_waiting(self, item: Item, now_ms: int) -> None:
        if item.is_held:
            self.behind -= 1
        elif item.not_before_ms > now_ms:
            self._delayed.discard((item.not_before_ms, item.id))
        else:
            self._ready.discard(rank_of_item(item))

    def _leave_group(self, item: Item, now_ms: int) -> bool:
        """Remove the item from its group. If it was the first, the next item of the group becomes ready or delayed.

        Return whether the item was the first. An item without a group counts as the first.
        """
        if not item.group:
            return True
        group = self._groups[item.group]
        was_first = next(iter(group)) == item.id
        del group[item.id]
        if was_first:
            self.delayed_groups.discard(item.group)
        else:
            self.delayed_groups.resize(item.group, len(group) - 1)
        if not group:
            del self._groups[item.group]
            return True
        self.behind -= 1
        if was_first:
            self._wait(self.items[next(iter(group))], now_ms)
        return was_first

    def _stand_in_group(self, item: Item) -> bool:
        """Add the item to its group. Return whether it is the first. An item without a group counts as the first."""
        if not item.group:
            return True
        group = self._groups.setdefault(item.group, OrderedDict())
        group[item.id] = None
        if len(group) == 1:
            return True
        self.behind += 1
        self.delayed_groups.resize(item.group, len(group) - 1)
        return False

    def _delay_group(self, first: Item) -> None:
        if first.group:
            self.delayed_groups.add(first.group, (first.not_before_ms, first.id), len(self._groups[first.group]) - 1)

    def _wait(self, item: Item, now_ms: int) -> None:
        if item.losses >= CRASHING_LOSSES:
            self.crashing.add(item.id)
        if item.is_held:
            self.behind += 1
        elif item.not_before_ms > now_ms:
            self._delayed.push((item.not_before_ms, item.id))
            self._delay_group(item)
        else:
            self._ready.push(rank_of_item(item))


def rank_of_item(item: Item) -> tuple[int, int, int]:
    """Return a key that sorts ready items in the order of their delivery."""
    return -item.priority, item.place, item.id


def oldest_ms(items: Iterable[Item], now_ms: int) -> int | None:
    """Find the first item that is not delayed, and return since when it has been available.

    Return None if there is no such item among the first OLDEST_SEARCHED_MAX items.
    """
    for item in islice(items, OLDEST_SEARCHED_MAX):
        since_ms = max(item.put_ms, item.not_before_ms)
        if since_ms <= now_ms:
            return since_ms
    return None
