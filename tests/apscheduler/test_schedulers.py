"""Schedulers turn jobs into definitions, and send them to the cluster in the background."""

from __future__ import annotations

import io
import os
import sys
import threading
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import pytest

from peercron.apscheduler import function_call, node_thread, successor
from peercron.apscheduler.call_param import describe_call
from peercron.apscheduler.executors.pool import ProcessPoolExecutor, ThreadPoolExecutor
from peercron.apscheduler.function_call import PARAM, FunctionCall
from peercron.apscheduler.job import Job
from peercron.apscheduler.jobstores.base import JobLookupError
from peercron.apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
from peercron.apscheduler.schedulers import SchedulerAlreadyRunningError, base
from peercron.apscheduler.schedulers.asyncio import AsyncIOScheduler
from peercron.apscheduler.schedulers.background import BackgroundScheduler
from peercron.apscheduler.schedulers.blocking import BlockingScheduler
from peercron.core.schedule.slots import next_slot
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_job
from peercron.jobs import Facts, RunContext, perform
from peercron.system.host.timezone import host_timezone
from peercron.units import format_instant, instant_ms
from tests.polling import until


@pytest.fixture(autouse=True)
def outside_a_job():
    yield
    function_call.called.clear()


def tick(text: str = "tick") -> None: ...


def _tidy_up() -> None: ...


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({"trigger": "interval", "seconds": 3}, {"every": "3000ms"}),
        ({"trigger": "cron", "day_of_week": "mon-fri", "hour": 2}, {"schedule": "0 0 2 * * mon-fri"}),
        ({"trigger": "date", "run_date": "2027-01-01 10:00:00"}, {"at": "2027-01-01T10:00:00+01:00"}),
        ({"trigger": "interval", "hours": 1, "max_instances": 3}, {"concurrency": {"per_job": 3}, "overlap": "allow"}),
        (
            {"trigger": "interval", "hours": 1, "misfire_grace_time": None},
            {"misfire": {"policy": "latest", "window": "30d"}},
        ),
        ({"trigger": "interval", "hours": 1, "next_run_time": None}, {"paused": True}),
    ],
)
def test_jobs_become_valid_definitions(arguments: dict[str, Any], expected: dict[str, Any]) -> None:
    job = BackgroundScheduler(timezone="Europe/Berlin").add_job(tick, args=["x"], id="tick", **arguments)
    assert expected.items() <= job.definition.items()
    assert read_job({"name": job.id} | job.definition).definition.name == "tick"


def test_executors_and_job_stores_are_accepted() -> None:
    options = {"executors": {"default": ThreadPoolExecutor(20)}, "jobstores": {"default": SQLAlchemyJobStore(url="x")}}
    scheduler = BackgroundScheduler(**options)  # type: ignore[arg-type]
    scheduler.add_executor(ProcessPoolExecutor(max_workers=5), "processes")
    assert scheduler.add_job(tick, "interval", hours=1, executor="processes").id == "tick"


def test_settings_can_be_a_dictionary() -> None:
    settings = {"apscheduler.timezone": "Asia/Tokyo", "apscheduler.job_defaults.coalesce": "false"}
    job = BackgroundScheduler(settings).add_job(tick, "interval", hours=1)
    assert job.definition["timezone"] == "Asia/Tokyo"
    assert job.definition["misfire"] == {"policy": "all"}


def test_job_defaults_can_be_one_setting() -> None:
    scheduler = BackgroundScheduler({"apscheduler.job_defaults": {"coalesce": False, "max_instances": 2}})
    job = scheduler.add_job(tick, "interval", hours=1)
    assert (job.definition["misfire"], job.definition["overlap"]) == ({"policy": "all"}, "allow")


def test_times_are_in_the_time_zone_of_the_scheduler() -> None:
    scheduler = BackgroundScheduler(timezone="Asia/Tokyo")
    found = scheduler.add_job(tick, "date", run_date="2050-1-1 8:05:00").next_run_time
    assert found is not None
    assert found.isoformat() == "2050-01-01T08:05:00+09:00"
    assert found.astimezone(scheduler.timezone).hour == 8


@pytest.mark.parametrize("name", ["Asia/Tokyo", ":/usr/share/zoneinfo/Asia/Tokyo"])
def test_tz_is_the_time_zone_of_the_triggers_also_if_localtime_differs(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str
) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/localtime").symlink_to("/usr/share/zoneinfo/Europe/Berlin")
    monkeypatch.setattr(base, "host_timezone", partial(host_timezone, root=tmp_path))
    monkeypatch.setenv("TZ", name)
    assert str(BackgroundScheduler().timezone) == "Asia/Tokyo"


