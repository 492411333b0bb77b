"""The cluster as a whole: status, pause, snapshots and metrics. /livez and /readyz check only the answering node."""

from __future__ import annotations

from typing import Final

from peercron.api.field_types import Count, JsonObject
from peercron.http.openapi.operation import ANYTHING, Content, Operation

BYTES: Final = "application/octet-stream"
PLAIN: Final = "text/plain"


class Origin(JsonObject):
    """The cluster from which a snapshot was saved, with its index and generation at that time."""

    cluster: str
    index: Count
    generation: Count


class Restored(JsonObject):
    """The result of a restore.

    index: index of the command that replaced the state
    generation: grows with each restore; indexes of different generations cannot be compared
    """

    restored: Origin
    index: Count
    generation: Count
    jobs: Count
    runs: Count
    ledger: Count
    keys: Count


OPERATIONS: Final = {
    "GET /v1/snapshot": Operation(
        "saveSnapshot", {200: Content(kinds={BYTES: ANYTHING})}, extra_errors=frozenset({429})
    ),
    "PUT /v1/snapshot": Operation(
        "restoreSnapshot",
        {200: Restored},
        body=Content(kinds={BYTES: ANYTHING}),
        extra_errors=frozenset({408}),
    ),
}
