"""Which slots a scheduler runs, in each kind of process."""

from __future__ import annotations

import os
from datetime import UTC
from types import SimpleNamespace

import pytest
from apscheduler.events import EVENT_JOB_EXECUTED
from apscheduler.executors.debug import DebugExecutor
from apscheduler.jobstores.base import ConflictingIdError
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers import blocking

from peercron.client import application, node_directory
from peercron.client.launcher import server_processes
from peercron.contrib.apscheduler import BackgroundScheduler, BlockingScheduler, ClusterJobStore, schedulers
from peercron.contrib.apscheduler.borrowed_node import GONE_S
from peercron.contrib.apscheduler.claimer import Claimer
from peercron.core.commands.leases import CloseClient
from peercron.embedded import node_for_threads
from peercron.errors import ConfigError, Unreachable
from tests.contrib.apscheduler.test_schedulers import CALLS, SharedStore, work


@pytest.fixture
def make(world, monkeypatch, tmp_path):
    """Return a function that makes the scheduler of a program. It has no node, and its threads end at once."""
    CALLS.clear()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("peercron.client.application._current", None)
    monkeypatch.setattr(node_for_threads.NodeInThread, "start", lambda _: None)
    monkeypatch.setattr(blocking.BlockingScheduler, "_main_loop", lambda _: None)
    monkeypatch.setattr(schedulers, "_serve", lambda *_: None)
    monkeypatch.setattr(schedulers, "SystemClock", lambda: world.clock)
    monkeypatch.setattr(schedulers, "call_at_exit", lambda _: None)
    monkeypatch.setattr(os, "register_at_fork", lambda **_: None)

    def make(command, store=None, kind=BackgroundScheduler):
        for name in ("PYTEST_VERSION", "PYTEST_CURRENT_TEST", "PEERCRON_ADDR"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setattr("sys.argv", command.split())
        stores = {"default": store} if store else {}
        return kind(timezone=UTC, jobstores=stores, executors={"default": DebugExecutor()})

    return make


def run(world, processes, seconds):
    for _ in range(seconds):
        world.clock.advance(1)
        for scheduler in processes * 3:
            scheduler._process_jobs()
            while scheduler._claimer and scheduler._claimer.step():
                pass


def while_django_loads(function):
    """Call the function as Django calls `AppConfig.ready`."""
    names = {"__name__": "django.apps.registry", "function": function}
    exec("def populate(): function()\npopulate()", names)


STORES = [lambda: None, lambda: SharedStore(MemoryJobStore()), ClusterJobStore]


@pytest.mark.parametrize("command", ["manage.py runserver", "manage.py migrate", "flask shell", "peercron node"])
@pytest.mark.parametrize("store", STORES)
@pytest.mark.parametrize("embedded", ["", "0"])
def test_a_process_that_only_loads_the_application_runs_no_slot(world, make, monkeypatch, command, store, embedded):
    monkeypatch.setenv("PEERCRON_EMBEDDED", embedded)
    scheduler = make(command, store())
    scheduler.add_job(work, "interval", seconds=1, args=["early"])

    def ready():
        scheduler.start()
        scheduler.add_job(work, "interval", seconds=1, args=["late"], id="late")

    while_django_loads(ready)
    run(world, [scheduler], 2)
    assert CALLS == []
    while_django_loads(lambda: CALLS.extend(scheduler.get_jobs()))
    assert len(CALLS) == 2


def test_a_management_command_runs_its_own_calls(world, make):
    scheduler = make("manage.py import_orders")
    while_django_loads(scheduler.start)
    scheduler.add_job(work, args=["mail"])
    run(world, [scheduler], 2)
    assert (CALLS, scheduler.get_jobs()) == ([("mail",)], [])


def test_a_management_command_changes_the_stored_jobs(world, make):
    command = make("manage.py remind", ClusterJobStore())
    while_django_loads(command.start)
    command.add_job(work, args=["replacing"], id="replacing", replace_existing=True)
    command.add_job(work, args=["after"])
    command.add_job(work, args=["removed"], id="removed")
    command.remove_job("removed")
    run(world, [command], 1)
    assert (CALLS, len(command.get_jobs())) == ([], 2)
    world.is_down = True
    with pytest.raises(Unreachable):
        command.add_job(work, args=["refused"])
    world.is_down = False
    server = make("uvicorn", ClusterJobStore())
    server.start()
    run(world, [server], 2)
    assert sorted(CALLS) == [("after",), ("replacing",)]


def start_ticking(scheduler, ran=None):
    scheduler.add_job(work, "cron", second="*/2", id="job", replace_existing=True)
    if ran is not None:
        scheduler.add_listener(lambda _: ran.append(scheduler), EVENT_JOB_EXECUTED)
    scheduler.start()
    return scheduler


def test_processes_that_are_switched_off_claim_at_the_named_cluster(world, make, monkeypatch):
    processes = [make("app.py") for _ in range(2)]
    monkeypatch.setenv("PEERCRON_EMBEDDED", "0")
    monkeypatch.setenv("PEERCRON_ADDR", "127.0.0.1:1")
    run(world, [start_ticking(each) for each in processes], 7)
    assert len(CALLS) == 3


@pytest.mark.parametrize("command", ["app.py", "manage.py tick"])
@pytest.mark.parametrize("store", STORES[:2])
def test_a_process_that_is_switched_off_and_has_no_cluster_runs_its_slots(
    world, make, monkeypatch, caplog, command, store
):
    monkeypatch.setenv("PEERCRON_EMBEDDED", "0")
    run(world, [start_ticking(make(command, store()))], 7)
    assert (len(CALLS), world.state.jobs) == (3, {})
    assert "runs all jobs itself, because PEERCRON_EMBEDDED is 0" in caplog.text


def test_a_cluster_store_without_a_cluster_is_refused(make, monkeypatch):
    monkeypatch.setenv("PEERCRON_EMBEDDED", "0")
    with pytest.raises(ConfigError, match="ClusterJobStore: this process has no node and no cluster"):
        make("app.py", ClusterJobStore()).start()


def test_a_process_that_is_switched_off_claims_at_the_servers_node_until_that_is_gone(world, make, monkeypatch):
    server, is_up = start_ticking(make("uvicorn")), True
    monkeypatch.setattr(node_directory, "is_starting", lambda _: is_up)
    monkeypatch.setenv("PEERCRON_EMBEDDED", "0")
    guest = start_ticking(make("app.py"))
    run(world, [guest, server], 7)
    assert len(CALLS) == 3
    is_up = False
    with pytest.raises(Unreachable):  # it asks no node that has taken the port
        run(world, [guest], 1)
    world.clock.advance(GONE_S - 0.5)
    guest._process_jobs()
    assert len(CALLS) == 3
    run(world, [guest], 5)
    assert len(CALLS) == 6


@pytest.fixture
def sends_at_once(monkeypatch):
    """Let a scheduler that waits for its claimer do the work of that thread."""

    def wait_until_sent(claimer, names, _):
        while claimer.step():
            pass
        return not any(map(claimer.has_change, names))

    monkeypatch.setattr(Claimer, "wait_until_sent", wait_until_sent)


@pytest.mark.parametrize("command", ["manage.py tick", "flask tick"])
@pytest.mark.parametrize("store", STORES)
@pytest.mark.usefixtures("sends_at_once")
def test_commands_that_start_the_scheduler_themselves_run_each_slot_once(world, make, command, store):
    run(world, [start_ticking(make(command, store())) for _ in range(2)], 7)
    assert len(CALLS) == 3


def test_a_command_that_starts_the_scheduler_leaves_the_slots_to_the_server(world, make):
    ran = []
    server = start_ticking(make("uvicorn"), ran)
    run(world, [server], 1)
    run(world, [start_ticking(make("manage.py remind"), ran), server], 6)
    assert ran == [server] * 3


@pytest.mark.usefixtures("sends_at_once")
def test_the_jobs_of_a_short_command_are_stored_when_its_scheduler_has_started(world, make):
    start_ticking(make("manage.py remind", ClusterJobStore()))
    assert list(world.state.job_uids) == ["default/job"]


def test_a_command_in_another_directory_uses_the_data_beside_its_program(make, monkeypatch, tmp_path):
    (folder := tmp_path / "shop" / "peercron-data").mkdir(parents=True)
    (folder / node_directory.START_LOCK).touch()
    monkeypatch.setattr("__main__.__file__", str(folder.parent / "manage.py"), raising=False)
    make("manage.py remind").start()
    assert application.find_application().folder == folder


def test_two_commands_with_a_blocking_scheduler_run_each_slot_once(world, make):
    processes = [make("manage.py runapscheduler", kind=BlockingScheduler) for _ in range(2)]
    for scheduler in processes:
        scheduler.add_job(work, "cron", second="*/2", id="job")
        scheduler.start()
    run(world, processes, 7)
    assert len(CALLS) == 3


def start_as_script(scheduler, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(server_processes, "is_imported_by_script", lambda: True)
        scheduler.start()


@pytest.mark.parametrize("store", [lambda: None, ClusterJobStore])
@pytest.mark.parametrize("has_own_version", [False, True])
def test_a_script_runs_a_job_only_while_no_server_does(world, make, monkeypatch, store, has_own_version):
    script, server = make("script.py", store()), make("uvicorn", store())
    for scheduler in (script, server):
        words = [scheduler is script and has_own_version]
        scheduler.add_job(work, "cron", second="*/2", id="job", args=words, replace_existing=True)
        scheduler.add_listener(lambda _, own=scheduler: ran.append(own), EVENT_JOB_EXECUTED)
    ran = []
    server.start()
    run(world, [server], 1)
    start_as_script(script, monkeypatch)
    run(world, [script, server], 40)
    assert ran == [server] * 20
    world.commit(CloseClient(server._claimer._session))
    run(world, [script], 6)
    assert ran[20:] == [script] * 3


def test_a_script_runs_the_jobs_that_the_server_lacks(world, make, monkeypatch):
    server = make("uvicorn")
    server.start()
    run(world, [server], 1)
    for seconds in (4, 20):  # at the second start, the cluster cannot tell whose job it is
        script = make("script.py")
        script.add_job(work, "cron", second="*/2", id="job")
        start_as_script(script, monkeypatch)
        run(world, [script, server], seconds - 2)
        CALLS.clear()
        run(world, [script, server], 4)
        assert len(CALLS) == 2
        world.commit(CloseClient(script._claimer._session))


def test_two_scripts_do_not_wait_for_each_other(world, make, monkeypatch):
    processes = [make("script.py") for _ in range(2)]
    for scheduler in processes:
        scheduler.add_job(work, "cron", second="*/2", id="job")
        start_as_script(scheduler, monkeypatch)
    run(world, processes, 7)
    assert len(CALLS) == 3


@pytest.fixture
def server(monkeypatch):
    """Make this process a master. `fork` turns it into the worker."""
    hooks = []
    monkeypatch.setenv("PEERCRON_EMBEDDED", "1")
    monkeypatch.setattr(server_processes, "is_master", lambda: True)
    monkeypatch.setattr(server_processes, "may_change_user", lambda: False)
    monkeypatch.setattr(server_processes, "call_in_workers", hooks.append)

    def fork():
        hooks.pop()()

    return SimpleNamespace(fork=fork)


@pytest.mark.parametrize("kind", ["shared", "cluster", "cluster of root"])
def test_a_master_adds_a_job_only_if_its_store_lacks_it(world, make, server, monkeypatch, caplog, kind):
    rows = MemoryJobStore()
    monkeypatch.setattr(server_processes, "may_change_user", lambda: kind == "cluster of root")
    for start in (1, 2):
        scheduler = make("gunicorn", SharedStore(rows) if kind == "shared" else ClusterJobStore())
        scheduler.start()
        if not scheduler.get_job("job"):
            scheduler.add_job(work, "cron", second="*/2", id="job", args=[start])
        server.fork()
        run(world, [scheduler], 4)
    assert CALLS == [(1,)] * 4
    assert "refused" not in caplog.text


def test_a_master_of_root_refuses_to_list_or_clear_a_store_that_it_cannot_read(make, server, monkeypatch):
    monkeypatch.setattr(server_processes, "may_change_user", lambda: True)
    scheduler = make("gunicorn", ClusterJobStore())
    scheduler.start()
    for method in (scheduler.get_jobs, scheduler.remove_all_jobs):
        with pytest.raises(ConfigError, match="cannot read the jobs"):
            method()


@pytest.mark.parametrize("kind", ["memory", "shared", "cluster"])
def test_a_started_scheduler_in_a_master_works_like_a_running_one(world, make, server, kind):
    store = {"memory": None, "shared": SharedStore(MemoryJobStore()), "cluster": ClusterJobStore()}[kind]
    scheduler = make("gunicorn", store)
    scheduler.start(paused=True)
    assert scheduler.running
    scheduler.add_job(work, "cron", second="*/2", id="cleared")
    scheduler.remove_all_jobs()
    for name in ("kept", "paused", "removed"):
        scheduler.add_job(work, "cron", second="*/2", id=name, args=[name])
    with pytest.raises(ConflictingIdError):
        scheduler.add_job(work, id="kept")
    scheduler.pause_job("paused")
    scheduler.remove_job("removed")
    scheduler.resume()
    assert sorted(job.id for job in scheduler.get_jobs()) == ["kept", "paused"]
    server.fork()
    run(world, [scheduler], 3)
    assert CALLS == [("kept",)]
