"""Events: what happens in the cluster, as it happens."""

from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta

from peercron.core.model.event_log import AUDIT, KINDS
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Content, Endpoint, NotJson, Reads
from peercron.formats.api.field_types import Query, parsed_by
from peercron.formats.api.history import Since
from peercron.formats.api.streams import EMBEDDED, LEADER, SSE, EventSent
from peercron.system.config.fields import nearest

_KNOWN: Final = (*KINDS, LEADER)
_KIND: Final = f"({'|'.join(_KNOWN)})"


def _kinds(given: str) -> str:
    kinds = [kind for kind in given.split(",") if kind]
    for kind in kinds:
        if kind not in _KNOWN:
            raise ValueError(f"{kind!r}: must be one of {', '.join(_KNOWN)}{nearest(kind, _KNOWN)}")
    if AUDIT in kinds and len(set(kinds)) > 1:
        raise ValueError(f"{AUDIT} cannot be combined with other kinds")
    return given


def _one_or_zero(given: str) -> str:
    if given not in ("0", "1"):
        raise ValueError(f"{given!r}: must be 1 or 0")
    return given


class EventQuery(Query):
    """Which events to send.

    kind: only these kinds, separated by commas
    follow: 0: end the response after the events that exist already
    from: continue after the event with this id
    last: start with this many recent events
    name: only events of this object: its name in the caller's own namespace, or namespace/name
    by: only events of this caller, like "token ci", "user ann" or "root"; "token" and "user" can be left out
    limit: end the response after this many events; continue with the id of the last one as `from`
    """

    kind: Annotated[str, Meta(pattern=f"^({_KIND}(,{_KIND})*)?$"), parsed_by(_kinds)] = ""
    follow: Annotated[Literal["1", "0"], parsed_by(_one_or_zero)] = "1"
    after: Annotated[str, Meta(pattern=r"^([0-9]{1,18}(\.[0-9]{1,9})?)?$")] = msgspec.field(default="", name="from")
    last: int | None = None
    name: str = ""
    since: Since | None = None
    limit: Annotated[int, Meta(ge=1)] | None = None
    by: str = ""


FOLLOW: Final = Endpoint[EventQuery, NotJson](
    "followEvents",
    "GET",
    "/v1/events",
    Scope.READ,
    Access.LIST,
    reads=Reads.ONCE,
    responses={200: Content(kinds={SSE: EventSent}, embedded=EMBEDDED)},
    headers=("Last-Event-ID",),
    extra_errors=(410,),
)