class Shop:
    def close(self) -> None: ...


@pytest.mark.parametrize("function", [lambda: None, Shop().close, partial(tick, "x")])
def test_a_function_that_no_other_process_can_import_is_refused(function: Any) -> None:
    with pytest.raises(ValueError, match="runs in another process, which cannot import it"):
        BackgroundScheduler().add_job(function, "interval", seconds=1)


def test_invalid_jobs_are_refused_where_they_are_added() -> None:
    scheduler = BackgroundScheduler()
    with pytest.raises(ValueError, match="the arguments, so they must be JSON"):
        scheduler.add_job(tick, "interval", [object()], seconds=1)
    with pytest.raises(LookupError, match="there is no trigger 'intervall': use "):
        scheduler.add_job(tick, "intervall", seconds=1)
    with pytest.raises(ValueError, match="week is not supported"):
        scheduler.add_job(tick, "cron", week=2)
    with pytest.raises(ConfigError, match="hour"):
        scheduler.add_job(tick, "cron", hour=25)
    assert scheduler.get_jobs() == []


def test_calls_that_would_fail_at_each_run_are_refused_where_they_are_added() -> None:
    scheduler = BackgroundScheduler()
    with pytest.raises(ValueError, match="tick: too many positional arguments; check `args`"):
        scheduler.add_job(tick, "interval", hours=1, args=["x", "y"])
    with pytest.raises(ValueError, match="max_instances must be at least 1; got 0"):
        scheduler.add_job(tick, "interval", hours=1, max_instances=0)
    with pytest.raises(JobLookupError, match="has not added a job with the id tick"):
        scheduler.pause_job("tick")


def test_ids_are_the_same_in_all_processes_and_differ_by_arguments() -> None:
    first, second = BackgroundScheduler(), BackgroundScheduler()
    assert first.add_job(tick, "interval", seconds=3).id == second.add_job(tick, "interval", seconds=5).id == "tick"
    assert first.add_job(tick, "interval", seconds=3).id == "tick-2"
    anna, ben = first.add_job(tick, args=["anna"]), second.add_job(tick, args=["ben"])
    assert anna.id != ben.id, "a job for one user must not replace the job for another"
    at = datetime(2027, 1, 1, tzinfo=UTC)
    assert first.add_job(tick, "date", run_date=at).id == second.add_job(tick, "date", run_date=at).id


def test_a_private_function_gets_a_valid_id() -> None:
    assert BackgroundScheduler().add_job(_tidy_up, "interval", hours=1).id == "tidy-up"


def test_jobs_can_be_added_while_another_thread_forgets_ended_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base, "PRUNED_JOBS_MIN", 1)
    monkeypatch.setattr(base, "NodeThread", Mock())
    scheduler = BackgroundScheduler()
    scheduler.start()
    later = datetime(2050, 1, 1, tzinfo=UTC)

    def next_run_time(job: Job) -> datetime | None:
        if not scheduler.get_job("meanwhile"):
            scheduler.add_job(tick, "date", run_date=later, id="meanwhile")
        return None if job.id == "ended" else later

    monkeypatch.setattr(Job, "next_run_time", property(next_run_time))
    scheduler.add_job(tick, "date", run_date=later, id="ended")
    assert [job.id for job in scheduler.get_jobs()] == ["meanwhile"]


def test_no_job_is_forgotten_before_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base, "PRUNED_JOBS_MIN", 1)
    monkeypatch.setattr(base, "NodeThread", node := Mock())
    scheduler = BackgroundScheduler()
    for number in range(3):
        scheduler.add_job(tick, args=[str(number)], id=f"now-{number}")
    scheduler.start()
    assert [sent.args[0] for sent in node().send.mock_calls] == ["now-0", "now-1", "now-2"]


def test_a_paused_job_is_not_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base, "PRUNED_JOBS_MIN", 1)
    monkeypatch.setattr(base, "NodeThread", Mock())
    scheduler = BackgroundScheduler()
    scheduler.start()
    job = scheduler.add_job(tick, "date", run_date=datetime(2050, 1, 1, tzinfo=UTC), next_run_time=None)
    assert scheduler.get_jobs() == [job]


