"""A supervisor and the processes of an application, joined without a socket. All of them are the test's process."""

from __future__ import annotations

import asyncio
import logging
import math
import os
import shutil
import subprocess
import sys
import threading

import pytest

import peercron
from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, CommandTask, EnvEntry, SecretSource
from peercron.embedded import in_process_jobs as application_jobs
from peercron.embedded import job_runs
from peercron.embedded.in_process_jobs import ApplicationJobs
from peercron.execution import reasons
from peercron.execution.attached import application, attempts, messages, records
from peercron.execution.attached.failures import last_traceback
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.outputs.pieces import read_pieces
from peercron.execution.supervisor import Supervisor
from peercron.formats.jobspec.parse import read_job
from peercron.jobs import class_loader
from peercron.jobs.job_class import runs_in_application
from tests.embedded import in_process_jobs as jobs
from tests.execution.test_job_classes import JobClassHarness
from tests.polling import until

pytestmark = pytest.mark.usefixtures("idle_time")

MODULE = jobs.__name__


class Process:
    """The jobs of one process, and its connection. `facts` replace those of its declaration."""

    def __init__(self, modules, in_process, facts):
        self.jobs, self.facts = ApplicationJobs(modules, main="", in_process=in_process), facts
        self.runs, self.peer, self.renewals = [], None, 0

    async def connect(self, processes):
        loop = asyncio.get_running_loop()

        def deliver(receive, message):
            if self.peer is peer:
                receive(message)

        def to_node(message):
            if isinstance(message, messages.Declare):
                message = messages.Declare(message.declaration | self.facts, message.held, message.is_leaving)
            loop.call_soon(deliver, peer.receive, messages.decode(messages.encode(message)))

        def to_process(message):
            self.runs += [message.key] if isinstance(message, messages.Run) else []
            self.renewals += message.kind == "renew"
            loop.call_soon(deliver, self.jobs.receive, messages.decode(messages.encode(message)))

        peer = self.peer = processes.attach(os.getpid(), to_process)
        self.jobs.connected(to_node)
        await until(lambda: peer in processes.declared)

    def disconnect(self):
        peer, self.peer = self.peer, None
        self.jobs.disconnected()
        peer.disconnected()


class Host(JobClassHarness):
    def __init__(self, folder):
        super().__init__(folder)
        self.attached = []
        (self.data_dir / "output").mkdir(parents=True)

    def new_supervisor(self):
        self.processes = AttachedProcesses()
        config = ExecutionConfig(self.data_dir, "a", attached=self.processes)
        supervisor = Supervisor(config, SystemClock(), self.on_started, self.on_finished)
        guardian = supervisor._commands.guardian
        self.start_guardian, guardian.start = guardian.start, lambda: asyncio.sleep(0)  # most tests need none
        return supervisor

    async def attach(self, modules=(MODULE,), *, in_process=True, **facts):
        process = Process(modules, in_process, facts)
        self.attached.append(process)
        await process.jobs.start()
        await process.connect(self.processes)
        return process

    def call(self, name, entries=(), **given):
        """Launch an attempt of a job of MODULE."""
        self.entries = entries
        return self.launch_class(f"{MODULE}:{name}", **given)

    def launch(self, task, **given):
        return super().launch(ClassTask(task.target, self.entries) if isinstance(task, ClassTask) else task, **given)

    async def restart(self, *, has_lease=True):
        """Replace the node. The processes have no connection afterwards."""
        for process in self.attached:
            process.disconnect()
        await self.supervisor.detach(0)
        self.supervisor = self.new_supervisor()
        await self.supervisor.start()
        if has_lease:
            self.supervisor.set_lease(math.inf, math.inf)

    @property
    def spares(self):
        return list(self.supervisor._commands.class_processes._waiting)


