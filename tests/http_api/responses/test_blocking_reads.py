"""Blocking reads: the wait ends when the requested resource changes, or at the timeout."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import DeleteJob, PauseJob
from peercron.core.model.jobs import Job
from peercron.http_api.responses.response import LastChanges
from peercron.http_api.routes.jobs import jobs
from tests.http_api.conftest import NOW_MS, Answer, Site


async def index_of(site: Site, path: str) -> str:
    return str((await site.get(path)).headers["Peercron-Index"])


async def wait_on(site: Site, path: str, index: str) -> asyncio.Task[Answer]:
    """Start a blocking read, and return when it waits."""
    site.node.waiting.clear()
    reading = asyncio.create_task(site.get(f"{path}?index={index}&wait=60s"))
    await site.node.waiting.wait()
    assert not reading.done()
    return reading


async def test_a_change_of_the_resource_ends_the_wait(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    reading = await wait_on(site, "/v1/jobs/hello", index)
    await site.ask("POST", "/v1/jobs/hello:pause")
    assert (await reading).json["paused"] is True


async def test_other_changes_do_not_end_the_wait(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    reading = await wait_on(site, "/v1/jobs/hello", index)
    site.node.waiting.clear()
    await site.put_job("other")
    await site.node.waiting.wait()
    assert not reading.done()
    await site.put_job(timeout="9s")
    assert (await reading).json["timeout"] == "9s"


async def test_a_change_before_the_request_is_returned_at_once(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    await site.ask("POST", "/v1/jobs/hello:pause")
    assert (await site.get(f"/v1/jobs/hello?index={index}&wait=60s")).json["paused"] is True


async def test_a_change_that_another_client_read_first_is_returned_at_once(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    await site.ask("POST", "/v1/jobs/hello:pause")
    await index_of(site, "/v1/jobs/hello")
    assert (await site.get(f"/v1/jobs/hello?index={index}&wait=60s")).json["paused"] is True


async def test_the_wait_ends_at_its_timeout(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    answer = await site.get(f"/v1/jobs/hello?index={index}&wait=10ms")
    assert (answer.status, answer.json["paused"]) == (200, False)


async def test_deleting_the_resource_ends_the_wait(site: Site) -> None:
    await site.put_job()
    index = await index_of(site, "/v1/jobs/hello")
    reading = await wait_on(site, "/v1/jobs/hello", index)
    await site.ask("DELETE", "/v1/jobs/hello")
    assert (await reading).status == 404


def test_the_number_of_remembered_resources_is_bounded() -> None:
    changes = LastChanges()
    for n in range(10_000):
        changes.changed_at(f"/v1/jobs/{n}", b"x", n)
    # The oldest resources are forgotten. A forgotten resource counts as changed now, never as unchanged.
    assert changes.changed_at("/v1/jobs/0", b"x", 10_000) == 10_000
    assert changes.changed_at("/v1/jobs/9999", b"x", 10_000) == 9_999


async def test_a_change_during_a_long_list_is_new_for_the_next_request(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    for n in range(20):
        await site.put_job(f"job-{n:02d}")
    index, view = site.node.state.index, jobs._job_view
    monkeypatch.setattr(
        "peercron.system.cooperative_iteration.TIME_SLICE_S", -1.0
    )  # the server pauses after each job of the list

    def meddle() -> None:
        apply(site.node.state, DeleteJob("default/job-19"), NOW_MS)
        apply(site.node.state, PauseJob("default/job-00"), NOW_MS)

    def disturbed(request, state: ClusterState, job: Job) -> dict[str, Any]:
        if job.key == "default/job-05":
            asyncio.get_running_loop().call_soon(meddle)
        return view(request, state, job)

    monkeypatch.setattr(jobs, "_job_view", disturbed)
    answer = await site.get("/v1/jobs")
    # A job that was deleted meanwhile is left out. The list has the log index at which the server began to make it.
    # So the next blocking read returns at once if a job changed after it was listed.
    assert [job["name"] for job in answer.json["jobs"]] == [f"job-{n:02d}" for n in range(19)]
    assert answer.json["jobs"][0]["paused"] is False
    assert answer.headers["Peercron-Index"] == str(index)
    again = await site.get(f"/v1/jobs?index={index}&wait=60s")
    assert again.json["jobs"][0]["paused"] is True
