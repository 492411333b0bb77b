"""The keys of a Python job. Type checkers cannot read their declarations, and attempts start faster without them.

`python -m tests.style.write_job_keys` writes this file from `formats.jobspec.schema`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Final, TypedDict

from peercron.formats.jobspec import python_values as values
from peercron.formats.jobspec.python_values import LaterKey
from peercron.jobs.pools import Pool

Span = str | timedelta
Names = str | Sequence[str]
Table = Mapping[str, object]
#: Keys of jobs.toml that are not copied from the attributes of a class.
NOT_ATTRIBUTES: Final = frozenset(
    (
        "name",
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
        "ping_reference",
        "pause",
    )
)
#: An application sends these keys unasked; see `formats.jobspec.schema.UNASKED_KEYS`.
UNASKED_KEYS: Final = ("priority", "lock_per", "for_each")
#: The keys that came after release 0.2.0.
LATER_KEYS: Final = {
    "description": LaterKey(values.is_text, "text"),
    "tags": LaterKey(values.is_text_or_list, 'a list like ["billing"]', values.is_set),
    "not_before": LaterKey(values.has_year, 'a date or an instant, like "2026-12-01"'),
    "not_after": LaterKey(values.has_year, 'a date or an instant, like "2026-12-01"'),
    "flow": LaterKey(values.is_flow, 'like {"overlap": "forbid", "within": "4h"}'),
    "declared_params": LaterKey(values.is_table_of_tables, 'like {"day": {"default": "monday"}}'),
    "workers": LaterKey(
        values.names_groups, 'a list of groups of workers; concurrency={"per_node": 4} sets the runs at a time'
    ),
    "env_file": LaterKey(
        values.is_reference, 'like {"file": "/srv/shop/.env"}, with an absolute path', values.is_absolute_path
    ),
    "lost_after": LaterKey(values.is_duration, 'a duration like "2m", at most 30 days', values.is_seconds),
    "exit_codes": LaterKey(
        values.is_table_with("success", "retry", "no_retry"), 'like {"success": [24]} or {"no_retry": [1]}'
    ),
    "notify": LaterKey(values.names_channels, 'a list of channels like ["ops"]'),
    "expect": LaterKey(
        values.is_table_with("start", "end", "success"), 'like {"start": "5m", "end": "1h", "success": "1d"}'
    ),
    "ping": LaterKey(values.is_url_or_reference, 'a URL, or like {"env": "PING_URL"}'),
    "ping_also": LaterKey(values.names_signals, 'a list of "start" and "fail"'),
    "keep": LaterKey(
        values.is_table_with("history", "output", "output_max", "attempt_output_max"),
        'like {"history": "30d", "output": "7d"}',
    ),
    "keep_result": LaterKey(values.is_duration, 'a duration like "1d", at most 30 days', values.is_seconds),
    "mailto": LaterKey(values.is_text, "text"),
    "mailfrom": LaterKey(values.is_text, "text"),
    "priority": LaterKey(values.is_integer, "a whole number"),
    "lock_per": LaterKey(values.is_text, "the name of a param"),
    "shards": LaterKey(values.is_plain_integer, "a whole number"),
    "for_each": LaterKey(
        values.is_table_with("step", "result", "param"), 'like {"step": "list", "result": "files", "param": "file"}'
    ),
    "max_failures": LaterKey(values.is_count_or_share, 'a whole number, or like "10%"'),
}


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
    timeout: Span
    overlap: str
    guarantee: str
    misfire: str | Table
    mode: str
    nodes: Names
    workers: Names
    where: str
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
    """The keys of jobs.toml that a Python job may have, and `in_process`."""

    at: str | datetime
