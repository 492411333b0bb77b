"""A value arrives as it is written, whichever request brings it."""

from __future__ import annotations

import pytest

from peercron.core.model.policies import Misfire, MisfirePolicy
from peercron.core.row_copies import replace
from tests.http_api.conftest import Site

JSON, TOML = ({"Content-Type": f"application/{kind}"} for kind in ("json", "toml"))
JOB = '[[jobs]]\nname = "a"\nshell = "true"\n'


@pytest.mark.parametrize(
    ("method", "path", "body", "headers"),
    [
        ("PUT", "/v1/jobs/a", '{"shell": "true", "timeout": 1.5, "params": {"v": 1.10}}', JSON),
        ("PATCH", "/v1/jobs/a", '{"params": {"v": 1.10}}', JSON),
        ("PUT", "/v1/jobs/a", JOB + "params = {v = 1.10}", TOML),
        ("POST", "/v1/apply", '{"jobs": [{"name": "a", "shell": "true", "params": {"v": 1.10}}]}', JSON),
    ],
)
async def test_the_default_of_a_param(site: Site, method: str, path: str, body: str, headers: dict[str, str]) -> None:
    await site.put_job("a")
    assert (await site.ask(method, path, body, headers=headers)).status == 200
    assert (await site.get("/v1/jobs/a")).json["params"] == {"v": "1.10"}


@pytest.mark.parametrize("path", ["/v1/jobs/a:run", "/v1/events/e"])
async def test_the_params_of_a_run_and_of_an_event(site: Site, path: str) -> None:
    await site.put_job("a", every=None, on={"event": "e"})
    answer = await site.ask("POST", path, '{"params": {"v": 1.10, "n": 123456789012345678901234567890}}', headers=JSON)
    assert answer.status < 300, answer.text
    (run,) = site.node.state.runs.values()
    assert dict(run.params) == {"v": "1.10", "n": "123456789012345678901234567890"}


async def test_the_fields_of_a_webhook(site: Site) -> None:
    await site.put_job("a", every=None, webhook=True)
    answer = await site.ask("POST", "/v1/hooks/a", '{"v": 1.10, "params": {"a": [1e3, "1.10"]}}', headers=JSON)
    assert answer.json["params"] == {"v": "1.10", "params": '{"a": [1e3, "1.10"]}'}


async def test_a_stored_job_with_a_key_without_effect_can_be_patched_and_exported(site: Site) -> None:
    await site.put_job("a", every=None)
    ((uid, job),) = site.node.state.jobs.items()
    site.node.state.jobs[uid] = replace(job, definition=replace(job.definition, misfire=Misfire(MisfirePolicy.ALL)))
    exported = await site.get("/v1/export", params={"format": "toml"})
    assert (await site.ask("POST", "/v1/plan", exported.text, headers=TOML)).status == 200
    assert (await site.ask("PATCH", "/v1/jobs/a", {"tags": ["x"]})).status == 200
