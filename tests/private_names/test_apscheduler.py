"""The private names of APScheduler that peercron uses, and the behaviour that it relies on."""

from __future__ import annotations

import ast
import asyncio
import inspect
import logging
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
from apscheduler import events, util
from apscheduler.executors.debug import DebugExecutor
from apscheduler.executors.pool import ThreadPoolExecutor
from apscheduler.job import Job
from apscheduler.jobstores.base import BaseJobStore
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers.asyncio import AsyncIOScheduler
from apscheduler.schedulers.background import BackgroundScheduler
from apscheduler.schedulers.base import BaseScheduler
from apscheduler.schedulers.blocking import BlockingScheduler
from apscheduler.util import obj_to_ref, ref_to_obj

from peercron.contrib.apscheduler.schedulers import Clustered
from tests.private_names import uses
from tests.private_names.uses import parameters

guards = partial(uses.guards, "contrib/apscheduler/")
PAST, FUTURE = datetime(2000, 1, 1, tzinfo=UTC), datetime(2099, 1, 1, tzinfo=UTC)
#: The private methods that peercron overrides or calls, and their parameters.
METHODS = {
    "_configure": ["self", "config"],
    "_real_add_job": ["self", "job", "jobstore_alias", "replace_existing"],
    "_process_jobs": ["self"],
    "_dispatch_event": ["self", "event"],
    "_create_plugin_instance": ["self", "type_", "alias", "constructor_kwargs"],
    "_lookup_job": ["self", "job_id", "jobstore_alias"],
    "_lookup_executor": ["self", "alias"],
}


def nothing(*_: object, **__: object) -> None:
    pass


class Manual(BaseScheduler):
    """A scheduler that processes its jobs only when a test calls `_process_jobs`."""

    def __init__(self, **options: Any) -> None:
        super().__init__(timezone=UTC, **options)

    def shutdown(self, wait: bool = True) -> None:
        super().shutdown(wait)

    def wakeup(self) -> None:
        pass


@pytest.fixture
def scheduler() -> Iterator[Manual]:
    found = Manual(executors={"default": DebugExecutor()})
    yield found
    if found.running:
        found.shutdown()


@guards("apscheduler.schedulers.base.BaseScheduler", *METHODS)
@pytest.mark.parametrize("name", METHODS)
@pytest.mark.parametrize("kind", [BaseScheduler, BlockingScheduler, BackgroundScheduler, AsyncIOScheduler, Clustered])
def test_a_private_method_has_these_parameters(kind: type, name: str) -> None:
    assert parameters(getattr(kind, name)) == METHODS[name]


@guards("_configure")
def test_all_options_pass_through_configure_without_their_prefix() -> None:
    seen = []

    class Configured(Manual):
        def _configure(self, config: dict[str, Any]) -> None:
            seen.append(config.get("job_defaults"))
            super()._configure(config | {"job_defaults": {"misfire_grace_time": 77}})

    scheduler = Configured()
    scheduler.configure({"apscheduler.job_defaults.coalesce": "false"}, timezone=UTC)
    scheduler.start()
    assert scheduler.add_job(nothing, "date", run_date=FUTURE).misfire_grace_time == 77
    assert seen == [None, {"coalesce": "false"}]
    scheduler.shutdown()


@guards("_real_add_job", "_jobstore_alias")
def test_each_job_reaches_its_store_through_real_add_job(scheduler: Manual) -> None:
    """peercron tells from `running` whether a job was added before the start, and may change the job's id there."""
    seen, add = [], scheduler._real_add_job

    def real_add_job(job: Job, alias: str, replace_existing: bool) -> None:
        seen.append((job.id, alias, replace_existing, scheduler.running, hasattr(job, "next_run_time")))
        job.id = "derived"
        add(job, alias, replace_existing)

    scheduler._real_add_job = real_add_job
    scheduler.add_jobstore(MemoryJobStore(), "other")
    scheduler.add_job(nothing, "date", id="early", run_date=FUTURE, jobstore="other")
    assert seen == []
    scheduler.start()
    scheduler.add_job(nothing, id="late", name="new", next_run_time=FUTURE, jobstore="other", replace_existing=True)
    assert seen == [("early", "other", False, False, False), ("late", "other", True, True, True)]
    assert [(job.id, job.name, job._jobstore_alias) for job in scheduler.get_jobs()] == [("derived", "new", "other")]


@guards("_pending_jobs", "_lookup_job")
def test_jobs_are_pending_before_the_start_and_are_found_through_lookup_job(scheduler: Manual) -> None:
    job = scheduler.add_job(nothing, "date", run_date=FUTURE, jobstore="other", replace_existing=True)
    assert scheduler._pending_jobs == [(job, "other", True)]
    assert scheduler._lookup_job(job.id, None) == (job, None)
    scheduler._lookup_job = lambda *_: (job, None)
    assert scheduler.get_job("any") is scheduler.pause_job("any") is job


