"""The index of a queue delivers items by priority, then by age. It keeps groups in order, and hides delayed items."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from peercron.core.limits import OLDEST_SEARCHED_MAX
from peercron.core.model.message_queues import Item, Queue, QueueIndex, oldest_ms
from tests.core.builders import NOW

ITEM = Item(1, 1, b"1", False, "", 0, "", NOW, 0)


def table(*items: Item) -> dict[int, Item]:
    return {item.id: item for item in items}


def made(id_: int, **changes: object) -> Item:
    return replace(ITEM, id=id_, place=id_, **changes)  # type: ignore[arg-type]


def counts(index: QueueIndex) -> tuple[int, int, int, int]:
    return index.ready, index.delayed, index.in_flight, index.behind


def test_items_are_delivered_by_priority_and_then_in_order() -> None:
    index = QueueIndex(table(made(1), made(2, priority=1), made(3, priority=1), made(4, priority=-1)), NOW)
    assert [item.id for item in index.first(9)] == [2, 3, 1, 4]
    assert [item.id for item in index.first(2)] == [2, 3]
    taken = []
    while index.next is not None:
        taken.append(index.next.id)
        index.take()
    assert (taken, counts(index)) == ([2, 3, 1, 4], (0, 0, 4, 0))


def test_a_delayed_item_becomes_ready_at_its_instant() -> None:
    index = QueueIndex(table(made(1, not_before_ms=NOW + 9), made(2, not_before_ms=NOW + 5)), NOW)
    assert (index.next_ms, counts(index)) == (NOW + 5, (0, 2, 0, 0))
    index.release(NOW + 4)
    assert index.next is None
    index.release(NOW + 5)
    assert (index.next_ms, counts(index)) == (NOW + 9, (1, 1, 0, 0))
    assert QueueIndex(table(made(1, not_before_ms=NOW)), NOW).ready == 1


def test_only_the_first_item_of_a_group_can_be_delivered() -> None:
    rows = table(made(1, group="g", key="k"), made(2, group="g"), made(3))
    index = QueueIndex(rows, NOW)
    assert (index.keys, counts(index)) == ({"k": 1}, (2, 0, 0, 1))
    first = index.next
    assert first is not None
    index.take()
    assert [item.id for item in index.first(9)] == [3]
    index.give_back(first, NOW)
    assert (counts(index), index.next) == ((2, 0, 0, 1), first)
    index.take()
    del rows[1]
    index.remove(first, NOW)
    assert (index.keys, counts(index), [item.id for item in index.first(9)]) == ({}, (2, 0, 0, 0), [2, 3])


def assert_delayed_groups(index, now_ms):
    groups = [[item for item in index.items.values() if item.group == name] for name in "gh"]
    held_up = [each for each in groups if each[1:] and each[0].not_before_ms > now_ms and not each[0].is_held]
    assert (len(index.delayed_groups), index.delayed_groups.behind) == (len(held_up), sum(len(g) - 1 for g in held_up))
    firsts = [each[0] for each in held_up]
    assert index.next_blocking == min(firsts, key=lambda item: (item.not_before_ms, item.id), default=None)
    assert all(each[0].group in index.delayed_groups for each in held_up)
    assert all(index.delayed_groups.behind_in(each[0].group) == len(each) - 1 for each in held_up)


@pytest.mark.parametrize("delay_ms", [4, 20, 60, 200])
def test_an_updated_index_equals_a_new_one(delay_ms) -> None:
    dice, rows, now_ms = Random(5), dict[int, Item](), NOW
    index = QueueIndex(rows, now_ms)
    for n in range(300):
        now_ms += dice.randrange(3)
        index.release(now_ms)
        held = [item for item in rows.values() if item.token]
        if held and dice.random() < 0.4:
            item = dice.choice(held)
            if dice.random() < 0.5:
                del rows[item.id]
                index.remove(item, now_ms)
            else:
                until_ms, reason = now_ms + dice.randrange(delay_ms), dice.choice(("", "failed"))
                rows[item.id] = replace(item, token=0, not_before_ms=until_ms, reason=reason)
                index.give_back(rows[item.id], now_ms)
        elif len(held) < len(rows) and dice.random() < 0.3:
            item = dice.choice([item for item in rows.values() if not item.token])
            del rows[item.id]
            index.discard(item, now_ms)
        elif len(held) < len(rows) and dice.random() < 0.2:
            item = dice.choice([item for item in rows.values() if not item.token])
            index.update(replace(item, is_held=not item.is_held), now_ms)
        elif index.next is not None and dice.random() < 0.5:
            item = index.next
            index.take()
            rows[item.id] = replace(item, token=n)
        else:
            delay = {"not_before_ms": now_ms + dice.randrange(delay_ms), "reason": dice.choice(("", "failed"))}
            rows[n] = made(n, priority=dice.randrange(3), group=dice.choice(("", "g", "h")), key=f"k{n}", **delay)
            index.add(rows[n], now_ms)
        again = QueueIndex(rows, now_ms)
        again.release(now_ms)
        assert_delayed_groups(index, now_ms)
        assert_delayed_groups(again, now_ms)
        assert index.failed == {item.id for item in rows.values() if item.reason}
        assert (counts(index), index.first(99), index.next_ms, index.keys) == (
            counts(again),
            again.first(99),
            again.next_ms,
            again.keys,
        )


@pytest.mark.parametrize(
    ("items", "since_ms"),
    [
        ((), None),
        ((made(1),), NOW),
        ((made(1, not_before_ms=NOW + 5), made(2, put_ms=NOW + 1)), NOW + 1),
        ((made(1, not_before_ms=NOW + 2),), NOW + 2),
        ((made(1, not_before_ms=NOW + 3),), None),
        ((made(1, not_before_ms=NOW + 3),) * (OLDEST_SEARCHED_MAX - 1) + (made(2),), NOW),
        ((made(1, not_before_ms=NOW + 3),) * OLDEST_SEARCHED_MAX + (made(2),), None),
    ],
)
def test_the_oldest_item_is_the_first_one_that_is_not_delayed(items: tuple[Item, ...], since_ms: int | None) -> None:
    assert oldest_ms(items, NOW + 2) == since_ms


def test_a_queue_without_an_own_one_for_dead_letters_gets_one_with_its_name() -> None:
    queue = Queue("default", "mail", 1, 1, "", 1)
    assert (queue.key, queue.dead_letter_name) == ("default/mail", "mail.dead")
    assert replace(queue, dead_letters="lost").dead_letter_name == "lost"
