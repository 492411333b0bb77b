"""Revisions of jobs: who changed what and when, the difference between two, and the way back."""

from typing import Annotated, Final, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Content, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import JSON_INTEGER_MAX, Count, Instant, JsonObject, Key, Number, Query
from peercron.formats.api.jobs import JOB, JobDefinition
from peercron.formats.api.parameters import OF_JOB, text

RevisionNumber = Annotated[int, Meta(ge=1, le=JSON_INTEGER_MAX)]


class Difference(TypedDict):
    """How a definition differs from another one."""

    summary: str
    keys: list[str]
    diff: list[str]


class RevisionView(Difference):
    """One revision of a job, and how it differs from the one before. Passwords in URLs are hidden.

    number: the job was created with number 1
    at: when the revision was made; null: not known
    author: name of the token, or another caller as in the audit log; empty: not known
    source: the job's owner, if the revision came with a file of jobs; else empty
    summary: the change in a few words
    keys: the changed keys; empty if the revision before is not kept
    diff: lines of TOML that begin with "- ", "+ " or two spaces; the line "…" stands for equal lines
    restored: number of the revision that this one has restored
    runs: its ended runs in the history of this node; missing: the node has no history, or cannot read it now
    failed: how many of these failed, timed out or were lost
    """

    number: Count
    at: Instant | None
    author: str
    source: str
    current: bool
    restored: NotRequired[Count]
    runs: NotRequired[Count]
    failed: NotRequired[Count]


class RevisionWithDefinition(RevisionView):
    """One revision of a job with its definition. Passwords in URLs are hidden.

    toml: the definition as a jobs.toml
    """

    job: Key
    name: str
    definition: JobDefinition
    toml: str


class RevisionList(TypedDict):
    """The kept revisions of a job, the newest first.

    revision: the job's ETag, for a rollback with If-Match
    """

    job: Key
    revision: Number
    revisions: list[RevisionView]


_Compared = TypedDict("_Compared", {"job": Key, "from": Count, "to": Count})


class Comparison(_Compared, Difference):
    """The changes that lead from one revision of a job to another."""


class RolledBack(Difference):
    """The result of a rollback, or of its dry run.

    restored: number of the revision whose definition the job has got
    revision: the job's ETag after the request
    revision_number: number of the new revision; if nothing changes, of the current one
    changed: false if the job had this definition already
    notes: probable mistakes in the restored definition
    """

    job: Key
    restored: Count
    revision: Number
    revision_number: Count
    changed: bool
    notes: list[str]


class CompareQuery(Query):
    """Which revisions are compared.

    from: number of a revision; default: the one before `to`
    to: number of a revision; default: the current one
    """

    from_: RevisionNumber | None = msgspec.field(name="from", default=None)
    to: RevisionNumber | None = None


class RollbackBody(JsonObject):
    """Which revision is restored.

    number: number of the revision; default: the one before the current one
    dry_run: only show what would change
    """

    number: RevisionNumber | None = None
    dry_run: bool = False


_NAME: Final = {"name": OF_JOB}

LIST: Final = Endpoint[NoQuery, RevisionList](
    "listRevisions", "GET", f"{JOB}/revisions", Scope.READ, Access.PATH, reads=Reads.ONCE, path_parameters=_NAME
)
GET: Final = Endpoint[NoQuery, RevisionWithDefinition](
    "getRevision",
    "GET",
    f"{JOB}/revisions/{{number}}",
    Scope.READ,
    Access.PATH,
    reads=Reads.ONCE,
    path_parameters=_NAME | {"number": text("number of a revision", pattern="^[1-9][0-9]{0,14}$")},
)
COMPARE: Final = Endpoint[CompareQuery, Comparison](
    "compareRevisions", "GET", f"{JOB}/diff", Scope.READ, Access.PATH, reads=Reads.ONCE, path_parameters=_NAME
)
ROLL_BACK: Final = Endpoint[RollbackBody, RolledBack](
    "rollBackJob",
    "POST",
    f"{JOB}:rollback",
    Scope.JOBS,
    Access.PATH,
    responses={200: Content(RolledBack, headers=("ETag",))},
    headers=("If-Match",),
    path_parameters=_NAME,
)
