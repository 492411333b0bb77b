"""Each refusal has a code and arguments that say why. None of the commands here changes any data."""

from __future__ import annotations

from copy import deepcopy

import pytest

from peercron.core import limits
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refused
from peercron.core.commands import Command
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import DeleteCalendar, SetCalendar
from peercron.core.commands.external_triggers import CallHook, EmitEvent, StagePayload
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import (
    AdoptJobs,
    ApplyJobs,
    DeleteJob,
    FailBack,
    PauseJob,
    PutJob,
    ResumeJob,
    StageJobs,
)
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
from peercron.core.commands.runs import (
    AttemptFinished,
    AttemptReady,
    AttemptStarted,
    Backfill,
    CancelFlow,
    CancelRun,
    Checkpoint,
    Contend,
    PlaceRun,
    RetryFlow,
    RunJob,
)
from peercron.core.commands.shared_state import DeleteKey, IncrKey, PutKey
from peercron.core.commands.slice_mode import ArrangeSlices, RecordSlices
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, EndRuns, StageSnapshot
from peercron.core.commands.tokens import CreateToken, RevokeToken
from peercron.core.feature_level import LEVEL
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.members import Role
from peercron.core.model.policies import Failback, Mode
from peercron.core.model.runs import AttemptState, RunState
from peercron.core.model.slice_mode import SliceEntry
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import CronTrigger, ManualTrigger
from tests.core.apply.test_limits import lock
from tests.core.builders import NOW, cluster, definition, done, info, put


def stage() -> ClusterState:
    """Return a cluster with jobs, a lock, keys, a queue and other objects. Some commands below conflict with them."""
    state = cluster("a", "b")
    put(state)
    put(state, "manual", trigger=ManualTrigger())
    put(state, "next", trigger=ManualTrigger(), after=("default/manual",))
    put(state, "sliced", mode=Mode.SLICE, slice_ms=limits.SLICE_MS_MIN)
    put(state, "standby", mode=Mode.STANDBY, failback=Failback.NEVER)
    put(state, "pooled", pool="db", trigger=ManualTrigger())
    for command in (
        SetPool("db", 1),
        SetPool("full", 1),
        SetCalendar("c", ("sat",)),
        Invite("c:7400", Role.VOTER, "c"),
        PutItem("default", "queue", b"1"),
        PutItem("default", "queue", b"2"),
        ReceiveItems("default", "queue", 1),
        PutKey("default", "k", b"x"),
        PutKey("default", "n", b"5"),
        lock(owner="A"),
        CreateToken("admin", bytes(32), (Scope.ADMIN,)),
    ):
        done(state, command)
    return state


