"""Taking the cluster's time back, after a wrong clock has moved it ahead."""

from typing import Final, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoFields, NoQuery, Reads
from peercron.formats.api.field_types import Count, Instant


class EarlySlots(TypedDict):
    """A slot that ran too early. If `last` is later than `first`, any slot of that period may have run."""

    first: Instant
    last: Instant


class RewoundJob(TypedDict):
    """What a rewind does to the slots of a job.

    due_again: number of the ledger's missed and skipped entries that are taken back; more slots can come due
    ran_count: number of the slots and periods that ran too early, and do not run again
    ran: the first 20 of them
    """

    job: str
    due_again: Count
    ran_count: Count
    ran: list[EarlySlots]


class RewindView(TypedDict):
    """A rewind of the cluster's time.

    ahead_ms: how far the time goes back; 0: it is not ahead, and a rewind changes nothing
    clock_time: the time of most clocks
    jobs: the first 1,000 of the jobs whose slots are concerned
    total: number of all these jobs
    """

    ahead_ms: Count
    cluster_time: Instant
    clock_time: Instant
    jobs: list[RewoundJob]
    total: Count


PREVIEW: Final = Endpoint[NoQuery, RewindView](
    "previewRewind", "GET", "/v1/cluster/rewind", Scope.READ, Access.CLUSTER, reads=Reads.ONCE, extra_errors=(409,)
)
REWIND: Final = Endpoint[NoFields, RewindView](
    "rewindCluster", "POST", "/v1/cluster:rewind", Scope.ADMIN, Access.CLUSTER
)
