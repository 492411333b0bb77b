"""Queues: the order of deliveries, what happens to each item, and the settings and limits of queues."""

from __future__ import annotations

import copy
from dataclasses import dataclass, replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from peercron.core.apply import apply
from peercron.core.apply.queues import message_queues
from peercron.core.apply.queues.message_queues import QUEUE_NAME_MAX
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.message_queues import (
    AckItems,
    DeleteQueue,
    ExtendDelivery,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
)
from peercron.core.limits import (
    ATTEMPTS_PER_ITEM,
    DELAY_MS_MAX,
    ITEM_BYTES_MAX,
    LEASE_MS_MAX,
    LEASE_MS_MIN,
    NAME_LENGTH_MAX,
    PRIORITY_MAX,
    RECEIVED_BYTES_MAX,
    RECEIVED_MAX,
    VISIBILITY_MS,
)
from peercron.core.model.message_queues import Item, Queue
from peercron.core.queries.queues import item_runs as rules
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import words
from peercron.formats.wire.snapshot import blocks, freeze, read_snapshot
from tests.core.builders import NOW, cluster, complaint, done, refused

Q = ("default", "q")
DEAD = ("default", "q.dead")


def put(
    state: ClusterState, payload: bytes = b"x", now_ms: int = NOW, queue: tuple[str, str] = Q, **more: object
) -> int:
    value = done(state, PutItem(*queue, payload, **more), now_ms).value  # type: ignore[arg-type]
    assert isinstance(value, int)
    return value


def receive(
    state: ClusterState, most: int = 1, now_ms: int = NOW, queue: tuple[str, str] = Q
) -> tuple[int, tuple[int, ...]]:
    """Receive items, and return (token, item ids) of the delivery, or (0, ()) if no item is ready."""
    token = done(state, ReceiveItems(*queue, most), now_ms).value
    if token is None:
        return 0, ()
    assert isinstance(token, int)
    return token, state.deliveries[token].items


def drained(state: ClusterState, now_ms: int = NOW) -> list[bytes]:
    """Receive and acknowledge all ready items one by one. Return their payloads in the order of delivery."""
    got = []
    while (delivery := receive(state, 1, now_ms))[0]:
        got.append(state.items["default/q"][delivery[1][0]].payload)
        done(state, AckItems(delivery[0]), now_ms)
    return got


def test_items_of_equal_priority_are_first_come_first_served() -> None:
    state = cluster("a")
    for payload, priority in ((b"1", 0), (b"2", 5), (b"3", 0), (b"4", -1), (b"5", 5)):
        put(state, payload, priority=priority)
    assert drained(state) == [b"2", b"5", b"1", b"3", b"4"]


def test_a_returned_item_keeps_its_place() -> None:
    state = cluster("a")
    for payload in (b"1", b"2", b"3"):
        put(state, payload)
    token, _ = receive(state, 2)
    done(state, NackItems(token))
    assert drained(state) == [b"1", b"2", b"3"]


def test_a_delayed_item_does_not_block_the_others() -> None:
    state = cluster("a")
    put(state, b"late", delay_ms=5_000)
    put(state, b"now")
    assert queue_index(state, "default/q").next_ms == NOW + 5_000
    assert drained(state, NOW + 4_999) == [b"now"]
    assert drained(state, NOW + 5_000) == [b"late"]


def test_only_one_item_of_a_group_is_in_flight() -> None:
    state = cluster("a")
    first, second, other = put(state, group="g"), put(state, group="g", priority=9), put(state, group="h")
    token, items = receive(state, 10)
    assert items == (first, other)
    assert receive(state) == (0, ())
    done(state, NackItems(token, (first,), delay_ms=1_000))
    assert receive(state) == (0, ())  # the first item is delayed, and blocks the second
    again, items = receive(state, now_ms=NOW + 1_000)
    assert items == (first,)
    done(state, AckItems(again))
    assert receive(state)[1] == (second,)


def test_a_dead_letter_does_not_block_its_group() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=1))
    first, second = put(state, group="g"), put(state, group="g")
    done(state, NackItems(receive(state)[0], reason="no route"))
    assert receive(state)[1] == (second,)
    dead = state.items["default/q.dead"][first]
    assert (dead.origin, words(dead.reason), dead.token) == ("default/q", "no route", 0)


