"""The keys of a job as people write it, with their types, and the messages for keys and values that do not fit.

The table types declare the keys, each with its `Key`. `convert` checks a table against its type with msgspec, and turns
msgspec's errors into messages that name the key and the accepted form.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Collection, Mapping
from enum import StrEnum
from functools import cache
from typing import Annotated, Any, NamedTuple, TypeVar, get_args

import msgspec

from peercron.core import limits
from peercron.core.model.alerts import PingSignal
from peercron.core.model.containers import Engine, Pull
from peercron.core.model.health_checks import CHECK_FALL, CHECK_RISE
from peercron.core.model.policies import (
    Backoff,
    Failback,
    Guarantee,
    Losers,
    MisfirePolicy,
    Mode,
    Move,
    OnAbsent,
    OnDisconnect,
    Overlap,
    Quorum,
    Require,
    RetryOn,
)
from peercron.core.model.rates import RATE_FORM
from peercron.core.model.task_kinds import Background
from peercron.core.model.triggers import DstGap, DstOverlap
from peercron.errors import Problem
from peercron.formats.jobspec.keys import Key, split_annotation
from peercron.formats.jobspec.spellings import respelled, right_key
from peercron.system.config.fields import nearest
from peercron.units import INSTANT_FORM

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
#: The limits of a duration for which the OpenAPI document states no pattern.
_NO_PATTERN = {"pattern": None}
_RISE = Key("healthy after this many successes in a row", limits={"minimum": 1, "maximum": limits.CHECK_STREAK_MAX})
_FALL = Key("unhealthy after this many failures in a row", limits={"minimum": 1, "maximum": limits.CHECK_STREAK_MAX})


class Table(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A table of jobs.toml, or an object of a JSON body."""


class ExpectTable(Table):
    status: Annotated[int | tuple[int, ...], Key("expected HTTP statuses")]


class ExpectResponseTable(Table):
    """The response that an HTTP job expects. Unlike a health check, a job can also check the body."""

    status: Annotated[int | tuple[int, ...], Key("statuses that count as success")] = ()
    body: Annotated[str, Key("the response must contain this text")] = ""
    json: Annotated[object, Key("the response must be JSON with these values; it may have more keys")] = msgspec.UNSET


class ProcessTable(Table):
    pid_file: Annotated[str | None, Key("the process in this file is alive")] = None
    name: Annotated[str | None, Key("a process of this name is alive on the node")] = None


class CheckUrlTable(Table):
    url: Annotated[str, Key("the URL to request")]
    expect: Annotated[int | tuple[int, ...] | ExpectTable, Key("expected HTTP statuses")] = ()
    ca: Annotated[str, Key("also trust the certificate authorities in this file on the node")] = ""


class ServiceTable(Table):
    command: Annotated[tuple[str, ...] | None, Key("this command exits with 0 on the node")] = None
    http: Annotated[CheckUrlTable | None, Key("this URL answers as expected", main_key="url")] = None


class CheckTable(Table):
    """A health check. It has exactly one of process, service and endpoint."""

    name: Annotated[str, Key("shown by `peercron health`")]
    process: Annotated[ProcessTable | None, Key("a process is alive on the node")] = None
    service: Annotated[ServiceTable | None, Key("a command or a URL says that a service works")] = None
    endpoint: Annotated[
        str | None,
        Key('the node can connect to this address; `":5432"` is the node\'s own port, which all other nodes check too'),
    ] = None
    observers: Annotated[
        int, Key("how many nodes must find the port unreachable; 0: a majority", limits={"minimum": 0})
    ] = 0
    interval: Annotated[str | None, Key("time between two checks", duration=True)] = None
    timeout: Annotated[str | None, Key("a check without an answer by then has failed", duration=True)] = None
    rise: Annotated[int, _RISE] = CHECK_RISE
    fall: Annotated[int, _FALL] = CHECK_FALL


class OnTable(Table):
    """The event that starts a job. The table has exactly one of tcp, http, file, event and queue.

    Exception: a table with `file` may also have `event`, which says what must happen to the file.
    """

    tcp: Annotated[str | None, Key("this address stops accepting connections, as most nodes see it")] = None
    http: Annotated[
        CheckUrlTable | None, Key("this URL stops answering as expected, as most nodes see it", main_key="url")
    ] = None
    file: Annotated[str | None, Key("a file appears on a node; the run starts there")] = None
    event: Annotated[
        str | None, Key("`peercron event emit NAME` starts a run; with `file`: `appears` (default) or `disappears`")
    ] = None
    queue: Annotated[str | None, Key("starts one run for each item put into the queue, and leaves the item there")] = (
        None
    )
    becomes: Annotated[str | None, Key("which change of `tcp` or `http` starts a run")] = None
    interval: Annotated[str | None, Key("time between two probes", duration=True)] = None
    timeout: Annotated[str | None, Key("a probe without an answer by then has failed", duration=True)] = None
    rise: Annotated[int | None, _RISE] = None
    fall: Annotated[int | None, _FALL] = None


