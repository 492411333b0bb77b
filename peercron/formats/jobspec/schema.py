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
from peercron.core.model.task_kinds import Background
from peercron.core.model.triggers import DstGap, DstOverlap
from peercron.errors import Problem
from peercron.formats.jobspec.keys import Key, split_annotation
from peercron.formats.jobspec.spellings import respelled, right_key
from peercron.system.config.fields import nearest
from peercron.units import INSTANT_FORM

METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
_DURATION = Key(duration=True)
#: A duration for which the OpenAPI document states no pattern.
_DURATION_WITHOUT_PATTERN = Key(duration=True, limits={"pattern": None})
_RISE = Key("healthy after this many successes in a row", limits={"minimum": 1, "maximum": limits.CHECK_STREAK_MAX})
_FALL = Key("unhealthy after this many failures in a row", limits={"minimum": 1, "maximum": limits.CHECK_STREAK_MAX})


class Table(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """A table of jobs.toml, or an object of a JSON body."""


class ExpectTable(Table):
    status: int | tuple[int, ...]


class ExpectResponseTable(Table):
    """The response that an HTTP job expects. Unlike a health check, a job can also check the body."""

    status: int | tuple[int, ...] = ()
    body: str = ""
    json: object = msgspec.UNSET


class ProcessTable(Table):
    pid_file: str | None = None
    name: str | None = None


class CheckUrlTable(Table):
    url: str
    expect: int | tuple[int, ...] | ExpectTable = ()
    ca: str = ""


class ServiceTable(Table):
    command: tuple[str, ...] | None = None
    http: Annotated[CheckUrlTable | None, Key(main_key="url")] = None


class CheckTable(Table):
    """A health check. It has exactly one of process, service and endpoint."""

    name: str
    process: ProcessTable | None = None
    service: ServiceTable | None = None
    endpoint: str | None = None
    observers: Annotated[
        int, Key("how many nodes must find the port unreachable; 0: a majority", limits={"minimum": 0})
    ] = 0
    interval: Annotated[str | None, _DURATION] = None
    timeout: Annotated[str | None, _DURATION] = None
    rise: Annotated[int, _RISE] = CHECK_RISE
    fall: Annotated[int, _FALL] = CHECK_FALL


class OnTable(Table):
    """The event that starts a job. The table has exactly one of tcp, http, file, event and queue.

    Exception: a table with `file` may also have `event`, which says what must happen to the file.
    """

    tcp: str | None = None
    http: Annotated[CheckUrlTable | None, Key(main_key="url")] = None
    file: str | None = None
    event: str | None = None
    queue: str | None = None
    becomes: str | None = None
    interval: Annotated[str | None, _DURATION] = None
    timeout: Annotated[str | None, _DURATION] = None
    rise: Annotated[int | None, _RISE] = None
    fall: Annotated[int | None, _FALL] = None


class RetryTable(Table):
    max: Annotated[int, Key(limits={"minimum": 0, "maximum": limits.RETRIES_MAX})]
    backoff: Backoff = Backoff.EXPONENTIAL
    base: Annotated[str, _DURATION] = "10s"
    cap: Annotated[str | msgspec.UnsetType, Key("default: 5m, or 30 times a `base` above 1m", duration=True)] = (
        msgspec.UNSET
    )
    jitter: bool = True
    on: RetryOn = RetryOn.OTHER_NODE


class ExitCodesTable(Table):
    """Exit codes that count as success besides 0, and the codes that are or are not worth a retry."""

    success: int | tuple[int, ...] = ()
    retry: int | tuple[int, ...] | None = None
    no_retry: int | tuple[int, ...] = ()


class ConcurrencyTable(Table):
    per_node: Annotated[int, Key(limits={"minimum": 0})] = 0
    per_job: Annotated[int, Key(limits={"minimum": 0})] = 0


class TcpTable(Table):
    host: str
    port: Annotated[int, Key(limits={"minimum": 1, "maximum": 65_535})]
    send: str = ""
    expect: str = ""


class ApplicationTable(Table):
    function: str
    schedule: str = ""
    version: str = ""
    max_instances: Annotated[int, Key(limits={"minimum": 1, "maximum": limits.LIVE_RUNS_PER_JOB_MAX})] = 1
    store: str = ""
    data: str = ""


class ContainerTable(Table):
    """A container for podman or docker."""

    image: str
    command: Annotated[tuple[str, ...], Key("the arguments after the image, as for `docker run`")] = ()
    entrypoint: Annotated[str, Key("a program that replaces the entrypoint of the image")] = ""
    mounts: Annotated[
        tuple[str, ...],
        Key("each as SOURCE:TARGET or SOURCE:TARGET:ro", limits={"maxItems": limits.CONTAINER_MOUNTS_MAX}),
    ] = ()
    network: str = ""
    user: str = ""
    workdir: str = ""
    init: Annotated[bool, Key("run the init of the engine as process 1, which passes on SIGTERM")] = False
    pull: Pull = Pull.MISSING
    engine: Engine = Engine.ANY


class CalendarTable(Table):
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    move: Annotated[
        Move | None, Key("the included day to which a slot moves from an excluded one; null: it is skipped")
    ] = None


class MisfireTable(Table):
    policy: MisfirePolicy = MisfirePolicy.LATEST
    window: Annotated[str, _DURATION] = "0s"
    max: Annotated[int | None, Key(limits={"minimum": 1, "maximum": limits.MISFIRE_REPLAY_MAX})] = None


class FlowTable(Table):
    """Limits for flows whose first step is this job: whether they may overlap, and how long each may take."""

    overlap: Annotated[Overlap | None, Key("what a new flow does while an earlier one is live; null: both run")] = None
    within: Annotated[
        str, Key("a flow that takes longer than this is reported as a problem; 0s: no limit", duration=True)
    ] = "0s"


class NotifyTable(Table):
    """Alerts about the job: the channels, how many failures in a row cause an alert, and how often to remind."""

    to: tuple[str, ...] = ()
    after: int = 1
    remind: Annotated[str, _DURATION_WITHOUT_PATTERN] = "0s"


class ExpectationsTable(Table):
    """Time limits: how soon a due run must start and end, and how long the job may go without a successful run."""

    start: Annotated[str, _DURATION_WITHOUT_PATTERN] = "0s"
    end: Annotated[str, _DURATION_WITHOUT_PATTERN] = "0s"
    success: Annotated[str, _DURATION_WITHOUT_PATTERN] = "0s"


class KeepTable(Table):
    """Limits for the history and the outputs of the job.

    `history` and `output` override each node's settings `keep_history` and `keep_output` for this job. The node's size
    limits still apply.
    """

    history: Annotated[str | None, _DURATION_WITHOUT_PATTERN] = None
    output: Annotated[str | None, _DURATION_WITHOUT_PATTERN] = None
    output_max: str | None = None


class DstTable(Table):
    gap: DstGap | None = None
    overlap: DstOverlap | None = None


class ReferenceTable(Table):
    """Where a node finds a secret. Exactly one of the keys is set."""

    file: str | None = None
    env: str | None = None
    credential: str | None = None


class HttpTable(Table):
    url: Annotated[str | dict[str, object], Key("the URL, or where the node reads it", form="text_or_reference")]
    method: Annotated[str | None, Key(limits={"enum": [*METHODS, None]})] = None
    headers: Annotated[dict[str, object], Key(form="headers")] = msgspec.field(default_factory=dict)
    body: str | None = None
    body_base64: str | None = None
    json: object = msgspec.UNSET
    expect: int | tuple[int, ...] | ExpectResponseTable = ()
    references: Annotated[
        dict[str, object] | None,
        Key("`url` and `headers` that are references, as a response shows them; `url` is then empty"),
    ] = None
    ca: str = ""
    proxy: Annotated[bool, Key("false: call directly, also if the node has a forward proxy")] = True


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
    namespace: Annotated[str, Key(form="name")] = "default"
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
    anchor: Annotated[dt.datetime | None, Key(limits={"format": "date-time"}, in_defaults=False)] = None
    not_before: Annotated[str | None, Key("first date or instant of `schedule` or `every`")] = None
    not_after: Annotated[str | None, Key("last date or instant of `schedule` or `every`")] = None
    when: Annotated[str | None, Key("run each time this condition becomes true", role="trigger", in_defaults=False)] = (
        None
    )
    webhook: Annotated[bool | None, Key("run at each POST /v1/hooks/{name}", role="trigger", in_defaults=False)] = None
    webhook_secret: Annotated[
        dict[str, object] | None,
        Key(
            "where the node reads the value: from a file, an environment variable or a systemd credential",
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
        str | None, Key("command line for /bin/sh -c", limits={"pattern": r"\S"}, role="task", in_defaults=False)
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
            tasks=("command", "shell", "class", "container"),
            in_defaults=False,
        ),
    ] = None
    background: Annotated[
        Background | None,
        Key("what happens to processes that are alive when the command exits", tasks=("command", "shell")),
    ] = None
    processes_max: Annotated[
        int | None,
        Key(
            limits={"minimum": 1, "maximum": limits.PROCESSES_MAX_MAX},
            tasks=("command", "shell", "class", "container"),
            stored_as="processes_max",
        ),
    ] = None
    params: Annotated[
        dict[str, object] | None,
        Key(
            "values for each run; a request can override them",
            form="params",
            limits={"maxProperties": limits.PARAMS_MAX},
        ),
    ] = None
    timezone: str | None = None
    dst: DstTable | None = None
    timeout: Annotated[
        str, Key("kill an attempt after this time; 0s: never", duration=True, stored_as="timeout_ms")
    ] = "0s"
    overlap: Annotated[Overlap, Key("what to do with a slot while an earlier run is live")] = Overlap.FORBID
    guarantee: Guarantee = Guarantee.AT_LEAST_ONCE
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
            tasks=("command", "shell", "class", "container"),
        ),
    ] = None
    env_file: Annotated[
        str | dict[str, object] | None,
        Key(
            "path of a dotenv file on the node; `env` overrides its variables",
            form="env_file",
            tasks=("command", "shell", "class", "container"),
        ),
    ] = None
    user: Annotated[str | None, Key(tasks=("command", "shell"))] = None
    cwd: Annotated[
        str | None, Key("an absolute path", limits={"pattern": "^/"}, tasks=("command", "shell", "class"))
    ] = None
    kill_grace: Annotated[str, Key("time between SIGTERM and SIGKILL", duration=True, stored_as="kill_grace_ms")] = (
        "10s"
    )
    lost_after: Annotated[
        str | None,
        Key(
            "how long a started attempt goes on, and keeps its run, after its node has lost the cluster",
            duration=True,
            stored_as="lost_after_ms",
        ),
    ] = None
    on_disconnect: Annotated[OnDisconnect, Key("what to do with a live attempt if its node loses the cluster")] = (
        OnDisconnect.KILL
    )
    retry: Annotated[RetryTable | None, Key(main_key="max")] = None
    exit_codes: Annotated[ExitCodesTable | None, Key(tasks=("command", "shell", "container", "class"))] = None
    jitter: Annotated[
        str | None, Key("maximum delay of a slot; the actual delay is random but reproducible", duration=True)
    ] = None
    checks: Annotated[tuple[CheckTable, ...], Key(limits={"maxItems": limits.CHECKS_PER_JOB_MAX})] = ()
    failback: Annotated[Failback | None, Key(mode=Mode.STANDBY, in_defaults=False)] = None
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
    require: Require | None = None
    flow: Annotated[
        FlowTable,
        Key(
            "settings of the flows that this job begins: whether they may overlap, and when they are reported as late",
            main_key="overlap",
        ),
    ] = msgspec.field(default_factory=FlowTable)
    notify: Annotated[NotifyTable, Key(main_key="to")] = msgspec.field(default_factory=NotifyTable)
    expect: ExpectationsTable = msgspec.field(default_factory=ExpectationsTable)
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
    mailto: str | None = None
    mailfrom: str | None = None
    concurrency: ConcurrencyTable = msgspec.field(default_factory=ConcurrencyTable)
    pool: Annotated[str | None, Key("the pool that limits how many attempts run at the same time")] = None
    lock: Annotated[str | None, Key("lock that each attempt holds; a run waits for it", form="name_in_namespace")] = (
        None
    )
    queue: Annotated[
        str | None,
        Key(
            "run the job once for each item of this queue; in mode queue, each slot of the job adds an item to it",
            form="name_in_namespace",
            in_defaults=False,
        ),
    ] = None
    calendar: CalendarTable = msgspec.field(default_factory=CalendarTable)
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
DOCUMENT_KEYS = ("version", "owner", "defaults", "jobs")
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
                    problems.append(_problem(str(error), name, path, value))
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


