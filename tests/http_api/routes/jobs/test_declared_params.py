"""Declared params over HTTP."""

from __future__ import annotations

from typing import Any

from tests.core.builders import all_runs
from tests.http_api.conftest import Site

REF = {"default": "main", "pattern": "[a-z/]+"}
GITHUB = {"X-GitHub-Event": "push"}


async def put(site: Site, **table: Any) -> Any:
    answer = await site.ask("PUT", "/v1/jobs/deploy", {"shell": "true", "params": {"ref": REF}} | table)
    assert answer.status in (200, 201), answer.text
    return answer.json


async def test_a_request_a_webhook_and_an_event_are_refused(site: Site) -> None:
    for trigger, path, body in (
        ({}, "/v1/jobs/deploy:run", {"params": {"rfe": "dev"}}),
        ({"webhook": True}, "/v1/hooks/deploy", {"rfe": "dev"}),
        ({"on": {"event": "go"}}, "/v1/events/go", {"params": {"rfe": "dev"}}),
    ):
        await put(site, **trigger)
        answer = await site.ask("POST", path, body)
        assert (answer.status, "did you mean ref?" in answer.text) == (422, True), answer.text
    assert not all_runs(site.node.state)


async def test_the_other_fields_of_a_service_stay_in_the_body(site: Site) -> None:
    await put(site, webhook=True)
    for wrong in ("DEV", "x" * 20_000, "a\0"):
        assert (await site.ask("POST", "/v1/hooks/deploy", {"ref": wrong}, headers=GITHUB)).status == 422
    answer = await site.ask("POST", "/v1/hooks/deploy", {"ref": "dev", "commits": [1], "a b": 1}, headers=GITHUB)
    assert (answer.json["params"], answer.json["payload"]["left_out"]) == ({"ref": "dev"}, ["commits", "a b"])


async def test_a_response_has_text_in_params_and_can_be_sent_back(site: Site) -> None:
    job = await put(site)
    assert (job["params"], job["declared_params"]) == ({"ref": "main"}, {"ref": {"pattern": REF["pattern"]}})
    assert (await site.ask("PUT", "/v1/jobs/deploy", job)).json["revision_number"] == 1


async def test_a_patch_changes_the_default_and_the_declaration_apart(site: Site) -> None:
    await put(site)
    job = (await site.ask("PATCH", "/v1/jobs/deploy", {"params": {"ref": "dev"}})).json
    assert (job["params"], job["declared_params"]) == ({"ref": "dev"}, {"ref": {"pattern": REF["pattern"]}})
    job = (await site.ask("PATCH", "/v1/jobs/deploy", {"declared_params": {"ref": {"pattern": ".+"}}})).json
    assert (job["params"], job["declared_params"]) == ({"ref": "dev"}, {"ref": {"pattern": ".+"}})
    job = (await site.ask("PATCH", "/v1/jobs/deploy", {"declared_params": None})).json
    assert (job["params"], "declared_params" in job) == ({"ref": "dev"}, False)