class RetryTable(Table):
    max: Annotated[
        int,
        Key(
            f"the number of further attempts; above {limits.RETRIES_MAX} only for calls",
            limits={"minimum": 0, "maximum": limits.CALL_RETRIES_MAX},
        ),
    ]
    backoff: Annotated[Backoff, Key("how the pauses between attempts grow")] = Backoff.EXPONENTIAL
    base: Annotated[str, Key("the first pause", duration=True)] = "10s"
    cap: Annotated[str | msgspec.UnsetType, Key("default: 5m, or 30 times a `base` above 1m", duration=True)] = (
        msgspec.UNSET
    )
    jitter: Annotated[bool, Key("pick each pause between half and all of its length")] = True
    on: Annotated[RetryOn, Key("where the next attempt goes, if there is a choice")] = RetryOn.OTHER_NODE


class ExitCodesTable(Table):
    """Exit codes that count as success besides 0, and the codes that are or are not worth a retry."""

    success: Annotated[int | tuple[int, ...], Key("codes that count as success, besides 0")] = ()
    retry: Annotated[int | tuple[int, ...] | None, Key("only these codes are worth a retry")] = None
    no_retry: Annotated[int | tuple[int, ...], Key("instead of `retry`: these codes are not worth a retry")] = ()


class ConcurrencyTable(Table):
    per_node: Annotated[int, Key("attempts of the job at a time on one node", limits={"minimum": 0})] = 0
    per_job: Annotated[int, Key("attempts of the job at a time on all nodes", limits={"minimum": 0})] = 0


class ForEachTable(Table):
    """The list in an earlier step's result. A run has one part for each of its elements."""

    step: Annotated[str, Key("the job whose result has the list; it must be in `after`")]
    result: Annotated[str, Key("the name of the list in that result")]
    param: Annotated[str, Key("the param in which each part gets its element")]


class TcpTable(Table):
    host: Annotated[str, Key("connect to this host")]
    port: Annotated[int, Key("connect to this port", limits={"minimum": 1, "maximum": 65_535})]
    send: Annotated[str, Key("send this text")] = ""
    expect: Annotated[str, Key("succeed when this text has arrived")] = ""


class ApplicationTable(Table):
    function: Annotated[str, Key("the function that the application runs")]
    schedule: Annotated[str, Key("its trigger, as text for people")] = ""
    version: Annotated[str, Key("only processes with this version of the job run it")] = ""
    max_instances: Annotated[
        int, Key("runs at a time in the whole cluster", limits={"minimum": 1, "maximum": limits.LIVE_RUNS_PER_JOB_MAX})
    ] = 1
    store: Annotated[str, Key("the job store, if the cluster keeps the job")] = ""
    data: Annotated[str, Key("the stored job as JSON, up to 64 KiB")] = ""


class ContainerTable(Table):
    """A container for podman or docker."""

    image: Annotated[str, Key("the image to run")]
    command: Annotated[tuple[str, ...], Key("the arguments after the image, as for `docker run`")] = ()
    entrypoint: Annotated[str, Key("a program that replaces the entrypoint of the image")] = ""
    mounts: Annotated[
        tuple[str, ...],
        Key("each as SOURCE:TARGET or SOURCE:TARGET:ro", limits={"maxItems": limits.CONTAINER_MOUNTS_MAX}),
    ] = ()
    network: Annotated[str, Key("`none`, `host` or the name of a network")] = ""
    user: Annotated[str, Key("user and group in the container")] = ""
    workdir: Annotated[str, Key("directory in the container")] = ""
    init: Annotated[bool, Key("run the init of the engine as process 1, which passes on SIGTERM")] = False
    pull: Annotated[Pull, Key("when the node pulls the image")] = Pull.MISSING
    engine: Annotated[Engine, Key("`any`: podman if the node has it, otherwise docker")] = Engine.ANY


class CalendarTable(Table):
    include: Annotated[tuple[str, ...], Key("run only on days of these calendars")] = ()
    exclude: Annotated[tuple[str, ...], Key("skip days of these calendars")] = ()
    move: Annotated[
        Move | None, Key("the included day to which a slot moves from an excluded one; null: it is skipped")
    ] = None


