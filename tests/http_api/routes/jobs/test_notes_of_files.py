"""A job gets the same notes and refusals whichever way it comes."""

from __future__ import annotations

from typing import Any

from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.previews.job_preview import PREVIEWS_MAX
from tests.http_api.conftest import Site

AS_TOML = {"headers": {"Content-Type": "application/toml"}}
JOB = {"name": "a", "every": "1d", "shell": "x"}


async def notes(site: Site, route: str, body: Any, **more: Any) -> list[list[str]]:
    answer = await site.ask("POST", f"/v1/{route}", body, **more)
    assert answer.status == 200, answer.text
    return [change.get("notes", []) for change in answer.json["changes"]]


async def test_a_file_a_draft_and_a_saved_job_get_the_same_notes(site: Site) -> None:
    document = {"jobs": [JOB | {"env": {"A": {"secret": "a"}}, "workers": ["web"]}]}
    (expected,) = await notes(site, "plan", document)
    assert [note.partition(":")[0] for note in expected] == ["secret", "workers"]
    assert await notes(site, "plan?draft=1", to_toml(document), **AS_TOML) == [expected]
    assert (await site.ask("PUT", "/v1/jobs/a", to_toml(document), **AS_TOML)).json["notes"] == expected


async def test_each_way_to_save_a_job_refuses_a_missing_pool(site: Site) -> None:
    await site.put_job("old")
    job, others = JOB | {"pool": "db"}, [JOB | {"name": f"j{n}"} for n in range(PREVIEWS_MAX)]
    for method, route, body, path in (
        ("POST", "apply", {"jobs": [*others, job]}, f"jobs[{PREVIEWS_MAX}].pool"),
        ("POST", "plan?draft=1", {"jobs": [job]}, "jobs[0].pool"),
        ("POST", "jobs", job, "pool"),
        ("PUT", "jobs/a", job, "pool"),
        ("PATCH", "jobs/old", {"pool": "db"}, "pool"),
        ("POST", "jobs/old:move", job, "pool"),
    ):
        answer = await site.ask(method, f"/v1/{route}", body)
        assert (answer.status, [each["path"] for each in answer.json["errors"]]) == (422, [path])


async def test_a_draft_says_that_a_deleted_job_returns(site: Site) -> None:
    document = {"owner": "ops", "jobs": [JOB]}
    await notes(site, "apply", document)
    await site.ask("DELETE", "/v1/jobs/a")
    assert await notes(site, "plan?draft=1", document) == await notes(site, "plan", document) != [[]]
