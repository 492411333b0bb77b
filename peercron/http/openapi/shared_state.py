"""The shared state: keys with a value each, conditional writes, counters, expiry and watches."""

from __future__ import annotations

from typing import Annotated, Any, Final

from msgspec import UNSET, Meta, UnsetType

from peercron.api.field_types import DURATION, Base64, Count, Duration, JsonObject, Key, Number
from peercron.api.streams import EMBEDDED, NDJSON, SSE, ChangeSent, KeyChange
from peercron.core.limits import NUMBER_MAX
from peercron.http.openapi.operation import ANYTHING, JSON, TEXT, Content, Operation, optional
from peercron.http.openapi.parameters import flag, integer, text

_BYTES: Final = "application/octet-stream"


class NamespaceOfKeys(JsonObject):
    """A namespace and the number of its keys."""

    namespace: str
    keys: Count


class NamespaceList(JsonObject):
    """The namespaces that have keys."""

    namespaces: list[NamespaceOfKeys]


class KeyEntry(JsonObject):
    """A key.

    size: size of the value in bytes
    revision: revision of the last write, which is also the ETag of the key
    created: revision of the first write
    value: the value, if it is JSON; only with values=1
    base64: the value, if it is not JSON; only with values=1
    """

    key: str
    size: Count
    revision: Number
    created: Number
    value: Any | UnsetType = UNSET
    base64: Base64 | UnsetType = UNSET


class KeyList(JsonObject):
    """Keys in order of name.

    index: `changes` is complete up to this state index; send the index as ?index= to get the later changes
    next: to get the next page, send this text as `after`; left out on the last page
    """

    namespace: str
    keys: list[KeyEntry]
    index: Count | UnsetType = UNSET
    changes: list[KeyChange] | UnsetType = UNSET
    next: str | UnsetType = UNSET


class Written(JsonObject):
    """A key that was written, and its new revision."""

    namespace: str
    key: str
    revision: Number


class CasBody(JsonObject):
    """A value to write, and the condition for the write.

    if_revision: the revision that the key must have; 0: it must not exist
    value: any JSON
    """

    if_revision: Count
    value: Any
    ttl: Duration | None = None


class IncrBody(JsonObject):
    """The number to add.

    ttl: time to live of a new key; ignored if the key exists already
    """

    by: Annotated[int, Meta(ge=-NUMBER_MAX, le=NUMBER_MAX)] = 1
    ttl: Duration | None = None


class Counted(JsonObject):
    """The new value of a counter."""

    namespace: str
    key: str
    value: int
    revision: Number


class KeyDeleted(JsonObject):
    """The key that was deleted."""

    deleted: Key


_KEY = "/v1/state/{namespace}/{key}"
_LISTED: Final = "Keys. With watch=1: a stream of JSON lines, or of server-sent events if Accept asks for them"
_REVISION: Final = ("If-Match", "If-None-Match")
_VALUE: Final = Content(kinds={JSON: ANYTHING, _BYTES: ANYTHING}, headers=("ETag",))
_WRITTEN: Final = Content(Written, headers=("ETag",))
OPERATIONS: Final = {
    "GET /v1/state": Operation("listNamespaces", {200: NamespaceList}),
    "GET /v1/state/{namespace}/": Operation(
        "listKeys",
        {200: Content(kinds={JSON: KeyList, NDJSON: TEXT, SSE: ChangeSent}, embedded=EMBEDDED, description=_LISTED)},
        parameters={
            "prefix": text("only keys with this prefix"),
            "after": text("only keys after this one, in order of name"),
            "limit": integer("maximum number of keys", high=10_000, default=1_000),
            "values": flag("add the values"),
            "watch": text("if 1, stream the changes; `from` and `prefix` select them", enum=["1", "0"], default="0"),
            "from": integer("with watch: stream the changes after this index; default: from now on"),
            "index": integer("wait for changes after this index, and return them"),
        },
        headers=("Last-Change",),
        extra_errors=frozenset({409, 410}),
    ),
    f"GET {_KEY}": Operation("getKey", {200: _VALUE}),
    f"PUT {_KEY}": Operation(
        "putKey",
        {200: _WRITTEN},
        body=Content(kinds={JSON: ANYTHING, _BYTES: ANYTHING}, required=False),
        parameters={
            "ttl": text("time to live: the key expires after this time, unless it is written again", pattern=DURATION)
        },
        headers=_REVISION,
    ),
    f"POST {_KEY}:cas": Operation("casKey", {200: _WRITTEN}, body=CasBody),
    f"POST {_KEY}:incr": Operation("incrKey", {200: Content(Counted, headers=("ETag",))}, body=optional(IncrBody)),
    f"DELETE {_KEY}": Operation("deleteKey", {200: KeyDeleted}, headers=_REVISION),
}