class MisfireTable(Table):
    policy: Annotated[MisfirePolicy, Key("which slots run when several came due while the cluster had no leader")] = (
        MisfirePolicy.LATEST
    )
    window: Annotated[str, Key("older slots are recorded as missed", duration=True)] = "0s"
    max: Annotated[
        int | None,
        Key("most slots that `all` makes up for", limits={"minimum": 1, "maximum": limits.MISFIRE_REPLAY_MAX}),
    ] = None


class FlowTable(Table):
    """Limits for flows whose first step is this job: whether they may overlap, and how long each may take."""

    overlap: Annotated[Overlap | None, Key("what a new flow does while an earlier one is live; null: both run")] = None
    within: Annotated[
        str, Key("a flow that takes longer than this is reported as a problem; 0s: no limit", duration=True)
    ] = "0s"


class NotifyTable(Table):
    """Alerts about the job: the channels, how many failures in a row cause an alert, and how often to remind."""

    to: Annotated[tuple[str, ...], Key("channels that hear of the job's problems, and when it is well again")] = ()
    after: Annotated[int, Key("how often in a row a problem must happen before the channels hear of it")] = 1
    remind: Annotated[str, Key("when a lasting problem is told again", duration=True, limits=_NO_PATTERN)] = "0s"


class ExpectationsTable(Table):
    """Time limits: how soon a due run must start and end, and how long the job may go without a successful run."""

    start: Annotated[
        str, Key("a run that has not started this long after it is due is a problem", duration=True, limits=_NO_PATTERN)
    ] = "0s"
    end: Annotated[
        str, Key("a run that has not ended this long after it is due is a problem", duration=True, limits=_NO_PATTERN)
    ] = "0s"
    success: Annotated[
        str, Key("it is a problem if no run has succeeded in this time", duration=True, limits=_NO_PATTERN)
    ] = "0s"


class KeepTable(Table):
    """Limits for the history and the outputs of the job.

    `history` and `output` override each node's settings `keep_history` and `keep_output` for this job. The node's size
    limits still apply.
    """

    history: Annotated[
        str | None,
        Key(
            "how long each node remembers the job's ended runs, instead of `--keep-history`",
            duration=True,
            limits=_NO_PATTERN,
        ),
    ] = None
    output: Annotated[
        str | None,
        Key(
            "how long the outputs of its runs and their copies are kept, instead of `--keep-output`",
            duration=True,
            limits=_NO_PATTERN,
        ),
    ] = None
    output_max: Annotated[str | None, Key("total size of its outputs on each node; the oldest go first")] = None
    attempt_output_max: Annotated[
        str | None, Key("how much of an attempt's output is kept: the first MiB and the newest; 2MiB to 1GiB")
    ] = None


class PausedBy(StrEnum):
    APPLICATION = "application"
    HAND = "hand"


class PauseTable(Table):
    """The end and the note of a pause. A key that is missing stays as it is."""

    until: Annotated[
        dt.datetime | None,
        Key("when the pause ends; after that, `paused = true` has no effect", limits={"format": "date-time"}),
    ] = None
    why: Annotated[str, Key("a note that is shown with the job", limits={"maxLength": limits.REASON_LENGTH_MAX})] = ""
    by: Annotated[PausedBy | None, Key("an export writes this key for a pause that did not come from a file")] = None


class DstTable(Table):
    gap: Annotated[DstGap | None, Key("a slot whose local time does not exist on the day of a clock change")] = None
    overlap: Annotated[DstOverlap | None, Key("a slot whose local time exists twice")] = None


class ReferenceTable(Table):
    """Where a node finds a secret. Exactly one of the keys is set."""

    file: Annotated[str | None, Key("a file on the node")] = None
    env: Annotated[str | None, Key("an environment variable of the node")] = None
    credential: Annotated[str | None, Key("a systemd credential of the node")] = None
    secret: Annotated[str | None, Key("a stored secret of the job's namespace; see `peercron secret`")] = None


class HttpTable(Table):
    url: Annotated[str | dict[str, object], Key("the URL, or where the node reads it", form="text_or_reference")]
    method: Annotated[str | None, Key("HTTP method", limits={"enum": [*METHODS, None]})] = None
    headers: Annotated[dict[str, object], Key("further headers; each is text or a reference", form="headers")] = (
        msgspec.field(default_factory=dict)
    )
    body: Annotated[str | None, Key("body as text")] = None
    body_base64: Annotated[str | None, Key("body as bytes")] = None
    json: Annotated[object, Key("body as JSON")] = msgspec.UNSET
    expect: Annotated[int | tuple[int, ...] | ExpectResponseTable, Key("statuses that count as success")] = ()
    references: Annotated[
        dict[str, object] | None,
        Key("`url` and `headers` that are references, as a response shows them; `url` is then empty"),
    ] = None
    ca: Annotated[str, Key("trust the certificate authorities in this file on the node, besides those of its host")] = (
        ""
    )
    proxy: Annotated[bool, Key("false: call directly, also if the node has a forward proxy")] = True
    send_token: Annotated[bool, Key("false: do not send the run's access token in the header Peercron-Token")] = True


