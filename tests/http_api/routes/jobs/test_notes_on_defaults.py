"""Each way to save a job names the defaults that a step inherits, and a default concurrency that defeats a key."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from peercron.core.commands.runs import ReportDefaults
from tests.http_api.conftest import Site

EXPORT = {"name": "export", "schedule": "0 2 * * *", "shell": "true", "params": {"db": "prod"}}
WIPE = {"name": "wipe", "after": ["export"], "shell": "echo wipe ${PEERCRON_PARAM_DB:-staging}"}
FUNCTION = {"name": "export", "schedule": "0 2 * * *", "class": "shop:export"}
INHERITS = 'params: inherits db = "prod" from export; for another value, give the step its own default in `params`'
PASSES = 'params: passes db = "prod" on to wipe; for another value, give a step its own default in `params`'
API = {"name": "api", "size": 10, "rate": "20/10s"}
URGENT = {"name": "urgent", "queue": "urgent", "shell": "true", "pool": "api", "priority": 10}
BULK = {"name": "bulk", "queue": "bulk", "shell": "true", "pool": "api"}
TWO = {"name": "two", "queue": "two", "shell": "true", "concurrency": {"per_job": 2}}


def own_notes(body: Any) -> list[str]:
    return [note for note in body.get("notes", ()) if note.startswith(("params:", "concurrency:", "priority:"))]


async def notes(site: Site, action: str, *jobs: Any, **more: Any) -> dict[str, list[str]]:
    answer = await site.ask("POST", f"/v1/{action}", {"jobs": list(jobs)} | more)
    assert answer.status == 200, answer.text
    return {each["job"].partition("/")[2]: own_notes(each) for each in answer.json["changes"] if own_notes(each)}


async def test_plan_and_apply_name_the_inherited_defaults_also_of_an_unchanged_step(site: Site) -> None:
    for action in ("plan", "apply", "plan", "apply"):
        assert await notes(site, action, EXPORT, WIPE) == {"wipe": [INHERITS]}


@pytest.mark.parametrize(("job", "note"), [(WIPE, INHERITS), (EXPORT, PASSES)])
async def test_saving_either_job_alone_names_them(site: Site, job: Any, note: str) -> None:
    await notes(site, "apply", EXPORT, WIPE)
    edited = job | {"timeout": "1h"}
    assert await notes(site, "plan?draft=1", edited) == await notes(site, "plan", edited) == {job["name"]: [note]}
    assert own_notes((await site.ask("PUT", f"/v1/jobs/{job['name']}", edited)).json) == [note]
    assert own_notes((await site.ask("PATCH", f"/v1/jobs/{job['name']}", {"timeout": "2h"})).json) == [note]


@pytest.mark.parametrize(
    "keys",
    [
        {"params": {"DB": "staging"}},
        {"params": {"day": {}}},
        {"params": {"db": {"choices": ["staging"]}}},
        {"after": ["export", "other"]},
        {"for_each": {"step": "export", "result": "dbs", "param": "db"}},
    ],
)
async def test_a_job_that_inherits_nothing_gets_no_note(site: Site, keys: Any) -> None:
    assert await notes(site, "apply", EXPORT, EXPORT | {"name": "other"}, WIPE | keys) == {}
    assert await notes(site, "plan", EXPORT) == {}


async def test_each_step_of_a_long_chain_inherits_from_the_first_job(site: Site) -> None:
    names = ["export", *[f"s{n}" for n in range(210)]]
    steps = [WIPE | {"name": name, "after": [before]} for before, name in pairwise(names)]
    assert await notes(site, "plan", *reversed(steps), EXPORT) == {name: [INHERITS] for name in names[1:]}


@pytest.mark.parametrize("after", ["wipe", "last", "missing"])
async def test_a_cycle_or_a_missing_job_is_still_refused(site: Site, after: str) -> None:
    jobs = [WIPE | {"after": [after]}, WIPE | {"name": "last", "after": ["wipe"]}]
    assert 400 <= (await site.ask("POST", "/v1/apply", {"jobs": jobs})).status < 500


async def test_the_defaults_of_a_function_are_named_once_it_has_run_but_no_secret(site: Site) -> None:
    (before,) = (await notes(site, "apply", FUNCTION, WIPE))["wipe"]
    assert "may inherit PEERCRON_PARAM_DB from the signature of export" in before
    assert await notes(site, "plan", FUNCTION, WIPE | {"params": {"db": "staging"}}) == {}
    await site.ask("POST", "/v1/jobs/export:run")
    (run,) = site.node.state.runs.values()
    await site.node.do(ReportDefaults(run.id, run.live_attempt.token, (("db", "prod"), ("password", "tiger"))))
    assert await notes(site, "plan", FUNCTION, WIPE) == {"wipe": [INHERITS]}
    assert await notes(site, "plan", FUNCTION | {"class": "shop:other"}, WIPE) == {"wipe": [before]}


async def test_a_note_does_not_print_a_password_in_params(site: Site) -> None:
    (note,) = (await notes(site, "plan", EXPORT | {"params": {"password": "tiger"}}, WIPE))["wipe"]
    assert note.startswith("params: inherits password from export;")