def test_a_job_can_be_changed() -> None:
    job = BackgroundScheduler(timezone="UTC").add_job(tick, "interval", hours=1, name="clock")
    job.pause()
    assert job.next_run_time is None
    changed = job.reschedule("cron", hour=2, minute=30)
    assert changed is job, "programs keep the object that add_job returned"
    assert changed.definition["schedule"] == "0 30 2 * * *"
    assert (changed.name, changed.next_run_time) == ("clock", None), "the changed job is still paused"
    found = changed.resume().next_run_time
    assert found is not None
    assert found.astimezone(UTC).time().isoformat() == "02:30:00"
    assert repr(changed) == "<Job (id=tick name=clock)>"


@dataclass
class Order:
    number: int
    placed: datetime
    year: int = field(init=False)

    def __post_init__(self) -> None:
        self.year = self.placed.year


received: list[object] = []


async def receive(*values: object, **named: object) -> None:
    received.extend([*values, named])


async def test_arguments_arrive_with_their_types() -> None:
    order = Order(7, datetime(2026, 12, 24, 18, tzinfo=UTC))
    values = [order, datetime(2026, 12, 24), date(2026, 12, 24), timedelta(minutes=1.5), {"a": [1, None]}]  # noqa: DTZ001
    values.append({1: {2.5: "x"}, (3, "b"): {None: order}})
    described = describe_call(receive, values, {"key": order})
    slot = datetime(2026, 1, 1, tzinfo=UTC)
    facts = Facts(job="default/x", run_id="u/1", slot=slot, attempt=1, token=7, node="a", params={PARAM: described})
    received.clear()
    await perform(FunctionCall, RunContext(facts, None))  # type: ignore[arg-type]
    assert received == [*values, {"key": order}]


async def test_no_function_is_called_before_the_start_date_or_after_the_end_date() -> None:
    days = {"start_date": "2027-03-01", "end_date": date(2027, 3, 8)}
    job = BackgroundScheduler(timezone="Europe/Berlin").add_job(receive, "cron", hour=5, args=["called"], **days)
    assert job.next_run_time == datetime(2027, 3, 1, 4, tzinfo=UTC)
    params: Any = job.definition["params"]
    for slot, calls in (
        (datetime(2027, 2, 28, 22, tzinfo=UTC), 0),
        (datetime(2027, 2, 28, 23, tzinfo=UTC), 1),
        (datetime(2027, 3, 7, 23, tzinfo=UTC), 1),
        (datetime(2027, 3, 8, 4, tzinfo=UTC), 0),
    ):
        facts = Facts(job="default/x", run_id="u/1", slot=slot, attempt=1, token=7, node="a", params=params)
        received.clear()
        await perform(FunctionCall, RunContext(facts, None))  # type: ignore[arg-type]
        assert received.count("called") == calls, slot


async def test_the_function_is_called_at_a_start_date_with_microseconds() -> None:
    start = datetime(2027, 3, 1, 5, 0, 7, 123_456, tzinfo=UTC)
    job = BackgroundScheduler().add_job(receive, "interval", hours=1, args=["called"], start_date=start)
    first = next_slot(read_job({"name": "x"} | job.definition).definition.trigger, instant_ms(start) - 1, "")
    assert first is not None
    params: Any = job.definition["params"]
    slot = datetime.fromisoformat(format_instant(first))
    facts = Facts(job="default/x", run_id="u/1", slot=slot, attempt=1, token=7, node="a", params=params)
    received.clear()
    await perform(FunctionCall, RunContext(facts, None))  # type: ignore[arg-type]
    assert received == ["called", {}]


def sent_after(row: dict[str, Any], **options: Any) -> list[Any]:
    """Return the client calls of `_pause_until_start` for a job with these options. `row`: the job in the cluster."""
    job, client = BackgroundScheduler().add_job(tick, "interval", hours=1, **options), Mock()
    node_thread._pause_until_start(client, job.id, job.definition, row)  # type: ignore[arg-type]
    return client.jobs.method_calls


def test_the_pause_until_the_start_date_ends_before_the_first_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_thread, "_now", lambda: datetime(2027, 1, 1, tzinfo=UTC))
    (paused,) = sent_after({"paused": False}, start_date=datetime(2027, 1, 1, 1, tzinfo=UTC))
    assert paused.kwargs["duration"] < timedelta(hours=1) - timedelta(seconds=5)


