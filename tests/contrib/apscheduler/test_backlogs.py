"""A long series of missed instants, or many jobs that are due together, do not hold up the other jobs of a process."""

from __future__ import annotations

from collections import Counter, deque
from datetime import UTC, datetime, timedelta
from threading import Barrier
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from apscheduler.triggers.base import BaseTrigger
from apscheduler.triggers.combining import OrTrigger
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger

from peercron.client import own_cluster
from peercron.contrib.apscheduler import ClusterJobStore, claimer, slots

WEEK_S = 7 * 86_400
SECOND = timedelta(seconds=1)
BERLIN = ZoneInfo("Europe/Berlin")
#: The clocks of Berlin are set back on the next day.
DUE = datetime(2026, 10, 24, 8, tzinfo=UTC)


def work(*_):
    pass


class OwnTrigger(BaseTrigger):
    """Fires every second. Each call takes a millisecond of the clock."""

    def __init__(self, clock):
        self.clock = clock

    def get_next_fire_time(self, previous, now):
        self.clock.advance(0.001)
        return (previous or now) + SECOND


def serve(world, process, steps, step_s=0.0):
    """Let the scheduler take a turn after each step of its claimer, as the two threads do."""
    for _ in range(steps):
        process._process_jobs()
        process.executor.release()
        process._claimer.step()
        world.clock.advance(step_s)


def seconds_of(world, job_id):
    return [second for (name, _), second in zip(world.ran, world.seconds(), strict=True) if name == job_id]


@pytest.mark.parametrize("coalesce", [True, False])
@pytest.mark.parametrize(("kind", "options"), [(CronTrigger, {"second": "*"}), (IntervalTrigger, {"seconds": 1})])
def test_a_stored_job_that_is_a_week_overdue_goes_on_at_once(world, monkeypatch, kind, options, coalesce):
    first = world.process(jobstores={"default": ClusterJobStore()}).begin()
    first.add_job(work, kind(timezone=UTC, **options), id="job", coalesce=coalesce, misfire_grace_time=2)
    world.kill(first)
    world.clock.advance(WEEK_S)
    original, calls = kind.get_next_fire_time, []

    def counted(*arguments):
        calls.append(None)
        assert len(calls) < 5_000, "the process walks over all missed instants"
        return original(*arguments)

    monkeypatch.setattr(kind, "get_next_fire_time", counted)
    world.process(jobstores={"default": ClusterJobStore()}).begin()
    world.run(3, 0.25)
    assert [int(second) - WEEK_S for second in world.seconds()[-3:]] == [1, 2, 3]


def test_other_jobs_run_while_the_missed_instants_of_an_unknown_trigger_are_walked(world):
    process = world.process()
    process.add_job(work, OwnTrigger(world.clock), id="old", next_run_time=world.now() - 10_000 * SECOND)
    process.add_job(work, "cron", second="*/3", id="other")
    serve(world, process.begin(), 300, 0.001)
    assert seconds_of(world, "other")[:3] == [3, 6, 9]
    assert seconds_of(world, "old")[0] >= 9


def test_other_jobs_run_while_many_reminders_are_claimed(world, monkeypatch):
    monkeypatch.setattr(claimer, "REQUESTS_MAX", 2)
    process = world.process()
    for user in range(300):
        process.add_job(work, "date", [user], id=f"remind-{user}", run_date=world.now() + 0.499 * SECOND)
    process.add_job(work, "cron", second="*", id="other")
    process.begin()
    serve(world, process, 50, 0.02)
    process.add_job(dict, id="added")
    process.add_job(work, "date", [0], id="later", run_date=world.now() + 0.5 * SECOND)
    serve(world, process, 200, 0.02)
    assert seconds_of(world, "other")[:4] == [1, 2, 3, 4]
    assert len(seconds_of(world, "added")) == len(seconds_of(world, "later")) == 1
    assert len(world.ran) < 300
    world.run(1)
    assert sorted(name for name, _ in world.ran if "remind" in name) == sorted(f"remind-{n}" for n in range(300))


def test_claims_and_outcomes_are_sent_together_and_survive_lost_answers(world, monkeypatch):
    process = world.process(jobstores={"default": ClusterJobStore()}).begin()
    names = [f"remind-{user:02}" for user in range(2 * claimer.REQUESTS_MAX)]
    for name in names:
        process.add_job(work, "date", id=name, run_date=world.now() + SECOND)
    together, first = Barrier(8, timeout=10), Counter()

    def request(method, path, *arguments, **keys):
        with world.lock:
            first[path] += 1
            must_wait = path.endswith((":claim", ":finish")) and first[path] <= together.parties
        if must_wait:
            together.wait()
        return world.request(method, path, *arguments, **keys)

    monkeypatch.setattr(own_cluster, "request", request)
    world.answers_to_drop = 3
    world.run(3)
    assert sorted(name for name, _ in world.ran) == names
    assert [world.outcomes(name) for name in names] == [["succeeded"]] * len(names)


@pytest.mark.parametrize("coalesce", [True, False])
@pytest.mark.parametrize(
    "trigger",
    [
        IntervalTrigger(seconds=37, start_date=DUE, timezone=BERLIN),
        IntervalTrigger(seconds=37, start_date=DUE, end_date=DUE + timedelta(days=1), timezone=BERLIN),
        CronTrigger(hour="10", second="*/3", timezone=BERLIN),
        OrTrigger([CronTrigger(hour="8-20", minute="*", timezone=UTC), CronTrigger(minute="*/7", timezone=UTC)]),
    ],
    ids=["interval", "ended", "bursts", "or"],
)
def test_a_leap_finds_the_same_instants_as_a_walk(trigger, coalesce):
    job = SimpleNamespace(trigger=trigger, coalesce=coalesce, misfire_grace_time=600)
    now = DUE + timedelta(days=2, hours=15, seconds=5)
    walked = [DUE]
    while (following := trigger.get_next_fire_time(walked[-1], now)) and following <= now:
        if not coalesce and not slots.is_too_late(job, following, now):
            break
        walked.append(following)
    passed = deque([DUE])
    slot = next(filter(None, (slots.next_slot(job, passed, now) for _ in range(20))))
    assert (slot.at, slot.following) == (walked[-1], following)
    assert set(map(slots.to_ms, slot.missed)) <= set(map(slots.to_ms, walked))
    assert coalesce or len(slot.missed) == slots.MISSED_EVENTS_MAX
    after = slots.first_after(trigger, DUE, now)
    assert after == following or (not coalesce and after > now)


def test_the_missed_instants_of_an_unknown_trigger_are_skipped_in_bounded_time(world):
    now = world.now()
    assert slots.first_after(OwnTrigger(world.clock), now - WEEK_S * SECOND, now) == now + SECOND
    assert world.now() - now < SECOND
