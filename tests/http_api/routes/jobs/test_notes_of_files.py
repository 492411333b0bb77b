"""Each job of a file gets its notes, however large the file is, and whichever way it comes."""

from __future__ import annotations

from typing import Any

import pytest

from peercron.formats.jobspec.jobs_toml import to_toml
from peercron.previews.job_files import job_file_changes
from peercron.previews.job_files.job_file_resources import CALENDAR_PREVIEWS_MAX
from peercron.previews.job_preview import PREVIEWS_MAX
from tests.http_api.conftest import Site

AS_TOML = {"headers": {"Content-Type": "application/toml"}}
JOB = {"name": "a", "every": "1d", "shell": "x"}


async def notes(site: Site, route: str, body: Any, **more: Any) -> list[list[str]]:
    answer = await site.ask("POST", f"/v1/{route}", body, **more)
    assert answer.status == 200, answer.text
    return [change.get("notes", []) for change in answer.json["changes"]]


@pytest.mark.parametrize(
    "keys",
    [
        {"notify": {"to": ["ops"]}, "pool": "db", "nodes": ["n9"]},
        {"every": None, "at": "2020-01-01T00:00:00Z"},
        {"expect": {"success": "1h"}},
        {"shell": "#!/bin/bash\ntrue"},
    ],
)
async def test_a_job_beyond_the_previews_gets_the_notes_of_the_first(site: Site, keys: Any) -> None:
    others = [JOB | {"name": f"j{n}"} for n in range(PREVIEWS_MAX)]
    first, *_, last = await notes(site, "plan", {"jobs": [JOB | keys, *others, JOB | keys | {"name": "z"}]})
    assert first == last != []


async def test_the_searches_of_slots_are_limited_and_a_note_says_so(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(job_file_changes, "SEARCHES_MAX", 1)
    jobs = [JOB | {"name": name, "pool": "db", "expect": {"success": "1h"}} for name in "abc"]
    found = await notes(site, "plan", {"jobs": jobs})
    assert [[note[:14] for note in each] for each in found] == [
        ["expect.success", "pool: db does "],
        ["pool: db does ", "the slots of t"],
        ["pool: db does "],
    ]
    assert "this job and of 1 later one were not examined" in found[1][1]


async def test_an_unchanged_job_that_a_late_calendar_stops_gets_a_note(site: Site) -> None:
    names = [f"c{n}" for n in range(CALENDAR_PREVIEWS_MAX + 1)]
    jobs = [JOB | {"calendar": {"include": names[-1:]}}]
    await notes(site, "apply", {"calendars": [{"name": name, "days": ["mon"]} for name in names], "jobs": jobs})
    ended = [{"name": name, "days": ["2020-01-01"]} for name in names]
    ((note,),) = await notes(site, "plan", {"calendars": ended, "jobs": jobs})
    assert "does not run any more" in note


async def test_a_file_a_draft_and_a_saved_job_get_the_same_notes(site: Site) -> None:
    job = JOB | {"retry": {"max": 1}, "pause": {"why": "x"}, "pool": "db", "user": "www", "workers": ["web"]}
    document = {"defaults": {"retry": {"max": 3, "base": "1m"}}, "jobs": [job]}
    (expected,) = await notes(site, "plan", document)
    assert {note.partition(":")[0] for note in expected} == {"workers", "pool", "user", "pause", "retry"}
    for route in ("plan", "plan?draft=1"):
        assert await notes(site, route, to_toml(document), **AS_TOML) == [expected]
    assert sorted((await site.ask("PUT", "/v1/jobs/a", to_toml(document), **AS_TOML)).json["notes"]) == sorted(expected)


async def test_the_advice_on_if_missing_names_the_owner_that_would_refuse_it(site: Site) -> None:
    await notes(site, "apply", {"owner": "db", "pools": [{"name": "db", "size": 2}]})
    document = {"owner": "ops", "pools": [{"name": "db", "size": 3, "if_missing": True}], "jobs": [JOB]}
    (change,) = (await site.ask("POST", "/v1/plan", document)).json["resource_changes"]
    assert change["notes"] == ["it keeps the cluster's size; to change that, edit the files of its owner db"]


async def test_a_draft_says_that_a_deleted_job_returns(site: Site) -> None:
    document = {"owner": "ops", "jobs": [JOB]}
    await notes(site, "apply", document)
    await site.ask("DELETE", "/v1/jobs/a")
    assert await notes(site, "plan?draft=1", document) == await notes(site, "plan", document) != [[]]