def test_a_job_without_a_later_start_date_no_longer_waits_for_it() -> None:
    waiting, by_hand = {"paused": True, "pause_note": node_thread.WAITS_FOR_START}, {"paused": True}
    assert sent_after(waiting) == [call.resume("tick")]
    assert sent_after(waiting, start_date="2026-01-01") == [call.resume("tick")]
    assert sent_after(waiting, next_run_time=None) == sent_after(by_hand) == sent_after({"paused": False}) == []
    assert sent_after(by_hand, start_date="2500-01-01") == [], "the job stays paused after its start_date"


def test_a_job_is_not_deleted_while_its_last_run_is_active() -> None:
    client, ended = Mock(), {"params": {"end": "2026-01-01T00:00:00+00:00"}, "last": None}
    client.jobs.list.return_value = [
        ended | {"key": key, "running": running, "queued": queued}
        for key, running, queued in (("active", 1, 0), ("queued", 0, 1), ("done", 0, 0))
    ]
    node_thread._delete_ended_jobs(client)
    assert client.jobs.delete.mock_calls == [call("done")]


def test_jobs_can_be_changed_during_a_cleanup(monkeypatch: pytest.MonkeyPatch) -> None:
    thread = node_thread.NodeThread({}, (), show_output=False)

    def delete_ended_jobs(_: object) -> None:
        sender = threading.Thread(target=thread.send, args=("tick", None), daemon=True)
        sender.start()
        sender.join(10)
        assert not sender.is_alive()

    monkeypatch.setattr(node_thread, "FIRST_CLEANUP_S", 0)
    monkeypatch.setattr(node_thread, "_delete_ended_jobs", delete_ended_jobs)
    client = Mock(**{"jobs.list.return_value": []})
    thread._send_next(client)
    assert client.jobs.delete.mock_calls == [call("tick")]


async def test_start_returns_before_the_node_runs(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    entered, release = threading.Event(), threading.Event()

    def start_slowly(**_: object) -> None:
        entered.set()
        release.wait()
        raise ValueError("invalid peers")

    monkeypatch.setattr(node_thread, "start_in_thread", start_slowly)
    scheduler = AsyncIOScheduler()
    scheduler.add_job(tick, "interval", seconds=3)
    scheduler.start()
    assert entered.wait(10)
    scheduler.add_job(tick, "interval", seconds=5)
    assert scheduler.running
    thread = scheduler._thread
    scheduler.shutdown()
    assert not scheduler.running
    release.set()
    assert thread is not None
    thread.stop()
    assert "no job runs here" in caplog.text


def test_a_scheduler_in_gunicorns_master_starts_in_each_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    """With --preload, only the master calls `start`. Workers do not have its threads."""
    began, register = threading.Event(), Mock()

    def start_in_thread(**_: object) -> Mock:
        began.set()
        return Mock(enabled=False)

    monkeypatch.setattr(os, "register_at_fork", register)
    monkeypatch.setattr(node_thread, "start_in_thread", start_in_thread)
    monkeypatch.setattr(node_thread, "RETRY_S", 0)
    is_master = Mock(side_effect=[True, True, False])
    monkeypatch.setattr(node_thread.server_processes, "is_master", is_master)
    thread = node_thread.NodeThread({}, (), show_output=False)
    thread.start()
    assert not began.is_set()
    start_in_worker = register.call_args.kwargs["after_in_child"]
    start_in_worker()
    assert began.wait(10)
    assert is_master.call_count == 3, "the node starts when the worker is ready"
    start_in_worker()  # Python calls this again if the worker forks; a second start of the thread would raise an error


def test_a_blocking_scheduler_does_not_block_a_process_without_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base, "NodeThread", Mock())
    BlockingScheduler(node={"enabled": False}).start()
    # A worker imports the module of the function that it runs, and many modules call `start` at their end. In a worker,
    # this call must return at once.
    monkeypatch.setattr(sys, "orig_argv", ["python", "-m", "peercron.execution.worker"])
    BlockingScheduler(node={"enabled": True}).start()


async def test_shutdown_ends_start_also_after_a_refused_second_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base, "NodeThread", Mock())
    scheduler = BlockingScheduler(node={"enabled": True})
    starter = threading.Thread(target=scheduler.start, daemon=True)
    starter.start()
    await until(lambda: scheduler.running)
    with pytest.raises(SchedulerAlreadyRunningError):
        scheduler.start()
    scheduler.shutdown()
    starter.join(10)
    assert not starter.is_alive()


