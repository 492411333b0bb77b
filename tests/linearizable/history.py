"""Recorded operations of clients, and the violation that a check reports."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Any

#: A violation shows at most this many operations without a response.
LOST_SHOWN = 8


@dataclass(frozen=True, slots=True)
class Operation:
    """One request of one client. `call` is the time of the request, and `ret` the time of its response.

    All clients share one clock. `ret` None: there was no response. Then the operation may take effect at any time after
    its call, or never. A history must not contain operations that certainly failed.
    """

    client: str
    key: Hashable
    call: float
    ret: float | None
    kind: str
    #: The meaning of `argument` and `result` depends on the model of the key. Both must be hashable.
    argument: Any = None
    result: Any = None
    #: Operations of one kind that have no response are interchangeable from this time on, whatever their arguments.
    interchangeable_from: float = inf

    def __str__(self) -> str:
        end = f"{self.ret:>10}" if self.ret is not None else "         ?"
        result = "unknown" if self.ret is None else repr(self.result)
        request = f"{self.kind} {'' if self.argument is None else repr(self.argument)}"
        return f"{self.call:>10} .. {end}  {self.client:<12} {request:<32} -> {result}"


@dataclass(frozen=True, slots=True)
class Violation:
    """A history that is not linearizable.

    `window` is the shortest wrong part. Without its last response, or with a later beginning, the part would be valid.
    """

    key: Hashable
    window: tuple[Operation, ...]
    #: True: the window begins with the first operation of the history, so the state before it is the initial state.
    from_start: bool

    def __str__(self) -> str:
        before = "the key was new" if self.from_start else "the state before them is unknown"
        answered = [o for o in self.window if o.ret is not None]
        lost = [o for o in self.window if o.ret is None]
        lines = [f"{self.key}: no order of these operations explains their results; {before}", *map(str, answered)]
        if lost:
            lines += [
                f"{len(lost)} operations without a response don't explain them either:",
                *map(str, lost[-LOST_SHOWN:]),
            ]
        return "\n".join(lines)


class Undecided(Exception):
    """The search reached its limit: the history may be linearizable or not."""


def expirations(key: Hashable, holder: Hashable, until: float, delay: float | None = None) -> list[Operation]:
    """Return the operations by which a lease may expire: at any time from `until` on, or never.

    `until` is the earliest possible end of the lease: the time of the request plus the duration. The lease cannot end
    earlier, because it began after the request. `delay` is the lock delay, in the same unit: the lock stays taken for
    this time after the lease has expired.
    """
    if delay is None:
        return [Operation("time", key, until, None, "expire", holder)]
    lost = Operation("time", key, until, None, "lose", holder)
    return [lost, replace(lost, call=until + delay, kind="free")]


def by_key(history: Iterable[Operation]) -> dict[Hashable, list[Operation]]:
    """Return each key's operations in the order of their calls. Keys are independent, so each is checked alone."""
    parts: dict[Hashable, list[Operation]] = defaultdict(list)
    for operation in history:
        assert operation.ret is None or operation.ret >= operation.call, f"response before the request: {operation}"
        parts[operation.key].append(operation)
    return {key: sorted(part, key=lambda operation: operation.call) for key, part in parts.items()}


def until(history: Sequence[Operation], moment: float) -> list[Operation]:
    """Return the history as it was known at a moment. Operations that had not ended by then have no response."""
    begun = (operation for operation in history if operation.call <= moment)
    return [o if o.ret is None or o.ret <= moment else replace(o, ret=None, result=None) for o in begun]


def since(history: Sequence[Operation], moment: float) -> list[Operation]:
    """Return the operations that ended at `moment` or later, or never.

    An operation that began before `moment` may have taken effect by then. Its response is removed, because the search
    may leave out operations without a response.
    """
    rest = (operation for operation in history if operation.ret is None or operation.ret >= moment)
    return [replace(o, ret=None) if o.call < moment else o for o in rest]
