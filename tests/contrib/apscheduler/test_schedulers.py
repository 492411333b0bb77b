"""Several schedulers run each instant once, and never mix the jobs of two users."""

from __future__ import annotations

import copy
import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from functools import partial
from itertools import pairwise
from pathlib import Path
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from apscheduler import events
from apscheduler.executors.debug import DebugExecutor
from apscheduler.jobstores.base import BaseJobStore, ConflictingIdError
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers.base import BaseScheduler
from apscheduler.triggers.calendarinterval import CalendarIntervalTrigger
from apscheduler.triggers.combining import OrTrigger
from apscheduler.triggers.cron import CronTrigger

from peercron.contrib.apscheduler import BackgroundScheduler, ClusterJobStore, LocalJobStore, job_json
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.policies import Notify
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.runs.lookups import last_ended_run
from peercron.errors import ConfigError
from tests.core import builders

CALLS = []


def work(*args):
    CALLS.append(args)


def fail():
    raise KeyError("no such order")


@dataclass
class User:
    name: str

    def remind(self):
        CALLS.append((self.name,))


class SharedStore(BaseJobStore):
    """Like a database: all processes use the same rows, and each read returns copies."""

    def __init__(self, rows):
        self.rows = rows

    def _copy(self, job):
        made = copy.copy(job)
        made._scheduler, made._jobstore_alias = self._scheduler, self._alias
        return made

    def lookup_job(self, job_id):
        return (job := self.rows.lookup_job(job_id)) and self._copy(job)

    def get_due_jobs(self, now):
        return [self._copy(job) for job in self.rows.get_due_jobs(now)]

    def get_all_jobs(self):
        return [self._copy(job) for job in self.rows.get_all_jobs()]

    def get_next_run_time(self):
        return self.rows.get_next_run_time()

    def add_job(self, job):
        self.rows.add_job(self._copy(job))

    def update_job(self, job):
        self.rows.update_job(self._copy(job))

    def remove_job(self, job_id):
        self.rows.remove_job(job_id)

    def remove_all_jobs(self):
        self.rows.remove_all_jobs()


@pytest.fixture(autouse=True)
def no_calls():
    CALLS.clear()


@pytest.fixture(params=["memory", "shared", "cluster"])
def store(request):
    return {"memory": MemoryJobStore, "shared": partial(SharedStore, MemoryJobStore()), "cluster": ClusterJobStore}[
        request.param
    ]


def start(world, store=MemoryJobStore, count=2, *args, function=work, **options):
    """Start processes a little after each other, which all add the same job."""
    processes = []
    for _ in range(count):
        process = world.process(jobstores={"default": store()})
        process.add_job(function, *args, **{"id": "job", "replace_existing": True} | options)
        processes.append(process.begin())
        world.clock.advance(0.25)
    return processes


def gaps(world):
    return [round(later - earlier, 3) for earlier, later in pairwise(world.seconds())]


def test_an_interval_runs_once_although_each_process_has_its_own_phase(world, store):
    start(world, store, 3, "interval", seconds=2)
    world.run(12, 0.5)
    assert gaps(world) == [2] * 5
    assert world.outcomes("job") == ["succeeded"] * 6


