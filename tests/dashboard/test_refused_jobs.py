"""A stored job that would be refused today has its page and its actions, and the editor can mend it."""

import secrets
from contextlib import closing
from dataclasses import replace

import pytest

from benchmarks.scale.prepared_data_dirs import write_data_dirs
from peercron.clock import SystemClock
from peercron.core.apply import apply
from peercron.core.apply.members.raft_configuration import configure
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.model.members import Configuration, MemberInfo, Seat
from peercron.core.model.policies import FlowPolicy, Notify
from peercron.formats.jobspec.parse import read_job
from peercron.node.data_dir.data_dir import DataDir
from tests.dashboard.browser import browser
from tests.dashboard.steps import DIALOG, IN_A_BROWSER, confirm, go, open_on, value_of
from tests.dashboard.test_editor import job, keys, saved
from tests.e2e.processes import Cluster, running, wait_for

pytestmark = IN_A_BROWSER

DECLARED = {"params": {"day": {"default": "mon", "choices": ["mon", "tue"]}}}


def stored(name, table=(), **fields):
    """Return a definition with `fields` that the reader of jobs has not seen."""
    return replace(read_job({"name": name, "shell": "true", **dict(table)}).definition, **fields)


def definitions():
    plain = stored("shebang", DECLARED | {"owner": "ops"})
    yield replace(plain, task=replace(plain.task, shell="#!/bin/bash\ntrue"))
    yield stored("mail", mailto="not an address")
    yield stored("step", {"after": ["mail"]}, flow=FlowPolicy(within_ms=3_600_000))
    yield stored("items", {"queue": "inbox", "lock": "db", "params": {"id": "1"}}, lock_per="id")
    yield stored("pooled", pool="gone")
    yield stored("loud", notify=Notify(("gone",)))
    yield stored("past", {"at": "2020-01-01T00:00:00Z"})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    cluster = Cluster(folder, 1, ("--cluster", "acme"))
    (node,) = cluster.nodes
    address, state = f"{node.host}:{node.peer_port}", ClusterState(now_ms=SystemClock().wall_ms())
    with closing(DataDir(node.data_dir)) as data_dir:
        incarnation = data_dir.found("acme", address, [address], lambda: secrets.token_hex(8)).incarnation
    configure(state, Configuration((Seat(address, node.name, address),)))
    member = MemberInfo(address, node.name, address, "", version="0.7.0", level=7, incarnation=incarnation)
    for command in (OpenSession(member, 1), *map(PutJob, definitions())):
        assert isinstance(verdict := apply(state, command, state.now_ms), Done), verdict
    write_data_dirs([node.data_dir], state)
    with running(cluster):
        yield cluster


@pytest.fixture
async def page(cluster):
    async with browser() as page:
        await open_on(page, cluster.nodes[0])
        yield page
        assert page.wrong == []


async def edit(page, name):
    await go(page, f"#/edit/default%2F{name}", f"Edit {name}")
    await page.fill("[name=timeout]", "1m")


@pytest.mark.parametrize(("name", "key"), [("items", "lock_per"), ("pooled", "pool"), ("loud", "notify.to")])
async def test_a_refusal_is_shown_and_mended_at_its_field(cluster, page, name, key):
    await edit(page, name)
    await page.wait(f"""document.querySelector("[name='{key}'][aria-invalid=true]") !== null""")
    await page.click("summary", "More keys")
    await page.fill(f"[name='{key}']", "")
    await page.says(".checks", "The definition is valid")
    await saved(page, "Save as revision 2")
    assert key.partition(".")[0] not in job(cluster, name)


@pytest.mark.parametrize(("name", "key"), [("mail", "mailto"), ("step", "flow")])
async def test_a_refused_key_without_a_field_is_shown_and_mended_in_toml(cluster, page, name, key):
    await edit(page, name)
    await page.says(".checks", f"{key}: ")
    await page.click(".segments button", "TOML")
    lines = (await page.wait("document.querySelector('[name=toml]')?.value")).splitlines()
    await page.fill("[name=toml]", "\n".join(line for line in lines if not line.startswith(key)))
    await page.says(".checks", "The definition is valid")
    await saved(page, "Save as revision 2")
    assert key not in job(cluster, name)


async def test_a_past_instant_stays_in_an_edit_and_is_refused_in_a_clone(page):
    await edit(page, "past")
    await saved(page, "Save as revision 2")
    await go(page, "#/clone/default%2Fpast", "Clone past")
    await page.wait("document.querySelector('[name=at][aria-invalid=true]') !== null")


async def test_a_refused_job_runs_and_can_be_paused_cloned_mended_and_deleted(cluster, page):
    await go(page, "#/job/default%2Fshebang", "shebang")
    await page.click("#view button", "Run now")
    await confirm(page, "Run now")
    wait_for(lambda: cluster.ledger("shebang"), "the end of the run")
    await page.click("#view button", "Pause")
    await page.fill(f"{DIALOG} [name=why]", "audit")
    await confirm(page, "Pause")
    await go(page, "#/clone/default%2Fshebang", "Clone shebang")
    await page.wait("document.querySelector('[name=shell][aria-invalid=true]') !== null")
    assert await value_of(page, "[name=default]") == "mon"
    await page.fill("[name=shell]", "true")
    await page.says(".checks", "The definition is valid")
    await saved(page, "Create job")
    copy = job(cluster, "shebang-copy")
    assert (copy["paused"], copy["declared_params"]) == (False, job(cluster, "shebang")["declared_params"])
    await go(page, "#/edit/default%2Fshebang", "Edit shebang")
    await page.fill("[name=shell]", "true")
    await page.says(".checks", "The definition is valid")
    await saved(page, "Save as revision 2")
    assert (job(cluster, "shebang")["paused"], job(cluster, "shebang")["owner"]) == (True, "ops")
    await page.click("button", "Clone, backfill, delete")
    await page.pick("Delete")
    await confirm(page, "Delete", typed="shebang")
    assert "default/shebang" not in keys(cluster)