@pytest.fixture
async def host(tmp_path, monkeypatch):
    for name, fresh in (("SEEN", []), ("CONTEXTS", []), ("RELEASE", threading.Event())):
        monkeypatch.setattr(jobs, name, fresh)
    monkeypatch.setattr(application_jobs, "FORGET_S", 0)
    found = Host(tmp_path)
    await found.supervisor.start()
    found.supervisor.set_lease(math.inf, math.inf)
    yield found
    jobs.RELEASE.set()
    for process in found.attached:
        await process.jobs.stop(0)
    await found.close()


def failures(caplog):
    return [
        each for each in caplog.records if each.name.startswith("peercron.job.") and each.levelno >= logging.WARNING
    ]


async def test_a_job_uses_the_objects_and_streams_of_the_application(host, capsys):
    await host.attach()
    stdout, key = sys.stdout, host.call("notes", results="{}")
    result = await host.result(key)
    assert (result.outcome, result.result) == (AttemptState.SUCCEEDED, f'{{"pid":{os.getpid()}}}')
    assert (jobs.SEEN, result.started_ms) == (["hello"], host.started[key])
    assert host.output(key) == result.output_tail == capsys.readouterr().out == "noted hello\n"
    assert sys.stdout is stdout
    assert not host.spares
    host.supervisor.forget(*key)
    await until(lambda: not list((host.data_dir / "attached").iterdir()) and not application_jobs._records)


def kinds_sent_to(host):
    kinds = []
    host.processes.on_message.append(lambda _, message: kinds.append(message.kind))
    return kinds


@pytest.mark.parametrize("cause", ["", "a rate", "many attempts", "a full disk"])
async def test_a_short_run_sends_only_its_end_unless_its_start_needs_a_message(host, monkeypatch, cause):
    await host.attach()
    kinds = kinds_sent_to(host)
    if cause == "many attempts":
        monkeypatch.setattr(attempts, "MARKED_MAX", 0)
    elif cause == "a full disk":
        monkeypatch.setattr(application_jobs, "mark_begun", lambda _: False)
    result = await host.result(key := host.call("notes", has_rate=cause == "a rate"))
    assert kinds == (["begun", "ended"] if cause else ["ended"])
    assert result.started_ms == host.started[key]


@pytest.mark.parametrize("has_begun", [False, True])
async def test_the_node_knows_without_a_message_whether_a_killed_process_had_begun(host, monkeypatch, has_begun):
    process = await host.attach()
    monkeypatch.setattr(attempts, "RECORD_CHECK_S", 60)
    received, before_ms = [], SystemClock().wall_ms()
    process.peer.send = received.append
    key = host.call("notes")
    await until(lambda: received)
    descriptor = records.lock_record(received[0].record)
    assert not has_begun or records.mark_begun(descriptor)
    assert list(records.held_records(host.data_dir).values()), "the next node can read the record"
    os.close(descriptor)
    process.disconnect()
    result = await host.result(key)
    assert (result.outcome, result.never_started) == (AttemptState.LOST, False)
    assert result.started_ms >= before_ms if has_begun else result.started_ms is None


@pytest.mark.parametrize(
    ("name", "reason"),
    [("fails", "ValueError: no pool"), ("exits", "SystemExit: 3"), ("exits_in_a_thread", "SystemExit: 3")],
)
async def test_a_failure_is_logged_once_with_its_exception(host, caplog, name, reason):
    await host.attach()
    await host.attach()
    result = await host.result(host.call(name))
    await host.supervisor.application.failures.close()
    await asyncio.sleep(0)
    assert (result.outcome, result.reason) == (AttemptState.FAILED, reason)
    assert result.output_tail.count(f"in {name}") == 1
    (record,) = failures(caplog)
    assert (record.levelname, record.exc_info[2].tb_frame.f_code.co_name) == ("ERROR", name)


async def test_the_end_of_an_attempt_fits_into_a_message_however_long_its_exception_is(host):
    await host.attach()
    lines = []
    host.processes.on_message.append(lambda _, message: lines.append(messages.encode(message)))
    result = await host.result(host.call("fails_at_length"))
    assert result.reason.startswith("ValueError: xxx")
    assert sum(map(len, lines)) < 50_000


