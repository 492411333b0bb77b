"""The queues that a call needs from its cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from peercron.units import Duration

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

#: The statuses of a call that has no outcome yet.
PENDING: Final = frozenset({"queued", "running"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How a call waits in its queue."""

    delay: Duration | None = None
    key: str | None = None
    priority: int = 0


class Queues(Protocol):
    """Stores calls and reads their results: over HTTP, or by function calls in `peercron.testing`.

    `read` and `read_sync` wait up to `wait_s`, which may be infinite, until the call has an outcome.
    """

    async def put(self, queue: str, arguments: object, options: Options) -> int: ...

    def put_sync(self, queue: str, arguments: object, options: Options) -> int: ...

    async def read(self, queue: str, id_: int, wait_s: float) -> CallView: ...

    def read_sync(self, queue: str, id_: int, wait_s: float) -> CallView: ...