def _problem(error: str, key: str, path: str, value: object) -> Problem:
    """Convert an error message of msgspec to a Problem.

    The message may end with the location inside the value, like "… - at `$.http.url`".
    """
    text, _, place = error.partition(" - at `$")
    key += place.rstrip("`")
    if found := _UNKNOWN_KEY.fullmatch(text):
        known = _type_of(key).__struct_encode_fields__
        return Problem(join_path(path, f"{key}.{found[1]}"), _unknown_key(found[1], known))
    if found := _MISSING_KEY.fullmatch(text):
        return Problem(join_path(path, f"{key}.{found[1]}"), "required")
    return Problem(join_path(path, key), _message(text, key, value))


def _message(text: str, key: str, value: object) -> str:
    if key == "command" and isinstance(value, str):
        words = ", ".join(f'"{word}"' for word in value.split()[:4])
        return f"must be a list of words, like [{words}]; for a whole command line use shell"
    if key == "calendar" and isinstance(value, str):
        return f'must be a table: {{include = ["{value:.80}"]}} or {{exclude = ["{value:.80}"]}}'
    if key == "concurrency" and isinstance(value, int):
        return f"must be a table: {{per_node = {value}}} or {{per_job = {value}}}"
    if found := _WRONG_TYPE.fullmatch(text):
        accepted = [_TYPE_NAMES.get(name, name) for name in found[1].split(" | ") if name != "null"]
        return f"must be {' or '.join(accepted)}; got {_TYPE_NAMES.get(found[2], found[2])}"
    if found := _WRONG_CHOICE.fullmatch(text):
        choices = [choice.value for choice in _type_of(key)]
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


def _type_of(key: str) -> Any:
    """Return the type of a key: a table type or an enum. `key` is a path in the job, like "checks[0].service"."""
    kind: Any = JobTable
    for name in _INDEX.sub("", key).split("."):
        (kind,) = [found for found in _classes(fields_of(kind)[name].kind) if issubclass(found, Table | StrEnum)]
    return kind


def _classes(annotation: Any) -> list[type]:
    """Return the classes in a type annotation. For `int | tuple[Table, ...]`, these are int and Table."""
    if arguments := get_args(annotation):
        return [found for argument in arguments for found in _classes(argument)]
    return [annotation] if isinstance(annotation, type) else []
