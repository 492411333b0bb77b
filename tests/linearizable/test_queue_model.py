"""The queue model accepts correct histories, such as those of the real core. It rejects each kind of wrong history."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Done
from peercron.core.commands.leases import ExpireLease
from peercron.core.commands.message_queues import AckItems, NackItems, PutItem, PutQueue, ReceiveItems
from tests.core.builders import NOW, cluster
from tests.linearizable import FIFO, Operation, check, expirations

History = list[Operation]


def op(client: str, call: float, ret: float | None, kind: str, argument: Any = None, result: Any = None) -> Operation:
    return Operation(client, "q", call, ret, kind, argument, result)


def expiration(received: Operation, ttl: float) -> Operation:
    """Return the operation that stands for the end of a delivery's visibility timeout.

    The timeout ends `ttl` after the request or later. If `received` has no response, it may end at any time after the
    request.
    """
    if received.ret is None:
        return expirations("q", received.argument, received.call)[0]
    return expirations("q", received.result[0], received.call + ttl)[0]


TWO = [op("a", 0, 1, "put", "x", 1), op("a", 2, 3, "put", "y", 2)]
GOOD: dict[str, History] = {
    "nothing": [],
    "first come, first served": [
        *TWO,
        op("b", 4, 5, "receive", None, (3, "x")),
        op("b", 6, 7, "receive", None, (4, "y")),
        op("b", 8, 9, "receive"),
    ],
    "simultaneous puts may take effect in either order": [
        op("a", 0, 9, "put", "x", 2),
        op("c", 0, 9, "put", "y", 1),
        op("b", 10, 11, "receive", None, (3, "y")),
    ],
    "the queue is empty during a put": [op("a", 0, 9, "put", "x", 5), op("b", 1, 2, "receive")],
    "a nack returns the item to its place": [
        *TWO,
        op("b", 4, 5, "receive", None, (3, "x")),
        op("b", 6, 7, "nack", (3, "x"), True),
        op("c", 8, 9, "receive", None, (5, "x")),
    ],
    "a delivery is extended only while it is valid": [
        *TWO,
        op("b", 4, 5, "receive", None, (3, "x")),
        op("b", 6, 7, "extend", (3, "x"), True),
        op("b", 8, 9, "ack", (3, "x"), True),
        op("b", 10, 11, "extend", (3, "x"), False),
    ],
    "only the first ack of an item succeeds": [
        *TWO,
        op("b", 4, 5, "receive", None, (3, "x")),
        op("b", 6, 7, "ack", (3, "x"), True),
        op("b", 8, 9, "ack", (3, "x"), False),
    ],
    "a lost receive, whose item comes back after the visibility timeout": [
        *TWO,
        lost := op("b", 4, None, "receive", "r1"),
        expiration(lost, 10),
        op("c", 5, 6, "receive", None, (4, "y")),
        op("c", 20, 21, "receive", None, (9, "x")),
    ],
    "two lost receives, and the item of one comes back": [
        *TWO,
        lost,
        expiration(lost, 10),
        other := op("c", 4, None, "receive", "r2"),
        expiration(other, 10),
        op("c", 20, 21, "receive", None, (9, "y")),
        op("c", 22, 23, "receive"),
    ],
    "a lost receive, whose node returns the item at once": [
        *TWO[:1],
        lost,
        expiration(lost, 10),
        op("c", 5, 6, "receive"),
        op("c", 7, 8, "receive", None, (9, "x")),
    ],
    "a lost put that took effect late, and one that never did": [
        op("a", 0, None, "put", "x"),
        op("a", 0, None, "put", "y"),
        op("b", 2, 3, "receive"),
        op("b", 4, 5, "receive", None, (7, "x")),
        op("b", 6, 7, "receive"),
    ],
    "a lost ack that took effect": [
        op("a", 0, 1, "put", "x", 1),
        op("b", 4, 5, "receive", None, (3, "x")),
        op("b", 6, None, "ack", (3, "x")),
        op("b", 8, 9, "ack", (3, "x"), False),
    ],
}
BAD: dict[str, History] = {
    "the second item is delivered first": [*TWO, op("b", 4, 5, "receive", None, (3, "y"))],
    "an acknowledged put is lost": [*TWO[:1], op("b", 4, 5, "receive")],
    "two clients hold the same item": [
        *TWO[:1],
        op("b", 4, 5, "receive", None, (3, "x")),
        op("c", 6, 7, "receive", None, (4, "x")),
    ],
    "an item comes back after its ack": [
        *TWO[:1],
        received := op("b", 4, 5, "receive", None, (3, "x")),
        expiration(received, 10),
        op("b", 6, 7, "ack", (3, "x"), True),
        op("c", 30, 31, "receive", None, (9, "x")),
    ],
    "an item comes back before the visibility timeout": [
        *TWO[:1],
        received,
        expiration(received, 10),
        op("c", 6, 7, "receive", None, (4, "x")),
    ],
    "a late extension succeeds": [
        *TWO[:1],
        received,
        expiration(received, 10),
        op("c", 20, 21, "receive", None, (9, "x")),
        op("b", 22, 23, "extend", (3, "x"), True),
    ],
    "a late ack succeeds": [
        *TWO[:1],
        received,
        expiration(received, 10),
        op("c", 20, 21, "receive", None, (9, "x")),
        op("b", 22, 23, "ack", (3, "x"), True),
    ],
    "a lost receive took two items": [*TWO, lost, op("c", 5, 6, "receive")],
    "the item of one lost receive comes back twice": [
        *TWO,
        lost,
        expiration(lost, 10),
        op("c", 5, 6, "receive", None, (4, "y")),
        op("c", 20, 21, "receive", None, (9, "x")),
        op("d", 22, 23, "receive", None, (10, "y")),
    ],
    "a lost put takes effect twice": [
        op("a", 0, None, "put", "x"),
        op("b", 2, 3, "receive", None, (3, "x")),
        op("b", 4, 5, "ack", (3, "x"), True),
        op("b", 6, 7, "receive", None, (8, "x")),
    ],
    "a lost ack takes effect after the item came back": [
        *TWO[:1],
        received,
        op("b", 6, 7, "nack", (3, "x"), True),
        op("b", 8, None, "ack", (3, "x")),
        op("c", 10, 11, "receive"),
    ],
    "an item that was never put": [op("b", 4, 5, "receive", None, (3, "z"))],
    "tokens decrease": [
        *TWO,
        op("b", 4, 5, "receive", None, (9, "x")),
        op("b", 6, 7, "receive", None, (8, "y")),
    ],
}


@pytest.mark.parametrize("name", GOOD)
def test_a_correct_history_is_accepted(name: str) -> None:
    assert check(GOOD[name], FIFO) is None


@pytest.mark.parametrize("name", BAD)
def test_a_wrong_history_is_rejected(name: str) -> None:
    assert check(BAD[name], FIFO) is not None


@pytest.mark.parametrize(("items", "is_correct"), [(5, True), (6, False)])
def test_lost_receives_are_not_tried_in_every_order(items: int, is_correct: bool) -> None:
    puts = [op("a", i, i + 0.5, "put", f"v{i}", i + 1) for i in range(items)]
    receives = [op("b", 20, None, "receive", f"r{i}") for i in range(5)]
    history = [*puts, *receives, *(expiration(each, 0) for each in receives), op("c", 21, 22, "receive")]
    assert (check(history, FIFO, steps_max=3_000) is None) is is_correct


@pytest.mark.parametrize("early", ["r1", "r2"])
def test_lost_receives_differ_until_both_may_expire(early: str) -> None:
    receives = [op("b", 4, None, "receive", name) for name in ("r1", "r2")]
    ends = [end for each in receives for end in expirations("q", each.argument, 4 if each.argument == early else 30)]
    answered = [op("c", 5, 6, "receive"), op("c", 7, 8, "receive", None, (9, "x"))]
    assert check([*TWO[:1], *receives, *ends, *answered], FIFO) is None


@pytest.mark.parametrize("seed", range(5))
def test_histories_of_the_core_are_linearizable(seed: int) -> None:
    assert check(history_of_the_core(Random(seed)), FIFO) is None


def history_of_the_core(rng: Random, steps: int = 60) -> History:
    """Run random operations on the real core, and return their history. They overlap, and some get no response."""
    state, history, deliveries = cluster("a"), History(), dict[int, tuple[Operation, str]]()
    apply(state, PutQueue("default", "q", 1_000, max_attempts=0), NOW)
    for moment in range(10, 10 * steps, 10):
        call, ret = moment - rng.uniform(0, 25), moment + rng.uniform(0, 25) if rng.random() < 0.9 else None
        token = rng.choice([*deliveries, 0])
        if rng.random() < 0.4:
            value = f"v{moment}"
            verdict = apply(state, PutItem("default", "q", value.encode()), NOW)
            assert isinstance(verdict, Done)
            history.append(op(f"c{moment}", call, ret, "put", value, verdict.value if ret else None))
        elif not token or rng.random() < 0.5:
            verdict = apply(state, ReceiveItems("default", "q"), NOW)
            delivered = verdict.value if isinstance(verdict, Done) and isinstance(verdict.value, int) else 0
            value = state.items["default/q"][state.deliveries[delivered].items[0]].payload.decode() if delivered else ""
            result = (delivered, value) if delivered and ret else None
            received = op(f"c{moment}", call, ret, "receive", f"r{moment}", result)
            history.append(received)
            if delivered:
                deliveries[delivered] = received, value
        elif deliveries[token][0].ret is None or rng.random() < 0.2:
            received, _ = deliveries.pop(token)
            apply(state, ExpireLease(token), NOW)
            history.append(expiration(received, 0))
        else:
            kind, command = rng.choice((("ack", AckItems(token)), ("nack", NackItems(token))))
            done = isinstance(apply(state, command, NOW), Done)
            _, value = deliveries.pop(token)
            history.append(op(f"c{moment}", call, ret, kind, (token, value), done if ret else None))
    return history
