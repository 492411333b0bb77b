"""The keys of a job as people write it, with their types, and the messages for keys and values that do not fit.

The table types list the keys. `convert` checks a table against its type with msgspec, and turns msgspec's errors into
messages that name the key and the accepted form.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Collection
from enum import StrEnum
from functools import cache
from typing import Any, TypeVar, get_args

import msgspec

from peercron.config.fields import nearest
from peercron.core.model.health_checks import CHECK_FALL, CHECK_RISE
from peercron.core.model.policies import (
    Backoff,
    Failback,
    Guarantee,
    Losers,
    MisfirePolicy,
    Mode,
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
from peercron.jobspec.spellings import respelled, right_key
from peercron.units import INSTANT_FORM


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
    http: CheckUrlTable | None = None


class CheckTable(Table):
    """A health check. It has exactly one of process, service and endpoint."""

    name: str
    process: ProcessTable | None = None
    service: ServiceTable | None = None
    endpoint: str | None = None
    observers: int = 0
    interval: str | None = None
    timeout: str | None = None
    rise: int = CHECK_RISE
    fall: int = CHECK_FALL


class OnTable(Table):
    """The event that starts a job. The table has exactly one of tcp, http, file, event and queue.

    Exception: a table with `file` may also have `event`, which says what must happen to the file.
    """

    tcp: str | None = None
    http: CheckUrlTable | None = None
    file: str | None = None
    event: str | None = None
    queue: str | None = None
    becomes: str | None = None
    interval: str | None = None
    timeout: str | None = None
    rise: int | None = None
    fall: int | None = None


class RetryTable(Table):
    max: int
    backoff: Backoff = Backoff.EXPONENTIAL
    base: str = "10s"
    cap: str = "5m"
    jitter: bool = True
    on: RetryOn = RetryOn.OTHER_NODE


class ConcurrencyTable(Table):
    per_node: int = 0
    per_job: int = 0


class TcpTable(Table):
    host: str
    port: int
    send: str = ""
    expect: str = ""


class CalendarTable(Table):
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()


class MisfireTable(Table):
    policy: MisfirePolicy = MisfirePolicy.LATEST
    window: str = "0s"
    max: int | None = None


class FlowTable(Table):
    """Limits for flows whose first step is this job: whether they may overlap, and how long each may take."""

    overlap: Overlap | None = None
    within: str = "0s"


class NotifyTable(Table):
    """Alerts about the job: the channels, how many failures in a row cause an alert, and how often to remind."""

    to: tuple[str, ...] = ()
    after: int = 1
    remind: str = "0s"


class ExpectationsTable(Table):
    """Time limits: how soon a due run must start and end, and how long the job may go without a successful run."""

    start: str = "0s"
    end: str = "0s"
    success: str = "0s"


class KeepTable(Table):
    """Limits for the history and the outputs of the job.

    `history` and `output` override each node's settings `keep_history` and `keep_output` for this job. The node's size
    limits still apply.
    """

    history: str | None = None
    output: str | None = None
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
    url: str
    method: str | None = None
    headers: dict[str, str] = msgspec.field(default_factory=dict)
    body: str | None = None
    body_base64: str | None = None
    json: object = msgspec.UNSET
    expect: int | tuple[int, ...] | ExpectResponseTable = ()
    ca: str = ""


class JobTable(Table):
    """A job. None means that the key was not given."""

    name: str
    owner: str | None = None
    namespace: str = "default"
    description: str | None = None
    tags: tuple[str, ...] = ()
    schedule: str | None = None
    every: str | None = None
    at: dt.datetime | None = None
    anchor: dt.datetime | None = None
    when: str | None = None
    webhook: bool | None = None
    webhook_secret: dict[str, object] | None = None
    on: OnTable | None = None
    command: tuple[str, ...] | None = None
    shell: str | None = None
    http: HttpTable | None = None
    tcp: TcpTable | None = None
    class_: str | None = msgspec.field(default=None, name="class")
    memory_max: str | None = None
    background: Background | None = None
    processes_max: int | None = None
    params: dict[str, object] | None = None
    timezone: str | None = None
    dst: DstTable | None = None
    timeout: str = "0s"
    overlap: Overlap = Overlap.FORBID
    guarantee: Guarantee = Guarantee.AT_LEAST_ONCE
    misfire: MisfireTable = msgspec.field(default_factory=MisfireTable)
    mode: Mode = Mode.SINGLE
    nodes: tuple[str, ...] = ()
    slice: str = "0s"
    on_absent: OnAbsent = OnAbsent.SKIP
    env: dict[str, object] | None = None
    user: str | None = None
    cwd: str | None = None
    kill_grace: str = "10s"
    on_disconnect: OnDisconnect = OnDisconnect.KILL
    retry: RetryTable | None = None
    jitter: str | None = None
    checks: tuple[CheckTable, ...] = ()
    failback: Failback | None = None
    failback_after: str | None = None
    after: tuple[str, ...] = ()
    require: Require | None = None
    flow: FlowTable = msgspec.field(default_factory=FlowTable)
    notify: NotifyTable = msgspec.field(default_factory=NotifyTable)
    expect: ExpectationsTable = msgspec.field(default_factory=ExpectationsTable)
    ping: str | None = None
    keep: KeepTable = msgspec.field(default_factory=KeepTable)
    mailto: str | None = None
    mailfrom: str | None = None
    concurrency: ConcurrencyTable = msgspec.field(default_factory=ConcurrencyTable)
    pool: str | None = None
    lock: str | None = None
    queue: str | None = None
    calendar: CalendarTable = msgspec.field(default_factory=CalendarTable)
    where: str = ""
    losers: Losers | None = None
    count: int | None = None
    order: tuple[str, ...] | None = None
    sync: bool | None = None
    quorum: Quorum | None = None
    paused: bool | None = None


JOB_KEYS = JobTable.__struct_encode_fields__
#: Maps a key of jobs.toml to the only mode that allows it.
#: `slice` and `on_absent` also belong to one mode, but are not listed, because [defaults] may set them.
MODE_KEYS = dict.fromkeys(("failback", "failback_after"), Mode.STANDBY) | {"losers": Mode.CONTEND}
MODE_KEYS |= dict.fromkeys(("count", "order", "sync", "quorum"), Mode.PARALLEL)
#: Keys that [defaults] may set: all except those in MODE_KEYS and those listed here.
DEFAULT_KEYS = tuple(
    key for key in JOB_KEYS
    if key not in MODE_KEYS
    and key not in (
        "name", "schedule", "every", "at", "anchor", "when", "webhook", "webhook_secret", "on",
        "command", "shell", "http", "tcp", "class", "memory_max", "paused", "owner", "after", "queue",
        "description",
    )
)  # fmt: skip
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
    for spec in _fields(kind):
        if spec.encode_name in table:
            value = table[spec.encode_name]
            try:
                fields[spec.name] = msgspec.convert(value, spec.type)
            except msgspec.ValidationError as error:
                try:
                    fields[spec.name] = msgspec.convert(respelled(spec.encode_name, value, spec.type), spec.type)
                except msgspec.ValidationError:
                    problems.append(_problem(str(error), spec.encode_name, path, value))
        elif spec.required:
            problems.append(Problem(join_path(path, spec.encode_name), "required"))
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


@cache
def _fields(kind: type[Table]) -> tuple[msgspec.structs.FieldInfo, ...]:
    """Return the fields of a table type. Cached, because looking them up takes longer than converting a job."""
    return msgspec.structs.fields(kind)


def _type_of(key: str) -> Any:
    """Return the type of a key: a table type or an enum. `key` is a path in the job, like "checks[0].service"."""
    kind: Any = JobTable
    for name in _INDEX.sub("", key).split("."):
        (spec,) = [spec for spec in _fields(kind) if spec.encode_name == name]
        (kind,) = [found for found in _classes(spec.type) if issubclass(found, Table | StrEnum)]
    return kind


def _classes(annotation: Any) -> list[type]:
    """Return the classes in a type annotation. For `int | tuple[Table, ...]`, these are int and Table."""
    if arguments := get_args(annotation):
        return [found for argument in arguments for found in _classes(argument)]
    return [annotation] if isinstance(annotation, type) else []