FORKS = """
import asyncio, os, sys, peercron
from peercron.embedded.job_runs import JobRunner
from unittest.mock import Mock

class Forks(peercron.Job):
    async def run(self, ctx):
        if child := os.fork():
            return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        {ending}

async def main():
    context = Mock(job="default/forks", cancelled=asyncio.Event())
    print("the application has", (await JobRunner().start(Forks, context, len).task).returned)

asyncio.run(main())
"""


@pytest.mark.processes
@pytest.mark.parametrize(("ending", "status"), [("sys.exit(3)", 3), ("return", 0), ("raise ValueError", 1)])
def test_a_forked_child_of_a_job_ends_with_the_job_and_is_no_copy_of_the_application(ending, status):
    command = [sys.executable, "-c", FORKS.format(ending=ending)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout == f"the application has {status}\n"
    assert ("ValueError" in done.stderr) == (status == 1)


async def test_exit_codes_mean_the_same_as_in_a_process_of_its_own(host):
    await host.attach()
    assert (await host.result(host.call("exits_without_error"))).outcome is AttemptState.SUCCEEDED
    result = await host.result(host.call("exits", success_codes=(3,)))
    assert (result.outcome, result.exit_code) == (AttemptState.SUCCEEDED, 3)


async def test_a_timeout_cancels_a_coroutine_and_logs_where_it_waited(host, caplog):
    await host.attach()
    result = await host.result(host.call("waits", timeout_ms=100))
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "timed out after 0.1 s")
    (record,) = failures(caplog)
    assert "timed out" in record.getMessage()
    assert "in waits" in caplog.text


async def test_the_end_of_the_lease_cancels_a_coroutine_unless_it_is_extended(host):
    await host.attach()
    key, extended = host.call("waits"), host.call("waits")
    await host.wrote(key, "waits")
    await host.wrote(extended, "waits")
    host.supervisor.extend(*extended, 60)
    host.lease(0, 0)
    result = await host.result(key)
    assert (result.outcome, result.reason, result.output_tail) == ("lost", reasons.LEASE_ENDED, "waits\ncancelled\n")
    assert list(host.supervisor.running) == [extended]


async def test_a_cancelled_thread_keeps_its_attempt_until_it_returns(host, monkeypatch, caplog):
    monkeypatch.setattr(job_runs, "CANCEL_S", 0.01)
    await host.attach()
    key = host.call("blocks")
    await host.wrote(key, "waits")
    host.supervisor.stop(*key, "test")
    await host.wrote(key, job_runs.NOT_CANCELLED)
    await host.supervisor.end_unextended("the next session must not wait for the thread")
    assert jobs.CONTEXTS[0].cancelled.is_set()
    assert key in host.supervisor.running
    jobs.RELEASE.set()
    result = await host.result(key)
    assert (result.outcome, result.reason, failures(caplog)) == (AttemptState.CANCELLED, "test", [])


async def test_the_next_node_adopts_a_running_attempt_before_its_process_connects(host):
    process = await host.attach()
    key = host.call("blocks")
    await host.wrote(key, "waits")
    await host.restart()
    assert host.supervisor.held() == {key}
    await process.connect(host.processes)
    assert not jobs.CONTEXTS[0].cancelled.is_set()
    jobs.RELEASE.set()
    assert (await host.result(key)).outcome is AttemptState.SUCCEEDED
    assert (host.output(key), len(jobs.CONTEXTS)) == ("waits\nreleased\n", 1)


async def test_a_result_waits_for_a_node_that_puts_it_into_the_log(host):
    process = await host.attach()
    key = host.call("notes")
    await host.result(key)
    host.results.clear()
    await host.restart()
    await process.connect(host.processes)
    assert (await host.result(key)).outcome is AttemptState.SUCCEEDED
    assert jobs.SEEN == ["hello"]


