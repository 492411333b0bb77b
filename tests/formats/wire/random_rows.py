"""Random objects of the core's dataclasses, made from the type annotations, and examples of all commands."""

from __future__ import annotations

import dataclasses
import types
import typing
from enum import StrEnum
from typing import Any

from hypothesis import strategies as st

from peercron.core import commands
from peercron.core.commands.alerts import (
    BeginMessage,
    DeleteChannel,
    RecordDelivery,
    RecordPing,
    ReportProblems,
    RouteAlerts,
    SetChannel,
    SilenceAlerts,
)
from peercron.core.commands.application_jobs import (
    ClaimRun,
    DeclareJob,
    ExpireApplicationJob,
    FinishClaimedRun,
    OpenScheduler,
    WithdrawJob,
)
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import (
    AdoptJobs,
    ApplyJobs,
    DeleteJob,
    FailBack,
    Fire,
    MoveColocation,
    MoveJob,
    PauseJob,
    PutJob,
    ResumeJob,
    RollBackJob,
    StageJobs,
)
from peercron.core.commands.leases import CloseClient, ExpireLease, OpenClient
from peercron.core.commands.locks import AcquireLock, ForsakeLock, GrantLock, ReleaseLock
from peercron.core.commands.members import (
    ConfirmDown,
    DrainMember,
    ExpireSession,
    Invite,
    OpenSession,
    ReportCode,
    SetProcesses,
    StopSession,
    SuspectSession,
    Uninvite,
)
from peercron.core.commands.message_queues import (
    AckItems,
    CancelItem,
    DeleteQueue,
    ExtendDelivery,
    MoveCalls,
    NackItems,
    PurgeQueue,
    PutItem,
    PutQueue,
    ReceiveItems,
    ReplayItems,
    RescheduleItem,
    TakeItem,
)
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.commands.pools import DeletePool, SetPool
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import (
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    Backfill,
    CancelBackfill,
    CancelFlow,
    CancelRun,
    Checkpoint,
    Contend,
    DismissFlow,
    ExpireAttempt,
    ExtendAttempt,
    PairEnds,
    PinRun,
    PlaceRun,
    ReportDefaults,
    RetryFlow,
    ReviewBackfill,
    RunJob,
)
from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.commands.snapshot_restore import (
    AbandonRestore,
    AdoptSnapshot,
    BeginRestore,
    EndRuns,
    RaiseGeneration,
    RecordSuccesses,
    StageSnapshot,
    StageSuccesses,
    StopAwaitingWorkers,
)
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.commands.workers import (
    OpenWorkerSession,
    RemoveOfflineWorkers,
    RemoveWorker,
    SetFaults,
    WorkerReport,
)
from peercron.core.model import health_checks, job_file_uploads, jobs, policies, task_kinds, triggers
from peercron.core.model.alerts import ChannelKind, ProblemKind, ProblemReport
from peercron.core.model.application_jobs import Timing
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.joins import Pairing
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.members import MemberInfo, Role
from peercron.core.model.namespaces import Namespace
from peercron.core.model.params import DeclaredParam
from peercron.core.model.pools import Rate
from peercron.core.model.repairs import Success
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.secrets import Ciphertext
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.task_kinds import Container
from peercron.core.model.tokens import Scope
from peercron.core.model.watched_files import FileIdentity
from peercron.core.model.workers import Fault, FaultKind

#: Signed integers of 64 bits.
INTEGERS = st.integers(-(2**63), 2**63 - 1)
PLAIN: dict[Any, st.SearchStrategy[Any]] = {
    int: INTEGERS,
    str: st.text(max_size=20),
    bytes: st.binary(max_size=20),
    bool: st.booleans(),
    float: st.floats(allow_nan=False),
    type(None): st.none(),
}


