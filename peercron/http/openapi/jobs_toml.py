"""Job files (jobs.toml): plan, apply and export all jobs at once."""

from __future__ import annotations

from typing import Any, Final, Literal

import msgspec
from msgspec import UNSET, UnsetType

from peercron.api.field_types import Count, JsonObject, Key
from peercron.http.openapi.operation import JSON, TEXT, Content, Operation
from peercron.http.openapi.parameters import choice, text
from peercron.http.routes.jobs_toml import TOML
from peercron.jobspec.schema import JobTable


class JobsFile(JsonObject):
    """The content of a jobs.toml.

    owner: owner of these jobs; `prune` needs it
    defaults: defaults for the keys of all jobs
    """

    version: Literal[1] = 1
    owner: str = ""
    defaults: dict[str, Any] = msgspec.field(default_factory=dict)
    jobs: list[JobTable] = msgspec.field(default_factory=list)


class Change(JsonObject):
    """The change of one job.

    fields: in an update, the changed keys, each with [old value, new value]; null stands for a missing key
    in_words: the job's schedule in words; only the first 200 new or changed jobs have `in_words`, `next` and `notes`
    next: times of the next runs; a cron schedule uses its own time zone, other schedules use UTC
    notes: probable mistakes in the job's definition
    """

    job: Key
    action: Literal["create", "update", "delete", "unchanged"]
    fields: dict[str, tuple[Any, Any]] | UnsetType = UNSET
    in_words: str | UnsetType = UNSET
    next: list[str] | UnsetType = UNSET
    notes: list[str] | UnsetType = UNSET


class Plan(JsonObject):
    """The changes that the file would make if it were applied."""

    changes: list[Change]


class Applied(JsonObject):
    """The changes that were made.

    changed: number of jobs that changed
    """

    changed: Count
    changes: list[Change]


_REPORT: Final = {"name": "nightly-report", "schedule": "0 2 * * *", "command": ["python3", "/srv/report.py"]}
_FILE: Final = Content(
    kinds={JSON: JobsFile, TOML: TEXT}, example={"version": 1, "owner": "ops/jobs.git", "jobs": [_REPORT]}
)
OPERATIONS: Final = {
    "POST /v1/plan": Operation("planJobs", {200: Plan}, body=_FILE),
    "POST /v1/apply": Operation("applyJobs", {200: Applied}, body=_FILE),
    "GET /v1/export": Operation(
        "exportJobs",
        {200: Content(kinds={JSON: JobsFile, TOML: TEXT})},
        parameters={
            "format": choice(
                "format of the file; the Accept header can also select TOML", "json", "toml", default="json"
            ),
            "name": text("only this job", examples=["hello"]),
        },
        extra_errors=frozenset({404}),
    ),
}
