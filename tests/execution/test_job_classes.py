"""Job classes run in workers. Their timeouts, output and results work like those of other attempts."""

from __future__ import annotations

import asyncio
import math
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask, EnvEntry, SecretSource
from peercron.execution.class_process import NICE, OOM_SCORE
from peercron.execution.constants import CLASS_PROCESSES_WAITING
from peercron.execution.host_processes import Process, descendants_in, find_process, process_table
from peercron.execution.interfaces import AttemptResult, ExecutionConfig, ImportedModule
from peercron.execution.supervisor import Supervisor
from tests.execution.conftest import Harness, is_dead
from tests.polling import until

pytestmark = pytest.mark.processes

MODULE = "tests.execution.job_classes"


class JobClassHarness(Harness):
    """A harness whose supervisor imports the module with the job classes."""

    modules: tuple[str, ...] = (MODULE,)

    def new_supervisor(self) -> Supervisor:
        return Supervisor(
            ExecutionConfig(self.data_dir, "a", modules=self.modules), SystemClock(), self.on_started, self.on_finished
        )

    def launch_class(self, name: str, *, env: dict[str, str] | None = None, **given: Any) -> tuple[str, int]:
        """Launch an attempt of a job class.

        `cwd` and `memory_max_bytes` go into the task. The other keywords in `given` are fields of the `AttemptSpec`.
        """
        target = name if ":" in name else f"{MODULE}:{name}"
        entries = tuple(EnvEntry(key, SecretSource.LITERAL, value) for key, value in (env or {"MORE": "more"}).items())
        task = ClassTask(target, entries, given.pop("cwd", ""), given.pop("memory_max_bytes", 0))
        spec = self.spec(task, **{"params": (("folder", str(self.folder)),)} | given)
        variables = {
            "PEERCRON_JOB": spec.job_key,
            "PEERCRON_RUN_ID": spec.run_id,
            "PEERCRON_ATTEMPT": str(spec.attempt),
            "PEERCRON_SLOT": "2026-12-01T10:00:00.000Z",
            "PEERCRON_NODE": "a",
            "PEERCRON_FENCING_TOKEN": str(spec.token),
            "PEERCRON_URL": "http://127.0.0.1:1",
            "PEERCRON_TOKEN": "secret",
            "PEERCRON_EVENT": "push",
        }
        return self.launch(
            task, token=spec.token, run_id=spec.run_id, **given | {"env": variables, "params": spec.params}
        )

    def launch(self, task: Any, **given: Any) -> tuple[str, int]:
        spec = self.spec(task, **given)
        self.supervisor.launch(spec)
        return spec.run_id, spec.token

    async def run_class(self, name: str, **given: Any) -> AttemptResult:
        return await self.result(self.launch_class(name, **given))

    def output(self, key: tuple[str, int]) -> str:
        path = self.supervisor.log_path(*key)
        return path.read_text() if path else ""

    async def wrote(self, key: tuple[str, int], text: str) -> None:
        await until(lambda: text in self.output(key))

    def class_processes(self) -> list[Process]:
        """Return the worker processes: the children of the shepherds."""
        guardian = self.supervisor.guardian_pid
        assert guardian is not None
        shepherds = {p.pid for p in process_table().values() if p.parent == guardian}
        return [p for p in descendants_in(process_table(), guardian) if p.parent in shepherds]

    async def waiting_workers(self) -> list[Process]:
        """Wait until the idle workers have finished their imports, and return them."""
        await self.supervisor.scan()
        found: list[Process] = await until(lambda: len(w := self.class_processes()) == CLASS_PROCESSES_WAITING and w)
        await until(lambda: all(map(_waits, found)))
        return found


def _waits(process: Process) -> bool:
    """Return whether the process is a worker and sleeps."""
    stat = Path(f"/proc/{process.pid}/stat").read_text()
    return stat.startswith(f"{process.pid} (peercron-work) S")


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[JobClassHarness]:
    harness = JobClassHarness(tmp_path)
    await harness.supervisor.start()
    harness.supervisor.set_lease(math.inf, math.inf)
    yield harness
    await harness.supervisor.close(grace_s=0)
    assert not harness.supervisor.running