def test_the_token_of_a_delivery_is_a_fencing_token_with_a_lease() -> None:
    state = cluster("a")
    put(state)
    put(state)
    token, _ = receive(state)
    assert token == state.index == state.last_token
    assert state.leases[token].ttl_ms == VISIBILITY_MS
    later, _ = receive(state)
    assert later > token


def test_a_delivery_can_be_settled_in_parts() -> None:
    state = cluster("a")
    ids = [put(state) for _ in range(3)]
    token, _ = receive(state, 3)
    assert done(state, AckItems(token, (ids[1],))).value == 2
    assert refused(state, AckItems(token, (ids[1],))) is Refusal.STALE_TOKEN
    assert done(state, NackItems(token, (ids[0],))).value == 1
    assert done(state, AckItems(token)).value == 0
    assert (list(state.items["default/q"]), state.leases, state.deliveries) == ([ids[0]], {}, {})


def test_after_the_visibility_timeout_items_cannot_be_settled() -> None:
    state = cluster("a")
    item = put(state)
    token, _ = receive(state)
    done(state, ExpireLease(token))
    for late in (AckItems(token), NackItems(token), ExtendDelivery(token, 1_000), AckItems(token, (item,))):
        assert refused(state, late) is Refusal.STALE_TOKEN
    again, items = receive(state)
    assert items == (item,)
    assert state.items["default/q"][item].attempts == 2
    assert refused(state, AckItems(token, (item,))) is Refusal.STALE_TOKEN
    done(state, AckItems(again, (item,)))


def test_after_the_last_attempt_an_item_becomes_a_dead_letter() -> None:
    state = cluster("a")
    item = put(state, b"poison")
    for _ in range(ATTEMPTS_PER_ITEM):
        done(state, ExpireLease(receive(state)[0]))
    assert receive(state) == (0, ())
    assert state.items == {"default/q.dead": state.items["default/q.dead"]}
    assert state.items["default/q.dead"][item].attempts == ATTEMPTS_PER_ITEM
    for _ in range(20):  # a dead letter stays a dead letter, however often it is returned
        done(state, NackItems(receive(state, queue=DEAD)[0]))


def test_a_delivery_that_its_receiver_never_saw_does_not_count_as_an_attempt() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=1))
    item = put(state)
    for _ in range(3):
        done(state, NackItems(receive(state)[0], unseen=True))
    assert state.items["default/q"][item].attempts == 0


def test_a_delivery_ends_with_its_client_session() -> None:
    state = cluster("a")
    client = done(state, OpenClient("worker", 5_000)).value
    assert isinstance(client, int)
    item = put(state)
    done(state, ReceiveItems(*Q, client=client))
    done(state, CloseClient(client))
    assert (state.deliveries, state.leases) == ({}, {})
    assert refused(state, ReceiveItems(*Q, client=client)) is Refusal.STALE_TOKEN
    assert receive(state)[1] == (item,)


def test_the_leader_is_notified_of_an_extended_delivery() -> None:
    state = cluster("a")
    put(state)
    token, _ = receive(state)
    state.changed_leases = {}
    done(state, ExtendDelivery(token, 90_000))
    assert (state.leases[token].ttl_ms, list(state.changed_leases)) == (90_000, [token])


def test_the_size_of_a_delivery_is_limited() -> None:
    state = cluster("a")
    for _ in range(6):
        put(state, bytes(ITEM_BYTES_MAX))
    assert len(receive(state, 6)[1]) == RECEIVED_BYTES_MAX // ITEM_BYTES_MAX
    assert len(receive(state, 6)[1]) == 2


