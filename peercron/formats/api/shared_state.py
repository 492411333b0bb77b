"""The shared state: keys with a value each, conditional writes, counters, expiry and watches."""

from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from peercron.core.limits import LEASE_FORM, LEASE_MS_MAX, LEASE_MS_MIN, NUMBER_MAX
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, JSON, TEXT, Access, Content, Endpoint, NoQuery, NotJson, Reads
from peercron.formats.api.field_types import (
    DURATION,
    Count,
    Duration,
    JsonObject,
    Key,
    Number,
    Query,
    parsed_by,
    whole_number,
)
from peercron.formats.api.streams import EMBEDDED, NDJSON, SSE, ChangeSent, KeyChange, KeyValue
from peercron.units import parse_duration_ms

TAG: Final = "state"
_BYTES: Final = "application/octet-stream"


def ttl_ms(text: Any) -> int:
    """Return the time to live of a key in ms, or 0 if there is none. Raises ValueError if it is invalid."""
    if text is None:
        return 0
    if not isinstance(text, str):
        raise ValueError("must be text like 30s")  # noqa: TRY004 - `parsed_by` needs a ValueError
    if not LEASE_MS_MIN <= (found_ms := parse_duration_ms(text)) <= LEASE_MS_MAX:
        raise ValueError(f"must be {LEASE_FORM}, not {text}; leave out `ttl` if the key must not expire")
    return found_ms


def _ttl(given: Any) -> Any:
    ttl_ms(given)
    return given


def _switch(given: str) -> str:
    if given not in ("0", "1"):
        raise ValueError(f"{given!r}: must be 1 or 0")
    return given


_Ttl = Annotated[Duration, parsed_by(_ttl)]


class NamespaceOfKeys(TypedDict):
    """A namespace and the number of its keys."""

    namespace: str
    keys: Count


class NamespaceList(TypedDict):
    """The namespaces that have keys."""

    namespaces: list[NamespaceOfKeys]


class KeyEntry(KeyValue):
    """A key.

    size: size of the value in bytes
    revision: revision of the last write, which is also the ETag of the key
    created: revision of the first write
    ttl: the time to live that the key was written with; missing if it does not expire
    value: the value, if it is JSON; only with values=1
    base64: the value, if it is not JSON; only with values=1
    """

    key: str
    size: Count
    revision: Number
    created: Number
    ttl: NotRequired[Duration]


class KeyList(TypedDict):
    """Keys in order of name.

    index: `changes` is complete up to this state index; send the index as ?index= to get the later changes
    next: to get the next page, send this text as `after`; left out on the last page
    """

    namespace: str
    keys: list[KeyEntry]
    index: NotRequired[Count]
    changes: NotRequired[list[KeyChange]]
    next: NotRequired[str]


class Written(TypedDict):
    """A key that was written, and its new revision."""

    namespace: str
    key: str
    revision: Number


class CasBody(JsonObject):
    """A value to write, and the condition for the write.

    if_revision: the revision that the key must have; 0: it must not exist
    value: any JSON
    """

    if_revision: Annotated[Count, whole_number(0, NUMBER_MAX)]
    value: Any
    ttl: _Ttl | None = None


class IncrBody(JsonObject):
    """The number to add.

    ttl: time to live of a new key; ignored if the key exists already
    """

    by: Annotated[int, Meta(ge=-NUMBER_MAX, le=NUMBER_MAX), whole_number(-NUMBER_MAX, NUMBER_MAX)] = 1
    ttl: _Ttl | None = None


class Counted(TypedDict):
    """The new value of a counter."""

    namespace: str
    key: str
    value: int
    revision: Number


class KeyDeleted(TypedDict):
    """The key that was deleted."""

    deleted: Key


class KeysQuery(Query):
    """Which keys to list or to watch.

    prefix: only keys with this prefix
    after: only keys after this one, in order of name
    limit: maximum number of keys
    values: add the values
    watch: if 1, stream the changes; `from` and `prefix` select them
    from: with watch: stream the changes after this index; default: from now on
    index: wait for changes after this index, and return them
    """

    prefix: str = ""
    after: str = ""
    limit: Annotated[int, Meta(le=10_000)] = 1_000
    values: bool = False
    watch: Annotated[Literal["1", "0"], parsed_by(_switch)] = "0"
    from_: int | None = msgspec.field(name="from", default=None)
    index: int | None = None


class PutQuery(Query):
    """How to write a key.

    ttl: time to live: the key expires after this time, unless it is written again
    """

    ttl: Annotated[str, Meta(pattern=DURATION)] | None = None


#: The pattern has `[\s\S]` instead of `.`, because a key may contain any character, even a line break.
_KEY = r"/v1/state/{namespace}/{key:[\s\S]+}"
_LISTED: Final = "Keys. With watch=1: a stream of JSON lines, or of server-sent events if Accept asks for them"
_REVISION: Final = ("If-Match", "If-None-Match")
_VALUE: Final = Content(kinds={JSON: ANYTHING, _BYTES: ANYTHING}, headers=("ETag",))
_WRITTEN: Final = Content(Written, headers=("ETag",))
_KEYS: Final = Content(kinds={JSON: KeyList, NDJSON: TEXT, SSE: ChangeSent}, embedded=EMBEDDED, description=_LISTED)
LIST_NAMESPACES: Final = Endpoint[NoQuery, NamespaceList](
    "listNamespaces", "GET", "/v1/state", Scope.READ, Access.LIST, reads=Reads.ONCE
)
LIST: Final = Endpoint[KeysQuery, KeyList](
    "listKeys",
    "GET",
    "/v1/state/{namespace}/",
    Scope.READ,
    Access.PATH,
    reads=Reads.BLOCKING,
    responses={200: _KEYS},
    headers=("Last-Change",),
    extra_errors=(409, 410),
)
GET: Final = Endpoint[NoQuery, NotJson](
    "getKey", "GET", _KEY, Scope.READ, Access.PATH, reads=Reads.ONCE, responses={200: _VALUE}
)
PUT: Final = Endpoint[PutQuery, Written](
    "putKey",
    "PUT",
    _KEY,
    Scope.DATA,
    Access.PATH,
    responses={200: _WRITTEN},
    body=Content(kinds={JSON: ANYTHING, _BYTES: ANYTHING}, required=False),
    headers=_REVISION,
)
CAS: Final = Endpoint[CasBody, Written](
    "casKey", "POST", f"{_KEY}:cas", Scope.DATA, Access.PATH, responses={200: _WRITTEN}
)
INCR: Final = Endpoint[IncrBody, Counted](
    "incrKey", "POST", f"{_KEY}:incr", Scope.DATA, Access.PATH, responses={200: Content(Counted, headers=("ETag",))}
)
DELETE: Final = Endpoint[NoQuery, KeyDeleted]("deleteKey", "DELETE", _KEY, Scope.DATA, Access.PATH, headers=_REVISION)
