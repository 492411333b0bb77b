"""Payloads: the bodies of webhook calls. A run can read the payload of the call that started it."""

from __future__ import annotations

from peercron.core.limits import PAYLOAD_ROW_BYTES
from peercron.core.struct_rows import as_struct


@as_struct
class Payload:
    """The body of a webhook call, its media type, and the name and id of the event that the call reports."""

    #: The body. The node that receives the webhook call splits a large body into several parts.
    parts: tuple[bytes, ...] = ()
    #: Media type of the body.
    content_type: str = ""
    #: Name of the event, such as "push". Empty: the sender has given no name.
    event: str = ""
    #: The id that the sender gave the event. It stays the same when the event is redelivered. Empty: there is no id.
    event_id: str = ""
    #: Names of fields of the body that did not become params, for example because their values are too long.
    left_out: tuple[str, ...] = ()

    @property
    def size(self) -> int:
        """Return the size of the body, in bytes."""
        return sum(map(len, self.parts))

    @property
    def weight(self) -> int:
        """Return the number of bytes that count towards the limit PAYLOADS_BYTES_MAX."""
        return self.size + PAYLOAD_ROW_BYTES


@as_struct
class PayloadUpload:
    """An unfinished upload of a large payload: the parts that have arrived before the `CallHook` command."""

    parts: tuple[bytes, ...]
    #: When the newest of these parts arrived.
    touched_ms: int

    @property
    def weight(self) -> int:
        """Return the number of bytes that count towards the limit PAYLOADS_BYTES_MAX."""
        return sum(map(len, self.parts)) + PAYLOAD_ROW_BYTES