def test_a_repeated_put_with_a_key_is_recognized_for_a_while(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(message_queues, "DONE_KEYS_KEPT_PER_QUEUE", 2)
    state = cluster("a")
    item = put(state, key="k")
    assert put(state, key="k") == item
    assert put(state, key="k", queue=("other", "q")) != item
    drained(state)
    assert put(state, key="k") == item
    for key in ("l", "m"):
        put(state, key=key)
    drained(state)
    assert put(state, key="k") > item
    assert len(state.done_keys["default/q"]) == 2


def test_a_dead_letter_can_be_replayed_but_not_put_again() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=1))
    item = put(state, key="k", priority=3)
    put(state, b"other")
    done(state, NackItems(receive(state)[0], (item,)))
    assert put(state, key="k") == item
    assert done(state, ReplayItems(*Q, 10)).value == 1
    back = state.items["default/q"][item]
    assert (back.attempts, back.origin, back.key, back.priority) == (0, "", "k", 3)
    assert "default/q.dead" not in state.items
    assert receive(state)[1] == (item,)


def test_replay_moves_only_dead_letters_of_the_queue_up_to_the_limit() -> None:
    state = cluster("a")
    for name in ("p", "q"):
        done(state, PutQueue("default", name, 1_000, 1, "lost"))
    ids = [put(state, queue=("default", name)) for name in "pqpqp"]
    for name in "pqpqp":
        done(state, NackItems(receive(state, queue=("default", name))[0]))
    assert list(state.items["default/lost"]) == ids
    assert done(state, ReplayItems("default", "p", 2)).value == 2
    assert list(state.items["default/p"]) == [ids[0], ids[2]]
    assert done(state, ReplayItems("default", "p", 2)).value == 1
    assert list(state.items["default/lost"]) == [ids[1], ids[3]]


def test_a_dead_letter_that_dies_again_after_its_replay_is_delivered_once() -> None:
    state = cluster("a")
    done(state, PutQueue("default", "p", VISIBILITY_MS, 1, "q.dead"))
    done(state, PutQueue("default", "q", VISIBILITY_MS, 1))
    for queue in (("default", "p"), ("default", "p"), Q):
        put(state, queue=queue)
        done(state, NackItems(receive(state, queue=queue)[0]))
    done(state, ReplayItems(*Q, 1))
    done(state, NackItems(receive(state)[0]))
    restarted = copy.deepcopy(state)
    first, second, last = state.items["default/q.dead"]
    assert receive(restarted, 9, queue=DEAD)[1] == receive(state, 9, queue=DEAD)[1] == (first, second, last)
    assert restarted == state


def test_a_purge_deletes_items_in_flight_too() -> None:
    state = cluster("a")
    for _ in range(3):
        put(state, key="k", group="g")
    put(state)
    token, _ = receive(state)
    assert done(state, PurgeQueue(*Q)).value == 2
    assert (state.items, state.deliveries, state.leases, state.item_count, state.item_bytes) == ({}, {}, {}, 0, 0)
    assert refused(state, AckItems(token)) is Refusal.STALE_TOKEN
    assert put(state, key="k") == state.index


def test_only_an_empty_queue_is_deleted() -> None:
    state = cluster("a")
    put(state, key="k")
    assert refused(state, DeleteQueue(*Q)) is Refusal.CONFLICT
    drained(state)
    done(state, DeleteQueue(*Q))
    assert (state.queues, state.done_keys) == ({}, {})
    assert refused(state, ReceiveItems(*Q)) is Refusal.NOT_FOUND


def test_equal_settings_keep_the_revision() -> None:
    state = cluster("a")
    wanted = PutQueue(*Q, 9_000, 3, "lost", if_revision=0)
    revision = done(state, wanted).value
    assert state.queues["default/q"] == Queue("default", "q", 9_000, 3, "lost", revision)  # type: ignore[arg-type]
    assert refused(state, wanted) is Refusal.CONFLICT
    assert done(state, replace(wanted, if_revision=None)).value == revision
    assert done(state, replace(wanted, max_attempts=4, if_revision=revision)).value != revision  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("command", "field"),
    [
        (PutItem("a b", "q", b""), "namespace"),
        (PutItem("default", "x" * (NAME_LENGTH_MAX - 4), b""), "name"),
        (PutItem(*Q, b"", priority=PRIORITY_MAX + 1), "priority"),
        (PutItem(*Q, b"", key="k" * 513), "key"),
        (PutItem(*Q, b"", group="ä" * 257), "group"),
        (PutItem(*Q, b"", delay_ms=-1), "delay"),
        (PutItem(*Q, b"", delay_ms=DELAY_MS_MAX + 1), "delay"),
        (PutQueue(*Q, 5, 5), "visibility"),
        (PutQueue(*Q, 1_000, -1), "max_attempts"),
        (PutQueue(*Q, 1_000, 1, "q"), "dead_letters"),
        (PutQueue(*Q, 1_000, 1, "a/b"), "dead_letters"),
        (ReceiveItems("default", "there", 0), "max"),
        (ReceiveItems("default", "there", RECEIVED_MAX + 1), "max"),
        (ReceiveItems("default", "there", visibility_ms=5), "visibility"),
        (ReplayItems("default", "there", 0), "max"),
    ],
    ids=repr,
)
def test_a_refusal_names_the_invalid_field(command: PutItem, field: str) -> None:
    state = cluster("a")
    done(state, PutQueue("default", "there", 1_000, 1))
    before = copy.deepcopy(state)
    assert complaint(state, command) == field
    before.index = state.index
    assert state == before