async def test_an_attempt_outlives_its_connection_and_ends_with_its_function(host, monkeypatch, caplog):
    monkeypatch.setattr(application_jobs, "CANCEL_S", 0)
    process, other = await host.attach(), await host.attach(loaded_s=0)
    other.peer.receive(messages.Leaving())
    key = host.call("blocks")
    await host.wrote(key, "waits")
    await process.jobs.stop(0)
    process.disconnect()
    await asyncio.sleep(0.1)  # the node checks the record twice
    assert key in host.supervisor.running
    jobs.RELEASE.set()
    result = await host.result(key)
    assert (result.outcome, result.reason) == (AttemptState.LOST, reasons.APPLICATION_ENDED)
    await until(lambda: any("was lost" in each.getMessage() for each in failures(caplog)))


@pytest.mark.parametrize("name", ["waits", "blocks"])
async def test_a_process_that_stops_names_its_unfinished_jobs_and_the_remedy(host, monkeypatch, caplog, name):
    monkeypatch.setattr(application_jobs, "CANCEL_S", 0)
    process = await host.attach()
    await host.result(host.call("notes"))
    await host.wrote(host.call(name), "waits")
    for attempt in process.jobs._attempts.values():
        attempt.variables["PEERCRON_ATTEMPT"] = "6"
    await process.jobs.stop(0.01)
    (line,) = [line for line in caplog.messages if " is cancelled " in line]
    assert "within the 0.01 s" in line
    assert "it has now begun 6 times, and may never end: raise shutdown_timeout" in line


def test_the_log_names_the_remedy_for_a_job_whose_process_is_killed_again_and_again(caplog):
    for attempt in (1, 2):
        application_jobs._log_report(messages.Failed("default/a", "1", attempt, "lost", reasons.APPLICATION_ENDED, ""))
    assert ["begun 2 times" in line for line in caplog.messages] == [False, True]


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(application_jobs, "NODE_AWAY_S", 0.4)
    monkeypatch.setattr(application_jobs, "UNREAD_S", 0.1)
    monkeypatch.setattr(attempts, "RENEW_S", 0.01)


async def attach_with_lease(host):
    """Give the node a lease with an end, as one of several members has."""
    ends_s = SystemClock().monotonic() + 3_600
    host.supervisor.set_lease(ends_s, ends_s)
    return await host.attach()


async def test_a_job_needs_renewals_only_while_its_node_needs_a_lease(host, impatient):
    process = await host.attach()
    await host.wrote(host.call("waits"), "waits")
    await until(lambda: process.renewals > 1)
    (attempt,) = process.jobs._attempts.values()
    assert attempt.expiry is None
    await attach_with_lease(host)
    await until(lambda: attempt.expiry is not None)


async def test_a_process_without_a_node_cancels_its_jobs(host, impatient):
    process = await host.attach()
    key = host.call("waits")
    await host.wrote(key, "waits")
    process.disconnect()
    await host.wrote(key, "cancelled")
    await process.connect(host.processes)
    assert (await host.result(key)).reason == reasons.NODE_DIED


@pytest.mark.parametrize("name", ["waits", "blocks"])
@pytest.mark.parametrize("node", ["fails at its start", "never gets a lease", "is frozen"])
async def test_a_connection_to_a_node_that_does_not_work_keeps_no_job_alive(host, impatient, caplog, node, name):
    process = await attach_with_lease(host)
    key = host.call(name)
    await host.wrote(key, "waits")
    if node == "is frozen":
        process.peer = None  # no message arrives any more, and the connection stays open
    elif node == "fails at its start":
        process.disconnect()
        process.jobs.connected(lambda _: None)  # the process itself has created the node's socket
    else:
        await host.restart(has_lease=False)
        await process.connect(host.processes)
    (attempt,) = process.jobs._attempts.values()
    await until(lambda: attempt.cancelled)
    assert attempt.cancelled == ("lost", reasons.NODE_DIED)
    assert "its node has not confirmed the run" in caplog.text


