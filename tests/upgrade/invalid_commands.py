"""Commands that are refused at feature level 2, most of them because of a job definition."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from peercron.core.commands import Command
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.external_triggers import CallHook, EmitEvent
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import ApplyJobs, FailBack, Fire, PutJob
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.commands.members import DrainMember, ExpireSession, Invite, OpenSession, Uninvite
from peercron.core.commands.message_queues import (
    AckItems,
    DeleteQueue,
    ExtendDelivery,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
    TakeItem,
)
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, Backfill, CancelRun, Contend, PlaceRun, RunJob
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, EndRuns, StageSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.limits import (
    AFTER_MAX,
    ARGUMENT_BYTES_MAX,
    CALENDARS_PER_JOB_MAX,
    CHECKS_PER_JOB_MAX,
    CONDITION_LENGTH_MAX,
    ENV_ENTRIES_MAX,
    INSTANT_MS_MAX,
    ITEM_BYTES_MAX,
    JITTER_MS_MAX,
    LIVE_RUNS_PER_JOB_MAX,
    MEMBERS_MAX,
    MEMORY_BYTES_MAX,
    MISFIRE_REPLAY_MAX,
    NAME_LENGTH_MAX,
    NUMBER_MAX,
    OWNER_LENGTH_MAX,
    PARAMS_BYTES_MAX,
    PARAMS_MAX,
    PRIORITY_MAX,
    PROCESSES_MAX_MAX,
    RETRIES_MAX,
    SLICE_MS_MIN,
    TIMEOUT_MS_MAX,
    VALUE_BYTES_MAX,
)
from peercron.core.model.health_checks import (
    TRIGGER_CHECK,
    Check,
    CommandProbe,
    EndpointProbe,
    FileProbe,
    ProcessProbe,
    UrlProbe,
)
from peercron.core.model.locks import Claim
from peercron.core.model.members import Role
from peercron.core.model.policies import Concurrency, Guarantee, Misfire, Mode, OnAbsent, Overlap, Require, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask, EnvEntry, HttpTask, SecretSource, TcpTask
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import (
    AtTrigger,
    ConditionTrigger,
    CronTrigger,
    EventTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    QueueTrigger,
)
from tests.core.builders import NOW, definition, info

LOCAL_SLICES: Final = {"mode": Mode.SLICE, "slice_ms": SLICE_MS_MIN, "on_absent": OnAbsent.SKIP}
TRUE: Final = ("true",)
PORT: Final = EndpointProbe("", 80)


def _task(*, env: tuple[EnvEntry, ...] = (), **changes: Any) -> dict[str, Any]:
    return {"task": CommandTask(**{"argv": TRUE, "env": env, **changes})}


def _check(probe: Any = PORT, name: str = "port", **changes: Any) -> dict[str, Any]:
    return {"checks": (Check(name, probe, **changes),)}


def _probe_trigger(probe: Any = PORT, **changes: Any) -> dict[str, Any]:
    return {"trigger": ProbeTrigger(Check(TRIGGER_CHECK, probe, **changes))}


#: Each of these changes makes a valid job definition invalid.
INVALID_FIELDS: Final[tuple[dict[str, Any], ...]] = (
    {"name": "a b"},
    {"namespace": ".x"},
    {"owner": "x" * (OWNER_LENGTH_MAX + 1)},
    {"nodes": tuple(map(str, range(MEMBERS_MAX + 1)))},
    {"nodes": ("a", "a")},
    {"nodes": ("a'b",)},
    {"trigger": CronTrigger("", "UTC")},
    {"trigger": CronTrigger("* * * * *", "")},
    {"trigger": EveryTrigger(5)},
    {"trigger": EveryTrigger(INSTANT_MS_MAX + 1)},
    {"trigger": AtTrigger(-1)},
    {"timeout_ms": TIMEOUT_MS_MAX + 1},
    {"kill_grace_ms": -1},
    {"failback_after_ms": -1},
    {"processes_max": PROCESSES_MAX_MAX + 1},
    {"processes_max": 3, "task": TcpTask("db", 1)},
    {"misfire": Misfire(window_ms=-1)},
    {"misfire": Misfire(max=MISFIRE_REPLAY_MAX + 1)},
    {"jitter_ms": JITTER_MS_MAX + 1},
    {"concurrency": Concurrency(LIVE_RUNS_PER_JOB_MAX + 1)},
    {"concurrency": Concurrency(per_node=1), "mode": Mode.TURNS},
    {"pool": "a b"},
    {"lock": "db"},
    {"require": Require.ANY_SUCCEEDED},
    {"after": ("default/x",)},
    {"after": ("default/x",) * (AFTER_MAX + 1), "trigger": ManualTrigger()},
    {"after": ("x",), "trigger": ManualTrigger()},
    {"after": ("x" * 999,), "trigger": ManualTrigger()},
    {"retry": Retry(max=RETRIES_MAX + 1)},
    {"retry": Retry(max=1, base_ms=2, cap_ms=1)},
    {"retry": Retry(max=1), "guarantee": Guarantee.AT_MOST_ONCE},
    {"slice_ms": 9_000},
    {"on_absent": next(choice for choice in OnAbsent if choice is not OnAbsent.SKIP)},
    {"mode": Mode.SLICE, "slice_ms": 1},
    {**LOCAL_SLICES, "lock": "default/x"},
    {**LOCAL_SLICES, "trigger": ManualTrigger()},
    {**LOCAL_SLICES, "trigger": ManualTrigger(), "after": ("default/x",)},
    {**LOCAL_SLICES, "overlap": Overlap.REPLACE},
    {**LOCAL_SLICES, "retry": Retry(max=1)},
    {**LOCAL_SLICES, "pool": "db"},
    {**LOCAL_SLICES, "jitter_ms": 1},
    {"where": "dc = 1"},
    {"count": MEMBERS_MAX + 1, "mode": Mode.PARALLEL},
    {"order": ("a", "a"), "mode": Mode.PARALLEL},
    {"order": ("a b",), "mode": Mode.PARALLEL},
    {"order": ("b",), "nodes": ("a",), "mode": Mode.PARALLEL},
    {"order": ("b",), "sync": True, "mode": Mode.PARALLEL},
    {"lock": "default/x", "sync": True, "mode": Mode.PARALLEL},
    {"mode": Mode.QUEUE},
    {"mode": Mode.QUEUE, "queue": "q"},
    {"mode": Mode.QUEUE, "queue": "default/" + "x" * NAME_LENGTH_MAX},
    {"mode": Mode.QUEUE, "queue": "default/q", "guarantee": Guarantee.AT_MOST_ONCE},
    {"mode": Mode.QUEUE, "queue": "default/q", "trigger": QueueTrigger("default", "q")},
    {"mode": Mode.QUEUE, "queue": "default/q"},
    {"queue": "default/q"},
    {"queue": "default/q", "trigger": ManualTrigger(), "mode": Mode.PARALLEL},
    {"include": tuple(map(str, range(CALENDARS_PER_JOB_MAX + 1)))},
    {"include": ("c",), "exclude": ("c",)},
    {"include": ("c",), "trigger": ManualTrigger()},
    {"include": ("c",), "mode": Mode.SLICE, "slice_ms": SLICE_MS_MIN},
    {"params": tuple([(f"p{n}", "") for n in range(PARAMS_MAX + 1)])},
    {"params": (("p", "x" * PARAMS_BYTES_MAX),)},
    {"params": (("a b", ""),)},
    {"params": (("day", "mon"), ("Day", "tue"))},
    {"params": (("p", "a\0b"),)},
    {"params": (("p", "a\nb"),), "task": HttpTask("GET", "http://x")},
    {"task": CommandTask(TRUE, shell="true")},
    {"task": CommandTask(("",))},
    {"task": ClassTask("jobs")},
    {"task": ClassTask("jobs:Job", memory_max_bytes=MEMORY_BYTES_MAX + 1)},
    _task(cwd="a\0b"),
    _task(argv=("x" * (ARGUMENT_BYTES_MAX + 1),)),
    _task(env=tuple([EnvEntry(f"n{n}", SecretSource.LITERAL, "") for n in range(ENV_ENTRIES_MAX + 1)])),
    _task(env=(EnvEntry("a=b", SecretSource.LITERAL, ""),)),
    _task(env=(EnvEntry("a", SecretSource.LITERAL, ""), EnvEntry("a", SecretSource.LITERAL, ""))),
    {"task": TcpTask("", 1)},
    {"task": TcpTask("db", 0)},
    {"task": TcpTask("db", 1, send=b"x" * (ARGUMENT_BYTES_MAX + 1))},
    {"task": HttpTask("get'", "http://x")},
    {"task": HttpTask("GET", "ftp://x")},
    {"task": HttpTask("GET", "http://x", body=b"x" * (ARGUMENT_BYTES_MAX + 1))},
    {"task": HttpTask("GET", "http://x", headers=(("", "x"),))},
    {"task": HttpTask("GET", "http://x", expect_status=(99,))},
    {"trigger": ConditionTrigger("x" * (CONDITION_LENGTH_MAX + 1))},
    {"trigger": ConditionTrigger("state(")},
    {"trigger": HookTrigger(EnvEntry("", SecretSource.LITERAL, "secret"))},
    {"trigger": HookTrigger(EnvEntry("", SecretSource.FILE, ""))},
    {"trigger": EventTrigger("default", "a b")},
    {"trigger": QueueTrigger("default", "a b")},
    _probe_trigger(CommandProbe(TRUE)),
    _probe_trigger(interval_ms=1),
    _probe_trigger(EndpointProbe("db", 0)),
    _probe_trigger(UrlProbe("ftp://x")),
    _probe_trigger(UrlProbe("http://x", (99,))),
    _probe_trigger(FileProbe("in")),
    {"checks": tuple([Check(f"c{n}", PORT) for n in range(CHECKS_PER_JOB_MAX + 1)])},
    {"checks": (Check("c", PORT), Check("c", PORT))},
    _check(name="a b"),
    _check(FileProbe("/in")),
    _check(interval_ms=1),
    _check(timeout_ms=1),
    _check(rise=0),
    _check(fall=0),
    _check(observers=MEMBERS_MAX + 1),
    _check(CommandProbe(TRUE), observers=1),
    _check(ProcessProbe("", "")),
    _check(ProcessProbe("x", "")),
    _check(ProcessProbe("", "a/b")),
    _check(CommandProbe(())),
    _check(EndpointProbe("", 0)),
    _check(UrlProbe("ftp://x")),
    _check(UrlProbe("http://x", (99,))),
)


def _claim(**changes: Any) -> Claim:
    return replace(Claim("n1/1/1", 1_000, "r"), **changes)


LONG: Final = "x" * 600
INVALID_COMMANDS: Final[tuple[Command, ...]] = (
    *[PutJob(definition(**fields)) for fields in INVALID_FIELDS],
    PutJob(definition("täglich")),  # valid from feature level 3 on
    PutJob(definition("x", after=("default/täglich",), trigger=ManualTrigger())),
    ApplyJobs((definition("x"), definition("x"))),
    ApplyJobs((definition("x", timeout_ms=-1),)),
    PutJob(definition("x", after=("default/no",), trigger=ManualTrigger())),
    PutJob(definition("x", after=("default/x",), trigger=ManualTrigger())),
    PutJob(definition("x", include=("no",))),
    PutJob(definition("x"), if_revision=7),
    RunJob("default/no"),
    CallHook("default/no"),
    EmitEvent("default", "a b"),
    CancelRun("1/1"),
    PlaceRun("1/1"),
    TakeItem("no"),
    FailBack("default/no"),
    Backfill("default/no", (1,)),
    AttemptStarted("1/1", 1, 1),
    AttemptFinished("1/1", 1, AttemptState.STARTED, 1),
    Contend("1/1", "id-a", 9),
    Contend("1/1", "id-a", 1),
    Fire("no", 1, NOW, (), NOW, -1),
    Invite(""),
    Invite(LONG),
    Invite("x:1", Role.LEARNER),
    Invite("x:1", name="a'b"),
    Uninvite("x:1"),
    DrainMember("no"),
    ExpireSession("no", 1),
    ExpireSession("id-a", 7),
    OpenSession(info("b", level=2), 0),
    OpenSession(info("b", level=2, id=""), 1),
    OpenSession(info("a b", level=2), 1),
    OpenSession(info("b", level=0), 1),
    OpenSession(info("b", level=1), 1),
    OpenSession(info("b", level=2, dc=LONG), 1),
    OpenSession(info("b", level=2, tags=(("a", LONG),)), 1),
    OpenSession(info("a", level=2, id="id-b"), 1),
    OpenSession(info("a", level=2, dc="x"), 1),
    SetCalendar("a b", ("sat",)),
    SetCalendar("c", ()),
    SetCalendar("c", ("no day",)),
    DeleteCalendar("no"),
    SetPool("a b", 1),
    SetPool("db", -1),
    DeletePool("no"),
    CreateToken("a b", bytes(32), (Scope.ADMIN,)),
    CreateToken("a", bytes(31), (Scope.ADMIN,)),
    CreateToken("a", bytes(32), ()),
    CreateToken("a", bytes(32), (Scope.READ,)),
    CreateToken("a", bytes(32), (Scope.ADMIN,), -1),
    RevokeToken("no"),
    PutKey("a b", "k", b""),
    PutKey("default", "", b""),
    PutKey("default", "k", b"", if_revision=7),
    PutKey("default", "k", bytes(VALUE_BYTES_MAX + 1)),
    PutKey("default", "k", b"", ttl_ms=1),
    IncrKey("default", "k", NUMBER_MAX + 1),
    DeleteKey("default", "no"),
    OpenClient(LONG, 1_000),
    OpenClient("x", 1),
    CloseClient(7),
    ExpireLease(7),
    PutQueue("a b", "q", 1_000, 1),
    PutQueue("default", "q", 1, 1),
    PutQueue("default", "q", 1_000, -1),
    PutQueue("default", "q", 1_000, 1, "q"),
    PutQueue("default", "q", 1_000, 1, if_revision=7),
    DeleteQueue("default", "no"),
    PurgeQueue("default", "no"),
    ReplayItems("default", "no", 1),
    ReceiveItems("default", "no"),
    PutItem("default", "a b", b""),
    PutItem("default", "q", bytes(ITEM_BYTES_MAX + 1)),
    PutItem("default", "q", b"", key=LONG),
    PutItem("default", "q", b"", group=LONG),
    PutItem("default", "q", b"", priority=PRIORITY_MAX + 1),
    PutItem("default", "q", b"", delay_ms=-1),
    AckItems(7),
    NackItems(7),
    ExtendDelivery(7, 1_000),
    AcquireLock("a b", "l", _claim()),
    AcquireLock("default", "l", _claim(owner="")),
    AcquireLock("default", "l", _claim(request="")),
    AcquireLock("default", "l", _claim(), permits=0),
    AcquireLock("default", "l", _claim(), permits=2),
    AcquireLock("default", "l", _claim(shared=True)),
    AcquireLock("default", "l", _claim(delay_ms=-1)),
    AcquireLock("default", "l", _claim(ttl_ms=0)),
    AcquireLock("default", "l", _claim(client=7)),
    AcquireLock("default", "l", _claim(run_id="1/1", attempt=1)),
    GrantLock("default", "l"),
    ReleaseLock("default", "l", 7),
    ForsakeLock("default", "l", 7, 7),
    RecordSlices("a", "no", (), 1),
    ArrangeSlices(7_000),
    ReportHealth("id-a", 7, ()),
    BeginRestore("", 1, 1),
    BeginRestore("r", 0, 1),
    BeginRestore("r", 1, 1, force=True, level=9),
    StageSnapshot("r", 0, b"x"),
    EndRuns("r"),
    AdoptSnapshot("r", 1, b""),
    AbandonRestore("r"),
)