def test_queues_items_and_bytes_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    state = cluster("a")
    assert refused(state, PutItem(*Q, bytes(ITEM_BYTES_MAX + 1))) is Refusal.LIMIT
    monkeypatch.setattr(message_queues, "ITEMS_MAX", 2)
    monkeypatch.setattr(message_queues, "QUEUES_MAX", 1)
    put(state)
    assert refused(state, PutItem("default", "r", b"")) is Refusal.LIMIT
    put(state)
    assert refused(state, PutItem(*Q, b"")) is Refusal.LIMIT
    monkeypatch.setattr(message_queues, "ITEMS_MAX", 9)
    monkeypatch.setattr(message_queues, "ITEMS_BYTES_MAX", 5)
    assert refused(state, PutItem(*Q, b"1234")) is Refusal.LIMIT
    put(state, b"123")
    # The number of queues is at its limit, but an existing queue can still be changed.
    done(state, PutQueue(*Q, 1_000, 1))
    # The queue for dead letters is created although the number of queues is at its limit.
    done(state, NackItems(receive(state)[0]))


def test_waiting_receivers_are_notified_of_changes() -> None:
    state = cluster("a")
    put(state, group="g")
    put(state, group="g")
    for change in (
        lambda: put(state),
        lambda: receive(state),
        lambda: done(state, ExpireLease(next(iter(state.deliveries)))),
        lambda: done(state, AckItems(receive(state)[0])),
        lambda: done(state, PurgeQueue(*Q)),
    ):
        state.changed_resources = {}
        change()
        assert ("queue", *Q) in state.changed_resources


def test_arrivals_are_reported_to_the_registered_functions(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: list[tuple[str, int]] = []
    monkeypatch.setattr(message_queues, "ARRIVALS", [lambda _state, queue, item: seen.append((queue.key, item.id))])
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, 1))
    item = put(state, key="k")
    put(state, key="k")  # a put with a known key adds no item
    done(state, NackItems(receive(state)[0]))
    done(state, ReplayItems(*Q, 1))
    assert seen == [("default/q", item), ("default/q.dead", item), ("default/q", item)]


def test_older_feature_levels_have_no_queues() -> None:
    assert refused(ClusterState(), PutItem(*Q, b"")) is Refusal.UNSUPPORTED


