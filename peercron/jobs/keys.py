"""The keys that the decorators take, for type checkers. `formats.jobspec.schema.JobTable` declares and checks them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Final, TypedDict

from peercron.jobs.pools import Pool

Span = str | timedelta
Names = str | Sequence[str]
Table = Mapping[str, object]
#: A node does not ask an attached application for these keys: one of release 0.5.0 would send any attribute of such
#: a name. An application sends them unasked, so that a node of that release refuses them instead of ignoring them.
UNASKED_KEYS: Final = ("priority", "lock_per", "for_each")


class RetryKeys(TypedDict, total=False):
    max: int
    backoff: str
    base: Span
    cap: Span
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
    name: str
    namespace: str
    description: str
    tags: Names
    schedule: Names | timedelta | datetime
    every: Span
    anchor: str | datetime
    not_before: str | date
    not_after: str | date
    when: str
    webhook: bool
    webhook_secret: str | Table
    on: Table
    memory_max: str | int
    processes_max: int
    params: Table
    declared_params: Table
    timezone: str
    dst: Table
    timeout: Span
    overlap: str
    guarantee: str
    misfire: str | Table
    mode: str
    nodes: Names
    workers: Names
    slice: Span
    on_absent: str
    env: Table
    env_file: str | Table
    user: str
    cwd: str
    kill_grace: Span
    lost_after: Span | float
    on_disconnect: str
    retry: int | RetryKeys
    exit_codes: Table
    jitter: Span
    checks: Sequence[Table]
    failback: str
    failback_after: Span
    after: Names
    require: str
    flow: str | Table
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
    queue: str
    calendar: Table
    where: str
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
    """The keys of jobs.toml that a Python job may have, and `in_process`. A test compares them with the schema."""

    at: str | datetime
