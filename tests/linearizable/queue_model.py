"""The model of a queue."""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

from tests.linearizable.history import Operation

FREE = 0


class QueueState(NamedTuple):
    """`items` has (value, holder) of each item, in order. `last` is the largest log index that a client has received.

    The holder of an item is FREE or the token of its delivery. If no response has told this token, the holder is the
    name of the request that received the item.

    `known` False: the queue may be in any state, so every operation is accepted.
    """

    items: tuple[tuple[Hashable, Hashable], ...] = ()
    last: int = 0
    known: bool = True


class Fifo:
    """A queue with one priority. Every value is put only once. Operations, as `kind argument -> result`:

    put value -> log index of the put
    receive name -> (token, value), or None: no item is available. If there is no response, the token is unknown, and
        the model uses the name instead. Each such receive needs a name of its own.
    ack, nack, extend (token, value) -> True, or False: this delivery does not hold the item
    expire token, or the name of a receive without a response: see `expirations`
    """

    initial_state = QueueState()
    any_state = QueueState(known=False)

    def step(self, state: QueueState, operation: Operation) -> QueueState | None:
        if not state.known:
            return state
        rank = self.rank(operation)
        if rank is not None and rank < state.last:
            return None
        last = state.last if rank is None else rank
        match operation.kind:
            case "put":
                return QueueState((*state.items, (operation.argument, FREE)), last)
            case "receive":
                return _receive(state, operation, last)
            case "ack" | "nack" | "extend":
                return _settle(state, operation)
            case "expire":
                return _expire(state, operation.argument)
            case other:
                raise ValueError(f"unknown queue operation {other}")

    def rank(self, operation: Operation) -> int | None:
        """Return the log index of a put, or the token of a delivery, which is a log index too."""
        if operation.kind == "put":
            index: int | None = operation.result
            return index
        if operation.kind == "receive" and operation.result is not None:
            token: int = operation.result[0]
            return token
        return None

    def required_number(self, operation: Operation) -> int | None:
        """Return the token of the delivery that the operation ends or extends. None: no delivery, or unknown token."""
        if operation.kind in ("ack", "nack", "extend"):
            token: int = operation.argument[0]
            return token
        return operation.argument if operation.kind == "expire" and isinstance(operation.argument, int) else None

    def numbers_of(self, state: QueueState) -> tuple[float, float]:
        if not state.known:
            return -inf, inf
        tokens = [token for _, token in state.items if isinstance(token, int) and token]
        return min(tokens, default=inf), max(tokens, default=-inf)

    def refine(self, history: Sequence[Operation]) -> list[Operation]:
        """Remove operations that got no response and left no trace.

        These are each `extend`, and each `put` of a value that no receiver got. Receives without a response differ
        only in when they may expire, so those that may expire already are interchangeable.
        """
        delivered = {o.result[1] for o in history if o.kind == "receive" and o.result is not None}
        invisible = {id(o) for o in history if o.kind == "extend" or (o.kind == "put" and o.argument not in delivered)}
        ends = {o.argument: o.call for o in history if o.kind == "expire"}
        return [
            replace(o, interchangeable_from=ends.get(o.argument, inf)) if o.kind == "receive" else o
            for o in history
            if o.ret is not None or id(o) not in invisible
        ]


def _receive(state: QueueState, operation: Operation, last: int) -> QueueState | None:
    first = next((place for place, (_, holder) in enumerate(state.items) if holder == FREE), None)
    if operation.ret is None:
        # Without a response the token is unknown, so the unique name of this receive stands for it.
        return None if first is None else _with(state, first, operation.argument, last)
    if operation.result is None:
        return state if first is None else None
    token, value = operation.result
    return _with(state, first, token, last) if first is not None and state.items[first][0] == value else None


def _settle(state: QueueState, operation: Operation) -> QueueState | None:
    token, value = operation.argument
    held = (value, token) in state.items
    if operation.ret is not None and operation.result is not held:
        return None
    if not held or operation.kind == "extend":
        return state if operation.ret is not None else None
    if operation.kind == "ack":
        return _change(state, [item for item in state.items if item != (value, token)])
    return _expire(state, token)


def _expire(state: QueueState, holder: Hashable) -> QueueState | None:
    """Make all items of this holder available again, at their old places. Return None if it holds none."""
    freed = [(value, FREE if each == holder else each) for value, each in state.items]
    return _change(state, freed) if tuple(freed) != state.items else None


def _with(state: QueueState, place: int, holder: Hashable, last: int) -> QueueState:
    value, _ = state.items[place]
    return QueueState((*state.items[:place], (value, holder), *state.items[place + 1 :]), last)


def _change(state: QueueState, items: Sequence[tuple[Hashable, Hashable]]) -> QueueState:
    return QueueState(tuple(items), state.last)


FIFO = Fifo()