async def test_a_job_goes_on_while_its_node_works_even_if_the_event_loop_was_blocked(host, impatient):
    process = await attach_with_lease(host)
    key = host.call("blocks")
    await host.wrote(key, "waits")
    process.renewals = 0
    await until(lambda: process.renewals)
    threading.Event().wait(application_jobs.NODE_AWAY_S)  # blocks the event loop, as a careless coroutine does
    await until(lambda: process.renewals > 10)
    assert not jobs.CONTEXTS[0].cancelled.is_set()


async def test_a_node_of_the_last_release_confirms_a_job_by_its_connection(host, impatient):
    process = await attach_with_lease(host)
    key = host.call("waits")
    await host.wrote(key, "waits")
    process.peer = None
    ((stem, attempt),) = process.jobs._attempts.items()
    process.jobs.receive(messages.decode(f'{{"is": "report", "key": "{stem}"}}'.encode()))
    assert attempt.expiry is None
    process.jobs.disconnected()
    await host.wrote(key, "cancelled")


async def test_runs_go_to_the_least_busy_process_and_shards_to_different_ones(host):
    processes = [await host.attach() for _ in range(3)]
    for key in [host.call("waits") for _ in range(4)]:
        await host.wrote(key, "waits")
    assert sorted(len(process.runs) for process in processes) == [1, 1, 2]
    for n in range(3):
        host._token += 1
        spec = next(iter(host.supervisor.running.values()))
        await host.result(host.launch(ClassTask(f"{MODULE}:notes"), run_id=f"uid/0#{n}", env=spec.env))
    assert sorted(len(process.runs) for process in processes) == [2, 2, 3]


@pytest.mark.parametrize(
    ("difference", "is_used"),
    [
        ({"changed_s": 15}, False),
        ({"environment": {"DATABASE": "new"}}, False),
        ({"directory": "/srv/releases/2"}, False),
        ({"environment": {"APP_WORKER_ID": "2"}}, True),
        ({}, True),
    ],
)
async def test_after_a_deployment_no_run_goes_to_an_old_process(host, difference, is_used):
    same = {"environment": {}, "changed_s": 5}
    new = await host.attach(**same | {"loaded_s": 20} | difference)
    old = await host.attach(**same | {"loaded_s": 10})  # the order of connections does not matter
    for key in [host.call("waits") for _ in range(2)]:
        await host.wrote(key, "waits")
    assert (len(new.runs), len(old.runs)) == ((1, 1) if is_used else (2, 0))


async def test_definitions_never_return_to_an_older_version(host, monkeypatch):
    modules = host.supervisor.application.modules
    await host.attach(loaded_s=10)
    assert await host.supervisor.scan() == [host_module := (await host.supervisor.scan())[0]]
    assert host_module.document == class_loader.document(MODULE)
    monkeypatch.setattr(jobs.notes, "description", "new", raising=False)
    new = await host.attach(loaded_s=20)
    assert modules.has_news()
    await host.supervisor.scan()
    monkeypatch.delattr(jobs.notes, "description")
    new.disconnect()
    await host.attach(loaded_s=10)  # the old server has forked another worker
    assert not modules.has_news()
    assert (await host.supervisor.scan())[0].document["jobs"][0]["description"] == "new"


async def test_jobs_are_defined_again_when_a_renamed_module_leaves_or_returns(host):
    modules, renamed = host.supervisor.application.modules, {"loaded_s": 20, "modules": {"renamed": ""}}
    await host.attach(loaded_s=10)
    new = await host.attach(**renamed)
    await host.supervisor.scan()
    new.disconnect()  # the deployment is rolled back, and the old process is still there
    assert modules.has_news()
    assert [each.module for each in await host.supervisor.scan()] == [MODULE]
    assert not modules.has_news()
    await host.attach(**renamed)
    assert modules.has_news()