def test_a_slot_with_jitter_runs_once(world, store):
    start(world, store, 3, "cron", second="*/10", jitter=7)
    world.run(58)
    assert [int(second // 10) for second in world.seconds()] == [1, 2, 3, 4, 5]


@pytest.mark.parametrize(("coalesce", "expected"), [(False, [2, 4, 6, 8, 10, 12]), (True, [8, 10, 12])])
def test_the_instants_of_an_outage_run_once(world, store, coalesce, expected):
    start(world, store, 2, "cron", second="*/2", coalesce=coalesce)
    world.is_down = True
    world.run(8)
    world.is_down = False
    world.run(4, 0.25)
    assert world.seconds() == expected
    assert set(world.outcomes("job")) == {"succeeded"}


def test_a_process_that_stands_still_after_its_grant_runs_only_that_instant(world, store):
    slow, _ = start(world, store, 2, "cron", second="*/2", coalesce=False, max_instances=2)
    world.clock.advance(2)
    slow._process_jobs()
    slow.send()
    world.processes.remove(slow)
    world.run(6)
    world.processes.append(slow)
    world.run(2)
    assert sorted(world.seconds()) == [2, 4, 6, 8, 10]


def test_a_claim_with_an_unknown_outcome_runs_once(world):
    start(world, MemoryJobStore, 1, "cron", second="*/2")
    world.answers_to_drop = 7
    world.run(8)
    assert world.seconds()[0] == 2
    assert len(set(world.seconds())) == len(world.seconds()) == world.outcomes("job").count("succeeded")
    assert world.state.runs == {}


def test_max_instances_counts_all_processes_and_a_dead_process_loses_its_run(world):
    processes = start(world, MemoryJobStore, 2, "cron", second="*/2")
    for process in processes:
        process.holds = True
    world.run(6)
    (winner,) = [process for process in processes if process.executor.held]
    world.kill(winner)
    world.processes[0].holds = False
    world.run(2)
    assert world.outcomes("job") == ["skipped", "skipped", "lost", "succeeded"]
    assert world.seconds() == [8]


def test_a_failure_reaches_the_cluster_with_its_traceback(world):
    start(world, MemoryJobStore, 2, function=fail)
    world.run(2)
    run = last_ended_run(world.state, builders.job(world.state).uid)
    assert (run.state, run.reason) == ("failed", "KeyError: 'no such order'")
    assert ", in fail\n" in run.attempts[0].output_tail
    assert list(world.state.problems) == ["failed default/job"]


def test_a_run_that_the_executor_drops_is_lost(world):
    (process,) = start(world, MemoryJobStore, 1)
    process.holds = True
    world.run(1)
    process.executor._run_job_error("job", RuntimeError("the pool is broken"))
    world.run(5)
    assert world.outcomes("job") == ["lost"]


def test_a_restart_keeps_the_interval_and_misses_what_is_too_old(world):
    (first,) = start(world, MemoryJobStore, 1, "interval", seconds=10, misfire_grace_time=2)
    world.run(3)
    world.kill(first)
    world.run(11)
    (second,) = start(world, MemoryJobStore, 1, "interval", seconds=10, misfire_grace_time=2)
    missed = []
    second.add_listener(missed.append, events.EVENT_JOB_MISSED)
    world.run(7)
    assert (world.outcomes("job"), world.seconds(), len(missed)) == (["missed", "succeeded"], [20.001], 1)


@pytest.mark.parametrize("job_id", ["job", None])
def test_a_job_of_the_start_runs_once_for_processes_that_start_together(world, job_id):
    for runs in (1, 2):
        for _ in range(2):
            start(world, MemoryJobStore, 2, id=job_id)
            world.run(2)
        assert len(CALLS) == runs
        assert [process.get_jobs() for process in world.processes] == [[]] * len(world.processes)
        world.run(70, 35)


def test_pause_resume_and_removal_in_one_process_reach_the_others(world, store):
    one, other = start(world, store, 2, "cron", second="*/2")
    one.pause_job("job")
    world.run(5)
    assert (world.ran, other.get_job("job").next_run_time) == ([], None)
    other.resume_job("job")
    world.run(3)
    one.remove_job("job")
    world.run(4)
    assert (world.seconds(), other.get_jobs()) == ([6, 8], [])


def test_an_operators_pause_outlives_a_restart(world, store):
    start(world, store, 1, "cron", second="*/2")
    world.commit(PauseJob("default/job"))
    start(world, store, 1, "cron", second="*/2")
    world.run(6)
    world.commit(ResumeJob("default/job"))
    world.run(4)
    assert world.seconds() == [8, 10]


class Original(BaseScheduler):
    """APScheduler without peercron."""

    def wakeup(self):
        pass

    def shutdown(self, wait=True):
        pass


def ends_in(*schedulers):
    """Return a list that gets the code and the instant of each run that these schedulers execute or miss."""
    ends = []
    for each in schedulers:
        mask = events.EVENT_JOB_EXECUTED | events.EVENT_JOB_MISSED
        each.add_listener(lambda event: ends.append((event.code, event.scheduled_run_time)), mask)
    return ends


@pytest.mark.parametrize(
    "pause", [(PauseCluster(), ResumeCluster()), (PauseJob("default/job"), ResumeJob("default/job"))]
)
@pytest.mark.parametrize(("grace_s", "outcome"), [(None, "succeeded"), (60, "succeeded"), (5, "missed")])
def test_a_date_job_of_a_pause_ends_as_in_a_paused_apscheduler(world, store, pause, grace_s, outcome):
    options = {"run_date": world.now() + timedelta(seconds=3), "misfire_grace_time": grace_s}
    original = Original(timezone=UTC, executors={"default": DebugExecutor()})
    original.add_job(work, "date", **options)
    original.start(paused=True)
    processes = start(world, store, 2, "date", **options)
    ends, expected = ends_in(*processes), ends_in(original)
    world.commit(pause[0])
    index = world.state.index
    world.run(20)
    assert (ends, world.state.index) == ([], index)
    assert all(process.get_job("job") for process in processes)

    world.commit(pause[1])
    original.resume()
    original._process_jobs()
    world.run(4)
    assert (ends, world.outcomes("job")) == (expected, [outcome])
    assert (problem_of(world.state, ProblemKind.MISSED, "default/job") is not None) is (outcome == "missed")
    assert [process.get_jobs() for process in processes] == [[], []]


def test_a_date_job_that_is_removed_in_a_pause_does_not_run(world, store):
    one, _ = start(world, store, 2, "date", run_date=world.now() + timedelta(seconds=3))
    world.commit(PauseCluster())
    world.run(5)
    one.remove_job("job")
    world.run(2)
    world.commit(ResumeCluster())
    world.run(5)
    assert (world.ran, [process.get_jobs() for process in world.processes]) == ([], [[], []])


def test_a_deleted_job_is_declared_again_unless_it_was_stored(world, store):
    start(world, store, 2, "cron", second="*/3")
    world.commit(DeleteJob("default/job"))
    world.run(7)
    assert world.seconds() == ([] if store is ClusterJobStore else [3, 6])


@pytest.mark.parametrize("seconds", [2, 3])
def test_the_newest_version_runs_until_its_process_is_gone(world, seconds):
    start(world, MemoryJobStore, 1, "interval", seconds=2, args=["old"])
    (new,) = start(world, MemoryJobStore, 1, "interval", seconds=seconds, args=["new"])
    world.run(7)
    assert set(CALLS) == {("new",)}
    world.kill(new)
    world.run(7)
    assert CALLS[-2:] == [("old",)] * 2
    assert len(set(world.seconds())) == len(CALLS)


def test_lambdas_and_methods_before_the_start_run_once(world):
    for _ in range(2):
        process = world.process()
        for name in ("ann", "bob"):
            process.add_job(lambda name=name: work("lambda", name), "interval", seconds=2)
            process.add_job(User(name).remind, "interval", seconds=2)
        process.begin()
    world.run(3)
    assert sorted(CALLS) == [("ann",), ("bob",), ("lambda", "ann"), ("lambda", "bob")]


def test_jobs_of_two_users_never_merge(world):
    at = world.now().replace(microsecond=0) + timedelta(seconds=2)
    for name in ("ann", "bob"):
        process = world.process().begin()
        process.add_job(User(name).remind, "date", run_date=at)
        process.add_job(lambda user: user.remind(), "date", run_date=at, args=[User(name)])
        process.add_job(work, "date", run_date=at, args=[name])
        process.add_job(work, args=["at once"])
    world.run(3)
    assert sorted(CALLS) == [("ann",)] * 3 + [("at once",)] * 2 + [("bob",)] * 3


@pytest.mark.parametrize("call", [(User("ann").remind,), (lambda: work("ann"),), (User.remind, User("ann"))])
def test_a_recurring_job_after_the_start_needs_an_id_if_its_call_is_not_plain(world, store, call):
    process = world.process(jobstores={"default": store()}).begin()
    with pytest.raises(ConfigError, match=r"give it an id.*LocalJobStore"):
        process.add_job(call[0], "cron", second="*/2", args=call[1:])
    world.run(3)
    assert (process.get_jobs(), CALLS) == ([], [])


def test_the_mends_of_a_refused_job_run_it_once_or_in_each_process(world, store):
    for _ in range(2):
        process = world.process(jobstores={"default": store(), "local": LocalJobStore()}).begin()
        process.add_job(User("once").remind, "cron", second="*/2", id="remind", replace_existing=True)
        process.add_job(User("each").remind, "cron", second="*/2", jobstore="local")
    world.run(3)
    assert sorted(CALLS) == [("each",), ("each",), ("once",)]


def test_a_job_that_runs_only_once_is_one_job_for_each_add_job_if_its_call_is_not_plain(world, store):
    at = world.now().replace(microsecond=0) + timedelta(seconds=2)
    for _ in range(2):
        process = world.process(jobstores={"default": store()}).begin()
        process.add_job(User("date").remind, "date", run_date=at)
        process.add_job(User("now").remind)
    world.run(3)
    assert sorted(CALLS) == [("date",)] * 2 + [("now",)] * 2


def test_a_job_after_the_start_runs_as_often_as_one_process_has_added_it(world, store):
    plain = [{"a": (1, 2.5), "b": {b"x"}}, date(2027, 1, 1), Decimal("1.10"), Path("a"), UUID(int=1), world.now()]
    for own in ("ann", "bob"):
        process = world.process(jobstores={"default": store()}).begin()
        for name in ("twice", own, "twice", "once"):
            process.add_job(work, "cron", second="*/2", args=[name, *plain])
        process.send()
    world.run(3)
    assert sorted(call[0] for call in CALLS) == ["ann", "bob", "once", "twice", "twice"]


@pytest.mark.parametrize(
    ("notifies", "expected"),
    [
        ([None], Notify()),
        ([[]], Notify(is_quiet=True)),
        ([[], None], Notify(is_quiet=True)),
        ([[], "ops"], Notify(("ops",))),
        (["ops", []], Notify(is_quiet=True)),
        (["ops", None], Notify(("ops",))),
    ],
)
def test_a_job_has_the_notify_of_the_last_scheduler_that_was_given_one(world, store, notifies, expected):
    for notify in notifies:
        process = world.process(jobstores={"default": store()}, **({} if notify is None else {"notify": notify}))
        process.add_job(work, "cron", second="*/2", id="job", replace_existing=True)
        process.begin()
    assert [job.definition.notify for job in world.state.jobs.values()] == [expected]


def test_a_scheduler_without_notify_declares_what_release_0_7_0_does(world):
    process = world.process().begin()
    body = process._claimer.cluster.declaration(process.add_job(work), schedule="", version="")
    assert (body["notify"], "quiet" in body) == ([], False)


def test_a_quiet_job_is_declared_without_that_field_below_level_8(world):
    world.state.level = 7
    process = world.process(notify=[])
    process.add_job(work, "cron", second="*/2", id="job")
    process.begin()
    assert [job.definition.notify for job in world.state.jobs.values()] == [Notify()]


def test_a_stored_job_that_was_modified_is_not_replaced_by_a_new_one(world):
    rows = MemoryJobStore()
    for name in ("ann", "bob"):
        process = world.process(jobstores={"default": SharedStore(rows)}).begin()
        process.add_job(work, "cron", second="*/2", args=["draft"]).modify(args=[name])
    world.run(3)
    assert sorted(CALLS) == [("ann",), ("bob",)]


def test_local_jobs_run_in_every_process(world):
    start(world, LocalJobStore, 2, "cron", second="*/2")
    world.run(2)
    assert (len(CALLS), len(world.state.jobs)) == (2, 0)


def test_a_stored_job_outlives_its_process(world):
    one, other = (world.process(jobstores={"default": ClusterJobStore()}).begin() for _ in range(2))
    one.add_job(User("ann").remind, "date", run_date=world.now() + timedelta(seconds=3), id="remind ann")
    with pytest.raises(ConflictingIdError):
        other.add_job(work, id="remind ann")
    world.kill(one)
    world.run(5)
    assert (CALLS, other.get_jobs()) == ([("ann",)], [])


@pytest.mark.parametrize("lacks", ["function", "executor"])
def test_an_old_process_never_deletes_a_stored_job_that_it_cannot_run(world, monkeypatch, lacks):
    (new,) = start(
        world, ClusterJobStore, 1, "cron", second="*/2", executor="new" if lacks == "executor" else "default"
    )
    world.kill(new)
    with monkeypatch.context() as patch:
        if lacks == "function":
            patch.delattr(sys.modules[__name__], "work")
        old = world.process(jobstores={"default": ClusterJobStore()}).begin()
        world.run(4)
        if lacks == "function":
            old.remove_all_jobs()
    world.kill(old)
    process = world.process(jobstores={"default": ClusterJobStore()})
    process.executor = type(process.executor)()
    process.remove_executor("default")
    process.add_executor(process.executor, "new" if lacks == "executor" else "default")
    process.begin()
    world.run(1)
    assert world.seconds() == [4]


def test_a_job_of_the_old_adapter_is_replaced_and_the_others_stay(world, caplog):
    for name, owner in (("job", "apscheduler"), ("forgotten", "apscheduler"), ("taken", "ops")):
        builders.put(world.state, name, owner=owner, trigger=EveryTrigger(60_000))
    (process,) = start(world, MemoryJobStore, 1, "cron", second="*/5")
    process.add_job(work, "cron", second="*/5", id="taken")
    world.run(12)
    assert [job_id for job_id, _ in world.ran] == ["job", "job"]
    assert "default/forgotten" in world.state.job_uids
    assert "job taken does not run" in caplog.text


def test_without_a_node_the_scheduler_is_a_plain_one():
    scheduler = BackgroundScheduler(jobstores={"default": ClusterJobStore()})
    scheduler.start()
    try:
        job = scheduler.add_job(work, "interval", hours=1)
        assert (scheduler.get_jobs(), job.misfire_grace_time, scheduler._claimer) == ([job], 3_600, None)
    finally:
        scheduler.shutdown()


BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize(
    "trigger",
    [
        OrTrigger(
            [CronTrigger(day="last fri", hour="2,4-8/2", timezone=BERLIN), CronTrigger(day="last", timezone=UTC)]
        ),
        CalendarIntervalTrigger(months=1, hour=3, start_date=date(2030, 1, 31), timezone=BERLIN),
    ],
)
def test_a_stored_job_comes_back_as_it_was(world, trigger):
    values = [(1, {2}), {3: b"\xff", "$": float("inf")}, Decimal("0.1"), UUID(int=7), Path("a"), User("ann"), work]
    values += [datetime(2030, 10, 27, 2, 30, tzinfo=BERLIN, fold=1), timedelta(days=-1, microseconds=3), "\ud800"]
    job = world.process().begin().add_job(work, trigger, args=values, id="job")
    restored = job_json.from_json(job_json.to_json(job))
    assert repr(restored.args) == repr(tuple(values))
    assert repr(restored.trigger) == repr(trigger)
    assert restored.trigger.get_next_fire_time(None, world.now()) == job.next_run_time


@pytest.mark.parametrize("argument", [sys.stdout, lambda: 1, "x" * 70_000], ids=["file", "lambda", "large"])
def test_a_job_that_cannot_be_stored_is_refused(world, argument):
    process = world.process(jobstores={"default": ClusterJobStore()}).begin()
    with pytest.raises(ValueError, match="job big "):
        process.add_job(work, args=[argument], id="big")
    assert len(world.state.jobs) == 0
