"""Imports of nodes with different versions of their modules."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

from peercron.core.commands.members import ReportCode
from peercron.execution.interfaces import ImportedModule
from peercron.node.python_jobs.jobs_from_modules import JobImports
from tests.core.builders import cluster, done
from tests.node.python_jobs.test_jobs_from_modules import Cluster


def module(*names: str, name: str = "shop", source: int = 0) -> ImportedModule:
    jobs = [{"name": each, "class": f"{name}:{each}", "every": "1m"} for each in names]
    return ImportedModule(name, {"version": 1, "owner": f"import:{name}", "jobs": jobs}, sources=[source])


class Site(Cluster):
    def __init__(self) -> None:
        self.state = cluster("a", "b")

    async def start(self, name: str, found: ImportedModule) -> JobImports:
        async def look_up(names: list[str]) -> list[ImportedModule]:
            missing = [ImportedModule(each, problem=f"this node has no Python module {each}") for each in names]
            return [*missing, found]

        executor = Mock(scan=AsyncMock(return_value=[found]), look_up=look_up)
        imports = JobImports(self, executor, Mock(), node_id=f"id-{name}", is_application=True)
        self.results = await imports.run()
        return imports

    @property
    def targets(self) -> set[str]:
        return {job.definition.task.target for job in self.state.jobs.values()}


async def test_old_code_takes_back_no_moved_job_until_the_new_code_is_gone() -> None:
    site = Site()
    await site.start("a", module("x"))
    await site.start("b", module("x", name="store"))
    late = await site.start("a", module("x"))
    assert (site.targets, late.is_due()) == ({"store:x"}, False)
    done(site.state, ReportCode("id-b", (), ()))
    await late.follow()
    assert (site.targets, late.is_due()) == ({"shop:x"}, False)


async def test_code_that_differs_only_in_a_function_is_another_version() -> None:
    site = Site()
    await site.start("a", module("x"))
    await site.start("b", module("x", source=1))
    await site.start("a", module("x"))
    assert "its code is newer on b" in site.results[0].problem


async def test_after_an_upgrade_the_code_that_has_defined_the_jobs_is_the_newest() -> None:
    site = Site()
    site.state.level = 7
    old, new = await site.start("a", module("x")), await site.start("b", module("x", "y"))
    assert (old.is_due(), site.state.node_code) == (False, {})
    site.state.level = 8
    for imports in (old, old, new, old):
        await imports.follow()
    await site.start("a", module("x"))
    assert site.targets == {"shop:x", "shop:y"}


async def test_a_node_that_imports_nothing_any_more_gives_up_its_versions() -> None:
    site = Site()
    await site.start("a", module("x"))
    await JobImports(site, Mock(), Mock(), node_id="id-a").follow()
    assert (site.state.node_code, site.targets) == ({}, {"shop:x"})


async def test_an_import_of_the_same_code_ends_the_mark_of_a_missing_class() -> None:
    site = Site()
    await site.start("a", module("x"))
    site.state.lacking["id-a"] = ("other:Job",)
    await site.start("a", module("x"))
    assert site.state.lacking == {}
