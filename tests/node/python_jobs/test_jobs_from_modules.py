"""An import applies the jobs of its module and leaves the jobs of other owners alone."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs, PauseJob, PutJob
from peercron.errors import NoLeader, Refused
from peercron.execution.interfaces import ImportedModule
from peercron.formats.jobspec.parse import JobsDocument, read_document, read_job
from peercron.node.python_jobs import jobs_from_modules
from peercron.node.python_jobs.jobs_from_modules import JobImports, ModuleResult, import_command, skipped_jobs
from peercron.node.python_jobs.module_import_problems import ImportProblems
from tests.core.builders import NOW, cluster, done
from tests.manual_time_loop import call_at_once, run_in_manual_time


def document(*names: str, **more: object) -> JobsDocument:
    jobs = [{"name": name, "class": f"acme:{name.title()}", "every": "1m"} | more for name in names]
    return read_document({"version": 1, "owner": "import:acme", "jobs": jobs})


def imported(state: ClusterState, wanted: JobsDocument) -> ApplyJobs | None:
    command = import_command(state, wanted)
    if command is not None:
        done(state, command)
    return command


def test_importing_the_same_code_again_changes_nothing() -> None:
    state = cluster("a")
    command = imported(state, document("x", "y"))
    assert command is not None
    assert command.paused == (), "the code does not say whether its jobs are paused"
    assert imported(state, document("x", "y")) is None


def test_the_code_that_was_started_last_wins() -> None:
    state = cluster("a")
    imported(state, document("x", "y"))
    imported(state, document("x", "z", timeout="5s"))
    assert set(state.job_uids) == {"default/x", "default/z"}
    uid = state.job_uids["default/x"]
    assert state.jobs[uid].definition.timeout_ms == 5_000


@pytest.mark.parametrize(
    ("owner", "reason"),
    [("", "the job exists, and no import created it"), ("import:shop", "the job exists and belongs to import:shop")],
)
def test_a_job_of_another_owner_is_left_alone(owner: str, reason: str) -> None:
    state = cluster("a")
    definition = read_job({"name": "x", "shell": "true"}).definition
    done(state, ApplyJobs((replace(definition, owner=owner),), owner) if owner else PutJob(definition))
    imported(state, document("x", "y"))
    assert state.jobs[state.job_uids["default/x"]].definition.owner == owner
    assert "default/y" in state.job_uids
    assert skipped_jobs(state, document("x", "y")) == {"default/x": reason}
    assert imported(state, document("x", "y")) is None


def test_an_import_does_not_override_a_pause_by_an_operator() -> None:
    state = cluster("a")
    imported(state, document("x", paused=True))
    uid = state.job_uids["default/x"]
    assert state.jobs[uid].paused
    imported(state, document("x", "y", paused=False))
    assert state.jobs[uid].paused
    apply(state, PauseJob("default/y"), NOW)
    imported(state, document("x", "y", "z"))
    assert state.jobs[state.job_uids["default/y"]].paused


class Cluster:
    """Applies each proposal at once."""

    def __init__(self) -> None:
        self.state = cluster("a")

    async def propose(self, command: Command, _timeout_s: float) -> Done:
        return done(self.state, command)

    async def read_barrier(self, _timeout_s: float) -> None: ...


def test_an_import_that_waits_for_upgrades_logs_each_fact_once(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(asyncio, "to_thread", call_at_once)
    jobs = [{"name": name, "class": f"acme:{name}"} for name in ("x", "y")]
    site, module = Cluster(), ImportedModule("acme", {"version": 1, "owner": "import:acme", "jobs": jobs})
    done(site.state, PutJob(read_job({"name": "x", "shell": "true"}).definition))
    refused = Refused("unsupported", "upgrade n2")
    monkeypatch.setattr(site, "propose", AsyncMock(side_effect=[refused, NoLeader(), refused, Done(9, 1)]))

    async def run() -> float:
        await JobImports(site, Mock(scan=AsyncMock(return_value=[module])), Mock()).run()
        return asyncio.get_running_loop().time()

    assert run_in_manual_time(run()) == 3 * jobs_from_modules.PAUSE_S
    logged = [(record.msg, record.__dict__["reason"]) for record in caplog.records if "reason" in record.__dict__]
    assert [event for event, _ in logged] == ["import_waits", "import_refused"]


@pytest.mark.parametrize("renew_class_processes", [True, False])
async def test_workers_get_the_new_code_only_if_asked_to(*, renew_class_processes: bool) -> None:
    scan = AsyncMock(return_value=[])
    await JobImports(Cluster(), Mock(scan=scan), Mock()).run(renew_class_processes=renew_class_processes)
    scan.assert_awaited_once_with(renew_class_processes=renew_class_processes)


async def test_a_module_that_cannot_be_imported_keeps_its_jobs_and_others_get_theirs() -> None:
    def found(module: str, *names: str) -> ImportedModule:
        jobs = [{"name": name, "class": f"{module}:{name.title()}"} for name in names]
        return ImportedModule(module, {"version": 1, "owner": f"import:{module}", "jobs": jobs})

    site, notes = Cluster(), ImportProblems(Mock(), str, ManualClock().monotonic)
    executor = Mock(scan=AsyncMock())
    imports = JobImports(site, executor, notes)
    executor.scan.return_value = [found("shop", "x"), found("mail", "y")]
    assert await imports.run() == [ModuleResult("shop", 1, ""), ModuleResult("mail", 1, "")]
    executor.scan.return_value = [found("shop", "z"), ImportedModule("mail", None, "ValueError: no server")]
    assert await imports.run() == [ModuleResult("shop", 1, ""), ModuleResult("mail", 0, "ValueError: no server")]
    assert set(site.state.job_uids) == {"default/z", "default/y"}
    (note,) = notes.notes()
    assert note.endswith("cannot import the jobs of mail: ValueError: no server")
    executor.scan.return_value = [found("shop"), found("mail")]
    await imports.run()
    assert not site.state.job_uids
    assert not list(notes.notes())


async def test_a_refused_definition_is_reported_with_its_function() -> None:
    jobs = [
        {"name": name, "class": f"shop:{name}", "schedule": f"0 {hour} * * *"} for name, hour in (("x", 3), ("y", 25))
    ]
    module = ImportedModule("shop", {"version": 1, "owner": "import:shop", "jobs": jobs})
    (result,) = await JobImports(Cluster(), Mock(scan=AsyncMock(return_value=[module])), Mock()).run()
    assert result.problem.startswith("y: schedule: hour: '25'")


async def test_a_problem_of_the_whole_module_is_reported_as_it_is() -> None:
    module = ImportedModule("shop", {"version": 1, "owner": "import:shop", "jobs": [], "pools": 3})
    (result,) = await JobImports(Cluster(), Mock(scan=AsyncMock(return_value=[module])), Mock()).run()
    assert result.problem.startswith("pools: ")


async def test_an_import_that_the_cluster_refuses_is_not_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    site, module = Cluster(), ImportedModule("acme", {"version": 1, "owner": "import:acme", "jobs": []})
    monkeypatch.setattr(site, "read_barrier", AsyncMock(side_effect=[Refused("limit", "too many jobs")]))
    (result,) = await JobImports(site, Mock(scan=AsyncMock(return_value=[module])), Mock()).run()
    assert result == ModuleResult("acme", 0, "too many jobs")


def module_with(module: str, *names: str) -> ImportedModule:
    jobs = [{"name": name, "class": f"{module}:{name}"} for name in names]
    return ImportedModule(module, {"version": 1, "owner": f"import:{module}", "jobs": jobs})


async def deploy(site: Cluster, code: list[ImportedModule], *, old: tuple[ImportedModule, ...] = (), app: bool = True):  # type: ignore[no-untyped-def]
    """Import this code. A process with the `old` modules is still attached."""

    async def look_up(modules: list[str]) -> list[ImportedModule]:
        present = {each.module: each for each in code}
        return [
            present.get(name, ImportedModule(name, None, f"this node has no Python module {name}")) for name in modules
        ]

    executor = Mock(scan=AsyncMock(return_value=[*old, *code]), look_up=look_up)
    return await JobImports(site, executor, Mock(), is_application=app).run()


@pytest.mark.parametrize(
    ("before", "code", "app", "owner"),
    [
        ("jobs", [module_with("tasks", "x")], True, "tasks"),
        ("jobs", [module_with("jobs"), module_with("tasks", "x")], False, "tasks"),
        ("shop.jobs", [module_with("shop.tasks", "x")], False, "shop.tasks"),
        ("shop.jobs", [module_with("blog.jobs", "x")], False, "shop.jobs"),
        ("jobs", [ImportedModule("jobs", None, "SyntaxError"), module_with("tasks", "x")], True, "jobs"),
    ],
)
async def test_a_job_follows_its_function(before: str, code: list[ImportedModule], app: bool, owner: str) -> None:
    site = Cluster()
    await deploy(site, [module_with(before, "x")])
    uid = site.state.job_uids["default/x"]
    await deploy(site, code, app=app)
    definition = site.state.jobs[uid].definition
    assert (definition.owner, getattr(definition.task, "target", "")) == (f"import:{owner}", f"{owner}:x")


async def test_a_process_with_the_old_module_does_not_take_the_job_back() -> None:
    site, old = Cluster(), module_with("jobs", "x")
    await deploy(site, [old])
    for _ in range(2):
        assert [each.problem for each in await deploy(site, [module_with("tasks", "x")], old=(old,))] == ["", ""]
        assert [job.definition.owner for job in site.state.jobs.values()] == ["import:tasks"]


async def test_two_modules_with_one_job_are_an_error_that_names_both() -> None:
    _, blog = await deploy(Cluster(), [module_with("shop", "x"), module_with("blog", "x")])
    assert blog.problem.startswith("shop:x and blog:x are both the job default/x")