#: The tasks that start a program on the node.
_COMMANDS = ("command", "shell", "script", "script_file")
_NOT_BLANK = {"pattern": r"\S"}


class ParamTable(Table):
    """A declared param. A job that has one refuses unknown params and invalid values."""

    default: Annotated[str | int | float | bool | None, Key("the value for runs that are given none")] = None
    description: Annotated[str, Key("what the param is for; the dashboard and the shell show it")] = ""
    choices: Annotated[
        tuple[str | int | float | bool, ...] | None,
        Key("the only values that are allowed", limits={"minItems": 1, "maxItems": limits.CHOICES_MAX}),
    ] = None
    pattern: Annotated[str, Key("a regular expression that the whole value must match")] = ""
    required: Annotated[bool, Key("refuse a run without a value; not for a job that starts by itself")] = False


class JobTable(Table):
    """A job. None means that the key was not given."""

    name: Annotated[str, Key("unique in its namespace", form="job_name", in_defaults=False)]
    owner: Annotated[
        str | None,
        Key(
            "who manages the job; `apply` with `prune` deletes only jobs with the same `owner` as the file",
            limits={"maxLength": 512},
            in_defaults=False,
        ),
    ] = None
    moved_from: Annotated[
        str | tuple[str, ...],
        Key("former names; `apply` renames the job that has one of them, and keeps its history", in_defaults=False),
    ] = ()
    namespace: Annotated[str, Key("a group of jobs; commands call the job NAMESPACE/NAME", form="name")] = "default"
    description: Annotated[
        str | None, Key("for people", limits={"maxLength": limits.DESCRIPTION_LENGTH_MAX}, in_defaults=False)
    ] = None
    tags: Annotated[
        tuple[str, ...], Key("labels for people and for selecting jobs", limits={"maxItems": limits.TAGS_MAX})
    ] = ()
    schedule: Annotated[
        str | None,
        Key(
            "cron expression with five fields, or six with seconds first; several are separated by semicolons",
            role="trigger",
            in_defaults=False,
        ),
    ] = None
    every: Annotated[
        str | None,
        Key(
            "time between slots, counted from `anchor` or from 1970-01-01 00:00 in `timezone`",
            duration=True,
            role="trigger",
            in_defaults=False,
        ),
    ] = None
    at: Annotated[
        dt.datetime | None,
        Key("run once, at this instant", limits={"format": "date-time"}, role="trigger", in_defaults=False),
    ] = None
    anchor: Annotated[
        dt.datetime | None,
        Key("slots lie at whole multiples of `every` from here", limits={"format": "date-time"}, in_defaults=False),
    ] = None
    not_before: Annotated[str | None, Key("first date or instant of `schedule` or `every`")] = None
    not_after: Annotated[str | None, Key("last date or instant of `schedule` or `every`")] = None
    when: Annotated[str | None, Key("run each time this condition becomes true", role="trigger", in_defaults=False)] = (
        None
    )
    webhook: Annotated[bool | None, Key("run at each POST /v1/hooks/{name}", role="trigger", in_defaults=False)] = None
    webhook_secret: Annotated[
        dict[str, object] | None,
        Key(
            "where the node reads the value: a file, a variable, a systemd credential or a stored secret",
            form="reference",
            in_defaults=False,
        ),
    ] = None
    on: Annotated[
        OnTable | None,
        Key(
            "what starts a run: a port or URL that goes down or comes up, a file that appears or disappears, an "
            "event, or a new item in a queue",
            role="trigger",
            in_defaults=False,
        ),
    ] = None
    command: Annotated[
        tuple[str, ...] | None,
        Key("a program and its arguments", limits={"minItems": 1}, role="task", in_defaults=False),
    ] = None
    shell: Annotated[
        str | None, Key("command line for /bin/sh -c", limits=_NOT_BLANK, role="task", in_defaults=False)
    ] = None
    script: Annotated[
        str | None,
        Key("text of a script; its #! line names the interpreter", limits=_NOT_BLANK, role="task", in_defaults=False),
    ] = None
    script_file: Annotated[
        str | None,
        Key(
            "file with the script, relative to the job file; `peercron apply` reads it, and the API refuses this key",
            limits=_NOT_BLANK,
            role="task",
            in_defaults=False,
        ),
    ] = None
    script_name: Annotated[
        str | None,
        Key("file name under which the script runs; default: that of script_file, or of the job", in_defaults=False),
    ] = None
    http: Annotated[HttpTable | None, Key("an HTTP call", main_key="url", role="task", in_defaults=False)] = None
    tcp: Annotated[
        TcpTable | None,
        Key("a TCP connection: what to send, and what the response must contain", role="task", in_defaults=False),
    ] = None
    class_: Annotated[
        str | None, Key("Python class, as module:Class", form="class_name", role="task", in_defaults=False)
    ] = msgspec.field(default=None, name="class")
    container: Annotated[
        ContainerTable | None, Key("a container for podman or docker", main_key="image", role="task", in_defaults=False)
    ] = None
    application: Annotated[
        ApplicationTable | None,
        Key(
            "a function that a scheduler inside an application runs; it writes this key", role="task", in_defaults=False
        ),
    ] = None
    memory_max: Annotated[
        str | None,
        Key(
            "memory that all processes of an attempt may use together",
            tasks=(*_COMMANDS, "class", "container"),
            in_defaults=False,
        ),
    ] = None
    background: Annotated[
        Background | None,
        Key("what happens to processes that are alive when the command exits", tasks=_COMMANDS),
    ] = None
    processes_max: Annotated[
        int | None,
        Key(
            "an attempt with more processes is ended; counted ten times a second",
            limits={"minimum": 1, "maximum": limits.PROCESSES_MAX_MAX},
            tasks=(*_COMMANDS, "class", "container"),
            stored_as="processes_max",
        ),
    ] = None
    params: Annotated[
        dict[str, object] | None,
        Key(
            "for each param its default, which a request can override, or a table that declares it",
            form="params",
            limits={"maxProperties": limits.PARAMS_MAX},
        ),
    ] = None
    declared_params: Annotated[
        dict[str, object] | None,
        Key("the tables of `params`, as a response shows them", form="declared_params", in_defaults=False),
    ] = None
    timezone: Annotated[
        str | None, Key("time zone of the job's days and local times, and of an `at` without an offset")
    ] = None
    dst: Annotated[DstTable | None, Key("what happens to slots on the day of a clock change")] = None
    timeout: Annotated[
        str, Key("kill an attempt after this time; 0s: never", duration=True, stored_as="timeout_ms")
    ] = "0s"
    overlap: Annotated[Overlap, Key("what to do with a slot while an earlier run is live")] = Overlap.FORBID
    guarantee: Annotated[Guarantee, Key("whether a run whose node was lost is started again")] = Guarantee.AT_LEAST_ONCE
    misfire: Annotated[
        MisfireTable, Key("what to do with slots that no node could start in time", main_key="policy")
    ] = msgspec.field(default_factory=MisfireTable)
    mode: Annotated[Mode, Key("how the nodes share the job")] = Mode.SINGLE
    nodes: Annotated[tuple[str, ...], Key("nodes that may run the job; empty: all", limits={"uniqueItems": True})] = ()
    workers: Annotated[
        tuple[str, ...],
        Key(
            "groups of workers that run the job; empty: the members run it",
            limits={"uniqueItems": True, "maxItems": limits.GROUPS_PER_JOB_MAX},
        ),
    ] = ()
    slice: Annotated[str, Key("in mode slice: length of a node's turn", duration=True, mode=Mode.SLICE)] = "0s"
    on_absent: Annotated[
        OnAbsent, Key("in mode slice: what to do with the slots of a node that is down", mode=Mode.SLICE)
    ] = OnAbsent.SKIP
    env: Annotated[
        dict[str, object] | None,
        Key(
            "environment variables; each value is text, or an object that says where the node reads the value",
            form="environment",
            tasks=(*_COMMANDS, "class", "container"),
        ),
    ] = None
    env_file: Annotated[
        str | dict[str, object] | None,
        Key(
            "path of a dotenv file on the node; `env` overrides its variables",
            form="env_file",
            tasks=(*_COMMANDS, "class", "container"),
        ),
    ] = None
    user: Annotated[str | None, Key("run as this user; needs `--job-users`, or root", tasks=_COMMANDS)] = None
    cwd: Annotated[str | None, Key("an absolute path", limits={"pattern": "^/"}, tasks=(*_COMMANDS, "class"))] = None
    kill_grace: Annotated[str, Key("time between SIGTERM and SIGKILL", duration=True, stored_as="kill_grace_ms")] = (
        "10s"
    )
    lost_after: Annotated[
        str | None,
        Key(
            "how long an attempt goes on, and keeps its run, after its node has lost the cluster",
            duration=True,
            stored_as="lost_after_ms",
        ),
    ] = None
    on_disconnect: Annotated[OnDisconnect, Key("what to do with a live attempt if its node loses the cluster")] = (
        OnDisconnect.KILL
    )
    retry: Annotated[RetryTable | None, Key("further attempts after a failure", main_key="max")] = None
    exit_codes: Annotated[
        ExitCodesTable | None,
        Key("exit codes that count as success, or are worth a retry", tasks=(*_COMMANDS, "container", "class")),
    ] = None
    jitter: Annotated[
        str | None, Key("maximum delay of a slot; the actual delay is random but reproducible", duration=True)
    ] = None
    checks: Annotated[
        tuple[CheckTable, ...],
        Key("health checks; the job runs only on nodes that pass them", limits={"maxItems": limits.CHECKS_PER_JOB_MAX}),
    ] = ()
    failback: Annotated[
        Failback | None, Key("when a standby job returns to an earlier node", mode=Mode.STANDBY, in_defaults=False)
    ] = None
    failback_after: Annotated[
        str | None,
        Key(
            "in mode standby: how long a preferred node must be healthy before the job returns to it",
            duration=True,
            mode=Mode.STANDBY,
            in_defaults=False,
        ),
    ] = None
    after: Annotated[
        tuple[str, ...], Key("run after these jobs", limits={"maxItems": limits.AFTER_MAX}, in_defaults=False)
    ] = ()
    require: Annotated[Require | None, Key("which outcomes of `after` start the job")] = None
    flow: Annotated[
        FlowTable,
        Key(
            "settings of the flows that this job begins: whether they may overlap, and when they are reported as late",
            main_key="overlap",
        ),
    ] = msgspec.field(default_factory=FlowTable)
    notify: Annotated[NotifyTable, Key("the channels that hear of the job's problems", main_key="to")] = msgspec.field(
        default_factory=NotifyTable
    )
    expect: Annotated[ExpectationsTable, Key("time limits; missing one is a problem")] = msgspec.field(
        default_factory=ExpectationsTable
    )
    ping: Annotated[
        str | dict[str, object] | None,
        Key("URL that the leader requests after each success, or where it reads the URL", form="text_or_reference"),
    ] = None
    ping_reference: Annotated[
        dict[str, object] | None, Key("`ping` if it is a reference, as a response shows it", in_defaults=False)
    ] = None
    ping_also: Annotated[
        tuple[PingSignal, ...], Key("further events to report; the leader appends /start or /fail to the URL")
    ] = ()
    keep: Annotated[
        KeepTable,
        Key(
            "limits for the job's history and outputs; for this job, `history` overrides the node option --keep-"
            "history, and `output` overrides --keep-output"
        ),
    ] = msgspec.field(default_factory=KeepTable)
    keep_result: Annotated[
        str | None,
        Key(
            "how long the result of a call is kept; default: 1h",
            duration=True,
            tasks=("class",),
            stored_as="keep_result_ms",
        ),
    ] = None
    mailto: Annotated[str | None, Key("mails the output of each run to these addresses, as cron does")] = None
    mailfrom: Annotated[str | None, Key("sender of the mails of `mailto`")] = None
    concurrency: Annotated[ConcurrencyTable, Key("how many attempts of the job may run at a time")] = msgspec.field(
        default_factory=ConcurrencyTable
    )
    pool: Annotated[str | None, Key("the pool that limits how many attempts run at the same time")] = None
    priority: Annotated[
        int,
        Key(
            "with `pool`: runs with a higher priority get their place first",
            limits={"minimum": -limits.PRIORITY_MAX, "maximum": limits.PRIORITY_MAX},
        ),
    ] = 0
    lock: Annotated[str | None, Key("lock that each attempt holds; a run waits for it", form="name_in_namespace")] = (
        None
    )
    lock_per: Annotated[
        str | None, Key("with `lock`: a param; each of its values has its own lock, LOCK.VALUE", in_defaults=False)
    ] = None
    queue: Annotated[
        str | None,
        Key(
            "run the job once for each item of this queue; in mode queue, each slot of the job adds an item to it",
            form="name_in_namespace",
            in_defaults=False,
        ),
    ] = None
    calendar: Annotated[CalendarTable, Key("calendars that choose the days of the schedule")] = msgspec.field(
        default_factory=CalendarTable
    )
    where: Annotated[
        str, Key("run only on nodes for which this expression is true", limits={"maxLength": limits.WHERE_LENGTH_MAX})
    ] = ""
    losers: Annotated[
        Losers | None,
        Key(
            "in mode contend: what the other nodes do after one node has succeeded",
            mode=Mode.CONTEND,
            in_defaults=False,
        ),
    ] = None
    count: Annotated[
        int | None,
        Key(
            "in mode parallel: run on this many nodes, instead of on all",
            limits={"minimum": 1},
            mode=Mode.PARALLEL,
            in_defaults=False,
        ),
    ] = None
    order: Annotated[
        tuple[str, ...] | None,
        Key(
            "in mode parallel: only these nodes run the job, one after another, in this order",
            mode=Mode.PARALLEL,
            in_defaults=False,
        ),
    ] = None
    sync: Annotated[
        bool | None,
        Key(
            "in mode parallel: all nodes wait for each other and start together", mode=Mode.PARALLEL, in_defaults=False
        ),
    ] = None
    quorum: Annotated[
        Quorum | None, Key("in mode parallel: how many nodes must succeed", mode=Mode.PARALLEL, in_defaults=False)
    ] = None
    shards: Annotated[
        int | None,
        Key(
            "in mode parallel: split each run into this many parts, which any node may take",
            limits={"minimum": 1, "maximum": limits.SHARDS_MAX},
            mode=Mode.PARALLEL,
            in_defaults=False,
        ),
    ] = None
    for_each: Annotated[
        ForEachTable | None,
        Key(
            "split each run into one part for each element of an earlier step's result; implies mode parallel",
            mode=Mode.PARALLEL,
            in_defaults=False,
        ),
    ] = None
    max_failures: Annotated[
        int | str | None,
        Key(
            'in mode parallel: how many shards may fail before the run stops; a number, or a share such as "5%"',
            mode=Mode.PARALLEL,
            in_defaults=False,
        ),
    ] = None
    paused: Annotated[
        bool | None, Key("whether the job is paused; missing or null in a request: no change", in_defaults=False)
    ] = None
    pause: Annotated[
        PauseTable | None, Key("with `paused = true`: the end and the note of the pause", in_defaults=False)
    ] = None
    done: Annotated[
        bool, Key("with `at`: the slot has had its turn, so a new job does not run it late", in_defaults=False)
    ] = False


