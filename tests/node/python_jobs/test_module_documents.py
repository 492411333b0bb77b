"""One refused job neither drops the others of its module nor deletes its own earlier version."""

from unittest.mock import AsyncMock, Mock

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Refused as Refusal
from peercron.core.commands.jobs import PutJob
from peercron.core.reasons import words
from peercron.errors import Refused
from peercron.execution.interfaces import ImportedModule
from peercron.formats.jobspec.parse import read_job
from peercron.node.python_jobs.jobs_from_modules import JobImports
from tests.core.builders import NOW, cluster, done


class Cluster:
    def __init__(self):
        self.state = cluster("a")

    async def propose(self, command, _timeout_s):
        if isinstance(verdict := apply(self.state, command, NOW), Refusal):
            raise Refused(verdict.code.value, words(verdict.detail))
        return verdict

    async def read_barrier(self, _timeout_s): ...

    async def deploy(self, *jobs, module="shop", **more):
        """Import a module with these jobs, and return its problem."""
        found = ImportedModule(module, {"version": 1, "owner": f"import:{module}", "jobs": list(jobs), **more})
        others = [ImportedModule(name, found.document) for name in ("shop", "shop.jobs") if name != module]
        executor = Mock(scan=AsyncMock(return_value=[found]), look_up=AsyncMock(return_value=[found, *others]))
        (result,) = await JobImports(self, executor, Mock()).run()
        return result.problem

    @property
    def timeouts(self):
        return {job.definition.name: job.definition.timeout_ms // 1_000 for job in self.state.jobs.values()}


def job(function, timeout=1, **keys):
    return {"name": function, "class": f"shop.jobs:{function}", "timeout": f"{timeout}s"} | keys


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"refused": "has no run"}, "x: has no run"),
        ({"schedule": "0 25 * * *"}, "x: schedule: hour"),
        ({"name": "two words"}, "x: name: must be"),
        ({"after": ["nobody"]}, "nobody"),
        ({"schedule": "0 2 * * *", "calendar": {"exclude": ["holidays"]}}, "holidays"),
    ],
)
async def test_a_refused_job_keeps_its_earlier_version_and_the_others_change(caplog, keys, reason):
    site = Cluster()
    await site.deploy(job("x"), job("y"), job("gone"))
    uid = site.state.job_uids["default/x"]
    assert reason in await site.deploy(job("last", after=["new"]), job("x", 2, **keys), job("y", 2), job("new"))
    assert (site.timeouts, site.state.job_uids["default/x"]) == ({"x": 1, "y": 2, "new": 1, "last": 1}, uid)
    assert [(each.msg, reason in each.reason) for each in caplog.records] == [("import_refused", True)]


async def test_a_job_stays_while_the_earlier_version_of_a_refused_job_needs_it():
    site = Cluster()
    await site.deploy(job("x"), job("y", after=["x"]))
    await site.deploy(job("y", refused="odd"), job("new"))
    assert set(site.timeouts) == {"x", "y", "new"}


async def test_of_two_functions_with_one_name_the_earlier_one_keeps_the_job():
    site = Cluster()
    await site.deploy(job("x"))
    assert "rival: shop.jobs:x is the job default/x too" in await site.deploy(job("rival", 9, name="x"), job("x", 2))
    assert site.timeouts == {"x": 2}


async def test_a_broken_module_of_a_package_keeps_its_jobs():
    site = Cluster()
    await site.deploy(job("x"), job("y") | {"class": "shop.mail:y"})
    assert await site.deploy(job("x", 2), failed={"shop.mail": "SyntaxError"}) == "shop.mail: SyntaxError"
    assert site.timeouts == {"x": 2, "y": 1}


async def test_a_package_takes_over_the_jobs_of_a_module_that_is_no_longer_named():
    site = Cluster()
    await site.deploy(job("x"), module="shop.jobs")
    await site.deploy(job("x", 2))
    assert site.timeouts == {"x": 2}


async def test_the_warnings_of_an_application_of_0_7_0_are_no_problem():
    assert await Cluster().deploy(job("x"), warnings=["odd"]) == ""


async def test_a_function_that_no_node_has_is_a_problem_until_the_cluster_has_its_job():
    site, problems = Cluster(), Mock()
    outside = {"default/x": "a:x", "default/y": "b:y"}
    found = ImportedModule("shop", {"version": 1, "owner": "import:shop", "jobs": [job("x")], "outside": outside})
    imports = JobImports(site, Mock(scan=AsyncMock(return_value=[found])), problems, node_id="a")
    (result,) = await imports.run()
    assert (result.problem.partition(",")[0], imports.is_due()) == ("b:y does not run", False)
    done(site.state, PutJob(read_job(job("y")).definition))
    await imports.follow()
    problems.set.assert_called_with({})


async def test_a_job_whose_name_another_owner_has_is_a_problem():
    site = Cluster()
    done(site.state, PutJob(read_job({"name": "x", "shell": "true"}).definition))
    assert "x: the job exists, and no import created it; give the code's job" in await site.deploy(job("x"))