def values(annotation: Any) -> st.SearchStrategy[Any]:
    """Return a Hypothesis strategy for values of this type. Supports all types that the fields of rows have."""
    if annotation is commands.Command:
        return st.one_of([values(kind) for kind in commands.COMMANDS])
    if annotation in PLAIN:
        return PLAIN[annotation]
    if dataclasses.is_dataclass(annotation) and isinstance(annotation, type):
        hints = typing.get_type_hints(annotation)
        return st.builds(annotation, **{f.name: values(hints[f.name]) for f in dataclasses.fields(annotation)})
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        return st.sampled_from(annotation)
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin in {typing.Union, types.UnionType}:
        return st.one_of([values(option) for option in arguments])
    assert origin is tuple, annotation
    if arguments[-1] is Ellipsis:
        return st.lists(values(arguments[0]), max_size=3).map(tuple)
    return st.tuples(*[values(argument) for argument in arguments])


def filled_values(annotation: Any) -> list[Any]:
    """Return values of this type that together have every field and every option of a union. No tuple is empty."""
    if annotation is commands.Command:
        return [DeleteJob("a/b")]
    if annotation in PLAIN:
        return [annotation()]
    if dataclasses.is_dataclass(annotation) and isinstance(annotation, type):
        hints = typing.get_type_hints(annotation)
        return [annotation(*row) for row in _filled_rows([hints[f.name] for f in dataclasses.fields(annotation)])]
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        return list(annotation)
    arguments = typing.get_args(annotation)
    if typing.get_origin(annotation) is not tuple:
        return [value for option in arguments for value in filled_values(option)]
    return [tuple(filled_values(arguments[0]))] if arguments[-1] is Ellipsis else _filled_rows(arguments)


def _filled_rows(annotations: typing.Sequence[Any]) -> list[tuple[Any, ...]]:
    columns = [filled_values(each) for each in annotations]
    return [tuple(column[n % len(column)] for column in columns) for n in range(max(map(len, columns), default=1))]