class KeyField(NamedTuple):
    """The field of a table type that declares a key."""

    attribute: str
    kind: Any
    required: bool
    key: Key


@cache
def fields_of(table: type[Table]) -> Mapping[str, KeyField]:
    """Return key -> field for a table type. Cached, because looking them up takes longer than converting a job."""
    found = {}
    for spec in msgspec.structs.fields(table):
        kind, key = split_annotation(spec.type)
        found[spec.encode_name] = KeyField(spec.name, kind, spec.required, key)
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

#: Name of a type in msgspec -> what messages call it.
_TYPE_NAMES = {
    "str": "text in quotes",
    "int": "a whole number",
    "float": "a number",
    "bool": "true or false",
    "object": "a table",
    "array": "a list",
    "datetime": INSTANT_FORM,
    "date": "a date",
    "null": "null",
}
#: The errors of msgspec that `_problem` and `_message` rewrite.
_UNKNOWN_KEY = re.compile(r"Object contains unknown field `(.*)`")
_MISSING_KEY = re.compile(r"Object missing required field `(.*)`")
_WRONG_TYPE = re.compile(r"Expected `(.*)`, got `(.*)`")
_WRONG_CHOICE = re.compile(r"Invalid enum value '?(.*?)'?")
#: How Python says that a part of a date, such as the day, is out of range.
_OUT_OF_RANGE = re.compile(r"out of range|must be in")
#: The index of a list item in a path, like [0] in checks[0].
_INDEX = re.compile(r"\[\d+\]")