async def test_a_class_gets_the_payload_of_a_webhook(node: JobClassHarness) -> None:
    payload = b'{"text": "%s"}' % (b"x" * 1_000_000)
    key = node.launch_class("Pushed", payload=payload, payload_type="application/json")
    assert (await node.result(key)).outcome is AttemptState.SUCCEEDED
    assert node.output(key) == "push: 1000000\n"


async def test_a_class_gets_the_data_of_its_run(node: JobClassHarness) -> None:
    key = node.launch_class("Hello", checkpoint=b'{"done":7}', attempt=2, cwd="/usr")
    result = await node.result(key)
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.SUCCEEDED, 0, "")
    output = node.output(key)
    assert f"default/job 2 {key[1]} {{'folder': '{node.folder}'}} {{'done': 7}} more\n" in output
    assert output.endswith(f"/usr {os.environ['HOME']} True\n")
    assert "INFO peercron.job.default/job: logged" in output
    assert node.started[key] >= 0


async def test_a_plain_function_runs_in_a_thread(node: JobClassHarness) -> None:
    key = node.launch_class("Plain")
    assert (await node.result(key)).outcome is AttemptState.SUCCEEDED
    assert node.output(key) == "in a thread: True\n"


@pytest.mark.parametrize(
    ("name", "code", "reason"),
    [
        ("Raises", 1, "ValueError: no such page"),
        ("Exits", 3, "exit code 3"),
        ("Vanishes", 7, "exit code 7"),
        ("Crashes", None, "killed by signal SIGSEGV"),
        ("NotAJob", 1, "TypeError: tests.execution.job_classes:NotAJob does not inherit from peercron.Job"),
    ],
)
async def test_the_reason_says_how_a_class_failed(
    node: JobClassHarness, name: str, code: int | None, reason: str
) -> None:
    result = await node.run_class(name)
    assert (result.outcome, result.exit_code, result.reason) == (AttemptState.FAILED, code, reason)


async def test_a_traceback_shows_the_job_and_not_peercron(node: JobClassHarness) -> None:
    key = node.launch_class("Raises")
    await node.result(key)
    assert 'in run\n    raise ValueError("no such page' in node.output(key)
    assert "execution/class_process.py" not in node.output(key)


@pytest.mark.parametrize("target", ["Nobody", "nowhere.jobs:Report"])
async def test_a_class_that_this_node_does_not_have_is_refused(node: JobClassHarness, target: str) -> None:
    result = await node.run_class(target)
    assert (result.outcome, result.started_ms) == (AttemptState.REFUSED, None)
    assert "this node" in result.reason


async def test_a_secret_that_cannot_be_read_fails_the_attempt(node: JobClassHarness) -> None:
    task = ClassTask(f"{MODULE}:Hello", (EnvEntry("DSN", SecretSource.FILE, "/nowhere/dsn"),))
    result = await node.result(node.launch(task))
    assert (result.outcome, result.exit_code) == (AttemptState.FAILED, 126)
    assert "DSN" in result.reason


async def test_a_coroutine_is_cancelled(node: JobClassHarness) -> None:
    key = node.launch_class("Waits")
    await node.wrote(key, "waits")
    node.supervisor.stop(*key, "cancelled")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert node.output(key) == "waits\ncleans up: True\n"


async def test_a_thread_sees_that_it_is_cancelled(node: JobClassHarness) -> None:
    key = node.launch_class("WaitsInThread")
    await node.wrote(key, "waits")
    node.supervisor.stop(*key, "cancelled")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert node.output(key) == "waits\ncancelled\n"


async def test_a_class_that_cannot_be_cancelled_is_killed(node: JobClassHarness) -> None:
    key = node.launch_class("Blocks", kill_grace_ms=200)
    await node.wrote(key, "blocks")
    node.supervisor.stop(*key, "cancelled")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED


async def test_a_lost_lease_cancels_and_then_kills(node: JobClassHarness) -> None:
    cancellable, blocked = node.launch_class("Waits"), node.launch_class("Blocks")
    await node.wrote(cancellable, "waits")
    await node.wrote(blocked, "blocks")
    kill_at = node.lease(0.1, 0.4)
    results = [await node.result(key) for key in (cancellable, blocked)]
    assert {result.outcome for result in results} == {AttemptState.LOST}
    assert SystemClock().monotonic() < kill_at + 2
    assert "cleans up: True" in node.output(cancellable)


async def test_the_timeout_starts_at_the_assignment(node: JobClassHarness) -> None:
    await node.waiting_workers()
    key = node.launch_class("Deadline", timeout_ms=300)
    result = await node.result(key)
    assert (result.outcome, result.reason) == (AttemptState.TIMED_OUT, "timed out after 0.3 s")
    assert node.output(key) == "True\n"


async def test_memory_max_limits_the_memory_of_a_class(node: JobClassHarness) -> None:
    result = await node.run_class("AllocatesMemory", memory_max_bytes=128 << 20)
    assert (result.outcome, result.reason) == (AttemptState.FAILED, "needed more than 128 MiB of memory (memory_max)")


async def test_a_class_has_a_lower_priority_than_the_node(node: JobClassHarness) -> None:
    key = node.launch_class("Priority")
    await node.result(key)
    niceness, oom_score = map(int, node.output(key).split())
    assert niceness == min(19, os.nice(0) + NICE)
    assert oom_score == int(OOM_SCORE)


async def test_escaped_children_of_a_class_are_killed(node: JobClassHarness) -> None:
    key = node.launch_class("Forks", kill_grace_ms=100)
    root = await node.process("forked")
    sleepers: list[Process] = await until(lambda: len(found := _escaped(node, root)) == 3 and found)
    node.supervisor.stop(*key, "cancelled")
    assert (await node.result(key)).outcome is AttemptState.CANCELLED
    assert all(map(is_dead, (root, *sleepers)))


def _escaped(node: JobClassHarness, root: Process) -> list[Process]:
    """Return the `sleep` processes below the shepherd."""
    shepherd = find_process(root.parent)
    assert shepherd is not None
    adopted = descendants_in(process_table(), shepherd.pid)
    return [p for p in adopted if p.pid != root.pid and _command(p.pid).startswith(b"sleep")]


