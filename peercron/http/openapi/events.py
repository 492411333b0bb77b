"""Events: what happens in the cluster, as it happens."""

from __future__ import annotations

from typing import Final

from peercron.api.streams import EMBEDDED, LEADER, SSE, EventSent
from peercron.core.model.event_log import KINDS
from peercron.http.openapi.operation import Content, Operation
from peercron.http.openapi.parameters import integer, text

_KIND: Final = f"({'|'.join((*KINDS, LEADER))})"
OPERATIONS: Final = {
    "GET /v1/events": Operation(
        "followEvents",
        {200: Content(kinds={SSE: EventSent}, embedded=EMBEDDED)},
        parameters={
            "from": text("continue after the event with this id", pattern=r"^([0-9]{1,18}(\.[0-9]{1,9})?)?$"),
            "last": integer("start with this many recent events"),
            "kind": text("only these kinds, separated by commas", pattern=f"^({_KIND}(,{_KIND})*)?$"),
            "name": text("only events of this object: its name in namespace default, or namespace/name"),
            "follow": text("0: end the response after the events that exist already", enum=["1", "0"], default="1"),
        },
        headers=("Last-Event-ID",),
        extra_errors=frozenset({410}),
    ),
}
