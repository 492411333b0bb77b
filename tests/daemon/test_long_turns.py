"""A node logs a long turn of its event loop with the cause, and `peercron doctor` explains it."""

from __future__ import annotations

import asyncio
import logging
import selectors
import threading
import time

import pytest
import uvloop

from peercron.clock import ManualClock
from peercron.daemon import long_turns
from peercron.daemon.long_turns import LOG_EVERY_S, LONG_S, LongTurnLog, Times
from peercron.doctor.node.logged_warnings import RECENT_MS, logged_findings
from peercron.doctor.node.node import long_turn_findings
from peercron.http_api.route_table import ROUTES, route_names
from peercron.system.telemetry.recent_warnings import LoggedProblem, extra_fields
from peercron.views.findings import Severity


@pytest.fixture(autouse=True)
def quick_ticks(monkeypatch):
    monkeypatch.setattr(long_turns, "TICK_S", 0.001)
    monkeypatch.setattr(long_turns, "OVERDUE_S", 0.002)


async def next_tick(watch):
    timer = watch._timer
    while watch._timer is timer:  # noqa: ASYNC110
        await asyncio.sleep(0.001)


def block(watch, clock, seconds):
    """Hold the event loop for `seconds` of the manual clock, and until the thread has seen that."""
    clock.advance(seconds)
    for _ in range(30_000):
        if here := [position for position in list(watch._seen) if ".block:" in position.at]:
            # In so many real seconds the thread would look this often. The looks just before and after count little.
            watch._seen[here[0]] += int(seconds / 0.001)
            return
        time.sleep(0.001)  # noqa: TID251 - this is meant to block the event loop


async def handler(watch, clock, seconds):
    block(watch, clock, seconds)


def logged(caplog):
    return [extra_fields(record) for record in caplog.records if record.getMessage() == "long_turn"]


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize(
    ("names", "cause"), [({handler.__code__: "GET /v1/report"}, "GET /v1/report"), ({}, f"{__name__}.handler")]
)
def test_a_long_turn_is_logged_with_its_route_or_task(caplog, new_loop, names, cause):
    caplog.set_level(logging.DEBUG, long_turns.__name__)

    async def main():
        clock = ManualClock()
        watch = LongTurnLog(names, clock)
        watch.start()
        await next_tick(watch)
        await asyncio.create_task(handler(watch, clock, 100))
        await next_tick(watch)
        watch.stop()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(main())
    (line,) = logged(caplog)
    assert (line["cause"], line["took_ms"], line["spent"], line["turns"]) == (cause, 100_000, "waiting", 1)
    assert line["at"].startswith(f"{__name__}.block:")


async def test_without_the_log_level_debug_no_thread_looks_at_the_stack(caplog):
    caplog.set_level(logging.INFO, long_turns.__name__)
    clock, before = ManualClock(), set(threading.enumerate())
    watch = LongTurnLog({}, clock)
    watch.start()
    await next_tick(watch)
    clock.advance(2)
    await next_tick(watch)
    started = set(threading.enumerate()) - before
    watch.stop()
    assert not started
    assert [(line["took_ms"], line["cause"], line["at"]) for line in logged(caplog)] == [(2_000, "unknown", "")]


async def test_short_turns_are_not_logged_and_frequent_long_ones_share_a_line(caplog):
    clock = ManualClock()
    watch = LongTurnLog({}, clock)
    watch.start()
    await next_tick(watch)
    for seconds in (0.2, 0.3, 0.4, 2, 0.5, *[0.8 * LONG_S] * int(LOG_EVERY_S / LONG_S)):
        clock.advance(seconds)
        await next_tick(watch)
    watch.stop()
    assert [(line["took_ms"], line["turns"]) for line in logged(caplog)] == [(300, 1), (2_000, 3)]


@pytest.mark.parametrize(
    ("cpu_s", "queued_s", "spent"), [(0.6, 0.3, "computing"), (0.2, 0.7, "waiting_for_cpu"), (0.1, 0.1, "waiting")]
)
def test_the_largest_part_of_a_turn_says_how_it_was_spent(cpu_s, queued_s, spent):
    assert Times(1.0, cpu_s, queued_s).spent == spent


def test_a_resting_node_needs_no_timer_to_log_a_long_turn_or_a_late_wake_up(caplog, monkeypatch):
    caplog.set_level(logging.INFO, long_turns.__name__)
    monkeypatch.setattr(long_turns, "LOG_EVERY_S", 0)
    clock, late_s = ManualClock(), [0.0]

    def sleep(_selector, timeout):
        clock.advance(timeout + (late_s.pop() if timeout and late_s else 0))
        return []

    monkeypatch.setattr(selectors.DefaultSelector, "select", sleep)
    monkeypatch.setattr(long_turns.WatchedLoop, "time", lambda _: clock.monotonic())

    async def main():
        watch = LongTurnLog({}, clock)
        watch.rests = lambda: True
        watch.start()
        await asyncio.sleep(60)
        assert watch._timer is None
        assert not logged(caplog)
        clock.advance(0.5)
        await asyncio.sleep(60)
        late_s.append(2)
        await asyncio.sleep(60)
        watch.rests = lambda: False
        await asyncio.sleep(1)
        assert watch._timer is not None
        watch.stop()
        return 0

    long_turns.run_watched(main())
    assert [line["took_ms"] for line in logged(caplog)] == [500, 2_000]


def test_each_route_has_a_name():
    names = {name for each in route_names().values() for name in each.split(" or ")}
    assert len(names) == len(ROUTES)
    assert {"GET /v1/report", "GET /v1/jobs/{name}", "GET /v1/queues/{namespace}/{name}/items/{id}"} <= names


def test_the_doctor_reports_the_longest_recent_turn_of_each_kind():
    def turn(took_ms, spent, at_ms=RECENT_MS):
        fields = {"took_ms": took_ms, "spent": spent, "cause": "GET /v1/report", "at": "views.lines:7"}
        return LoggedProblem("long_turn", fields, False, 1, at_ms)

    turns = [turn(300, "computing"), turn(1_600, "computing"), turn(400, "waiting"), turn(9_000, "waiting", at_ms=0)]
    computed, waited = long_turn_findings("node a", turns, RECENT_MS + 1)
    assert (computed.severity, waited.severity) == (Severity.WARNING, Severity.NOTE)
    assert computed.what == "the event loop stood still for 1600 ms: it computed in GET /v1/report, at views.lines:7"
    assert "disk" in waited.advice
    assert not list(logged_findings("node a", turns, RECENT_MS + 1))


async def test_beats_replace_the_timer_and_a_long_turn_between_them_is_logged(caplog):
    clock = ManualClock()
    watch = LongTurnLog({}, clock)
    watch.start()
    await next_tick(watch)
    await next_tick(watch)
    timers = []
    for _ in range(12):
        clock.advance(0.05)
        watch.beat()
        timers += [] if any(timer is watch._timer for timer in timers) else [watch._timer]
    assert [timer.cancelled() for timer in timers] == [True, True, True, False]
    assert not logged(caplog)
    clock.advance(0.3)
    watch.beat()
    await next_tick(watch)  # without beats, the timer takes over again
    watch.stop()
    watch.beat()
    assert watch._timer.cancelled()
    assert [line["took_ms"] for line in logged(caplog)] == [300]
