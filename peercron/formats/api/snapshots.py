"""Snapshots: the whole state of a cluster as one file."""

from typing import Final, NotRequired, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, Content, Endpoint, NoQuery, NotJson, Reads
from peercron.formats.api.field_types import Count, Query


class Origin(TypedDict):
    """The cluster from which a snapshot was saved, with its index and generation at that time."""

    cluster: str
    index: Count
    generation: Count


class Restored(TypedDict):
    """The result of a restore.

    index: index of the command that replaced the state
    generation: grows with each restore; indexes of different generations cannot be compared
    notes: the runs that wait for hosts of the old cluster, in sentences for people; missing if there are none
    """

    restored: Origin
    index: Count
    generation: Count
    jobs: Count
    runs: Count
    ledger: Count
    keys: Count
    notes: NotRequired[list[str]]


class RestoreQuery(Query):
    """How to restore a snapshot.

    force: restore even if the cluster has data, such as jobs or keys; this data is replaced
    """

    force: bool = False


TAG: Final = "cluster"
_FILE: Final = Content(kinds={"application/octet-stream": ANYTHING})
SAVE: Final = Endpoint[NoQuery, NotJson](
    "saveSnapshot", "GET", "/v1/snapshot", Scope.READ, reads=Reads.ONCE, responses={200: _FILE}, extra_errors=(429,)
)
RESTORE: Final = Endpoint[RestoreQuery, Restored](
    "restoreSnapshot", "PUT", "/v1/snapshot", Scope.ADMIN, body=_FILE, extra_errors=(408,)
)