@guards("_process_jobs")
def test_process_jobs_submits_the_due_jobs_and_returns_the_time_to_wait(scheduler: Manual) -> None:
    runs = []
    scheduler.start()
    assert scheduler._process_jobs() is None
    scheduler.add_job(runs.append, "date", ["due"], run_date=PAST, misfire_grace_time=None)
    scheduler.add_job(runs.append, "date", ["later"], run_date=FUTURE)
    assert scheduler._process_jobs() > 0
    assert runs == ["due"]


@guards(
    "_process_jobs",
    "apscheduler.schedulers.blocking.BlockingScheduler",
    "apscheduler.schedulers.background.BackgroundScheduler",
)
@pytest.mark.parametrize("kind", [BlockingScheduler, BackgroundScheduler])
def test_a_scheduler_with_a_thread_processes_its_jobs_at_each_wakeup(kind: type) -> None:
    calls = threading.Semaphore(0)
    scheduler = kind(timezone=UTC)
    scheduler._process_jobs = calls.release
    thread = threading.Thread(target=scheduler.start, daemon=True)
    thread.start()
    try:
        assert calls.acquire(timeout=60)
        scheduler.wakeup()
        assert calls.acquire(timeout=60)
    finally:
        scheduler.shutdown()
        thread.join()


@guards("_process_jobs", "apscheduler.schedulers.asyncio.AsyncIOScheduler")
async def test_a_scheduler_with_an_event_loop_processes_its_jobs_there_when_a_thread_wakes_it() -> None:
    threads: asyncio.Queue[int] = asyncio.Queue()
    scheduler = AsyncIOScheduler(timezone=UTC)
    scheduler._process_jobs = lambda: threads.put_nowait(threading.get_ident())
    scheduler.start()
    assert await threads.get() == threading.get_ident()
    await asyncio.to_thread(scheduler.wakeup)
    assert await threads.get() == threading.get_ident()
    scheduler.shutdown()


@guards("_eventloop", "_ioloop", "_reactor")
@pytest.mark.parametrize(
    ("module", "name"), [("asyncio", "_eventloop"), ("tornado", "_ioloop"), ("twisted", "_reactor")]
)
def test_only_a_scheduler_with_an_event_loop_has_an_attribute_for_it(module: str, name: str) -> None:
    """The test reads the source, because two of the modules import a framework."""
    tree = ast.parse(Path(find_spec(f"apscheduler.schedulers.{module}").origin).read_text(encoding="utf-8"))
    (kind,) = [node for node in tree.body if isinstance(node, ast.ClassDef)]
    assert name in [ast.unparse(node.targets[0]) for node in kind.body if isinstance(node, ast.Assign)]
    assert not any(hasattr(other(timezone=UTC), name) for other in (BlockingScheduler, BackgroundScheduler))


@guards("_dispatch_event")
def test_each_event_reaches_the_listeners_through_dispatch_event(scheduler: Manual) -> None:
    dispatched, heard, dispatch = [], [], scheduler._dispatch_event
    scheduler._dispatch_event = lambda event: (dispatched.append(event), dispatch(event))
    scheduler.add_listener(heard.append)
    scheduler.add_executor(ThreadPoolExecutor(1), "pool")
    scheduler.start()
    for job_id, argument, grace_s in (("succeeds", "1", None), ("fails", "x", None), ("late", "1", 1)):
        scheduler.add_job(
            int, "date", [argument], id=job_id, run_date=PAST, misfire_grace_time=grace_s, executor="pool"
        )
    scheduler._process_jobs()
    scheduler.shutdown()
    assert set(heard) == set(dispatched)
    ends = [event for event in dispatched if isinstance(event, events.JobExecutionEvent)]
    assert {event.job_id: (event.code, event.jobstore, event.scheduled_run_time) for event in ends} == {
        "succeeds": (events.EVENT_JOB_EXECUTED, "default", PAST),
        "fails": (events.EVENT_JOB_ERROR, "default", PAST),
        "late": (events.EVENT_JOB_MISSED, "default", PAST),
    }
    assert dispatched[-1].code == events.EVENT_SCHEDULER_SHUTDOWN


@guards("_create_plugin_instance")
def test_a_store_is_created_from_the_name_of_its_plugin(scheduler: Manual) -> None:
    assert type(scheduler._create_plugin_instance("jobstore", "memory", {})) is MemoryJobStore
    with pytest.raises(TypeError):
        scheduler._create_plugin_instance("jobstore", "memory", {"no_such_option": 1})


@guards("_jobstores")
def test_a_store_that_is_replaced_in_jobstores_gets_the_jobs(scheduler: Manual) -> None:
    first, second = MemoryJobStore(), MemoryJobStore()
    scheduler.add_jobstore(first, "other")
    scheduler.add_job(nothing, "date", run_date=FUTURE, jobstore="other")
    assert scheduler._jobstores == {"other": first}
    scheduler._jobstores["other"] = second
    scheduler.start()
    assert (len(first.get_all_jobs()), len(second.get_all_jobs())) == (0, 1)