async def test_a_module_that_cannot_be_imported_is_reported(host):
    await host.attach(("no_such_jobs", MODULE))
    assert [each.problem for each in await host.supervisor.scan()] == [
        "this node has no Python module no_such_jobs",
        "",
    ]


async def test_an_attempt_waits_for_a_process_until_the_node_stops(host):
    key = host.call("notes")
    process = await host.attach()
    assert (await host.result(key)).outcome is AttemptState.SUCCEEDED
    await process.jobs.stop(0)
    key = host.call("notes")
    host.processes.close()
    result = await host.result(key)
    assert (result.outcome, result.never_started, jobs.SEEN) == (AttemptState.LOST, True, ["hello"])


async def test_a_job_keeps_as_much_output_as_it_says(host):
    await host.attach()
    key = host.call("talks", output_bytes_max=2 << 20)
    await host.result(key)
    assert [piece.offset >> 20 for piece in read_pieces(host.supervisor.log_path(*key))] == [0, 4, 5]


async def test_a_cancellation_that_no_node_has_asked_for_is_a_failure(host):
    await host.attach()
    result = await host.result(host.call("stops_its_helper"))
    assert (result.outcome, result.reason, jobs.SEEN) == (AttemptState.FAILED, "CancelledError", [])


async def test_a_timeout_cancels_a_coroutine_that_has_set_its_own_event(host):
    await host.attach()
    key = host.call("stops_its_helper", params=(("then_waits", "true"),), timeout_ms=100)
    assert (await host.result(key, 5)).outcome is AttemptState.TIMED_OUT


async def test_a_result_over_its_limit_and_an_output_that_cannot_be_written_are_named(host):
    await host.attach()
    dropped = await host.result(host.call("returns_too_much", results="{}"))
    (host.data_dir / "output").rename(host.data_dir / "away")
    lost = await host.result(host.call("notes"))
    assert (dropped.outcome, dropped.reason, "longer than" in dropped.result_dropped) == (
        AttemptState.SUCCEEDED,
        "",
        True,
    )
    assert (lost.outcome, lost.reason.partition(":")[0]) == (AttemptState.SUCCEEDED, "output lost")


async def test_an_attempt_whose_secret_is_missing_fails_without_a_start(host):
    await host.attach()
    result = await host.result(host.call("notes", (EnvEntry("WORD", SecretSource.ENV, "NO_SUCH_VARIABLE"),)))
    assert (result.outcome, result.reason[:13], jobs.SEEN) == (AttemptState.FAILED, "cannot start:", [])


@pytest.mark.parametrize(
    ("key", "given", "memory"),
    [
        ("kill_grace", {"kill_grace_ms": 500}, 0),
        ("processes_max", {"processes_max": 3}, 0),
        ("memory_max", {}, 1 << 30),
    ],
)
async def test_a_limit_that_a_file_gives_to_a_job_that_insists_fails_its_attempt(host, key, given, memory):
    await host.attach()
    task = ClassTask(f"{MODULE}:notes", memory_max_bytes=memory)
    result = await host.result(JobClassHarness.launch(host, task, **given))
    assert (result.outcome, jobs.SEEN) == (AttemptState.FAILED, [])
    assert f"{key}: needs a process of the job's own" in result.reason


def test_the_application_knows_the_default_of_kill_grace():
    assert read_job({"name": "a", "shell": "true"}).definition.kill_grace_ms == application_jobs.KILL_GRACE_MS


async def test_an_attempt_whose_variables_the_process_lacks_fails_without_a_start(host, monkeypatch):
    monkeypatch.setenv("STAGE", "production")
    await host.attach()
    result = await host.result(host.call("notes", (EnvEntry("STAGE", SecretSource.LITERAL, "staging"),)))
    assert (result.outcome, "has another STAGE" in result.reason, jobs.SEEN) == (AttemptState.FAILED, True, [])
    await host.result(host.call("notes", (EnvEntry("STAGE", SecretSource.LITERAL, "production"),)))
    assert jobs.SEEN == ["hello"]