def test_the_output_of_all_nodes_of_this_process_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    """One process may run two nodes: its own, and that of an ended process of the same application."""
    node, client = Mock(address=None, running_addresses=["h:7401", "h:7400"]), Mock()
    members = [{"name": f"n{port}", "address": f"h:{port}"} for port in (7400, 7401, 7402)]
    client.status.return_value = {"node": "n7401", "members": members}
    client.jobs.find_run = lambda name: {"params": {PARAM: ""}, "attempts": [{"node": name}], "output_tail": name}
    printer = node_thread._OutputPrinter(node)
    for name in ("n7400", "n7401", "n7402"):
        printer._print(client, name)
    printer.stop()
    assert capsys.readouterr().out == "n7400n7401"


def test_output_that_the_terminal_cannot_show_does_not_end_the_printing(monkeypatch: pytest.MonkeyPatch) -> None:
    stdout = io.TextIOWrapper(io.BytesIO(), encoding="latin-1")
    monkeypatch.setattr(sys, "stdout", stdout)
    node, client = Mock(address=None, running_addresses=["h:7400"]), Mock()
    client.status.return_value = {"members": [{"name": "a", "address": "h:7400"}]}
    client.jobs.find_run.return_value = {"params": {PARAM: ""}, "attempts": [{"node": "a"}], "output_tail": "ü → 5"}
    printer = node_thread._OutputPrinter(node)
    printer._print(client, "run")
    printer.stop()
    stdout.seek(0)
    assert stdout.read() == "ü ? 5"


def test_a_job_whose_line_is_gone_is_named_once_after_the_start(monkeypatch, caplog):
    monkeypatch.setattr(node_thread, "FIRST_CLEANUP_S", 0)
    thread, client = node_thread.NodeThread({}, {"kept"}, show_output=False), Mock()
    client.jobs.list.return_value = [{"name": "kept"}, {"name": "gone"}, {"name": "reminder", "at": "2030-01-01"}]
    monkeypatch.setattr(node_thread, "_delete_ended_jobs", lambda _: thread.stop())
    thread._send_next(client)
    (warning,) = caplog.messages
    assert "get_jobs() does not list: gone; delete" in warning
    assert "peercron.contrib.apscheduler" in warning


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(("program", "count"), [("pytest", 1), ("peercron", 0)])
def test_the_first_start_names_the_successor_except_in_the_process_of_a_run(monkeypatch, caplog, program, count):
    monkeypatch.setattr(base, "NodeThread", Mock())
    monkeypatch.setattr(sys, "argv", [program])
    successor.announce.cache_clear()
    for kind in (BackgroundScheduler, AsyncIOScheduler, BlockingScheduler):
        kind().start()
    assert caplog.text.count("peercron.contrib.apscheduler replaces it") == count


def add_another_job():
    BackgroundScheduler().add_job(tick, id="another")


async def test_a_job_that_adds_a_job_is_told_that_this_has_no_effect(caplog):
    job = BackgroundScheduler().add_job(add_another_job, "interval", hours=1)
    assert caplog.messages == []
    slot = datetime(2027, 1, 1, tzinfo=UTC)
    facts = Facts(
        job="default/x", run_id="u/1", slot=slot, attempt=1, token=7, node="a", params=job.definition["params"]
    )
    await perform(FunctionCall, RunContext(facts, None))
    assert "job another has no effect" in caplog.text


@pytest.mark.parametrize(
    "use",
    [
        lambda: BackgroundScheduler().add_job(
            tick, "interval", hours=1, next_run_time=datetime(2027, 1, 1, tzinfo=UTC)
        ),
        lambda: BackgroundScheduler(jobstores={"default": SQLAlchemyJobStore(url="sqlite://")}),
        lambda: BackgroundScheduler({"apscheduler.executors.default": {"type": "threadpool"}}),
        lambda: BackgroundScheduler().add_executor(ThreadPoolExecutor(2)),
        lambda: BackgroundScheduler().add_jobstore("memory"),
        lambda: BackgroundScheduler().add_listener(print),
        lambda: BackgroundScheduler().add_job(lambda: None),
        lambda: BackgroundScheduler().add_job(tick, args=[object()]),
    ],
)
def test_whatever_the_adapter_cannot_do_names_its_successor(caplog, use):
    try:
        use()
        said = caplog.text
    except (ValueError, NotImplementedError) as error:
        said = str(error)
    assert "peercron.contrib.apscheduler" in said