@guards("_jobstores")
def test_the_default_store_is_added_through_add_jobstore(scheduler: Manual) -> None:
    """peercron wraps the store there."""
    other, add = MemoryJobStore(), scheduler.add_jobstore
    scheduler.add_jobstore = lambda _, alias: add(other, alias)
    scheduler.start()
    assert scheduler._jobstores == {"default": other}


@guards("_jobstores_lock")
def test_the_scheduler_calls_its_stores_with_a_reentrant_lock(scheduler: Manual) -> None:
    held = {}

    class Store(MemoryJobStore):
        def __getattribute__(self, name: str) -> Any:
            if name in BaseJobStore.__abstractmethods__:
                held[name] = held.get(name, True) and scheduler._jobstores_lock._is_owned()
            return super().__getattribute__(name)

    assert isinstance(scheduler._jobstores_lock, type(threading.RLock()))
    scheduler.add_jobstore(Store())
    scheduler.start()
    scheduler.add_job(nothing, "date", run_date=FUTURE).modify(name="other").remove()
    scheduler._process_jobs()
    scheduler.get_jobs()
    scheduler.remove_all_jobs()
    assert held == dict.fromkeys(BaseJobStore.__abstractmethods__, True)


@guards("_executors", "_lookup_executor")
def test_an_executor_is_found_by_its_alias(scheduler: Manual) -> None:
    scheduler.add_executor(executor := DebugExecutor(), "other")
    assert scheduler._executors.keys() == {"default", "other"}
    assert scheduler._lookup_executor("other") is executor
    with pytest.raises(KeyError):
        scheduler._lookup_executor("missing")


@guards("_instances")
def test_an_executor_counts_the_live_runs_of_each_job(scheduler: Manual) -> None:
    may_end = threading.Event()
    scheduler.add_executor(executor := ThreadPoolExecutor(1), "pool")
    scheduler.start()
    job = scheduler.add_job(may_end.wait, "date", [60], run_date=FUTURE, misfire_grace_time=None)
    assert not executor._instances.get(job.id)
    executor.submit_job(job, [PAST])
    count = executor._instances.get(job.id)
    may_end.set()
    executor.shutdown()
    assert count == 1
    assert not executor._instances.get(job.id)


@guards("_logger")
def test_a_scheduler_keeps_its_logger() -> None:
    own = logging.getLogger(__name__)
    assert (Manual()._logger.name, Manual(logger=own)._logger) == ("apscheduler.scheduler", own)


@guards(
    "_scheduler",
    "_alias",
    "apscheduler.jobstores.base.BaseJobStore",
    "apscheduler.jobstores.memory.MemoryJobStore",
)
def test_a_started_store_knows_its_scheduler_and_its_alias(scheduler: Manual) -> None:
    store = MemoryJobStore()
    BaseJobStore.start(store, scheduler, "other")
    assert (store._scheduler, store._alias) == (scheduler, "other")


@guards("__getstate__", "__setstate__", "_scheduler", "_jobstore_alias")
def test_a_job_is_restored_from_its_state_and_works_once_it_has_a_scheduler_and_an_alias(scheduler: Manual) -> None:
    """The cluster stores the state. So a change of its keys is a change of stored data."""
    scheduler.add_jobstore(MemoryJobStore(), "other")
    scheduler.start()
    job = scheduler.add_job(nothing, "date", [1], {"a": 2}, "id", "name", run_date=FUTURE, jobstore="other")
    state = job.__getstate__()
    assert state == {
        "version": 1,
        "id": "id",
        "name": "name",
        "func": obj_to_ref(nothing),
        "args": (1,),
        "kwargs": {"a": 2},
        "trigger": job.trigger,
        "executor": "default",
        "next_run_time": FUTURE,
        "misfire_grace_time": 1,
        "coalesce": True,
        "max_instances": 1,
    }
    restored = Job.__new__(Job)
    restored.__setstate__(state)
    restored._scheduler, restored._jobstore_alias = scheduler, "other"
    assert (restored.__getstate__(), restored.func, restored.pending) == (state, nothing, False)
    restored.remove()
    assert scheduler.get_jobs() == []


@guards("apscheduler.util.signature")
def test_the_arguments_of_a_job_are_checked_with_the_global_signature_of_util(scheduler: Manual, monkeypatch) -> None:
    """peercron replaces this global. Its replacement takes no other option than `follow_wrapped`."""
    calls = []

    def signature(function, *, follow_wrapped: bool = True) -> inspect.Signature:
        calls.append(function)
        return inspect.signature(lambda required: None)

    monkeypatch.setattr(util, "signature", signature)
    with pytest.raises(ValueError, match="required"):
        scheduler.add_job(nothing)
    assert calls == [nothing]


@guards("apscheduler.util.obj_to_ref", "apscheduler.util.ref_to_obj")
def test_a_reference_is_the_module_and_the_qualified_name() -> None:
    for value, reference in ((Job, "apscheduler.job:Job"), (Job.pause, "apscheduler.job:Job.pause")):
        assert (obj_to_ref(value), ref_to_obj(reference)) == (reference, value)
    with pytest.raises(ValueError, match="lambda"):
        obj_to_ref(lambda: None)