def _command(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return b""


async def test_processes_that_a_failed_class_leaves_running_are_ended(node: JobClassHarness) -> None:
    result = await node.run_class("LeavesThings", kill_grace_ms=100)
    assert result.reason == "ValueError: too early"
    pid = int((node.folder / "left").read_text())
    assert find_process(pid) is None or is_dead(find_process(pid))


async def test_each_waiting_worker_runs_one_attempt_and_is_replaced(node: JobClassHarness) -> None:
    waiting = {p.pid for p in await node.waiting_workers()}
    keys = [node.launch_class("PrintsPid") for _ in range(2)]
    for key in keys:
        await node.result(key)
    pids = [int(node.output(key)) for key in keys]
    assert set(pids) == waiting
    await until(lambda: len({p.pid for p in node.class_processes()} - waiting) == CLASS_PROCESSES_WAITING)


async def test_attempts_start_even_if_no_worker_is_waiting(node: JobClassHarness) -> None:
    await node.waiting_workers()
    keys = [node.launch_class("WaitsInThread") for _ in range(CLASS_PROCESSES_WAITING + 2)]
    for key in keys:
        await node.wrote(key, "waits")
        node.supervisor.stop(*key, "cancelled")
    for key in keys:
        assert (await node.result(key)).outcome is AttemptState.CANCELLED


async def test_an_attempt_gets_another_worker_if_its_own_has_just_died(node: JobClassHarness) -> None:
    for process in await node.waiting_workers():
        os.kill(process.pid, signal.SIGKILL)  # an attempt may be assigned before the death of the worker is noticed
    assert (await node.run_class("PrintsPid")).outcome is AttemptState.SUCCEEDED


async def test_workers_wait_without_a_lease_but_get_no_attempt(node: JobClassHarness) -> None:
    waiting = {p.pid for p in await node.waiting_workers()}
    node.lease(-1, -1)
    key, commands = node.launch_class("PrintsPid"), node.supervisor._commands
    await until(lambda: any(attempt.waits_for_lease for attempt in commands._running.values()))
    node.lease(60, 60)
    await node.result(key)
    assert int(node.output(key)) in waiting


async def test_waiting_workers_end_with_the_node(tmp_path: Path) -> None:
    node = JobClassHarness(tmp_path)
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    waiting = await node.waiting_workers()
    await node.supervisor.close(grace_s=0)
    assert all(map(is_dead, waiting))


async def test_waiting_workers_are_replaced_after_the_guardian_died(node: JobClassHarness) -> None:
    waiting = await node.waiting_workers()
    assert node.supervisor.guardian_pid is not None
    os.kill(node.supervisor.guardian_pid, signal.SIGKILL)
    await until(lambda: all(map(is_dead, waiting)))
    await until(lambda: node.supervisor.guardian_pid and len(node.class_processes()) == CLASS_PROCESSES_WAITING)
    assert (await node.run_class("PrintsPid")).outcome is AttemptState.SUCCEEDED


async def test_there_is_a_pause_before_a_worker_that_died_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "deadly.py").write_text("import os\nos._exit(9)\n")
    monkeypatch.syspath_prepend(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("deadly",)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        assert await node.supervisor.scan() == [ImportedModule("deadly", None, "exit code 9")]
        result = await node.run_class(f"{MODULE}:Plain")
        assert result.outcome is AttemptState.SUCCEEDED
        await until(lambda: [r for r in caplog.records if r.message == "worker_died"])
        died = [r for r in caplog.records if r.message == "worker_died"]
        assert len(died) == 1
    finally:
        await node.supervisor.close(grace_s=0)


async def test_a_scan_returns_the_jobs_of_the_modules(node: JobClassHarness) -> None:
    (found,) = await node.supervisor.scan()
    document = found.document
    assert document is not None
    assert document["owner"] == f"import:{MODULE}"
    names = [job["name"] for job in document["jobs"]]
    assert names[:2] == ["hello", "plain"]
    assert "not-a-job" not in names
    assert not list(node.data_dir.glob("import-*"))


async def test_a_scan_reports_all_problems_of_a_class(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "odd.py").write_text("from peercron import Job\n\nclass Odd(Job):\n    shedule = '* * * * *'\n")
    monkeypatch.syspath_prepend(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("odd",)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        (found,) = await node.supervisor.scan()
    finally:
        await node.supervisor.close(grace_s=0)
    typo = "shedule: a Python job has no such key; did you mean schedule? (call it _shedule if it is the class's own)"
    problems = f"{typo}; has no run(self, ctx)"
    assert [job["refused"] for job in (found.document or {})["jobs"]] == [problems]


async def test_a_scan_of_a_missing_module_names_it(tmp_path: Path) -> None:
    node = JobClassHarness(tmp_path)
    node.modules = ("no.such.module",)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        (found,) = await node.supervisor.scan()
    finally:
        await node.supervisor.close(grace_s=0)
    assert found.problem == "this node has no Python module no.such.module (there is no package no)"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("1 / 0", "ZeroDivisionError: division by zero"),
        ("raise SystemExit('no settings')", "SystemExit: no settings"),
        ("import os; os._exit(9)", "exit code 9"),
    ],
)
async def test_a_module_that_fails_does_not_keep_others_from_being_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, problem: str
) -> None:
    (tmp_path / "broken_jobs.py").write_text(f"{text}\n")
    monkeypatch.syspath_prepend(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("broken_jobs", MODULE)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        broken, good = await node.supervisor.scan()
    finally:
        await node.supervisor.close(grace_s=0)
    assert (broken.document, broken.problem) == (None, problem)
    assert good.document is not None


async def test_an_import_may_take_longer_than_the_lease(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "slow_jobs.py").write_text("import threading\nthreading.Event().wait(1)\n")
    monkeypatch.syspath_prepend(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("slow_jobs",)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.lease(0.5, 0.7)
    try:
        document = {"version": 1, "owner": "import:slow_jobs", "jobs": []}
        assert await node.supervisor.scan() == [ImportedModule("slow_jobs", document)]
    finally:
        await node.supervisor.close(grace_s=0)


async def test_modules_are_found_in_the_directory_where_the_node_was_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "jobs_of_here.py").write_text("")
    monkeypatch.chdir(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("jobs_of_here",)
    node.supervisor = node.new_supervisor()
    monkeypatch.chdir("/")
    await node.supervisor.start()
    node.lease(60, 60)
    try:
        assert (await node.supervisor.scan())[0].problem == ""
    finally:
        await node.supervisor.close(grace_s=0)


async def test_modules_get_the_chosen_variables_of_the_node_before_they_are_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "shop_settings.py").write_text(
        "import os\nfrom peercron import Job\nDATABASE = os.environ['DATABASE']\n"
        "class Show(Job):\n    def run(self, ctx): print(DATABASE, os.environ['MORE'], 'SECRET' in os.environ)\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    for name, value in {"DATABASE": "of the node", "MORE": "of the node", "SECRET": "x"}.items():
        monkeypatch.setenv(name, value)
    node = JobClassHarness(tmp_path)
    config = ExecutionConfig(node.data_dir, "a", modules=("shop_settings",), import_env=("DATABASE", "MORE"))
    node.supervisor = Supervisor(config, SystemClock(), node.on_started, node.on_finished)
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        for _ in range(2):  # a waiting worker runs the second attempt
            result = await node.run_class("shop_settings:Show", env={"MORE": "of the job"})
            assert result.output_tail == "of the node of the job False\n"
            await node.waiting_workers()
    finally:
        await node.supervisor.close(grace_s=0)


async def test_a_scan_waits_for_a_lease(tmp_path: Path) -> None:
    node = JobClassHarness(tmp_path)
    await node.supervisor.start()
    try:
        scan = asyncio.ensure_future(node.supervisor.scan())
        await asyncio.wait({scan}, timeout=0.1)
        assert not scan.done()
        node.supervisor.set_lease(math.inf, math.inf)
        assert await scan
    finally:
        await node.supervisor.close(grace_s=0)


async def test_the_return_value_of_a_job_class_is_its_result_for_later_steps(node: JobClassHarness) -> None:
    ended = await node.run_class("CountRows", results='{"extract":{"rows":5}}')
    assert (ended.result, ended.reason) == ('{"rows":6}', "")
    assert (await node.run_class("CountRows")).result == "", "this run is no step of a flow"
    bad = await node.run_class("ReturnsAnObject", results="{}")
    assert (bad.outcome, bad.result) == (AttemptState.SUCCEEDED, "")
    assert bad.result_dropped == "object has no form in JSON: use text, numbers, lists, dicts or dataclasses"


async def test_new_code_is_run_after_a_reload_while_a_running_attempt_keeps_the_old_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = """
import asyncio, pathlib
from peercron import job

@job
async def says(ctx):
    print('old', flush=True)
    while not pathlib.Path(ctx.params["folder"], "end").exists():
        await asyncio.sleep(0.01)
    print('old', flush=True)
"""
    (tmp_path / "changing_jobs.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    node = JobClassHarness(tmp_path)
    node.modules = ("changing_jobs",)
    node.supervisor = node.new_supervisor()
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    try:
        waiting = await node.waiting_workers()
        running = node.launch_class("changing_jobs:says")
        await node.wrote(running, "old")
        (tmp_path / "changing_jobs.py").write_text(text.replace("'old'", "'newer'"))
        await node.supervisor.scan(renew_class_processes=True)
        await until(lambda: sum(map(is_dead, waiting)) == len(waiting) - 1)  # one worker still runs the attempt
        (tmp_path / "end").touch()
        new = node.launch_class("changing_jobs:says")
        assert [(await node.result(key)).outcome for key in (running, new)] == 2 * [AttemptState.SUCCEEDED]
        assert [node.output(key).split() for key in (running, new)] == [["old", "old"], ["newer", "newer"]]
    finally:
        await node.supervisor.close(grace_s=0)
