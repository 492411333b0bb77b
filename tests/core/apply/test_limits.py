"""Limits of commands: the largest and the smallest value are accepted, and the values beyond them are refused."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import pytest

from peercron.core import limits
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.commands import Command
from peercron.core.commands.alerts import SetChannel, SilenceAlerts
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.external_triggers import CallHook, StagePayload
from peercron.core.commands.jobs import PauseJob, StageJobs
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.members import Invite, OpenSession
from peercron.core.commands.message_queues import NackItems, PutItem, PutQueue, ReceiveItems, ReplayItems
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import Backfill
from peercron.core.commands.shared_state import IncrKey, PutKey
from peercron.core.commands.snapshot_restore import BeginRestore, StageSnapshot
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.incoming_payloads import Payload
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.locks import Claim, LockKind
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import HookTrigger
from tests.core.builders import NOW, cluster, done, info, put, refused

Make = Callable[[int], Command]
LATER = NOW + 1_000_000


def stage() -> ClusterState:
    """Return a cluster with jobs, a queue with a delivery, and a restore that has begun."""
    state = cluster("a")
    put(state)
    put(state, "hooked", trigger=HookTrigger())
    done(state, PutItem("default", "queue", b"1"))
    done(state, PutItem("default", "queue", b"2"))
    done(state, ReceiveItems("default", "queue"))
    done(state, BeginRestore("restore", 2, limits.RESTORE_BYTES_MAX, force=True))
    return state


def lock(**changes: Any) -> Command:
    kind = changes.pop("kind", LockKind.MUTEX)
    permits = changes.pop("permits", 1)
    return AcquireLock(
        "default", "lock", Claim(**{"owner": "o", "ttl_ms": 1_000, "request": "r"} | changes), False, kind, permits
    )


def channel(target: str = "x", **changes: str) -> Command:
    return SetChannel("ops", ChannelKind.NTFY, target, **changes)


def hook(**payload: Any) -> Command:
    return CallHook("default/hooked", payload=Payload(**payload))


def session(**changes: Any) -> Command:
    return OpenSession(info("b", **changes), 1)


def texts(count: int) -> tuple[str, ...]:
    return tuple(f"t{number}" for number in range(count))


#: Kind of value -> (function that returns a command for a given size, the largest accepted size).
LARGEST: Mapping[str, tuple[Make, int]] = {
    "address of a node": (lambda size: Invite("x" * size), limits.ADDRESS_LENGTH_MAX),
    "id of a node": (lambda size: session(id="x" * size), limits.ADDRESS_LENGTH_MAX),
    "site of a node": (lambda size: session(dc="x" * size), limits.ADDRESS_LENGTH_MAX),
    "tags of a node": (lambda size: session(tags=tuple((tag, "") for tag in texts(size))), limits.TAGS_MAX),
    "tag of a node": (lambda size: session(tags=(("k", "x" * (size - 1)),)), limits.NAME_LENGTH_MAX),
    "runs of a node": (lambda size: session(runs_max=size), limits.NODE_RUNS_MAX_MAX),
    "key": (lambda size: PutKey("default", "x" * size, b""), limits.KEY_BYTES_MAX),
    "value": (lambda size: PutKey("default", "k", bytes(size)), limits.VALUE_BYTES_MAX),
    "number": (lambda size: IncrKey("default", "n", size), limits.NUMBER_MAX),
    "negative number": (lambda size: IncrKey("default", "n", -size), limits.NUMBER_MAX),
    "lifetime of a key": (lambda size: PutKey("default", "k", b"", ttl_ms=size), limits.LEASE_MS_MAX),
    "label of a client": (lambda size: OpenClient("x" * size, 1_000), limits.NAME_LENGTH_MAX),
    "lease of a client": (lambda size: OpenClient("", size), limits.LEASE_MS_MAX),
    "owner of a lock": (lambda size: lock(owner="x" * size), limits.OWNER_LENGTH_MAX),
    "request for a lock": (lambda size: lock(request="x" * size), limits.NAME_LENGTH_MAX),
    "delay of a lock": (lambda size: lock(delay_ms=size), limits.LOCK_DELAY_MS_MAX),
    "lease of a lock": (lambda size: lock(ttl_ms=size), limits.LEASE_MS_MAX),
    "permits": (lambda size: lock(kind=LockKind.SEMAPHORE, permits=size), limits.PERMITS_MAX),
    "payload": (lambda size: PutItem("default", "queue", bytes(size)), limits.ITEM_BYTES_MAX),
    "key of an item": (lambda size: PutItem("default", "queue", b"", key="x" * size), limits.KEY_BYTES_MAX),
    "group of an item": (lambda size: PutItem("default", "queue", b"", group="x" * size), limits.KEY_BYTES_MAX),
    "priority": (lambda size: PutItem("default", "queue", b"", priority=size), limits.PRIORITY_MAX),
    "negative priority": (lambda size: PutItem("default", "queue", b"", priority=-size), limits.PRIORITY_MAX),
    "delay of an item": (lambda size: PutItem("default", "queue", b"", delay_ms=size), limits.DELAY_MS_MAX),
    "items of a delivery": (lambda size: ReceiveItems("default", "queue", size), limits.RECEIVED_MAX),
    "receiver": (lambda size: ReceiveItems("default", "queue", owner="x" * size), limits.OWNER_LENGTH_MAX),
    "visibility": (lambda size: PutQueue("default", "other", size, 5), limits.LEASE_MS_MAX),
    "attempts of an item": (lambda size: PutQueue("default", "other", 1_000, size), limits.ATTEMPTS_PER_ITEM_MAX),
    "replayed items": (lambda size: ReplayItems("default", "queue", size), limits.REPLAYED_MAX),
    "rules of a calendar": (
        lambda size: SetCalendar("feasts", ("2026-12-24",) * size),
        limits.CALENDAR_RULES_MAX,
    ),
    "size of a pool": (lambda size: SetPool("db", size), limits.POOL_SIZE_MAX),
    "lifetime of a token": (
        lambda size: CreateToken("ci", bytes(32), (Scope.ADMIN,), size),
        limits.TOKEN_MS_MAX,
    ),
    "pause": (lambda size: PauseJob("default/job", size), limits.PAUSE_MS_MAX),
    "note about a pause": (lambda size: PauseJob("default/job", why="x" * size), limits.REASON_LENGTH_MAX),
    "backfill": (
        lambda size: Backfill("default/job", tuple(range(NOW, NOW + size))),
        limits.QUEUED_SLOTS_MAX,
    ),
    "runs of a backfill at once": (
        lambda size: Backfill("default/job", (NOW,), at_once=size),
        limits.LIVE_RUNS_PER_JOB_MAX,
    ),
    "target of a channel": (lambda size: channel("x" * size), limits.CHANNEL_TARGET_LENGTH_MAX),
    "file of a channel": (lambda size: channel(file="x" * size), limits.CHANNEL_TARGET_LENGTH_MAX),
    "timezone of a channel": (lambda size: channel(timezone="x" * size), limits.NAME_LENGTH_MAX),
    "pattern of a silence": (lambda size: SilenceAlerts("x" * size, 1), limits.KEY_BYTES_MAX),
    "note about a silence": (lambda size: SilenceAlerts("x", 1, "x" * size), limits.REASON_LENGTH_MAX),
    "change": (lambda size: RecordChange("x" * size, ""), limits.NAME_LENGTH_MAX),
    "object of a change": (lambda size: RecordChange("", "x" * size), limits.NAME_LENGTH_MAX),
    "id of a job file": (lambda size: StageJobs("x" * size, JobsPart(0, ())), limits.NAME_LENGTH_MAX),
    "id of a restore": (lambda size: BeginRestore("x" * size, 1, 1, force=True), limits.NAME_LENGTH_MAX),
    "size of a snapshot": (lambda size: BeginRestore("r", 1, size, force=True), limits.RESTORE_BYTES_MAX),
    "parts of a snapshot": (lambda size: BeginRestore("r", size, size, force=True), limits.RESTORE_PARTS_MAX),
    "part of a snapshot": (lambda size: StageSnapshot("restore", 0, bytes(size)), limits.RESTORE_PART_BYTES_MAX),
    "number of a part": (lambda size: StageSnapshot("restore", size, b"x"), 1),
    "part of a body": (lambda size: StagePayload(0, 0, bytes(size)), limits.PAYLOAD_PART_BYTES_MAX),
    "body": (lambda size: hook(parts=(bytes(size),)), limits.PAYLOAD_BYTES_MAX),
    "event": (lambda size: hook(event="x" * size), limits.EVENT_TEXT_LENGTH_MAX),
    "fields left out": (lambda size: hook(left_out=texts(size)), limits.LEFT_OUT_NAMED_MAX),
}
#: Kind of value -> (function that returns a command for a given size, the smallest accepted size).
SMALLEST: Mapping[str, tuple[Make, int]] = {
    "address of a node": (lambda size: Invite("x" * size), 1),
    "runs of a node": (lambda size: session(runs_max=size), limits.NODE_RUNS_MAX_MIN),
    "session": (lambda size: OpenSession(info("b"), size), 1),
    "key": (lambda size: PutKey("default", "x" * size, b""), 1),
    "lifetime of a key": (lambda size: PutKey("default", "k", b"", ttl_ms=size), limits.LEASE_MS_MIN),
    "lease of a client": (lambda size: OpenClient("", size), limits.LEASE_MS_MIN),
    "lease of a lock": (lambda size: lock(ttl_ms=size), limits.LEASE_MS_MIN),
    "delay of a lock": (lambda size: lock(delay_ms=size), 0),
    "permits": (lambda size: lock(kind=LockKind.SEMAPHORE, permits=size), 1),
    "delay of an item": (lambda size: PutItem("default", "queue", b"", delay_ms=size), 0),
    "items of a delivery": (lambda size: ReceiveItems("default", "queue", size), 1),
    "visibility": (lambda size: PutQueue("default", "other", size, 5), limits.LEASE_MS_MIN),
    "attempts of an item": (lambda size: PutQueue("default", "other", 1_000, size), 0),
    "replayed items": (lambda size: ReplayItems("default", "queue", size), 1),
    "rules of a calendar": (lambda size: SetCalendar("feasts", ("2026-12-24",) * size), 1),
    "size of a pool": (lambda size: SetPool("db", size), 0),
    "lifetime of a token": (lambda size: CreateToken("ci", bytes(32), (Scope.ADMIN,), size), 0),
    "pause": (lambda size: PauseJob("default/job", size), 0),
    "slots of a backfill": (lambda size: Backfill("default/job", tuple(range(NOW, NOW + size))), 1),
    "runs of a backfill at once": (lambda size: Backfill("default/job", (NOW,), at_once=size), 1),
    "silence": (lambda size: SilenceAlerts("x", size), 0),
    "pattern of a silence": (lambda size: SilenceAlerts("x" * size, 1), 1),
    "number of a part": (lambda size: StageSnapshot("restore", size, b"x"), 0),
    "part of a snapshot": (lambda size: StageSnapshot("restore", 0, bytes(size)), 1),
    "parts of a snapshot": (lambda size: BeginRestore("r", size, 9, force=True), 1),
    "part of a body": (lambda size: StagePayload(0, 0, bytes(size)), 1),
    "number of a part of a job file": (lambda size: StageJobs("f", JobsPart(size, ())), 0),
}
#: Kind of object whose number is limited -> (the command that adds object `n`, the limit).
FULL: Mapping[str, tuple[Make, int]] = {
    "channels": (lambda n: SetChannel(f"c{n}", ChannelKind.NTFY, "x"), limits.CHANNELS_MAX),
    "silences": (lambda n: SilenceAlerts(f"s{n}", 1_000), limits.SILENCES_MAX),
    "calendars": (lambda n: SetCalendar(f"c{n}", ("2026-12-24",)), limits.CALENDARS_MAX),
    "pools": (lambda n: SetPool(f"p{n}", 1), limits.POOLS_MAX),
    "job files": (lambda n: StageJobs(f"f{n}", JobsPart(0, ())), limits.STAGED_FILES_MAX),
    "queues": (lambda n: PutQueue("default", f"q{n}", 1_000, 5), limits.QUEUES_MAX),
}


@pytest.mark.parametrize(("make", "largest"), LARGEST.values(), ids=LARGEST)
def test_the_largest_value_is_accepted_and_the_next_one_refused(make: Make, largest: int) -> None:
    done(stage(), make(largest), LATER)
    assert refused(stage(), make(largest + 1), LATER) in {Refusal.INVALID, Refusal.LIMIT}


@pytest.mark.parametrize(("make", "smallest"), SMALLEST.values(), ids=SMALLEST)
def test_the_smallest_value_is_accepted_and_the_one_below_refused(make: Make, smallest: int) -> None:
    done(stage(), make(smallest), LATER)
    assert refused(stage(), make(smallest - 1), LATER) in {Refusal.INVALID, Refusal.LIMIT}


@pytest.mark.parametrize(("make", "most"), FULL.values(), ids=FULL)
def test_at_its_limit_a_table_takes_changes_and_no_new_rows(make: Make, most: int) -> None:
    state = cluster("a")
    for number in range(most):
        done(state, make(number))
    assert refused(state, make(most)) is Refusal.LIMIT
    apply(state, make(0), NOW)
    done(state, make(0))


def test_the_delay_of_a_returned_item_has_limits() -> None:
    for delay_ms in (-1, limits.DELAY_MS_MAX + 1):
        state = stage()
        (token,) = state.deliveries
        assert refused(state, NackItems(token, delay_ms=delay_ms)) is Refusal.INVALID
        done(state, NackItems(token, delay_ms=limits.DELAY_MS_MAX))