TableT = TypeVar("TableT", bound=Table)


def convert(table: dict[str, object], kind: type[TableT], path: str) -> tuple[TableT | None, list[Problem]]:
    """Convert a table to the type `kind`. Return (result, []) if it is valid, and (None, all problems) otherwise.

    `path` is where the table is in its document. The keys are converted one by one, because msgspec stops at the first
    error.
    """
    problems = unknown_keys(table, path, kind.__struct_encode_fields__)
    fields = {}
    for name, field in fields_of(kind).items():
        if name in table:
            value = table[name]
            try:
                fields[field.attribute] = msgspec.convert(value, field.kind)
            except msgspec.ValidationError as error:
                try:
                    fields[field.attribute] = msgspec.convert(respelled(name, value, field.kind, field.key), field.kind)
                except msgspec.ValidationError:
                    problems.append(_problem(str(error), name, path, value, kind))
        elif field.required:
            problems.append(Problem(join_path(path, name), "required"))
    return (None, problems) if problems else (kind(**fields), [])


def unknown_keys(table: object, path: str, known: Collection[str]) -> list[Problem]:
    """Return a problem for each unknown key of a table. If a known key was probably meant, the message names it."""
    if not isinstance(table, dict):
        return [Problem(path, "must be a table")]
    unknown = [str(key) for key in table if key not in known]
    return [Problem(join_path(path, key), _unknown_key(key, known)) for key in unknown]


