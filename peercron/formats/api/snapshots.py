"""Snapshots: the whole state of a cluster as one file."""

from typing import Final, NotRequired, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, Access, Content, Endpoint, NoQuery, NotJson, Reads
from peercron.formats.api.field_types import Count, Instant, Query
from peercron.formats.api.tokens import TokenView


class Origin(TypedDict):
    """The cluster from which a snapshot was saved, with its index and generation at that time."""

    cluster: str
    index: Count
    generation: Count


class Restored(TypedDict):
    """The result of a restore.

    index: index of the command that replaced the state
    generation: grows with each restore; indexes of different generations cannot be compared
    tokens: the access tokens that are valid now; empty: requests need none
    notes: the tokens that were dropped, renamed or left out, the runs that wait for hosts of the old cluster, and why
        a success may be repeated, in sentences for people; missing if there are none
    """

    restored: Origin
    index: Count
    generation: Count
    jobs: Count
    runs: Count
    ledger: Count
    keys: Count
    tokens: NotRequired[list[TokenView]]
    notes: NotRequired[list[str]]


class RestoreQuery(Query):
    """How to restore a snapshot.

    force: restore even if the cluster has data, such as jobs or keys; this data is replaced
    paused: leave all schedules paused
    """

    force: bool = False
    paused: bool = False


class PreviewQuery(Query):
    """How the snapshot would be restored.

    paused: with all schedules paused
    """

    paused: bool = False


class LostSlot(TypedDict):
    """A slot that came due after the snapshot, or whose run was live in it.

    job: "namespace/name"
    run: null for a step that gets its id only after the restore
    """

    job: str
    scheduled_for: Instant
    run: str | None


class LostSlots(TypedDict):
    """Slots, in the order of their jobs.

    slots: the first 1,000
    """

    count: Count
    slots: list[LostSlot]


class RestorePreview(TypedDict):
    """The effects that a restore would have now.

    starting: the slots that get a run, or a further attempt; the later steps of their flows follow
    not_started: the slots that get none, because they have the guarantee at_most_once and may have started
    succeeded: the slots that get none, because they have succeeded after the snapshot
    secrets_going_back: the stored secrets, as "namespace/name", that were set or deleted after the snapshot
    secrets_vanishing: the stored secrets that the snapshot lacks
    notes: why a slot that has succeeded may be among `starting`, in sentences for people
    """

    starting: LostSlots
    not_started: LostSlots
    succeeded: LostSlots
    secrets_going_back: list[str]
    secrets_vanishing: list[str]
    notes: list[str]


class BackupView(TypedDict):
    """A snapshot that a member has saved by itself.

    name: the name of the file
    path: where the file is on the member's host
    saved_by: the member that has saved it
    size: in bytes
    by_member: false if no present member has saved it, but another cluster or a removed member
    """

    name: str
    path: str
    saved_at: Instant
    saved_by: str
    cluster: str
    size: Count
    index: Count
    jobs: Count
    runs: Count
    keys: Count
    by_member: NotRequired[bool]


class NodeBackups(TypedDict):
    """The backups in the folder of one member. Members that share a folder list the same files.

    problem: why the list is missing or incomplete, or why the member cannot save a backup; empty if all is well
    """

    node: str
    backups: list[BackupView]
    problem: str


class BackupList(TypedDict):
    nodes: list[NodeBackups]


class BackupQuery(Query):
    """Where to fetch a backup.

    node: the member that has the file; default: the answering node
    """

    node: str | None = None


TAG: Final = "cluster"
_FILE: Final = Content(kinds={"application/octet-stream": ANYTHING})
SAVE: Final = Endpoint[NoQuery, NotJson](
    "saveSnapshot",
    "GET",
    "/v1/snapshot",
    Scope.ADMIN,
    Access.CLUSTER,
    reads=Reads.ONCE,
    responses={200: _FILE},
    extra_errors=(429,),
)
RESTORE: Final = Endpoint[RestoreQuery, Restored](
    "restoreSnapshot", "PUT", "/v1/snapshot", Scope.ADMIN, Access.CLUSTER, body=_FILE, extra_errors=(408,)
)
PREVIEW_RESTORE: Final = Endpoint[PreviewQuery, RestorePreview](
    "previewRestore", "POST", "/v1/snapshot:preview", Scope.ADMIN, Access.CLUSTER, body=_FILE, extra_errors=(408,)
)
LIST_BACKUPS: Final = Endpoint[NoQuery, BackupList]("listBackups", "GET", "/v1/backups", Scope.READ, Access.CLUSTER)
GET_BACKUP: Final = Endpoint[BackupQuery, NotJson](
    "getBackup",
    "GET",
    "/v1/backups/{name}",
    Scope.ADMIN,
    Access.CLUSTER,
    responses={200: _FILE},
    path_parameters={"name": {"type": "string", "description": "the name of the file"}},
    extra_errors=(429,),
)