#: Command, code of the refusal, and the reason as it is stored.
REFUSALS: list[tuple[Command, str, str]] = [
    (PutJob(definition("job"), if_revision=1), "conflict", '["job_revision","default/job",3]'),
    (PutJob(definition("x"), if_revision=1), "conflict", '["no_job","default/x"]'),
    (PutJob(definition("sliced")), "invalid", '["slices_without_way_back"]'),
    (ApplyJobs((definition("x"), definition("x"))), "invalid", '["repeated_job"]'),
    (
        ApplyJobs((definition("x", timeout_ms=-1),)),
        "invalid",
        '["invalid_job","default/x",["ms_range_or_none","timeout",2592000000]]',
    ),
    (ApplyJobs((definition("x"),), only_if_empty=True), "conflict", '["not_empty"]'),
    (ApplyJobs((definition("sliced"),)), "invalid", '["invalid_job","default/sliced",["slices_without_way_back"]]'),
    (
        ApplyJobs((definition("x", after=("default/nobody", "default/gone"), trigger=ManualTrigger()),)),
        "invalid",
        '["after_unknown_job","default/nobody","default/x"]',
    ),
    (ApplyJobs((definition("x", include=("nobody",)),)), "invalid", '["unknown_calendar","nobody"]'),
    (
        PutJob(definition("x", include=("nobody",), trigger=CronTrigger("* * * * *", "UTC"))),
        "invalid",
        '["unknown_calendar","nobody"]',
    ),
    (DeleteJob("default/manual"), "conflict", '["after_needed","default/manual","default/next"]'),
    (DeleteJob("default/x"), "not_found", '["no_job","default/x"]'),
    (DeleteJob("default/job", 1), "conflict", '["job_revision","default/job",3]'),
    (PauseJob("default/x"), "not_found", '["no_job","default/x"]'),
    (PauseJob("default/job", -1), "invalid", '["invalid_pause",366]'),
    (PauseJob("default/job", why="x" * 999), "invalid", '["chars_max","why",512]'),
    (PauseJob("default/job", by="x" * 999), "invalid", '["chars_max","by",512]'),
    (ResumeJob("default/x"), "not_found", '["no_job","default/x"]'),
    (ResumeJob("default/job", 5), "stale_plan", '["other_pause","default/job"]'),
    (RunJob("default/x"), "not_found", '["no_job","default/x"]'),
    (RunJob("default/sliced"), "invalid", '["slices_run_by_nodes","default/sliced"]'),
    (RunJob("default/job", again="x/1"), "not_found", '["no_such_run_of_job","default/job","x/1"]'),
    (RunJob("default/job", (("a b", ""),)), "invalid", '["param_name_invalid","\'a b\'"]'),
    (CancelRun("x/1"), "not_found", '["no_run","x/1"]'),
    (AttemptReady("x/1", 3), "stale_token", '["stale_attempt",3,"x/1"]'),
    (AttemptStarted("x/1", 3, NOW), "stale_token", '["stale_attempt",3,"x/1"]'),
    (AttemptFinished("x/1", 3, AttemptState.STARTED, NOW), "invalid", '["not_an_outcome","started"]'),
    (Checkpoint("x/1", 3, b""), "stale_token", '["stale_attempt",3,"x/1"]'),
    (lock(owner="B", request="q"), "locked", '["lock_taken","default/lock",["holder","A",18]]'),
    (lock(owner="B"), "conflict", '["lock_request_reused","r","A"]'),
    (ReleaseLock("default", "lock", 99), "stale_token", '["lock_not_held",99,"default/lock",["holder","A",18]]'),
    (GrantLock("default", "lock"), "not_ready", '["lock_not_due","default/lock"]'),
    (ForsakeLock("default", "lock", 99, 99), "stale_token", '["waiter_gone",99,"default/lock"]'),
    (lock(owner="a\nb", request="q"), "invalid", '["invalid_lock_owner",512]'),
    (lock(request=""), "invalid", '["chars_range","request",1,128]'),
    (lock(kind=LockKind.RW, request="q"), "conflict", '["lock_kind","default/lock","mutex"]'),
    (lock(permits=2, request="q"), "invalid", '["permits_without_semaphore","mutex"]'),
    (lock(shared=True, request="q"), "invalid", '["shared_without_rw","mutex"]'),
    (lock(ttl_ms=0, request="q"), "invalid", '["lock_without_end","100 ms to 366 days"]'),
    (lock(delay_ms=-1, request="q"), "invalid", '["ms_range","delay",0,3600000]'),
    (lock(permits=0, request="q"), "invalid", '["number_range","permits",1,10000]'),
    (
        AcquireLock("a b", "lock", Claim("o", 1000, "r"), False),
        "invalid",
        '["invalid_lock_path","namespace",128,"a b"]',
    ),
    (AcquireLock("default", "a b", Claim("o", 1000, "r"), False), "invalid", '["invalid_lock_path","name",128,"a b"]'),
    (lock(run_id="x/1", attempt=4, request="q"), "stale_token", '["stale_attempt",4,"x/1"]'),
    (CloseClient(99), "stale_token", '["client_session_ended",99]'),
    (ExpireLease(99), "stale_token", '["lease_ended",99]'),
    (OpenClient("x", 5), "invalid", '["lease_range","ttl","100 ms to 366 days",5]'),
    (OpenClient("x" * 999, 1000), "invalid", '["label_length",128]'),
    (PutKey("default", "k", b"", if_revision=1), "conflict", '["key_revision","k",16]'),
    (PutKey("default", "x", b"", if_revision=1), "conflict", '["key_missing","x"]'),
    (DeleteKey("default", "x"), "not_found", '["no_key","default","x"]'),
    (DeleteKey("default", "k", 1), "conflict", '["key_revision","k",16]'),
    (IncrKey("default", "k", 1), "invalid", '["not_a_number","k"]'),
    (
        IncrKey("default", "n", limits.NUMBER_MAX),
        "limit",
        '["counter_overflow","n",9223372036854775812,9223372036854775807]',
    ),
    (PutKey("a b", "k", b""), "invalid", '["invalid_namespace",128,"a b"]'),
    (PutKey("default", "", b""), "invalid", '["key_length",512]'),
    (PutKey("default", "k", bytes(limits.VALUE_BYTES_MAX + 1)), "limit", '["value_too_large",262145,262144]'),
    (ReceiveItems("default", "x"), "not_found", '["no_queue","default/x"]'),
    (ReceiveItems("default", "queue", 0), "invalid", '["receive_max_range",0,256]'),
    (ReceiveItems("default", "queue", 1, 5), "invalid", '["lease_range","visibility","100 ms to 366 days",5]'),
    (AckItems(99, ()), "stale_token", '["stale_delivery",99]'),
    (AckItems(1, (99,)), "stale_token", '["stale_delivery",1]'),
    (NackItems(99, ()), "stale_token", '["stale_delivery",99]'),
    (ExtendDelivery(99, 5), "stale_token", '["stale_delivery",99]'),
    (DeleteQueue("default", "x"), "not_found", '["no_queue","default/x"]'),
    (DeleteQueue("default", "queue"), "conflict", '["queue_not_empty","default/queue",2]'),
    (PurgeQueue("default", "x"), "not_found", '["no_queue","default/x"]'),
    (ReplayItems("default", "x", 1), "not_found", '["no_queue","default/x"]'),
    (ReplayItems("default", "queue", 0), "invalid", '["replay_max_range",1000,0]'),
    (PutQueue("default", "queue", 1000, 5, if_revision=1), "conflict", '["queue_revision","default/queue",13]'),
    (PutQueue("default", "queue", 5, 5), "invalid", '["visibility_range","100 ms to 366 days",5]'),
    (PutQueue("default", "queue", 1000, -1), "invalid", '["max_attempts_range",-1,1000]'),
    (PutQueue("default", "queue", 1000, 5, "queue"), "invalid", '["invalid_dead_letters","queue"]'),
    (PutQueue("default", "queue", 1000, 5, "a b"), "invalid", '["invalid_dead_letters","a b"]'),
    (PutItem("default", "a b", b""), "invalid", '["invalid_name","name",123,"a b"]'),
    (PutItem("a b", "q", b""), "invalid", '["invalid_name","namespace",128,"a b"]'),
    (PutItem("default", "queue", b"", priority=9999999), "invalid", '["priority_range",9999999,-1000000,1000000]'),
    (PutItem("default", "queue", b"", delay_ms=-1), "invalid", '["delay_range",-1,31622400000]'),
    (TakeItem("x"), "not_found", '["no_job","x"]'),
    (TakeItem("3"), "not_ready", '["nothing_to_take","default/job"]'),
    (SetPool("a b", 1), "invalid", '["invalid_resource_name","a b"]'),
    (SetPool("x", -1), "invalid", '["pool_size_range",100000]'),
    (DeletePool("x"), "not_found", '["no_pool","x"]'),
    (DeletePool("db"), "conflict", '["pool_in_use","default/pooled","db"]'),
    (SetCalendar("a b", ("sat",)), "invalid", '["invalid_resource_name","a b"]'),
    (SetCalendar("x", ()), "invalid", '["calendar_rules",1000]'),
    (DeleteCalendar("x"), "not_found", '["no_calendar","x"]'),
    (CreateToken("a b", bytes(32), (Scope.ADMIN,)), "invalid", '["invalid_resource_name","a b"]'),
    (CreateToken("x", b"", (Scope.ADMIN,)), "invalid", '["token_digest",32]'),
    (CreateToken("x", bytes(32), ()), "invalid", '["token_scopes","read, data, run, jobs, admin"]'),
    (CreateToken("x", b"1" * 32, (Scope.ADMIN,), -1), "invalid", '["token_lifetime",3660]'),
    (CreateToken("admin", b"1" * 32, (Scope.ADMIN,)), "conflict", '["token_exists","admin"]'),
    (CreateToken("x", bytes(32), (Scope.ADMIN,)), "conflict", '["token_exists","x"]'),
    (RevokeToken("x"), "not_found", '["no_token","x"]'),
    (RevokeToken("admin"), "conflict", '["last_token","admin"]'),
    (Invite("", Role.VOTER), "invalid", '["address_length",512]'),
    (Invite("x:1", Role.LEARNER), "invalid", '["invited_role"]'),
    (Invite("x:1", Role.VOTER, "a b"), "invalid", '["invalid_member_name","a b",128]'),
    (Invite("x:1", Role.VOTER, "c"), "conflict", '["name_invited","c","c:7400"]'),
    (Uninvite("x:1"), "not_found", '["not_invited","x:1"]'),
    (DrainMember("x", True), "not_found", '["no_member","x"]'),
    (OpenSession(info("a"), 0), "invalid", '["session_not_positive",0]'),
    (OpenSession(info("x", id=""), 1), "invalid", '["member_id_length",512]'),
    (OpenSession(info("a b"), 1), "invalid", '["invalid_member_name","a b",128]'),
    (OpenSession(info("x", level=0), 1), "invalid", '["level_not_positive",0]'),
    (
        OpenSession(info("x", level=2), 1),
        "unsupported",
        f'["member_outgrown","x","",2,{LEVEL},["list",["member_runs","a",""],["member_runs","b",""]]]',
    ),
    (OpenSession(info("x", runs_max=0), 1), "invalid", '["runs_max_range",1,8192,0]'),
    (OpenSession(info("a", dc="x"), 1), "conflict", '["session_details",1,"a"]'),
    (OpenSession(info("a", id="x"), 1), "conflict", '["member_name_taken","a","id-a"]'),
    (ExpireSession("x", 1), "not_found", '["no_member","x"]'),
    (ExpireSession("id-a", 2), "stale_session", '["session_not_open",2,"a"]'),
    (FailBack("default/x"), "not_found", '["no_job","default/x"]'),
    (FailBack("default/job"), "invalid", '["failback_mode","default/job","single"]'),
    (FailBack("default/standby"), "conflict", '["failback_never","default/standby"]'),
    (CallHook("default/x"), "not_found", '["no_job","default/x"]'),
    (CallHook("default/job"), "conflict", '["no_webhook","default/job"]'),
    (EmitEvent("a b", "x"), "invalid", '["invalid_event_name",128]'),
    (EmitEvent("default", "a b"), "invalid", '["invalid_event_name",128]'),
    (Backfill("default/x", (NOW,)), "not_found", '["no_job","default/x"]'),
    (Backfill("default/sliced", (NOW,)), "conflict", '["slices_run_by_nodes","default/sliced"]'),
    (Backfill("default/job", ()), "invalid", '["backfill_slots"]'),
    (Backfill("default/job", (NOW + 99999,)), "invalid", '["backfill_slots"]'),
    (Backfill("default/job", (5, 5)), "invalid", '["backfill_slots"]'),
    (Backfill("default/job", (NOW,), at_once=0), "invalid", '["number_range","at_once",1,256]'),
    (RetryFlow("x/1"), "not_found", '["no_flow","x/1"]'),
    (CancelFlow("x/1"), "not_found", '["no_live_flow","x/1"]'),
    (StageJobs("", JobsPart(0, ())), "invalid", '["staged_file_id",128]'),
    (AdoptJobs("x", 1), "conflict", '["parts_missing",0,1,1]'),
    (
        StageJobs("f", JobsPart(0, (definition("x", timeout_ms=-1),))),
        "invalid",
        '["invalid_job","default/x",["ms_range_or_none","timeout",2592000000]]',
    ),
    (StagePayload(99, 0, b"x"), "not_found", '["no_payload_upload",99,60]'),
    (StagePayload(0, 1, b"x"), "conflict", '["payload_part_order",0,1]'),
    (StagePayload(0, 0, b""), "invalid", '["payload_part_size",131072,0]'),
    (ReportHealth("id-a", 2, ()), "stale_session", '["session_not_open",2,"id-a"]'),
    (ReportHealth("id-a", 1, (HealthReport("x", "y", "z", True),) * 65), "limit", '["too_many_reports",64]'),
    (RecordSlices("a", "x", (), 1), "not_found", '["no_sliced_job","x"]'),
    (RecordSlices("x", "6", (), 1), "not_found", '["not_a_slice_owner","6","x"]'),
    (RecordSlices("a", "6", (SliceEntry(5, RunState.SUCCEEDED),) * 2, 9), "invalid", '["slice_entries_order"]'),
    (RecordSlices("a", "6", (SliceEntry(5, RunState.RUNNING),), 9), "invalid", '["slice_entries_outcomes"]'),
    (RecordSlices("a", "6", (SliceEntry(5, RunState.MISSED),), 9), "invalid", '["slice_entries_reasons"]'),
    (RecordSlices("a", "6", (SliceEntry(5, RunState.SUCCEEDED),), 4), "invalid", '["slice_entries_order"]'),
    (ArrangeSlices(1), "stale_plan", '["stale_roster",2]'),
    (Contend("x/1", "id-a", 2), "stale_session", '["session_not_open",2,"id-a"]'),
    (Contend("x/1", "id-a", 1), "not_ready", '["not_a_contender","id-a","x/1"]'),
    (PlaceRun("x/1"), "not_found", '["no_run","x/1"]'),
    (BeginRestore("", 1, 1), "invalid", '["restore_id_length",128]'),
    (BeginRestore("r", 0, 1), "limit", '["snapshot_too_large",1,0,1073741824,65536]'),
    (BeginRestore("r", 2, 1), "limit", '["snapshot_too_large",1,2,1073741824,65536]'),
    (
        BeginRestore("r", 1, 1, level=99),
        "unsupported",
        '["snapshot_too_new",99,["list",["member_runs","a",""],["member_runs","b",""]]]',
    ),
    (BeginRestore("r", 1, 1), "conflict", '["replaces_data","6 jobs and 2 keys"]'),
    (StageSnapshot("r", 0, b""), "conflict", '["no_restore","r"]'),
    (EndRuns("r"), "conflict", '["no_restore","r"]'),
    (AdoptSnapshot("r", 1, bytes(32)), "conflict", '["no_restore","r"]'),
    (AbandonRestore("r"), "conflict", '["no_restore","r"]'),
    (SilenceAlerts("", 1), "invalid", '["invalid_silence",512]'),
    (SilenceAlerts("x", 1, "x" * 999), "invalid", '["chars_max","why",512]'),
    (
        AcquireLock("default", "lock", Claim("o", 1000, "q"), True, member="id-a", session=2),
        "not_ready",
        '["waiter_session_not_open",2,"id-a"]',
    ),
    (SilenceAlerts("x", -1), "invalid", '["invalid_silence",512]'),
    (SilenceAlerts("a\nb", 1), "invalid", '["invalid_silence",512]'),
    (RecordChange("x" * 999, ""), "invalid", '["invalid_resource_name",""]'),
]


@pytest.mark.parametrize(
    ("command", "code", "reason"), REFUSALS, ids=[type(command).__name__ for command, _, _ in REFUSALS]
)
def test_a_refusal_has_its_reason_and_changes_nothing(command: Command, code: str, reason: str) -> None:
    state = stage()
    before = deepcopy(state)
    verdict = apply(state, command, NOW)
    assert isinstance(verdict, Refused), verdict
    assert (verdict.code, verdict.detail) == (code, f"\x1f{reason}")
    before.index = state.index
    assert state == before
