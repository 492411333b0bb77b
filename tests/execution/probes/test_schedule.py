"""Probes are repeated at their intervals, and a changed verdict is reported."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from peercron.core.model.health_checks import Check, CheckProgress, EndpointProbe, Probe, ProcessProbe
from peercron.execution.probes.limits import PROBES_AT_ONCE_MAX
from peercron.execution.probes.schedule import ProbeSchedule, target
from peercron.execution.probes.single_probe import Result
from tests.polling import until_idle

PORT = Check("port", EndpointProbe("", 80), interval_ms=3_000, fall=2, rise=1)
PID = Check("pid", ProcessProbe(name="x"))


class Stage:
    """Answers probes. Time passes only when the test says so."""

    def __init__(self) -> None:
        self.down: set[str] = set()
        self.looks: Counter[str] = Counter()
        self.changes = 0
        self.running = self.most_running = 0
        self.slow = asyncio.Event()
        self.slow.set()
        self.paused: list[tuple[float, asyncio.Future[None]]] = []
        self.schedule = ProbeSchedule(self.count_change, self, self.sleep)

    def count_change(self) -> None:
        self.changes += 1

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result:
        self.running += 1
        self.most_running = max(self.most_running, self.running)
        await self.slow.wait()
        self.running -= 1
        self.looks[host] += 1
        return Result(False, f"look {self.looks[host]}") if host in self.down else Result(True, "fine")

    async def close(self) -> None:
        pass

    async def sleep(self, seconds: float) -> None:
        waiter = asyncio.get_running_loop().create_future()
        self.paused.append((seconds, waiter))
        await waiter

    async def settle(self) -> None:
        """Let the event loop run all tasks that are ready."""
        await until_idle()

    async def round(self) -> None:
        """End the interval of every probe."""
        paused, self.paused = self.paused, []
        for _, waiter in paused:
            if not waiter.done():
                waiter.set_result(None)
        await self.settle()


@pytest.fixture
def stage() -> Stage:
    return Stage()


async def test_a_changed_verdict_is_reported_with_its_reason(stage: Stage) -> None:
    of = target(PORT, "a")
    stage.schedule.keep([of])
    await stage.settle()
    assert (stage.schedule.standing(of), stage.changes) == ((CheckProgress(True), "fine"), 1)
    stage.down.add("a")
    await stage.round()
    assert stage.changes == 1
    await stage.round()
    assert (stage.schedule.standing(of), stage.changes) == ((CheckProgress(False), "look 3"), 2)
    await stage.schedule.close()


async def test_the_pause_between_two_probes_is_about_their_interval(stage: Stage) -> None:
    stage.schedule.keep([target(PORT, "a")])
    await stage.settle()
    ((seconds, _),) = stage.paused
    assert 2.5 < seconds <= 3.0
    await stage.schedule.close()


async def test_kept_targets_keep_their_verdict_and_others_are_forgotten(stage: Stage) -> None:
    a, b = target(PORT, "a"), target(PORT, "b")
    stage.schedule.keep([a, b])
    await stage.settle()
    stage.schedule.keep([b])
    await stage.settle()
    assert (stage.looks["a"], stage.looks["b"]) == (1, 1)
    assert stage.schedule.standing(a) == (CheckProgress(), "")
    await stage.round()
    assert (stage.looks["a"], stage.looks["b"]) == (1, 2)
    await stage.schedule.close()


async def test_jobs_with_the_same_check_share_its_probes(stage: Stage) -> None:
    other = Check("another-name", PORT.probe, PORT.interval_ms, rise=1, fall=2, observers=3)
    assert target(other, "a") == target(PORT, "a") != target(PORT, "b")
    assert target(PID, "a") == target(PID, "b")  # a process check is always local


async def test_the_number_of_concurrent_probes_is_limited(stage: Stage) -> None:
    stage.slow.clear()
    stage.schedule.keep([target(PORT, f"n{number}") for number in range(2 * PROBES_AT_ONCE_MAX)])
    await stage.settle()
    assert stage.most_running == PROBES_AT_ONCE_MAX
    stage.slow.set()
    for _ in range(2 * PROBES_AT_ONCE_MAX):
        await stage.settle()
    assert len(stage.looks) == 2 * PROBES_AT_ONCE_MAX
    assert stage.most_running == PROBES_AT_ONCE_MAX
    await stage.schedule.close()
