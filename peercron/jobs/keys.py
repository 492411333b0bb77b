"""The keys of a Python job. Type checkers cannot read their declarations, and attempts start faster without them.

`python -m tests.style.write_job_keys` writes this file from `formats.jobspec.schema`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Final, TypedDict

from peercron.jobs.pools import Pool

Span = str | timedelta
Names = str | Sequence[str]
Table = Mapping[str, object]
#: Keys of jobs.toml that a Python job cannot have.
NOT_ATTRIBUTES: Final = frozenset(
    (
        "owner",
        "moved_from",
        "done",
        "command",
        "shell",
        "script",
        "script_file",
        "script_name",
        "http",
        "tcp",
        "class",
        "container",
        "application",
        "background",
        "shared_data",
        "crontab",
        "cron_settings",
        "ping_reference",
        "pause",
    )
)


class RetryKeys(TypedDict, total=False):
    max: int
    backoff: str
    base: Span | float
    cap: Span | float
    jitter: bool
    on: str


class ConcurrencyKeys(TypedDict, total=False):
    per_node: int
    per_job: int


class ForEachKeys(TypedDict):
    step: str
    result: str
    param: str


class OnceKeys(TypedDict, total=False):
    """All of `JobKeys` but `at`, which is a parameter of `once`."""

    in_process: bool
    tz: str | None
    name: str
    namespace: str
    description: str
    tags: Names
    schedule: Names | timedelta | datetime
    every: Span | float
    anchor: str | datetime
    not_before: str | date
    not_after: str | date
    when: str
    after: Names
    require: str
    flow: str | Table
    queue: str
    webhook: bool
    webhook_secret: str | Table
    on: Table
    memory_max: str | int
    processes_max: int
    params: Table
    declared_params: Table
    timezone: str
    dst: Table
    timeout: Span | float
    overlap: str
    guarantee: str
    misfire: str | Table
    mode: str
    nodes: Names
    workers: Names
    where: str
    together_on: str
    slice: Span | float
    on_absent: str
    env: Table
    env_file: str | Table
    user: str
    cwd: str
    kill_grace: Span | float
    lost_after: Span | float
    on_disconnect: str
    retry: int | RetryKeys
    exit_codes: Table
    jitter: Span | float
    checks: Sequence[Table]
    failback: str
    failback_after: Span | float
    notify: Names | Table
    expect: Table
    ping: str | Table
    ping_also: Sequence[str]
    keep: Table
    keep_result: Span | float
    mailto: str
    mailfrom: str
    concurrency: ConcurrencyKeys
    pool: str | Pool
    priority: int
    lock: str
    lock_per: str
    calendar: Table
    losers: str
    count: int
    order: Sequence[str]
    sync: bool
    quorum: str
    shards: int
    for_each: ForEachKeys
    max_failures: int | str
    paused: bool


class JobKeys(OnceKeys, total=False):
    """The keys of jobs.toml that a Python job may have, `in_process`, and `tz` for `timezone`."""

    at: str | datetime