DEFINITION = jobs.Definition(
    name="nightly",
    trigger=triggers.CronTrigger("0 3 * * *", "Europe/Berlin", triggers.DstGap.SKIP, triggers.DstOverlap.BOTH),
    task=task_kinds.CommandTask(
        ("tar", "c"), "", (task_kinds.EnvEntry("TOKEN", task_kinds.SecretSource.FILE, "/etc/t"),), "/srv", "backup"
    ),
    namespace="ops",
    owner="file",
    nodes=("n1",),
    overlap=jobs.Overlap.QUEUE_ONE,
    guarantee=jobs.Guarantee.AT_MOST_ONCE,
    misfire=jobs.Misfire(policies.MisfirePolicy.ALL, 60_000, 3),
    timeout_ms=5_000,
    kill_grace_ms=1_000,
    on_disconnect=jobs.OnDisconnect.KEEP,
)
CALL = jobs.Definition(
    "call",
    triggers.EveryTrigger(60_000, 7),
    task_kinds.HttpTask("POST", "http://127.0.0.1/x", (("A", "b"),), b"{}", (200, 204)),
)
SLICED = jobs.Definition(
    "sliced",
    triggers.EveryTrigger(10_000),
    task_kinds.CommandTask(("true",)),
    mode=jobs.Mode.SLICE,
    slice_ms=10_000,
    on_absent=jobs.OnAbsent.FILL,
)
CHECKS = (
    health_checks.Check("pid", health_checks.ProcessProbe("/run/x.pid")),
    health_checks.Check("pg", health_checks.CommandProbe(("pg_isready",)), 1_000, 500, 1, 2),
    health_checks.Check("web", health_checks.UrlProbe("http://127.0.0.1/x", (200, 204))),
    health_checks.Check("port", health_checks.EndpointProbe("", 5432), observers=2),
)
EVENT_TRIGGERS: tuple[jobs.Trigger, ...] = (
    triggers.ConditionTrigger('state("stock") < 10'),
    triggers.HookTrigger(),
    triggers.HookTrigger(task_kinds.EnvEntry("webhook_secret", task_kinds.SecretSource.FILE, "/run/secrets/hook")),
    triggers.EventTrigger("ops", "deployed"),
    triggers.QueueTrigger("default", "mail"),
    triggers.ProbeTrigger(health_checks.Check("on:", health_checks.FileProbe("/srv/in"), 1_000, rise=1, fall=1)),
    triggers.ProbeTrigger(health_checks.Check("on:", health_checks.EndpointProbe("db", 5432)), False),
)
INFO = MemberInfo(
    "h:7400", "n1", "h:7400", "http://h:8400", "east", (("disk", "ssd"),), Role.WITNESS, "0.1.0", 1, "cafe"
)
REFERENCE = task_kinds.Reference(task_kinds.SecretSource.FILE, "/run/secrets/t", "Bearer ", mask=False)
TASKS_WITH_REFERENCES = (
    task_kinds.HttpTask(
        "GET", "", url_reference=REFERENCE, header_references=(task_kinds.HeaderReference("A", REFERENCE),)
    ),
    task_kinds.ClassTask("a:B", (task_kinds.EnvEntry("A", REFERENCE.source, "/a", mask=False),), env_file=REFERENCE),
    task_kinds.ClassTask("a:B", env_file=task_kinds.Reference(REFERENCE.source, "/a", masked_names=("A", "B"))),
)
STATUS = JobStatus(Pause(1_800_000_000_000, "new disks", by_application=True), is_done=True)
FILE_FIELDS: dict[str, Any] = {
    "statuses": (("default/call", STATUS),),
    "resources": (
        DeclaredCalendar("holidays", ("2026-12-25", "sat")),
        DeclaredPool("db", 3),
        DeclaredChannel("ops", ChannelKind.SLACK, "t", "/f", "07:00", "22:00-07:00", "Asia/Tokyo", REFERENCE, True),
    ),
    "moves": (("ops/old", "default/call"),),
}
COMMANDS: tuple[commands.Command, ...] = (
    OpenSession(INFO, 7),
    ExpireSession("h:7400", 7),
    Invite("i:7400", Role.WITNESS, "n9"),
    Uninvite("i:7400"),
    DrainMember("h:7400", False),
    PutJob(DEFINITION, 3, True),
    PutJob(jobs.Definition("once", triggers.AtTrigger(1_700_000_000_000), task_kinds.CommandTask(shell="date"))),
    ApplyJobs(
        (CALL, jobs.Definition("m", triggers.ManualTrigger(), task_kinds.CommandTask(("true",)))),
        "file",
        True,
        (("a/b", False),),
    ),
    StageJobs("f1", job_file_uploads.JobsPart(2, (CALL,), (("a/b", False),))),
    AdoptJobs("f1", 3, "file"),
    DeleteJob("ops/nightly", 9),
    PauseJob("ops/nightly"),
    PauseJob("ops/nightly", 3_600_000, "new disks", "token ops"),
    ResumeJob("ops/nightly"),
    ResumeJob("ops/nightly", 1_800_000_000_000),
    RunJob("ops/nightly"),
    CancelRun("12/1700000000000"),
    Fire("12", 3, 1_000, (2_000, 3_000), 3_000, 4_000, 1_000, 5, 500),
    PlaceRun("12/2000"),
    PlaceRun("12/2000#1", (2, 3)),
    PairEnds("14", 20, (Pairing(2_000, (("default/orders", 2_000), ("default/rates", 1_500))),), ("12/2000",)),
    AttemptStarted("12/2000", 77, 2_001),
    AttemptFinished("12/2000", 77, AttemptState.TIMED_OUT, 2_500, -9, "killed", "tail", 2_100),
    PutKey("default", "k", b"\x00v", 0),
    DeleteKey("default", "k", 8),
    BeginRestore("ab12", 2, 9, True, 1),
    StageSnapshot("ab12", 1, b"\x78\x01"),
    EndRuns("ab12"),
    AdoptSnapshot("ab12", 2, bytes(range(32)), True),
    AdoptSnapshot("ab12", 2, bytes(range(32)), True, paused=True),
    StageSuccesses("ab12", (("1f 1800000000000 ", "1f/1800000000000"),)),
    AbandonRestore("other", 1_700_000_000_000),
    PutJob(jobs.Definition("port", triggers.ManualTrigger(), task_kinds.TcpTask("db", 5432, b"PING", b"PONG"))),
    SetCalendar("holidays", ("2026-12-25", "sat")),
    DeleteCalendar("holidays"),
    PauseCluster(),
    RecordChange("remove_member", "n3"),
    RetryFlow("12/1700000000000", "ops/load"),
    CancelFlow("12/1700000000000"),
    SetChannel("ops", ChannelKind.SLACK, "", "/run/secrets/slack"),
    DeleteChannel("ops"),
    RouteAlerts(("ops", "oncall")),
    RecordDelivery("ops", 7, "550 no such user"),
    BeginMessage("ops", 7),
    ReportProblems((ProblemReport(ProblemKind.DISK, "n1", True, "", "full"),)),
    SilenceAlerts("etl-*", 7_200_000, "new disks"),
    RecordPing("12", "12/1797555600000"),
    ResumeCluster(),
    Backfill("ops/nightly", (1_700_000_000_000, 1_700_000_060_000), True),
    SetPool("db", 3),
    DeletePool("db"),
    OpenClient("batch/1", 30_000),
    CloseClient(77),
    ExpireLease(78),
    PutJob(SLICED),
    RecordSlices(
        "n1",
        "12",
        (
            SliceEntry(2_000, RunState.SUCCEEDED, "", 2_001, 2_500, 0, "tail"),
            SliceEntry(3_000, RunState.MISSED, "node n1 was down"),
        ),
        3_000,
    ),
    ArrangeSlices(7),
    PutKey("default", "k", b"v", ttl_ms=30_000),
    IncrKey("default", "n", -3, 30_000),
    ReportHealth("h:7400", 7, (HealthReport("12", "port", "i:7400", False, "refused"),)),
    PutJob(jobs.Definition("checked", triggers.ManualTrigger(), task_kinds.CommandTask(("true",)), checks=CHECKS)),
    *[PutJob(jobs.Definition("occasion", trigger, task_kinds.CommandTask(("true",)))) for trigger in EVENT_TRIGGERS],
    CallHook("ops/nightly", (("day", "mon"),)),
    EmitEvent("ops", "deployed", (("tag", "v1"),)),
    PutQueue("default", "mail", 30_000, 5, "lost", 9),
    DeleteQueue("default", "mail"),
    PutItem("default", "mail", b'{"to":1}', False, "k1", -3, "g", 1_000),
    ReceiveItems("default", "mail", 10, 5_000, "n1/88/Thread-2", 77),
    AckItems(90, (81, 82)),
    NackItems(90, (83,), 2_000, "no route", True),
    ExtendDelivery(90, 60_000),
    PurgeQueue("default", "mail"),
    ReplayItems("default", "mail", 100),
    FailBack("ops/nightly"),
    AttemptReady("12/2000#1", 77),
    Contend("12/2000", "h:7400", 7),
    AcquireLock(
        "reports",
        "db",
        Claim("n1/12/Thread-2", 30_000, "r1", True, 500, 77, "12/2000", 76),
        True,
        LockKind.RW,
        1,
        "h:7400",
        7,
    ),
    GrantLock("reports", "db"),
    ReleaseLock("reports", "db", 79),
    ForsakeLock("reports", "db", 80, 81, True),
    Checkpoint("12/2000", 77, b'{"done":5}'),
    PutJob(
        jobs.Definition(
            "reindex", triggers.ManualTrigger(), task_kinds.ClassTask("acme.jobs:Reindex", (), "/srv", 1 << 28)
        ),
    ),
    TakeItem("12"),
    PutJob(
        jobs.Definition("mailer", triggers.ManualTrigger(), task_kinds.CommandTask(("true",)), queue="default/mail")
    ),
    CreateToken("ci", bytes(range(32)), (Scope.RUN, Scope.JOBS), 86_400_000),
    RevokeToken("ci", True),
    StagePayload(91, 1, b'{"ref"'),
    CallHook(
        "ops/deploy", (("ref", "main"),), Payload((b":1}",), "application/json", "push", "72d3162e", ("commits",)), 91
    ),
    OpenSession(dataclasses.replace(INFO, level=4, place="b007 8:12", machine="5eed"), 8, (("12/2000", 77),)),
    StopSession("h:7400", 8),
    SetProcesses("h:7400", 8, 4),
    ReportCode("h:7400", (("import:shop", "0a1b"),), ("import:shop",)),
    MoveColocation("default/a", "h:7400", "g:7400"),
    ConfirmDown("h:7400"),
    AttemptStarted("12/2000", 77, 2_001, 300_000),
    ExtendAttempt("12/2000", 77, 30_000),
    ExpireAttempt("12/2000", 77, 7),
    SuspectSession("h:7400", 8, True),
    PutJob(dataclasses.replace(CALL, lost_after_ms=0)),
    PutJob(dataclasses.replace(CALL, keep_result_ms=0)),
    EndRuns("ab12", 200),
    PutJob(
        dataclasses.replace(CALL, task=task_kinds.CommandTask(container=Container("app:1", ("sync",), "", ("/a:/b",))))
    ),
    *[PutJob(dataclasses.replace(CALL, task=task)) for task in TASKS_WITH_REFERENCES],
    PutJob(
        dataclasses.replace(
            CALL,
            trigger=triggers.CronTrigger("0 9 1 * *", more=("0 9 L * *",), not_before_ms=1_000, not_after_ms=9_000),
            move=policies.Move.PREVIOUS,
            exit_codes=policies.ExitCodes((24,), (75,), (2,)),
        )
    ),
    Fire("12", 3, 1_000, (2_000,), 2_000, 4_000, calendars_index=9, last_origin_ms=3_000),
    Fire("12", 3, 1_000, (2_000,), 2_000, -1, backlog=jobs.Backlog(triggers.AtTrigger(2_000, "Asia/Tokyo"), 1, 3_000)),
    PauseJob("ops/nightly", until_ms=1_800_000_000_000),
    PauseCluster(3_600_000, 1_800_000_000_000),
    ResumeCluster(1_800_000_000_000),
    PutJob(dataclasses.replace(CALL, max_failures=policies.MaxFailures(5, percent=True))),
    RunJob("ops/nightly", again="12/2000", failed_only=True),
    RollBackJob("ops/nightly", 3, 9),
    MoveJob("ops/nightly", "billing", "daily", 9, CALL, paused=True),
    PutJob(dataclasses.replace(CALL, shards=8)),
    PutJob(dataclasses.replace(CALL, workers=("web", "db"))),
    CreateToken("web-hosts", bytes(range(32)), (Scope.WORKER,), 0, "web"),
    OpenWorkerSession(INFO, 8, bytes(range(32)), 15_000, bytes(32), (("12/2000", 77),), True),
    RemoveWorker("web-1.5f3a9c01"),
    RemoveOfflineWorkers("web"),
    SetFaults("web-1.1f", 5, (Fault(FaultKind.DISK, "full"),)),
    StopAwaitingWorkers(2),
    PutItem("default", "mail", b"{}", marks_duplicate=True, has_lasting_id=True),
    PutItem("default", "mail", b"{}", at_ms=5_000, callee="shop:mail", has_one_run=True),
    CancelItem("default", "mail", 81, "k1"),
    RescheduleItem("default", "mail", 81, "k1", 2_000),
    WorkerReport("web-1.5f3a9c01", 8, ExtendAttempt("12/2000", 77, 30_000)),
    OpenScheduler("shop", "web-1:4711", 15_000),
    DeclareJob(
        jobs.Definition(
            "report",
            triggers.ManualTrigger(),
            task_kinds.ApplicationTask("shop:report", "interval[1:00:00]", "5f3a", 2, "default", "{}"),
        ),
        91,
        2_000,
        Timing.START,
        True,
        False,
        "apscheduler",
    ),
    WithdrawJob("shop/report"),
    ClaimRun("shop/report", 91, "5f3a", 1_000, 2_000, 3_000, True),
    FinishClaimedRun("12/2000", 91, AttemptState.FAILED, "KeyError: 7", "Traceback"),
    ExpireApplicationJob("12"),
    CancelBackfill("12/m17"),
    PutJob(dataclasses.replace(CALL, task=task_kinds.CommandTask(script="#!/bin/bash\ndate\n"))),
    PutJob(dataclasses.replace(CALL, declared_params=(DeclaredParam("day", "Which", ("mon",), "m.*", True),))),
    PutJob(CALL, status=STATUS),
    MoveJob("ops/nightly", "billing", "daily", status=STATUS),
    ApplyJobs((CALL,), "file", more_prune_owners=("web", "db"), **FILE_FIELDS),
    StageJobs("f1", job_file_uploads.JobsPart(2, (CALL,), **FILE_FIELDS)),
    AdoptJobs("f1", 3, "file", ("web", "db")),
    OpenSession(dataclasses.replace(INFO, lost_after_max_ms=60_000, lease_ms=4_000, lease_revision=2), 8),
    RewindTime(1_800_007_200_000, 1_800_000_000_000),
    PutItem("default", "mail", b"{}", callee="shop:mail", headers='{"traceparent":"00-1"}'),
    AttemptFinished("12/2000", 77, AttemptState.FAILED, 2_500, 1, "RetryLater", retry_after_ms=90_000),
    PutJob(CALL, minds_owner=True),
    ApplyJobs((), resources=(DeclaredPool("db", 3, "ops"),), is_file=True, take_over=True),
    SetPool("api", 10, rate=Rate(14, 1_000)),
    AdoptJobs("f1", 3, is_file=True, take_over=True),
    PutJob(CALL, paused=True, status=JobStatus(is_paused_by_hand=True)),
    MoveCalls("default", "mail", "default/send-mail"),
    RaiseGeneration(2),
    RecordSuccesses((Success("12/2000", 2_000), Success("13/e9", 2_500, "12/m7"))),
    PutJob(dataclasses.replace(CALL, task=task_kinds.CommandTask(script="date\n", script_name="a.sh"))),
    ReviewBackfill("12/m17", 21, ((1, "left out"),)),
    ReportDefaults("12/2000", 77, (("db", "prod"),), ("day",)),
    SetSecret("shop", "dsn", Ciphertext(bytes(8), bytes(12), bytes(17))),
    ReencryptSecret("shop", "dsn", Ciphertext(bytes(8), bytes(12), bytes(17)), bytes(12)),
    DeleteSecret("shop", "dsn"),
    SetNamespace("shop", workers=("web",), allow=(("devs", (Scope.JOBS, Scope.DATA)),)),
    DeleteNamespace("shop"),
    CreateToken("shop-ci", bytes(range(32)), (), confined=((Scope.JOBS, "shop"),)),
    ApplyJobs((), "git", resources=(Namespace("shop", ("web",)),), prune_namespaces=("shop",)),
    ReportHealth("h:7400", 7, (HealthReport("12", "on:", "h:7400", True, "/in exists", FileIdentity((5, 6), 7)),)),
    AttemptFinished("12/2000", 77, AttemptState.FAILED, 2_500, 1, has_filled_disk=True),
    PinRun("12/2000", 77),
    PurgeNamespace("shop"),
    DismissFlow("12/e9"),
    ApplyJobs((CALL,), "import:shop", parameters=(("default/mail", ("to", "copies")),)),
    ApplyJobs((), is_file=True, linked_owners=(("ops", ("db",)),), released=(("default/mail", "db"),)),
    AdoptJobs("f1", 3, is_file=True, linked_owners=(("ops", ("db",)),), released=(("default/mail", "db"),)),
    ApplyJobs((CALL,), "import:shop", defaults_per_node=(("default/mail", 2),)),
    CreateToken("prometheus", bytes(range(32)), (Scope.METRICS,)),
    PutJob(dataclasses.replace(CALL, task=task_kinds.CommandTask(("true",), user="nobody", shares_data=True))),
    PutJob(dataclasses.replace(CALL, task=task_kinds.HttpTask("GET", "http://127.0.0.1/x", shares_token=True))),
    PutJob(dataclasses.replace(CALL, task=task_kinds.CommandTask(("true",), is_of_crontab=True), together_on="a")),
    PutJob(dataclasses.replace(CALL, task=task_kinds.CommandTask(("true",), is_of_crontab=True, cron_settings="host"))),
)