def join_path(path: str, key: str) -> str:
    """Return the path of a key in a table: "jobs[2]" and "name" give "jobs[2].name"."""
    return f"{path}.{key}" if path and key else path or key


def _unknown_key(key: str, known: Collection[str]) -> str:
    if key in PLANNED_KEYS:
        return "not supported by this version"
    right = right_key(key)
    is_right = re.split(r"\W", right)[0] in known
    return f"unknown key; write {right}" if is_right else f"unknown key{nearest(key, tuple(known))}"


def _problem(error: str, key: str, path: str, value: object, table: type[Table]) -> Problem:
    """Convert an error message of msgspec to a Problem.

    The message may end with the location inside the value, like "… - at `$.http.url`".
    """
    text, _, place = error.partition(" - at `$")
    key += place.rstrip("`")
    if found := _UNKNOWN_KEY.fullmatch(text):
        known = _type_of(key, table).__struct_encode_fields__
        return Problem(join_path(path, f"{key}.{found[1]}"), _unknown_key(found[1], known))
    if found := _MISSING_KEY.fullmatch(text):
        return Problem(join_path(path, f"{key}.{found[1]}"), "required")
    return Problem(join_path(path, key), _message(text, key, value, table))


def _message(text: str, key: str, value: object, table: type[Table]) -> str:
    if key == "command" and isinstance(value, str):
        words = ", ".join(f'"{word}"' for word in value.split()[:4])
        return f"must be a list of words, like [{words}]; for a whole command line use shell"
    if key == "calendar" and isinstance(value, str):
        return f'must be a table: {{include = ["{value:.80}"]}} or {{exclude = ["{value:.80}"]}}'
    if key == "concurrency" and isinstance(value, int):
        return f"must be a table: {{per_node = {value}}} or {{per_job = {value}}}"
    if key == "for_each":
        return 'must be a table like {step = "list", result = "files", param = "file"}'
    if key == "rate":
        return f"must be {RATE_FORM}"
    if found := _WRONG_TYPE.fullmatch(text):
        accepted = [_TYPE_NAMES.get(name, name) for name in found[1].split(" | ") if name != "null"]
        return f"must be {' or '.join(accepted)}; got {_TYPE_NAMES.get(found[2], found[2])}"
    if found := _WRONG_CHOICE.fullmatch(text):
        choices = [choice.value for choice in _type_of(key, table)]
        return f"must be one of {', '.join(choices)}; got {found[1]!r}{nearest(found[1], choices)}"
    if "RFC3339" not in text:
        return text
    return _problem_of_date(value) or f"must be {INSTANT_FORM}; the seconds are required"


