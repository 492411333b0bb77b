"""Reuses results that were expensive, so that polling clients cannot keep a node busy."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import field
from typing import Any, Final, TypeVar, cast

from peercron.clock import Clock
from peercron.first_use import dataclass

T = TypeVar("T")

#: A result that took less time is computed again for each request, so that it shows the client's last write.
EXPENSIVE_S: Final = 1.0
#: An expensive result is reused for this multiple of the time that it took, and at most for REUSED_S_MAX.
REUSE_FACTOR: Final = 5
REUSED_S_MAX: Final = 20.0
RESULTS_MAX: Final = 32


@dataclass(slots=True)
class _Kept:
    computing: asyncio.Lock = field(default_factory=asyncio.Lock)
    value: Any = None
    valid_until_s: float = float("-inf")

    @property
    def worth(self) -> tuple[bool, float]:
        return self.computing.locked(), self.valid_until_s


class ReusedResults:
    """At most RESULTS_MAX results, by key."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._kept: OrderedDict[Hashable, _Kept] = OrderedDict()

    async def get(self, key: Hashable, compute: Callable[[], Awaitable[T]], *, at_least_s: float = 0) -> T:
        """Return the kept result, or compute it. A request that comes meanwhile waits. Nobody may change the result."""
        kept = self._kept.setdefault(key, _Kept())
        self._kept.move_to_end(key)
        if len(self._kept) > RESULTS_MAX:
            # The cheap results of many teams must not push out one that is expensive, or still being computed.
            others = (each for each in self._kept if each != key)
            del self._kept[min(others, key=lambda each: self._kept[each].worth)]
        async with kept.computing:
            began_s = self._clock.monotonic()
            if began_s < kept.valid_until_s:
                return cast("T", kept.value)
            value = await compute()
            took_s = self._clock.monotonic() - began_s
            reused_s = max(at_least_s, min(REUSED_S_MAX, REUSE_FACTOR * took_s) if took_s >= EXPENSIVE_S else 0)
            kept.value, kept.valid_until_s = value if reused_s else None, began_s + took_s + reused_s
            return value
