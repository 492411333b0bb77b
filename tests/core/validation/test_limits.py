"""Limits of job definitions: the largest and smallest values are accepted, and the values beyond them are refused."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from peercron.core import limits
from peercron.core.model.health_checks import (
    TRIGGER_CHECK,
    Check,
    CommandProbe,
    EndpointProbe,
    FileProbe,
    Probe,
    ProcessProbe,
    UrlProbe,
)
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Concurrency, Expect, FlowPolicy, Misfire, Mode, Notify, Retry
from peercron.core.model.task_kinds import ClassTask, CommandTask, EnvEntry, HttpTask, SecretSource, Task, TcpTask
from peercron.core.model.triggers import (
    AtTrigger,
    ConditionTrigger,
    CronTrigger,
    EveryTrigger,
    HookTrigger,
    ManualTrigger,
    ProbeTrigger,
    Trigger,
)
from peercron.core.validation.jobs import flaw
from tests.core.builders import definition

Make = Callable[[int], Definition]
CHECK = Check("web", EndpointProbe("db", 1))


def field(name: str) -> Make:
    return lambda size: definition(**{name: size})


def trigger(make: Callable[[int], Trigger]) -> Make:
    return lambda size: definition(trigger=make(size))


def task(make: Callable[[int], Task]) -> Make:
    return lambda size: definition(task=make(size))


def check(**fields: Callable[[int], Any]) -> Make:
    return lambda size: definition(checks=(replace(CHECK, **{name: make(size) for name, make in fields.items()}),))


def probe(make: Callable[[int], Probe]) -> Make:
    return check(probe=make)


def http(**fields: Callable[[int], Any]) -> Make:
    return task(
        lambda size: replace(HttpTask("GET", "http://x"), **{name: make(size) for name, make in fields.items()})
    )


def names(count: int) -> tuple[str, ...]:
    return tuple(f"n{number}" for number in range(count))


def variables(count: int) -> tuple[EnvEntry, ...]:
    return tuple(EnvEntry(name, SecretSource.LITERAL, "") for name in names(count))


def path(length: int) -> str:
    return "/" + "x" * (length - 1)


def url(length: int) -> str:
    return "http://".ljust(length, "x")


LARGEST: dict[str, tuple[Make, int]] = {
    "name": (lambda size: definition("x" * size), limits.NAME_LENGTH_MAX),
    "description": (lambda size: definition(description="x" * size), limits.DESCRIPTION_LENGTH_MAX),
    "owner": (lambda size: definition(owner="x" * size), limits.OWNER_LENGTH_MAX),
    "tags": (lambda size: definition(tags=names(size)), limits.TAGS_MAX),
    "tag": (lambda size: definition(tags=("x" * size,)), limits.NAME_LENGTH_MAX),
    "nodes": (lambda size: definition(nodes=names(size)), limits.MEMBERS_MAX),
    "order": (lambda size: definition(mode=Mode.PARALLEL, order=names(size)), limits.MEMBERS_MAX),
    "count": (lambda size: definition(mode=Mode.PARALLEL, count=size), limits.MEMBERS_MAX),
    "schedule": (trigger(lambda size: CronTrigger("x" * size)), limits.EXPRESSION_LENGTH_MAX),
    "timezone": (trigger(lambda size: CronTrigger("* * * * *", "x" * size)), limits.NAME_LENGTH_MAX),
    "every": (trigger(EveryTrigger), limits.INSTANT_MS_MAX),
    "anchor": (trigger(lambda size: EveryTrigger(1_000, size)), limits.INSTANT_MS_MAX),
    "at": (trigger(AtTrigger), limits.INSTANT_MS_MAX),
    "when": (trigger(lambda size: ConditionTrigger('state("a") == 1'.ljust(size))), limits.CONDITION_LENGTH_MAX),
    "webhook_secret": (
        trigger(lambda size: HookTrigger(EnvEntry("", SecretSource.FILE, path(size)))),
        limits.URL_LENGTH_MAX,
    ),
    "on.file": (
        trigger(lambda size: ProbeTrigger(Check(TRIGGER_CHECK, FileProbe(path(size))))),
        limits.URL_LENGTH_MAX,
    ),
    "timeout": (field("timeout_ms"), limits.TIMEOUT_MS_MAX),
    "kill_grace": (field("kill_grace_ms"), limits.TIMEOUT_MS_MAX),
    "failback_after": (field("failback_after_ms"), limits.TIMEOUT_MS_MAX),
    "processes_max": (field("processes_max"), limits.PROCESSES_MAX_MAX),
    "jitter": (field("jitter_ms"), limits.JITTER_MS_MAX),
    "misfire.window": (lambda size: definition(misfire=Misfire(window_ms=size)), limits.INSTANT_MS_MAX),
    "misfire.max": (lambda size: definition(misfire=Misfire(max=size)), limits.MISFIRE_REPLAY_MAX),
    "retry.max": (lambda size: definition(retry=Retry(size)), limits.RETRIES_MAX),
    "retry.max_delay": (lambda size: definition(retry=Retry(1, cap_ms=size)), limits.TIMEOUT_MS_MAX),
    "per_node": (lambda size: definition(concurrency=Concurrency(per_node=size)), limits.LIVE_RUNS_PER_JOB_MAX),
    "per_job": (lambda size: definition(concurrency=Concurrency(per_job=size)), limits.LIVE_RUNS_PER_JOB_MAX),
    "after": (
        lambda size: definition(trigger=ManualTrigger(), after=tuple(f"default/{name}" for name in names(size))),
        limits.AFTER_MAX,
    ),
    "slice": (lambda size: definition(mode=Mode.SLICE, slice_ms=size), limits.SLICE_MS_MAX),
    "flow.within": (lambda size: definition(flow=FlowPolicy(within_ms=size)), limits.INSTANT_MS_MAX),
    "mailto": (lambda size: definition(mailto="x" * size), limits.CHANNEL_TARGET_LENGTH_MAX),
    "mailfrom": (lambda size: definition(mailfrom="x" * size), limits.CHANNEL_TARGET_LENGTH_MAX),
    "notify.to": (lambda size: definition(notify=Notify(names(size))), limits.CHANNELS_MAX),
    "notify.after": (lambda size: definition(notify=Notify(after=size)), limits.LEDGER_KEPT_PER_JOB),
    "notify.remind": (lambda size: definition(notify=Notify(remind_ms=size)), limits.INSTANT_MS_MAX),
    "expect.start": (lambda size: definition(expect=Expect(start_ms=size)), limits.INSTANT_MS_MAX),
    "expect.end": (lambda size: definition(expect=Expect(end_ms=size)), limits.INSTANT_MS_MAX),
    "expect.success": (lambda size: definition(expect=Expect(success_ms=size)), limits.INSTANT_MS_MAX),
    "ping": (lambda size: definition(ping=url(size)), limits.URL_LENGTH_MAX),
    "command": (task(lambda size: CommandTask(("x" * size,))), limits.ARGUMENT_BYTES_MAX),
    "command.memory_max": (
        task(lambda size: CommandTask(("x",), memory_max_bytes=size)),
        limits.MEMORY_BYTES_MAX,
    ),
    "env": (task(lambda size: CommandTask(("x",), env=variables(size))), limits.ENV_ENTRIES_MAX),
    "env name": (
        task(lambda size: CommandTask(("x",), env=(EnvEntry("x" * size, SecretSource.LITERAL, ""),))),
        limits.NAME_LENGTH_MAX,
    ),
    "class": (task(lambda size: ClassTask("m:".ljust(size, "C"))), limits.TARGET_LENGTH_MAX),
    "class.memory_max": (task(lambda size: ClassTask("m:C", memory_max_bytes=size)), limits.MEMORY_BYTES_MAX),
    "tcp.host": (task(lambda size: TcpTask("x" * size, 1)), limits.ADDRESS_LENGTH_MAX),
    "tcp.port": (task(lambda size: TcpTask("db", size)), 65_535),
    "tcp.send": (task(lambda size: TcpTask("db", 1, b"x" * (size - 1), b"x")), limits.ARGUMENT_BYTES_MAX),
    "http.url": (http(url=url), limits.URL_LENGTH_MAX),
    "http.method": (http(method=lambda size: "X" * size), 16),
    "http.headers": (http(headers=lambda size: tuple((name, "") for name in names(size))), limits.ENV_ENTRIES_MAX),
    "http.body": (
        http(body=lambda size: b"x" * (size - 2), headers=lambda _: (("a", "b"),)),
        limits.ARGUMENT_BYTES_MAX,
    ),
    "http.expect": (http(expect_status=lambda size: (200,) * size), 500),
    "http.expect status": (http(expect_status=lambda size: (size,)), 599),
    "http.expect.body": (
        http(expect_body=lambda size: "x" * (size - 1), expect_json=lambda _: "1"),
        limits.ARGUMENT_BYTES_MAX,
    ),
    "http.ca": (http(ca=path), limits.PATH_LENGTH_MAX),
    "checks": (
        lambda size: definition(checks=tuple(replace(CHECK, name=name) for name in names(size))),
        limits.CHECKS_PER_JOB_MAX,
    ),
    "check.interval": (check(interval_ms=int), limits.CHECK_INTERVAL_MS_MAX),
    "check.timeout": (check(timeout_ms=int), limits.CHECK_INTERVAL_MS_MAX),
    "check.rise": (check(rise=int), limits.CHECK_STREAK_MAX),
    "check.fall": (check(fall=int), limits.CHECK_STREAK_MAX),
    "check.observers": (check(observers=int, probe=lambda _: EndpointProbe("", 80)), limits.MEMBERS_MAX),
    "check.command": (probe(lambda size: CommandProbe(("x" * size,))), limits.ARGUMENT_BYTES_MAX),
    "check.port": (probe(lambda size: EndpointProbe("db", size)), 65_535),
    "check.host": (probe(lambda size: EndpointProbe("x" * size, 1)), limits.URL_LENGTH_MAX),
    "check.url": (probe(lambda size: UrlProbe(url(size))), limits.URL_LENGTH_MAX),
    "check.expect": (probe(lambda size: UrlProbe("http://x", (200,) * size)), 500),
    "check.expect status": (probe(lambda size: UrlProbe("http://x", (size,))), 599),
    "check.ca": (probe(lambda size: UrlProbe("http://x", ca=path(size))), limits.PATH_LENGTH_MAX),
    "check.pid_file": (probe(lambda size: ProcessProbe(pid_file=path(size))), limits.URL_LENGTH_MAX),
    "check.process": (probe(lambda size: ProcessProbe(name="x" * size)), limits.NAME_LENGTH_MAX),
}
SMALLEST: dict[str, tuple[Make, int]] = {
    "every": (trigger(EveryTrigger), limits.EVERY_MS_MIN),
    "anchor": (trigger(lambda size: EveryTrigger(1_000, size)), 0),
    "at": (trigger(AtTrigger), 0),
    "timeout": (field("timeout_ms"), 0),
    "kill_grace": (field("kill_grace_ms"), 0),
    "failback_after": (field("failback_after_ms"), 0),
    "processes_max": (field("processes_max"), 0),
    "jitter": (field("jitter_ms"), 0),
    "count": (lambda size: definition(mode=Mode.PARALLEL, count=size), 0),
    "misfire.window": (lambda size: definition(misfire=Misfire(window_ms=size)), 0),
    "misfire.max": (lambda size: definition(misfire=Misfire(max=size)), 1),
    "retry.max": (lambda size: definition(retry=Retry(size)), 0),
    "retry.delay": (lambda size: definition(retry=Retry(1, base_ms=size)), 0),
    "per_node": (lambda size: definition(concurrency=Concurrency(per_node=size)), 0),
    "per_job": (lambda size: definition(concurrency=Concurrency(per_job=size)), 0),
    "slice": (lambda size: definition(mode=Mode.SLICE, slice_ms=size), limits.SLICE_MS_MIN),
    "flow.within": (lambda size: definition(flow=FlowPolicy(within_ms=size)), 0),
    "notify.after": (lambda size: definition(notify=Notify(after=size)), 1),
    "notify.remind": (lambda size: definition(notify=Notify(remind_ms=size)), 0),
    "expect.start": (lambda size: definition(expect=Expect(start_ms=size)), 0),
    "expect.end": (lambda size: definition(expect=Expect(end_ms=size)), 0),
    "expect.success": (lambda size: definition(expect=Expect(success_ms=size)), 0),
    "command.memory_max": (task(lambda size: CommandTask(("x",), memory_max_bytes=size)), 0),
    "class.memory_max": (task(lambda size: ClassTask("m:C", memory_max_bytes=size)), 0),
    "tcp.port": (task(lambda size: TcpTask("db", size)), 1),
    "http.expect status": (http(expect_status=lambda size: (size,)), 100),
    "check.interval": (check(interval_ms=int), limits.CHECK_INTERVAL_MS_MIN),
    "check.timeout": (check(timeout_ms=int), limits.CHECK_INTERVAL_MS_MIN),
    "check.rise": (check(rise=int), 1),
    "check.fall": (check(fall=int), 1),
    "check.observers": (check(observers=int, probe=lambda _: EndpointProbe("", 80)), 0),
    "check.port": (probe(lambda size: EndpointProbe("db", size)), 1),
    "check.expect status": (probe(lambda size: UrlProbe("http://x", (size,))), 100),
}


@pytest.mark.parametrize(("make", "largest"), LARGEST.values(), ids=LARGEST)
def test_the_largest_value_is_accepted_and_the_next_one_refused(make: Make, largest: int) -> None:
    assert flaw(make(largest)) == ""
    assert flaw(make(largest + 1)) != ""


@pytest.mark.parametrize(("make", "smallest"), SMALLEST.values(), ids=SMALLEST)
def test_the_smallest_value_is_accepted_and_the_one_below_refused(make: Make, smallest: int) -> None:
    assert flaw(make(smallest)) == ""
    assert flaw(make(smallest - 1)) != ""
