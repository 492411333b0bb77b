"""Results of calls. A call is a queue item that a Python job processes."""

from __future__ import annotations

from enum import StrEnum

from peercron.core.limits import CALL_RESULT_OVERHEAD_BYTES
from peercron.core.struct_rows import as_struct
from peercron.core.timer_queue import TimerQueue


class CallStatus(StrEnum):
    QUEUED = "queued"  # The call waits for its delay, for a node, or for a retry.
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"  # No retry is left: the item has become a dead letter.
    CANCELLED = "cancelled"  # The item was cancelled while it waited.
    EXPIRED = "expired"  # The item has left its queue, and no result is kept.


@as_struct
class Tries:
    """The attempts of a call that have started, in all its runs."""

    #: The names of their nodes, in order. Only the last CALL_NODES_KEPT are kept.
    nodes: tuple[str, ...]
    first_started_ms: int
    last_started_ms: int


@as_struct
class CallResult:
    """The outcome of a call whose item was acknowledged, or has become a dead letter."""

    #: Key of the item's queue.
    queue: str
    succeeded: bool
    #: Why the call has failed. After a success: why its value was dropped, or empty.
    reason: str
    #: JSON: the value that the job returned, or after a failure the exception that it raised. Empty: none.
    value: str
    #: The item's payload, as JSON. Empty: it was binary, or too long for arguments.
    arguments: bytes
    run_id: str
    put_ms: int
    finished_ms: int
    expires_ms: int
    #: None: no attempt has started.
    tries: Tries | None

    @property
    def weight(self) -> int:
        """Return about how many bytes the row takes."""
        texts = (self.reason, self.value, *(self.tries.nodes if self.tries is not None else ()))
        text_bytes = sum([len(text.encode("utf-8", "surrogatepass")) for text in texts])
        return CALL_RESULT_OVERHEAD_BYTES + len(self.arguments) + text_bytes


class CallResultIndex:
    """The ids of all results, as text, by expiry and by age. Each member can build it from the rows."""

    __slots__ = ("by_age", "by_expiry")

    def __init__(self, results: dict[int, CallResult]) -> None:
        self.by_expiry = TimerQueue([(row.expires_ms, str(id_)) for id_, row in results.items()])
        self.by_age = TimerQueue([(row.finished_ms, str(id_)) for id_, row in results.items()])
