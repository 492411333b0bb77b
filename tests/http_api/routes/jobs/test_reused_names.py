"""A program may give the name of a deleted job to another task, and then gets a new job."""

from __future__ import annotations

import pytest

from tests.core.builders import job
from tests.http_api.conftest import Site

MAIL = {"name": "mail", "owner": "shop", "every": "1h", "shell": "mail ann"}
OTHER = MAIL | {"shell": "mail bob"}
WAYS = pytest.mark.parametrize(("method", "path"), [("POST", "/v1/jobs"), ("PUT", "/v1/jobs/mail")])


async def pause_and_delete(site: Site) -> str:
    uid: str = (await site.ask("POST", "/v1/jobs", MAIL)).json["uid"]
    await site.ask("POST", "/v1/jobs/mail:pause", {})
    await site.ask("DELETE", "/v1/jobs/mail")
    return uid


@WAYS
async def test_another_task_is_a_new_job_that_is_not_paused(site: Site, method: str, path: str) -> None:
    uid = await pause_and_delete(site)
    answer = await site.ask(method, path, OTHER)
    assert (answer.status, answer.json["paused"], answer.json["uid"] == uid) == (201, False, False)


@WAYS
@pytest.mark.parametrize("level", [6, 7])
async def test_the_same_task_returns_with_its_pause(site: Site, method: str, path: str, level: int) -> None:
    site.node.state.level = level
    uid = await pause_and_delete(site)
    answer = await site.ask(method, path, MAIL | {"every": "2h"})
    assert (answer.json["paused"], answer.json["uid"]) == (True, uid)
    assert answer.json["notes"][1] == "it stays paused; `peercron job resume mail` ends that"


async def test_a_file_brings_the_job_back_with_any_task(site: Site) -> None:
    uid = await pause_and_delete(site)
    answer = await site.ask("POST", "/v1/apply", {"owner": "shop", "jobs": [OTHER]})
    assert (answer.json["changes"][0]["returns"], job(site.node.state, "mail").uid) == (True, uid)