async def test_an_attempt_without_a_record_or_without_a_process_is_given_back(host, monkeypatch):
    monkeypatch.setattr(attempts, "ATTACH_WAIT_S", 0)
    alone = await host.result(host.call("notes"))
    await host.attach()
    shutil.rmtree(host.data_dir / "attached", ignore_errors=True)
    (host.data_dir / "attached").touch()
    unrecorded = await host.result(host.call("notes"))
    (host.data_dir / "attached").unlink()
    assert [(each.outcome, each.never_started) for each in (alone, unrecorded)] == [(AttemptState.LOST, True)] * 2
    assert jobs.SEEN == []


async def test_secrets_are_masked_in_the_output(host, monkeypatch):
    monkeypatch.setenv("WORD", "noted hello")
    await host.attach()
    key = host.call("notes", (EnvEntry("WORD", SecretSource.ENV, "WORD"),))
    assert (await host.result(key)).output_tail == host.output(key) == "***\n"


async def test_secrets_are_masked_in_the_log_of_the_application(host, monkeypatch, caplog, capsys):
    monkeypatch.setenv("WORD", "correct-horse")
    await host.attach()
    await host.result(host.call("tells_its_secret", (EnvEntry("WORD", SecretSource.ENV, "WORD"),)))
    own, failure = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert own.getMessage().startswith("no login with ***\nTraceback")
    assert all(part in failure.getMessage() for part in ("OSError: ***", "in tells_its_secret", "no pool at ***"))
    assert failure.msg.startswith("job %s failed"), "error trackers group by this text"
    assert "correct-horse" not in caplog.text + repr([vars(own), vars(failure)])
    assert capsys.readouterr().out == "using ***\n"


async def test_an_exception_without_a_secret_stays_in_its_log_record(host, monkeypatch, caplog):
    monkeypatch.setenv("WORD", "correct-horse")
    await host.attach()
    await host.result(host.call("fails", (EnvEntry("WORD", SecretSource.ENV, "WORD"),)))
    assert [record.exc_info[0] for record in failures(caplog)] == [ValueError]


@pytest.mark.processes
async def test_commands_get_the_environment_of_the_newest_process(host):
    await host.start_guardian()
    await host.attach(environment={"TZ": "Asia/Tokyo", "KEY": "of-the-deployment"})
    entry = EnvEntry("KEY", SecretSource.ENV, "KEY", mask=False)
    result = await host.run(CommandTask(shell="echo $TZ $KEY", env=(entry,)))
    assert result.output_tail == "Asia/Tokyo of-the-deployment\n"


@pytest.mark.processes
async def test_a_failure_in_a_process_of_its_own_is_logged_once_with_its_traceback(host, caplog):
    await host.start_guardian()
    await host.attach()
    await host.attach()
    assert (await host.result(host.call("fails_in_own_process"))).reason == "ValueError: no price"
    (record,) = await until(lambda: failures(caplog))
    assert record.getMessage().splitlines()[1] == "Traceback (most recent call last):"
    assert "KeyError: 'price'" in record.getMessage()
    assert record.getMessage().endswith("ValueError: no price")


@pytest.mark.processes
async def test_class_processes_start_on_demand_like_the_newest_process(host, monkeypatch, tmp_path):
    await host.start_guardian()
    monkeypatch.setattr(application, "SPARE_S", 1.5)
    await host.attach(loaded_s=10, environment={"DEPLOYMENT": "old"}, directory=str(tmp_path))
    await host.supervisor.scan()
    assert not host.spares
    assert (await host.result(host.call("own_process"))).output_tail.split()[1:] == [str(tmp_path), "old"]
    assert len(host.spares) == 1
    await host.attach(loaded_s=20, environment={"DEPLOYMENT": "new"}, in_process=False)
    pid, directory, deployment = (await host.result(host.call("own_process"))).output_tail.split()
    assert (int(pid) != os.getpid(), directory != os.getcwd(), deployment) == (True, True, "new")
    await until(lambda: not host.spares)
    host.supervisor.application.prepare(f"{MODULE}:notes", 5)
    assert not host.spares
    host.supervisor.application.prepare(f"{MODULE}:own_process", 5)
    assert len(host.spares) == 1


