"""An import makes the pools that its code declares, and undoes nothing that others have set."""

from unittest.mock import AsyncMock, Mock

import pytest

from peercron.core.apply import apply
from peercron.core.command_result import Done
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.pools import SetPool
from peercron.core.model.pools import Rate
from peercron.core.model.resources import DeclaredPool
from peercron.errors import Refused
from peercron.execution.interfaces import ImportedModule
from peercron.node.python_jobs.jobs_from_modules import JobImports
from tests.core.builders import NOW, cluster, done


def module(name, size=10, rate=None, **keys):
    table = {"name": name[:9], "class": f"{name}:f", "pool": {"name": "api", "size": size, "rate": rate}} | keys
    return ImportedModule(name, {"version": 1, "owner": f"import:{name}", "jobs": [table]})


class Site:
    def __init__(self, caplog):
        self.state, self._caplog, self.read_barrier = cluster("a"), caplog, AsyncMock()

    async def propose(self, command, _):
        if not isinstance(verdict := apply(self.state, command, NOW), Done):
            raise Refused(verdict.code.value, verdict.detail)
        return verdict

    async def start(self, *modules):
        """Start a program. Returns the size of the pool, and the logged problems."""
        self._caplog.clear()
        await JobImports(self, Mock(scan=AsyncMock(return_value=modules)), Mock()).run()
        return self.state.pools.get("api"), "".join(getattr(each, "reason", "") for each in self._caplog.records)


@pytest.fixture
def site(caplog):
    return Site(caplog)


async def test_the_pool_follows_the_code_and_a_restart_writes_nothing(site):
    assert await site.start(module("shop", rate="14/s")) == (10, "")
    assert site.state.pool_rates == {"api": Rate(14, 1_000)}
    assert list(site.state.resource_owners.values()) == ["import:shop (size 10 and rate 14/s)"], "a stored format"
    index = site.state.index
    await site.start(module("shop", rate="14/s"))
    assert site.state.index == index
    assert (await site.start(module("shop", 5)), site.state.pool_rates) == ((5, ""), {})
    assert await site.start(module("shop", pool="")) == (5, "")


async def test_what_an_operator_sets_lasts_until_the_declaration_changes(site):
    await site.start(module("shop"))
    done(site.state, SetPool("api", 0))
    assert await site.start(module("shop", timeout="5s")) == (0, "")
    assert await site.start(module("shop", 0)) == (0, "")
    assert await site.start(module("shop")) == (10, "")


@pytest.mark.parametrize("owner", ["", "ops"])
async def test_a_job_that_declares_other_limits_for_the_pool_of_an_operator_or_a_file_is_refused(site, owner):
    done(site.state, ApplyJobs((), resources=(DeclaredPool("api", 3, owner),), is_file=True))
    size, log = await site.start(module("shop"))
    assert (size, (owner or "an operator") in log, site.state.jobs) == (3, True, {})
    assert await site.start(module("shop", pool="api")) == await site.start(module("shop", 3)) == (3, "")
    stored = dict(site.state.jobs)
    assert 'write pool="api"' in (await site.start(module("shop", timeout="5s")))[1]
    assert site.state.jobs == stored


async def test_a_file_needs_take_over_and_then_keeps_the_pool(site):
    await site.start(module("shop"))
    file = {"resources": (DeclaredPool("api", 3, "ops"),), "is_file": True}
    assert not isinstance(apply(site.state, ApplyJobs((), **file), NOW), Done)
    done(site.state, ApplyJobs((), **file, take_over=True))
    assert (await site.start(module("shop", 11)))[0] == 3


async def test_the_modules_of_one_program_share_a_pool_and_must_agree(site):
    assert await site.start(module("shop"), module("blog")) == (10, "")
    assert await site.start(module("blog", 7), module("shop", 7)) == (7, "")
    size, log = await site.start(module("blog", 8), module("shop", 7))
    assert (size, "size 8 in blog:f, but size 7 in shop:f" in log, len(site.state.jobs)) == (7, True, 2)


@pytest.mark.parametrize("first", ["shop", "s" * 120], ids=["short", "long"])
async def test_another_program_gets_the_pool_only_when_the_first_has_left_it(site, first):
    await site.start(module(first, 100_000, "10000/23h59m59s999ms"))
    size, log = await site.start(module("blog", 7))
    assert (size, "it belongs to import:s" in log) == (100_000, True)
    await site.start(module(first, pool=""))
    assert await site.start(module("blog", 7)) == (7, "")


@pytest.mark.parametrize("keys", [{"after": ["missing"]}, {"timeout": "soon"}, {"rate": "fast"}], ids=str)
async def test_a_refused_job_changes_no_pool(site, keys):
    await site.start(module("shop"))
    size, log = await site.start(module("shop", 99, **keys))
    assert (size, next(iter(keys)) in log, "keeps" in log) == (10, True, False)
