"""Placement history: the rotation in mode `turns`, the current member in mode `standby`, and the health of members."""

from __future__ import annotations

from typing import Final

from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct

#: After this time without an interruption, a node's count starts again.
INTERRUPTIONS_FORGOTTEN_MS: Final = 3_600_000


@as_struct
class Place:
    """A member's place in the rotation of a job in mode `turns`.

    A member whose session ends loses its place. When the member comes back, it goes to the end of the rotation.
    """

    member: str
    session: int


@as_struct
class Incumbent:
    """The active member of a job in mode standby: the one that gets the job's runs."""

    member: str
    #: When the member became the active one.
    since_ms: int


@as_struct
class Colocation:
    """Where the jobs with the same `together_on` run; see `placement.colocations`. Both fields are ids of nodes."""

    member: str
    #: The node to which they return.
    home: str


@as_struct
class Interruptions:
    """A series of occasions on which a node lost attempts, so that their runs had to begin again."""

    count: int
    since_ms: int
    last_ms: int
    #: A run of the last occasion, and why its attempt was lost.
    run_id: str
    reason: str

    def is_recent(self, now_ms: int) -> bool:
        return 0 <= now_ms - self.last_ms < INTERRUPTIONS_FORGOTTEN_MS


@as_struct
class Wellness:
    """The health history of a member."""

    #: Since when the member has been healthy. Only valid while the member has an open session.
    well_ms: int
    #: Number of recent failures. After FLAP_FORGOTTEN_MS without a failure, the count starts again.
    falls: int = 0
    #: Time of the last failure. 0: there was none.
    fell_ms: int = 0
    #: None: the node has had none.
    interruptions: Interruptions | None = since(6, default=None)
