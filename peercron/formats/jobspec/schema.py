"""Declares the keys of a job as people write it, each with its type and its `Key`, and derives the lists of keys."""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from enum import StrEnum
from functools import cache
from typing import Annotated, Any, NamedTuple, get_args

import msgspec

from peercron.core import limits
from peercron.core.model.alerts import PingSignal
from peercron.core.model.policies import (
    Failback,
    Guarantee,
    Losers,
    Mode,
    OnAbsent,
    OnDisconnect,
    Overlap,
    Quorum,
    Require,
)
from peercron.formats.jobspec.inner_tables import (
    ApplicationTable,
    CalendarTable,
    CheckTable,
    ConcurrencyTable,
    ContainerTable,
    DstTable,
    ExitCodesTable,
    ExpectationsTable,
    FlowTable,
    ForEachTable,
    HttpTable,
    KeepTable,
    MisfireTable,
    NotifyTable,
    OnTable,
    PauseTable,
    RetryTable,
    Table,
    TcpTable,
)
from peercron.formats.jobspec.keys import InPython, Key, split_annotation

#: The tasks that start a program on the node.
_COMMANDS = ("command", "shell", "script", "script_file")
_NOT_BLANK = {"pattern": r"\S"}


class BackgroundWord(StrEnum):
    """The word for the `Background` of the same name."""

    WAIT = "wait"
    KILL = "kill"
    KEEP = "keep"