def test_the_index_of_a_long_queue_is_built_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The index is built while the queue is empty, and then updated with each item."""
    built = []
    original = rules.QueueIndex
    monkeypatch.setattr(rules, "QueueIndex", lambda items, now_ms: built.append(len(items)) or original(items, now_ms))
    state = cluster("a")
    for n in range(300):
        put(state, group=f"g{n % 7}", priority=n % 3)
    drained(state)
    assert sum(built) == 0
    for _ in range(3):
        put(state)
        done(state, PutQueue(*Q, 1_000, max_attempts=1))
        done(state, NackItems(receive(state)[0]))
    for _ in range(3):
        done(state, ReplayItems(*Q, 1))
    assert len(drained(state)) == 3
    assert sum(built) == 0


@dataclass
class NaiveQueue:
    """A naive queue: a list of rows that is searched from the start each time."""

    items: list[Item]
    dead: list[Item]
    done: list[str]
    now_ms: int = NOW
    max_attempts: int = 2

    def can_go(self, item: Item) -> bool:
        ahead = [other for other in self.items if other.group == item.group and other.place < item.place]
        return not item.token and item.not_before_ms <= self.now_ms and not (item.group and ahead)

    def next(self, most: int) -> list[int]:
        ready = sorted(filter(self.can_go, self.items), key=lambda item: (-item.priority, item.place))
        return [item.id for item in ready[:most]]

    def change(self, id_: int, **changes: object) -> None:
        self.items = [replace(item, **changes) if item.id == id_ else item for item in self.items]  # type: ignore[arg-type]

    def remove(self, id_: int) -> Item:
        (item,) = [item for item in self.items if item.id == id_]
        self.items.remove(item)
        return item

    def return_item(self, id_: int, delay_ms: int) -> None:
        (item,) = [item for item in self.items if item.id == id_]
        if item.attempts >= self.max_attempts:
            self.dead.append(self.remove(id_))
        else:
            self.change(id_, token=0, not_before_ms=self.now_ms + delay_ms)


@settings(max_examples=60)
@given(st.randoms(use_true_random=False), st.integers(1, 120))
def test_queues_behave_like_a_naive_implementation(dice: Random, steps: int) -> None:
    state, naive = cluster("a"), NaiveQueue([], [], [])
    done(state, PutQueue(*Q, 1_000, max_attempts=2))
    for _ in range(steps):
        naive.now_ms += dice.choice((0, 0, 1, 500))
        _step(dice, state, naive)
        if dice.random() < 0.1:  # continue with a copy that has only the replicated data
            state = read_snapshot(blocks(freeze(state)))
        index = queue_index(state, "default/q")
        index.release(naive.now_ms)
        assert [item.id for item in index.first(99)] == naive.next(99)
        assert len(index.items) == len(naive.items) == index.ready + index.delayed + index.behind + index.in_flight
        assert index.keys == {item.key: item.id for item in naive.items if item.key}
        assert list(state.items.get("default/q.dead", {})) == [item.id for item in naive.dead]


def _step(dice: Random, state: ClusterState, naive: NaiveQueue) -> None:
    now_ms, token = naive.now_ms, dice.choice([*state.deliveries, 0])
    held = state.deliveries[token].items if token else ()
    some = tuple(dice.sample(held, dice.randrange(len(held) + 1))) or held
    what = dice.choice(("put", "put", "put", "receive", "receive", "ack", "nack", "expire", "purge", "replay"))
    if what == "put":
        key, delay_ms = dice.choice(("", "", "", "k", "l", "m")), dice.choice((0, 0, 0, 700))
        more = {"key": key, "priority": dice.randrange(2), "group": dice.choice(("", "g", "h")), "delay_ms": delay_ms}
        known = key and (key in naive.done or any(item.key == key for item in naive.items))
        id_ = put(state, b"x", now_ms, **more)
        if not known:
            more.pop("delay_ms")
            naive.items.append(Item(id_, id_, b"x", False, put_ms=now_ms, not_before_ms=now_ms + delay_ms, **more))  # type: ignore[arg-type]
    elif what == "receive":
        most = dice.randrange(1, 4)
        token, got = receive(state, most, now_ms)
        assert list(got) == naive.next(most)
        for id_ in got:
            naive.change(id_, token=token, attempts=next(i.attempts for i in naive.items if i.id == id_) + 1)
    elif what == "ack" and token:
        done(state, AckItems(token, some), now_ms)
        naive.done += [naive.remove(id_).key for id_ in some]
    elif what == "nack" and token:
        delay_ms = dice.choice((0, 0, 300))
        done(state, NackItems(token, some, delay_ms), now_ms)
        for id_ in some:
            _return_to_naive_queue(naive, id_, delay_ms)
    elif what == "expire" and token:
        done(state, ExpireLease(token), now_ms)
        for id_ in held:
            _return_to_naive_queue(naive, id_, 0)
    elif what == "purge" and dice.random() < 0.2:
        done(state, PurgeQueue(*Q), now_ms)
        naive.items = []
    elif what == "replay":
        assert isinstance(apply(state, ReplayItems(*Q, 2), now_ms), Done)
        for item in naive.dead[:2]:
            place = state.items["default/q"][item.id].place
            key = "" if any(other.key == item.key for other in naive.items) else item.key
            naive.items.append(replace(item, token=0, attempts=0, not_before_ms=0, place=place, key=key))
        naive.dead = naive.dead[2:]


def _return_to_naive_queue(naive: NaiveQueue, id_: int, delay_ms: int) -> None:
    before = len(naive.dead)
    naive.return_item(id_, delay_ms)
    naive.done += [item.key for item in naive.dead[before:]]


def test_a_dead_letter_that_is_in_flight_is_not_replayed() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 1_000, max_attempts=1))
    assert done(state, ReplayItems(*Q, 9)).value == 0
    for _ in "ab":
        put(state)
        done(state, NackItems(receive(state)[0]))
    put(state, b"of another queue", queue=DEAD)
    _, (first,) = receive(state, queue=DEAD)
    assert done(state, ReplayItems(*Q, 9)).value == 1
    assert first in state.items["default/q.dead"]
    assert len(state.items["default/q.dead"]) == 2


def test_the_name_of_a_queue_leaves_room_for_that_of_its_dead_letters() -> None:
    state = cluster("a")
    longest = "x" * QUEUE_NAME_MAX
    done(state, PutQueue("default", longest, 1_000, 5, dead_letters="y" * QUEUE_NAME_MAX))
    for too_long in (PutQueue("default", longest + "x", 1_000, 5), PutQueue(*Q, 1_000, 5, dead_letters=longest + "x")):
        assert refused(state, too_long) is Refusal.INVALID


def test_a_delivery_has_the_visibility_timeout_of_its_request_or_of_the_queue() -> None:
    state = cluster("a")
    done(state, PutQueue(*Q, 7_000, 5))
    for asked_ms, ttl_ms in ((0, 7_000), (9_000, 9_000)):
        put(state)
        token = int(done(state, ReceiveItems(*Q, visibility_ms=asked_ms)).value or 0)
        assert state.leases[token].ttl_ms == ttl_ms


def test_a_deleted_queue_leaves_no_rows() -> None:
    state = cluster("a")
    put(state, key="k")
    done(state, AckItems(receive(state)[0]))
    assert state.done_keys
    done(state, DeleteQueue(*Q))
    assert (state.queues, state.items, state.done_keys, state.item_count, state.item_bytes) == ({}, {}, {}, 0, 0)


def test_only_a_change_of_a_queue_wakes_those_who_wait_for_it() -> None:
    state, kept = cluster("a"), PutQueue(*Q, 1_000, 5)
    for command, marks in ((kept, ["default/q"]), (kept, []), (DeleteQueue(*Q), ["default/q"])):
        state.changed_queues = {}
        done(state, command)
        assert list(state.changed_queues) == marks


def test_a_delivery_can_be_extended_within_the_limits_of_a_lease() -> None:
    state = cluster("a")
    done(state, PutItem("default", "q", b"1"))
    token = done(state, ReceiveItems("default", "q")).index
    for ttl_ms in (LEASE_MS_MIN, LEASE_MS_MAX):
        done(state, ExtendDelivery(token, ttl_ms))
    for ttl_ms in (LEASE_MS_MIN - 1, LEASE_MS_MAX + 1):
        assert refused(state, ExtendDelivery(token, ttl_ms)) is Refusal.INVALID
    assert state.leases[token].ttl_ms == LEASE_MS_MAX


def test_items_that_become_dead_letters_together_keep_their_order() -> None:
    state = cluster("a")
    done(state, PutQueue("default", "q", 30_000, 1, ""))
    items = [int(done(state, PutItem("default", "q", b"1")).value or 0) for _ in range(3)]
    done(state, NackItems(done(state, ReceiveItems("default", "q", 3)).index))
    letters = list(state.items["default/q.dead"].values())
    assert [letter.id for letter in letters] == items
    first = letters[0].place
    assert [letter.place for letter in letters] == [first, first + 1, first + 2]