@pytest.mark.processes
async def test_without_in_process_only_jobs_that_ask_for_it_run_in_the_application(host, capsys):
    await host.start_guardian()
    process = await host.attach(("tests.execution.test_job_classes", "this"), in_process=False)
    assert "this" not in sys.modules
    assert (await host.result(host.call("elsewhere"))).outcome is AttemptState.SUCCEEDED
    assert not process.runs
    key = host.call("notes")  # its module is not among the declared ones
    assert (await host.result(key)).outcome is AttemptState.SUCCEEDED
    assert (jobs.SEEN, host.output(key), capsys.readouterr().out) == (["hello"], "noted hello\n", "")


@pytest.mark.parametrize(
    ("keys", "plain", "coroutine"),
    [
        ({}, True, True),
        ({"timeout": "1m"}, False, True),
        ({"in_process": False}, False, False),
        ({"memory_max": "1GiB"}, False, False),
        ({"env": {"A": "1"}}, False, False),
        ({"env_file": {"file": "/etc/shop.env"}}, False, False),
        ({"cwd": "/"}, False, False),
        ({"kill_grace": "1s"}, False, False),
        ({"in_process": True, "timeout": "1m"}, True, True),
    ],
)
def test_some_keys_give_a_job_a_process_of_its_own(keys, plain, coroutine):
    async def run_coroutine(): ...

    kinds = [peercron.job(**keys)(function) for function in (lambda: None, run_coroutine)]
    assert [runs_in_application(kind, by_default=True) for kind in kinds] == [plain, coroutine]
    assert {runs_in_application(kind, by_default=False) for kind in kinds} == {keys.get("in_process", False)}


def test_the_last_traceback_includes_its_causes():
    start = "Traceback (most recent call last):\n"
    chain = (
        f"{start}KeyError\n\nDuring handling of the above exception, another exception occurred:\n\n{start}OSError\n"
    )
    assert last_traceback(f"{start}handled\nworking\n{chain}") == chain
    assert last_traceback("working\n") == ""


WITHOUT_POSIX = """
import asyncio, datetime, os, sys
sys.modules.update(dict.fromkeys(("fcntl", "pwd", "grp", "resource", "termios")))
del os.fork, os.register_at_fork
import types, peercron
sys.modules["peercron.embedded"] = package = types.ModuleType("peercron.embedded")
package.__path__ = [os.path.join(peercron.__path__[0], "embedded")]
import peercron.embedded.in_process_jobs
from peercron.embedded.job_runs import JobRunner
from peercron.jobs import Facts, RunContext

async def main():
    facts = Facts(job="default/a", run_id="1", slot=datetime.datetime.now(), attempt=1, token=1, node="n")
    runner, output = JobRunner(), []
    other = runner.start(peercron.job(lambda: __import__("time").sleep(0.1)), RunContext(facts, None), output.append)
    ending = await runner.start(peercron.job(lambda: 1 / 0), RunContext(facts, None), output.append).task
    await other.task
    print(ending.reason, [name for name in ("aiohttp", "msgspec", "peercron.core.apply") if name in sys.modules])

asyncio.run(main())
"""


@pytest.mark.processes
def test_the_runner_needs_no_node_no_posix_and_no_configured_log():
    done = subprocess.run([sys.executable, "-c", WITHOUT_POSIX], capture_output=True, text=True, check=False)
    assert done.stdout == "ZeroDivisionError: division by zero []\n", done.stderr
    assert done.stderr.startswith("job a failed (run 1, attempt 1): ZeroDivisionError")
    assert done.stderr.count("Traceback") == 1