class JobTable(Table):
    """A job. None means that the key was not given."""

    name: Annotated[
        str,
        Key(
            "letters of any language, digits, `.`, `_` and `-`; unique in its namespace",
            section="Name and owner",
            example='"nightly"',
            form="job_name",
            in_defaults=False,
            within_team=True,
        ),
    ]
    owner: Annotated[
        str | None,
        Key(
            "who manages the job; `apply --prune` deletes only jobs with the same `owner` as the file",
            section="Name and owner",
            example='"team-a"',
            default_text="that of the file",
            limits={"maxLength": 512},
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = None
    moved_from: Annotated[
        str | tuple[str, ...],
        Key(
            "up to 8 former names; `apply` [renames](../git.md#rename-a-job) an existing job with one of these "
            "names, and keeps its history",
            section="Name and owner",
            example='"old-name"',
            in_defaults=False,
            since=5,
            python=None,
        ),
    ] = ()
    namespace: Annotated[
        str,
        Key(
            "a group of jobs; the job's full name is NAMESPACE/NAME",
            section="Name and owner",
            example='"reports"',
            form="name",
        ),
    ] = "default"
    description: Annotated[
        str | None,
        Key(
            "what the job is for",
            section="Name and owner",
            example='"sends the invoices"',
            limits={"maxLength": limits.DESCRIPTION_LENGTH_MAX},
            in_defaults=False,
            within_team=True,
            since=3,
        ),
    ] = None
    tags: Annotated[
        tuple[str, ...],
        Key(
            "labels to select jobs by, as in `peercron job list --tag finance`",
            section="Name and owner",
            example='["finance"]',
            limits={"maxItems": limits.TAGS_MAX},
            within_team=True,
            since=3,
        ),
    ] = ()
    schedule: Annotated[
        str | None,
        Key(
            "[cron expression](../schedules.md#cron-expressions) with five fields, or six with seconds first; up "
            "to 16 expressions, as a list or separated by `;`",
            section="Schedule",
            example='"*/5 8-18 * * mon-fri"',
            type_text="text or list",
            role="trigger",
            in_defaults=False,
            within_team=True,
            python=InPython(type="Names | timedelta | datetime"),
        ),
    ] = None
    every: Annotated[
        str | None,
        Key(
            "time between slots, 100 ms or more; without `anchor`, a period such as `6h` (whole hours that divide "
            "24) follows the local clock of `timezone`, from midnight",
            section="Schedule",
            example='"90s"',
            duration=True,
            role="trigger",
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    at: Annotated[
        dt.datetime | None,
        Key(
            "run once, at this instant; one that is older than `misfire.window` is refused",
            section="Schedule",
            example="2026-12-24T18:00:00Z",
            limits={"format": "date-time"},
            role="trigger",
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    done: Annotated[
        bool,
        Key(
            "with `at`: the job has already run, so the cluster does not make up for its slot; an "
            "[export](file-rules.md#export) writes this key",
            section="Schedule",
            example="true",
            beside=("at = 2026-12-01T10:00:00Z",),
            in_defaults=False,
            within_team=True,
            since=5,
            python=None,
        ),
    ] = False
    anchor: Annotated[
        dt.datetime | None,
        Key(
            "the instant from which the intervals of `every` are counted",
            section="Schedule",
            example="2026-12-01T00:00:10Z",
            beside=('every = "1m"',),
            default_text="midnight on 1970-01-01, at the UTC offset that `timezone` had in January 2026",
            limits={"format": "date-time"},
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    not_before: Annotated[
        str | None,
        Key(
            "the schedule begins on this day in `timezone`, or at this instant",
            section="Schedule",
            example="2027-01-01",
            beside=('every = "1h"',),
            type_text="date or instant",
            within_team=True,
            since=4,
            python=InPython(type="str | date"),
        ),
    ] = None
    not_after: Annotated[
        str | None,
        Key(
            "the schedule ends after this day or instant; you can still run the job by hand",
            section="Schedule",
            example="2027-12-31",
            beside=('every = "1h"',),
            type_text="date or instant",
            within_team=True,
            since=4,
            python=InPython(type="str | date"),
        ),
    ] = None
    when: Annotated[
        str | None,
        Key(
            "start a run each time this condition [becomes true](../triggers.md#conditions)",
            section="Other triggers",
            example="'state(\"stock\") < 10'",
            role="trigger",
            in_defaults=False,
        ),
    ] = None
    after: Annotated[
        tuple[str, ...],
        Key(
            "run after these jobs, as a step of a [flow](../flows.md)",
            section="Other triggers",
            example='["ingest", "clean"]',
            limits={"maxItems": limits.AFTER_MAX},
            in_defaults=False,
        ),
    ] = ()
    require: Annotated[
        Require | None,
        Key(
            "which outcomes the jobs in `after` must have for this job to run",
            section="Other triggers",
            example='"all_done"',
            beside=('after = ["ingest"]',),
            default_text='`"all_succeeded"`',
            within_team=True,
        ),
    ] = None
    flow: Annotated[
        FlowTable,
        Key(
            "settings of the flows that this job begins: whether they may overlap, and when they are reported as late",
            section="Other triggers",
            main_key="overlap",
            within_team=True,
            since=3,
        ),
    ] = msgspec.field(default_factory=FlowTable)
    queue: Annotated[
        str | None,
        Key(
            "start a run for each item of this [queue](../coordination.md#queues); in mode `queue`, each slot of "
            "the job puts an item into the queue",
            section="Other triggers",
            example='"mail"',
            form="name_in_namespace",
            in_defaults=False,
        ),
    ] = None
    webhook: Annotated[
        bool | None,
        Key(
            "a [webhook](../triggers.md#webhooks) starts a run: `POST /v1/hooks/NAME`",
            section="Other triggers",
            example="true",
            default_text="`false`",
            role="trigger",
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    webhook_secret: Annotated[
        dict[str, object] | None,
        Key(
            "accept only webhook calls that are signed with this [secret](../secrets.md)",
            section="Other triggers",
            example='{file = "/run/secrets/hook"}',
            beside=("webhook = true",),
            type_text="reference",
            form="reference",
            in_defaults=False,
            python=InPython(type="str | Table"),
        ),
    ] = None
    on: Annotated[
        OnTable | None,
        Key(
            "what starts a run: a port or URL that goes down or comes up, a file that appears or disappears, an "
            "event, or a new item in a queue",
            section="Other triggers",
            role="trigger",
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    command: Annotated[
        tuple[str, ...] | None,
        Key(
            "a program and its arguments, without a shell",
            section="Task",
            example='["python3", "/srv/report.py"]',
            limits={"minItems": 1},
            role="task",
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = None
    shell: Annotated[
        str | None,
        Key(
            "a line for `/bin/sh`; `%` has no special meaning",
            section="Task",
            example='"sort names > sorted"',
            limits=_NOT_BLANK,
            role="task",
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = None
    script: Annotated[
        str | None,
        Key(
            "a [script](../scripts.md) that travels with the job; its `#!` line names the interpreter",
            section="Task",
            example='"#!/bin/bash\\necho $BASH_VERSION"',
            limits=_NOT_BLANK,
            role="task",
            in_defaults=False,
            within_team=True,
            since=5,
            python=None,
        ),
    ] = None
    script_file: Annotated[
        str | None,
        Key(
            "a file with the script, relative to the job file; `peercron apply` reads it, and the API refuses this key",
            section="Task",
            example='"report.py"',
            type_text="path",
            limits=_NOT_BLANK,
            role="task",
            in_defaults=False,
            within_team=True,
            since=5,
            python=None,
        ),
    ] = None
    script_name: Annotated[
        str | None,
        Key(
            "the file name under which a script runs",
            section="Task",
            example='"dump.sh"',
            beside=('script = "basename $0"',),
            default_text="the name of `script_file`, or else one like `job-5f3a9c01`",
            in_defaults=False,
            within_team=True,
            since=6,
            python=None,
        ),
    ] = None
    http: Annotated[
        HttpTable | None,
        Key(
            "an HTTP call",
            section="Task",
            main_key="url",
            role="task",
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = None
    tcp: Annotated[
        TcpTable | None,
        Key(
            "a TCP connection: what to send, and what the response must contain",
            section="Task",
            role="task",
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = None
    class_: Annotated[
        str | None,
        Key(
            "run this [Python class](../python.md), given as `module:Class`",
            section="Task",
            example='"acme.jobs:Reindex"',
            form="class_name",
            role="task",
            in_defaults=False,
            within_team=True,
            python=None,
        ),
    ] = msgspec.field(default=None, name="class")
    container: Annotated[
        ContainerTable | None,
        Key(
            "a container for podman or docker",
            section="Task",
            main_key="image",
            role="task",
            in_defaults=False,
            within_team=True,
            since=4,
            python=None,
        ),
    ] = None
    application: Annotated[
        ApplicationTable | None,
        Key(
            "a function that a scheduler inside an application runs; it writes this key",
            section="Task",
            role="task",
            in_defaults=False,
            within_team=True,
            since=4,
            python=None,
        ),
    ] = None
    memory_max: Annotated[
        str | None,
        Key(
            "end an attempt whose processes together use more memory than this",
            section="Task",
            example='"512MiB"',
            beside=('shell = "true"',),
            type_text="size",
            tasks=(*_COMMANDS, "class", "container"),
            in_defaults=False,
            within_team=True,
            python=InPython(type="str | int"),
        ),
    ] = None
    background: Annotated[
        BackgroundWord | None,
        Key(
            "what happens to the [processes that outlive the command](run-rules.md#the-processes-of-a-run): the run "
            "waits for them, kills them, or ends and lets them go on",
            section="Task",
            example='"kill"',
            beside=('shell = "tunnel & backup.sh"',),
            default_text='`"wait"`',
            tasks=(*_COMMANDS, "container"),
            within_team=True,
            since=3,
            python=None,
        ),
    ] = None
    processes_max: Annotated[
        int | None,
        Key(
            "end an attempt that has more processes than this; in a container, the limit counts threads too, and "
            "blocks new processes and threads",
            section="Task",
            example="50",
            beside=('shell = "true"',),
            default_text="1024; 4096 in a container",
            limits={"minimum": 1, "maximum": limits.PROCESSES_MAX_MAX},
            tasks=(*_COMMANDS, "class", "container"),
            stored_as="processes_max",
            within_team=True,
        ),
    ] = None
    params: Annotated[
        dict[str, object] | None,
        Key(
            "defaults for the params of a run, or tables that [declare them](../scripts.md#give-a-run-params); "
            "`peercron job run NAME --param day=tue` overrides them",
            section="Task",
            example='{day = "mon"}',
            form="params",
            limits={"maxProperties": limits.PARAMS_MAX},
            within_team=True,
        ),
    ] = None
    declared_params: Annotated[
        dict[str, object] | None,
        Key(
            "the declarations of params in Python jobs and in answers of the API, where `params` has only the "
            "default values",
            section="Task",
            example='{day = {choices = ["mon", "tue"]}}',
            form="declared_params",
            in_defaults=False,
            within_team=True,
            since=5,
        ),
    ] = None
    timezone: Annotated[
        str | None,
        Key(
            "time zone of the job's days and local times, and of an `at` without an offset",
            section="Schedule",
            example='"Europe/Berlin"',
            beside=('schedule = "0 2 * * *"',),
            default_text='`"UTC"`',
            within_team=True,
        ),
    ] = None
    dst: Annotated[
        DstTable | None,
        Key(
            "what happens to slots on the day of a clock change",
            section="Schedule",
            beside=('schedule = "30 2 * * *"',),
            within_team=True,
        ),
    ] = None
    timeout: Annotated[
        str,
        Key(
            "end an attempt that takes longer than this",
            section="Time limits and guarantees",
            example='"15m"',
            default_text='`"0s"` (none)',
            duration=True,
            stored_as="timeout_ms",
            within_team=True,
        ),
    ] = "0s"
    overlap: Annotated[
        Overlap | None,
        Key(
            "what happens to a new run while an earlier one [is running or waiting](../retries.md#overlap); without "
            "this key, a scheduled slot is skipped, and all other work waits, unless the job has `lock_per`",
            section="Missed slots and overlap",
            example='"queue_one"',
            within_team=True,
        ),
    ] = None
    guarantee: Annotated[
        Guarantee,
        Key(
            "whether a run starts again if its node is lost; `effectively_once` acts like `at_least_once`, and "
            "documents that repeats do no harm",
            section="Time limits and guarantees",
            example='"at_most_once"',
            type_text="`at_least_once`, `at_most_once`, `effectively_once`",
            within_team=True,
        ),
    ] = Guarantee.AT_LEAST_ONCE
    misfire: Annotated[
        MisfireTable,
        Key(
            "what to do with slots that no node could start in time",
            section="Missed slots and overlap",
            beside=('every = "1h"',),
            main_key="policy",
            within_team=True,
        ),
    ] = msgspec.field(default_factory=MisfireTable)
    mode: Annotated[
        Mode,
        Key(
            "how the nodes share the job",
            section="Nodes",
            example='"turns"',
            type_text="`single`, `standby`, `turns`, `slice`, `contend`, `parallel`, `queue`",
            within_team=True,
        ),
    ] = Mode.SINGLE
    nodes: Annotated[
        tuple[str, ...],
        Key(
            "only these nodes may run the job",
            section="Nodes",
            example='["n1", "n2"]',
            default_text="all",
            limits={"uniqueItems": True},
        ),
    ] = ()
    workers: Annotated[
        tuple[str, ...],
        Key(
            "only the [workers](../workers.md) of these groups run the job; at most 16 groups; [some "
            "modes](mode-rules.md#on-workers) refuse this key",
            section="Nodes",
            example='["web", "db"]',
            default_text="none: the members",
            limits={"uniqueItems": True, "maxItems": limits.GROUPS_PER_JOB_MAX},
            since=4,
        ),
    ] = ()
    where: Annotated[
        str,
        Key(
            "only nodes that match: `name`, `dc` and `tag.NAME` with `==`, `!=`, `in (…)`, `and`, `or`, `not`",
            section="Nodes",
            example='\'dc == "fra" and tag.disk == "ssd"\'',
            limits={"maxLength": limits.WHERE_LENGTH_MAX},
        ),
    ] = ""
    together_on: Annotated[
        str,
        Key(
            "the jobs of a namespace with the same value [stay together](../placement.md#keep-jobs-together) on one "
            "node, and prefer the node of this name; implies mode `standby`",
            section="Nodes",
            example='"n1"',
            mode=Mode.STANDBY,
            within_team=True,
            since=8,
            stored_as="together_on",
        ),
    ] = ""
    slice: Annotated[
        str,
        Key(
            "in mode `slice`: length of a node's turn; 5 s or more",
            section="Nodes",
            example='"10m"',
            beside=('mode = "slice"', 'every = "1m"'),
            default_text="required",
            duration=True,
            mode=Mode.SLICE,
            within_team=True,
        ),
    ] = "0s"
    on_absent: Annotated[
        OnAbsent,
        Key(
            "in mode `slice`: whether another node takes over the slices of an absent one",
            section="Nodes",
            example='"fill"',
            beside=('slice = "10m"', 'mode = "slice"', 'every = "1m"'),
            mode=Mode.SLICE,
            within_team=True,
        ),
    ] = OnAbsent.SKIP
    env: Annotated[
        dict[str, object] | None,
        Key(
            "environment variables; each is text or a [reference](../secrets.md) to a secret",
            section="Task",
            example='{MODE = "fast", DSN = {file = "/run/secrets/dsn"}}',
            beside=('shell = "true"',),
            form="environment",
            tasks=(*_COMMANDS, "class", "container"),
            within_team=True,
        ),
    ] = None
    env_file: Annotated[
        str | dict[str, object] | None,
        Key(
            "environment variables from a [dotenv file](../secrets.md#dotenv-files) on the node; `env` overrides them",
            section="Task",
            example='"/etc/shop/.env"',
            beside=('shell = "true"',),
            type_text="path or reference",
            form="env_file",
            tasks=(*_COMMANDS, "class", "container"),
            within_team=True,
            since=4,
        ),
    ] = None
    user: Annotated[
        str | None,
        Key(
            "run as this user; the service must [name it in `--job-users`](../install.md#give-jobs-more-rights), or "
            "the node must run as root",
            section="Task",
            example='"www-data"',
            beside=('shell = "true"',),
            default_text="the node's user",
            tasks=_COMMANDS,
            within_team=True,
        ),
    ] = None
    shared_data: Annotated[
        bool | None,
        Key(
            "with `user` or `container`: let the [run's access token](../access.md#what-a-run-may-do) use the keys, "
            "locks, queues and events of the job's namespace; these can start other jobs",
            section="Task",
            example="true",
            beside=('shell = "true"', 'user = "www-data"'),
            default_text="`false`",
            tasks=(*_COMMANDS, "container"),
            in_defaults=False,
            within_team=True,
            since=8,
            python=None,
        ),
    ] = None
    crontab: Annotated[
        bool | None,
        Key(
            "run the command [as cron runs a line](../from-cron.md); `peercron crontab import` sets this key",
            section="Task",
            example="true",
            beside=('shell = "true"',),
            default_text="`false`",
            tasks=("command", "shell"),
            within_team=True,
            since=8,
            python=None,
        ),
    ] = None
    cron_settings: Annotated[
        str | None,
        Key(
            "with `crontab`: `umask`, `priority` and the limits of limits.conf(5), each as `soft:hard` or one value, "
            "in bytes or seconds, up to the host's hard limits; or `host`: these and the variables that the cron of "
            "the running host gives",
            section="Task",
            example='"umask=027 nofile=4096:8192"',
            beside=('shell = "true"', "crontab = true"),
            default_text="the defaults of cron",
            tasks=("command", "shell"),
            within_team=True,
            since=8,
            python=None,
        ),
    ] = None
    cwd: Annotated[
        str | None,
        Key(
            "run in this directory; an absolute path",
            section="Task",
            example='"/srv/app"',
            beside=('shell = "true"',),
            default_text="home directory, or `/` if there is none",
            limits={"pattern": "^/"},
            tasks=(*_COMMANDS, "class"),
            within_team=True,
        ),
    ] = None
    kill_grace: Annotated[
        str,
        Key(
            "the time between TERM and KILL when an attempt times out or is cancelled",
            section="Time limits and guarantees",
            example='"1m"',
            duration=True,
            stored_as="kill_grace_ms",
            within_team=True,
        ),
    ] = "10s"
    lost_after: Annotated[
        str | None,
        Key(
            "how long an attempt goes on while its node is cut off; no other node gets the run meanwhile; at most"
            " 30 days",
            section="Time limits and guarantees",
            example='"2m"',
            default_text="[usually 30 s to 5 min](../guarantees.md#the-default-of-lost_after)",
            duration=True,
            stored_as="lost_after_ms",
            within_team=True,
            since=4,
        ),
    ] = None
    on_disconnect: Annotated[
        OnDisconnect,
        Key(
            "whether a node that is cut off kills the attempt after `lost_after`; with `keep`, the attempt may "
            "run beside the next one",
            section="Time limits and guarantees",
            example='"keep"',
            within_team=True,
        ),
    ] = OnDisconnect.KILL
    retry: Annotated[
        RetryTable | None,
        Key(
            "further attempts after a failure",
            section="Retries",
            main_key="max",
            within_team=True,
            python=InPython(type="int | RetryKeys"),
        ),
    ] = None
    exit_codes: Annotated[
        ExitCodesTable | None,
        Key(
            "exit codes that count as success, or are worth a retry",
            section="Retries",
            beside=('shell = "true"', "retry = 3"),
            tasks=(*_COMMANDS, "container", "class"),
            within_team=True,
            since=4,
        ),
    ] = None
    jitter: Annotated[
        str | None,
        Key(
            "delay each run by a random time up to this limit, which may be at most one day",
            section="Schedule",
            example='"30s"',
            beside=('every = "5m"',),
            duration=True,
            within_team=True,
        ),
    ] = None
    checks: Annotated[
        tuple[CheckTable, ...],
        Key(
            "health checks, usually written as `[[jobs.checks]]`; the job runs only on nodes that pass them",
            section="Health checks",
            example='[{name = "db", endpoint = ":5432"}]',
            type_text="list of tables",
            limits={"maxItems": limits.CHECKS_PER_JOB_MAX},
            within_team=True,
        ),
    ] = ()
    failback: Annotated[
        Failback | None,
        Key(
            "when a standby job moves back to a recovered node that comes earlier in `nodes`",
            section="Nodes",
            example='"manual"',
            beside=('mode = "standby"',),
            default_text='`"auto"`',
            mode=Mode.STANDBY,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    failback_after: Annotated[
        str | None,
        Key(
            "how long a recovered node must be healthy before a standby job moves back to it; repeated failures "
            "lengthen this time",
            section="Nodes",
            example='"5m"',
            beside=('mode = "standby"',),
            default_text="60 s",
            duration=True,
            mode=Mode.STANDBY,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    notify: Annotated[
        NotifyTable,
        Key(
            "the channels that hear of the job's problems",
            section="Alerts",
            main_key="to",
            since=3,
        ),
    ] = msgspec.field(default_factory=NotifyTable)
    expect: Annotated[
        ExpectationsTable,
        Key(
            "time limits; missing one is a problem",
            section="Alerts",
            within_team=True,
            since=3,
        ),
    ] = msgspec.field(default_factory=ExpectationsTable)
    ping: Annotated[
        str | dict[str, object] | None,
        Key(
            "request this URL after each success, so that a watcher outside of the cluster notices when the "
            "requests stop",
            section="Alerts",
            example='"https://hc-ping.com/4f1c…"',
            type_text="text or reference",
            form="text_or_reference",
            since=3,
        ),
    ] = None
    ping_reference: Annotated[
        dict[str, object] | None,
        Key(
            "only in answers of the API: the reference to a secret that was given as `ping`",
            section="Alerts",
            example='{env = "PING_URL"}',
            type_text="reference",
            in_defaults=False,
            since=4,
            python=None,
        ),
    ] = None
    ping_also: Annotated[
        tuple[PingSignal, ...],
        Key(
            "also [report](../alerts.md#if-all-nodes-are-dead) the start and the failure of a run, by appending "
            "`/start` or `/fail` to the URL",
            section="Alerts",
            example='["start", "fail"]',
            beside=('ping = {file = "/run/secrets/ping-url"}',),
            within_team=True,
            since=4,
            python=InPython(type="Sequence[str]"),
        ),
    ] = ()
    keep: Annotated[
        KeepTable,
        Key(
            "limits for the job's history and outputs; for this job, `history` overrides the node option --keep-"
            "history, and `output` overrides --keep-output",
            section="What is kept",
            within_team=True,
            since=3,
        ),
    ] = msgspec.field(default_factory=KeepTable)
    keep_result: Annotated[
        str | None,
        Key(
            'how long the cluster keeps the result of each [call](../calls.md) of this Python job; `"0s"` keeps none',
            section="Time limits and guarantees",
            example='"1d"',
            beside=('class = "shop.jobs:send_mail"', 'queue = "mail"'),
            default_text='`"1h"`',
            duration=True,
            tasks=("class",),
            stored_as="keep_result_ms",
            within_team=True,
            since=4,
        ),
    ] = None
    mailto: Annotated[
        str | None,
        Key(
            "mail the output of each run to these addresses, as cron does; a run without output sends no mail",
            section="Alerts",
            example='"ops@shop.example"',
            within_team=True,
            since=3,
        ),
    ] = None
    mailfrom: Annotated[
        str | None,
        Key(
            "sender of the mails of `mailto`",
            section="Alerts",
            example='"cron@shop.example"',
            beside=('mailto = "ops@shop.example"',),
            default_text="the node's",
            within_team=True,
            since=3,
        ),
    ] = None
    concurrency: Annotated[
        ConcurrencyTable,
        Key(
            "how many attempts of the job may run at a time",
            section="Limits and locks",
            within_team=True,
            python=InPython(type="ConcurrencyKeys"),
        ),
    ] = msgspec.field(default_factory=ConcurrencyTable)
    pool: Annotated[
        str | None,
        Key(
            "count the job's runs towards this pool's limit; `peercron pool set db 3` allows three runs at a time",
            section="Limits and locks",
            example='"db"',
            python=InPython(type="str | Pool"),
        ),
    ] = None
    priority: Annotated[
        int,
        Key(
            "runs with a higher [priority](../work-control.md#priorities) get their place in the pool first; may be "
            "negative",
            section="Limits and locks",
            example="10",
            beside=('pool = "db"',),
            limits={"minimum": -limits.PRIORITY_MAX, "maximum": limits.PRIORITY_MAX},
            since=6,
        ),
    ] = 0
    lock: Annotated[
        str | None,
        Key(
            "hold this [lock](../coordination.md#locks) while an attempt runs; a run waits while another job or "
            "program holds the lock",
            section="Limits and locks",
            example='"reports/db"',
            form="name_in_namespace",
        ),
    ] = None
    lock_per: Annotated[
        str | None,
        Key(
            "a param whose value is [appended to the name in "
            "`lock`](../work-control.md#one-at-a-time-for-each-key); in the example, a run holds the lock "
            "`deploy.test`",
            section="Limits and locks",
            example='"site"',
            beside=('lock = "deploy"', 'params = {site = "test"}'),
            in_defaults=False,
            within_team=True,
            since=6,
        ),
    ] = None
    calendar: Annotated[
        CalendarTable,
        Key("calendars that choose the days of the schedule", section="Schedule", beside=('schedule = "0 9 * * fri"',)),
    ] = msgspec.field(default_factory=CalendarTable)
    losers: Annotated[
        Losers | None,
        Key(
            "in mode `contend`: after one node has succeeded, the others run the job in turn (`wait`) or not at "
            "all (`skip`)",
            section="Nodes",
            example='"skip"',
            beside=('mode = "contend"',),
            default_text='`"wait"`',
            mode=Mode.CONTEND,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    count: Annotated[
        int | None,
        Key(
            "in mode `parallel`: run on this many nodes, instead of on all",
            section="Nodes",
            example="2",
            beside=('mode = "parallel"',),
            default_text="0 (all)",
            limits={"minimum": 1},
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    order: Annotated[
        tuple[str, ...] | None,
        Key(
            "in mode `parallel`: run only on these nodes, one after another",
            section="Nodes",
            example='["n1", "n2"]',
            beside=('mode = "parallel"',),
            mode=Mode.PARALLEL,
            in_defaults=False,
            python=InPython(type="Sequence[str]"),
        ),
    ] = None
    sync: Annotated[
        bool | None,
        Key(
            "in mode `parallel`: start on all nodes together",
            section="Nodes",
            example="true",
            beside=('mode = "parallel"',),
            default_text="`false`",
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    quorum: Annotated[
        Quorum | None,
        Key(
            "in mode `parallel`: how many parts must succeed for the run to succeed",
            section="Nodes",
            example='"majority"',
            beside=('mode = "parallel"',),
            default_text='`"all"`',
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    shards: Annotated[
        int | None,
        Key(
            "in mode `parallel`: split each run into this many [parts](../many-hosts.md#a-fixed-number-of-parts), "
            "which any node may take; 2,048 at most",
            section="Nodes",
            example="8",
            beside=('mode = "parallel"',),
            default_text="one per node",
            limits={"minimum": 1, "maximum": limits.SHARDS_MAX},
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
            since=4,
        ),
    ] = None
    for_each: Annotated[
        ForEachTable | None,
        Key(
            "split each run into one part for each element of an earlier step's result; implies mode parallel",
            section="Nodes",
            beside=('after = ["ingest"]',),
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
            since=6,
            python=InPython(type="ForEachKeys"),
        ),
    ] = None
    max_failures: Annotated[
        int | str | None,
        Key(
            "in mode `parallel`: how many parts may fail before a [rolling run](../many-hosts.md#rolling-runs) stops;"
            ' a number, or a share such as "5%"',
            section="Nodes",
            example='"5%"',
            beside=('mode = "parallel"',),
            type_text="integer or share",
            mode=Mode.PARALLEL,
            in_defaults=False,
            within_team=True,
            since=4,
        ),
    ] = None
    paused: Annotated[
        bool | None,
        Key(
            "pause the job; `apply` never ends [a pause by hand](file-rules.md#pauses); an HTTP `PUT` without "
            "`paused` neither pauses nor resumes the job",
            section="Name and owner",
            example="true",
            default_text="not paused by the file",
            in_defaults=False,
            within_team=True,
        ),
    ] = None
    pause: Annotated[
        PauseTable | None,
        Key(
            "with `paused = true`: the end and the note of the pause",
            section="Name and owner",
            beside=("paused = true",),
            in_defaults=False,
            within_team=True,
            since=5,
            python=None,
        ),
    ] = None


class KeyField(NamedTuple):
    """The field of a table type that declares a key."""

    attribute: str
    kind: Any
    required: bool
    key: Key
    #: NODEFAULT: the key is required, or a function makes its default.
    default: Any


@cache
def fields_of(table: type[Table]) -> Mapping[str, KeyField]:
    """Return key -> field for a table type. Cached, because looking them up takes longer than converting a job."""
    found = {}
    for spec in msgspec.structs.fields(table):
        kind, key = split_annotation(spec.type)
        found[spec.encode_name] = KeyField(spec.name, kind, spec.required, key, spec.default)
    return found


#: The keys of a job, in the order of their fields. The lists below follow from them.
JOB_KEYS = {name: field.key for name, field in fields_of(JobTable).items()}
DEFAULT_KEYS = tuple(name for name, key in JOB_KEYS.items() if key.in_defaults)
TASK_KEYS = tuple(name for name, key in JOB_KEYS.items() if key.role == "task")
#: A job without any of these keys runs after other jobs (`after`), for the items of its queue (`queue`), or on request.
TRIGGER_KEYS = tuple(name for name, key in JOB_KEYS.items() if key.role == "trigger")
#: Key -> the tasks that allow it. Keys that every task allows are not listed.
KEYS_OF_TASKS = {name: key.tasks for name, key in JOB_KEYS.items() if key.tasks}
#: Key -> the only mode that allows it: first the keys that only a job may set, then those that [defaults] may set too.
MODE_KEYS = {name: key.mode for name, key in JOB_KEYS.items() if key.mode and not key.in_defaults}
DEFAULTS_OF_MODE = {name: key.mode for name, key in JOB_KEYS.items() if key.mode and key.in_defaults}
#: Field of `Definition` -> the key whose value it has; see `Key.stored_as`.
STORED_KEYS = {key.stored_as: name for name, key in JOB_KEYS.items() if key.stored_as}
DOCUMENT_KEYS = ("version", "owner", "defaults", "calendars", "pools", "channels", "namespaces", "jobs")
#: Keys that a later version will support. The message for them is "not supported by this version".
PLANNED_KEYS = frozenset({"limits"})


def table_types(table: type[Table] = JobTable) -> list[type[Table]]:
    """Return this table type and all table types within it."""
    inner = [kind for field in fields_of(table).values() for kind in classes_in(field.kind) if issubclass(kind, Table)]
    return list(dict.fromkeys([table, *[found for kind in inner for found in table_types(kind)]]))


def classes_in(annotation: Any) -> list[type]:
    """Return the classes in a type annotation. For `int | tuple[Table, ...]`, these are int and Table."""
    if arguments := get_args(annotation):
        return [found for argument in arguments for found in classes_in(argument)]
    return [annotation] if isinstance(annotation, type) else []