def _problem_of_date(value: object) -> str:
    """Return why a date like 2026-02-30 does not exist, or "" if the value has another problem."""
    try:
        dt.datetime.fromisoformat(str(value))
    except ValueError as error:
        return f"{value!r:.80} does not exist: {error}" if _OUT_OF_RANGE.search(str(error)) else ""
    return ""


def table_types(table: type[Table] = JobTable) -> list[type[Table]]:
    """Return this table type and all table types within it."""
    inner = [kind for field in fields_of(table).values() for kind in _classes(field.kind) if issubclass(kind, Table)]
    return list(dict.fromkeys([table, *[found for kind in inner for found in table_types(kind)]]))


def _type_of(key: str, table: type[Table]) -> Any:
    """Return the type of a key: a table type or an enum. `key` is a path in `table`, like "checks[0].service"."""
    kind: Any = table
    for name in _INDEX.sub("", key).split("."):
        (kind,) = [found for found in _classes(fields_of(kind)[name].kind) if issubclass(found, Table | StrEnum)]
    return kind


def _classes(annotation: Any) -> list[type]:
    """Return the classes in a type annotation. For `int | tuple[Table, ...]`, these are int and Table."""
    if arguments := get_args(annotation):
        return [found for argument in arguments for found in _classes(argument)]
    return [annotation] if isinstance(annotation, type) else []
