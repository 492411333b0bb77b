"""A manual run gets its parameters over HTTP, and an error names each invalid one."""

from __future__ import annotations

from tests.core.builders import finished
from tests.http_api.conftest import Site


async def test_a_run_gets_its_params(site: Site) -> None:
    await site.put_job()
    answer = await site.ask("POST", "/v1/jobs/hello:run", {"params": {"day": "mon", "n": 3, "full": True}})
    assert answer.status == 202
    run = (await site.get(f"/v1/runs/{answer.json['id']}")).json
    assert run["params"] == {"day": "mon", "n": "3", "full": "true"}


async def test_the_error_names_an_invalid_param(site: Site) -> None:
    await site.put_job()
    wrong = await site.ask("POST", "/v1/jobs/hello:run", {"params": {"day": ["mon"], "n": None}})
    assert (wrong.status, [error["path"] for error in wrong.json["errors"]]) == (422, ["params.day", "params.n"])
    listed = await site.ask("POST", "/v1/jobs/hello:run", {"params": []})
    assert listed.json["errors"][0] == {"path": "params", "message": 'must be an object, like {"day": "mon"}'}
    named = await site.ask("POST", "/v1/jobs/hello:run", {"params": {"a b": "x"}})
    assert (named.status, named.json["code"]) == (422, "invalid")
    assert "not a valid name" in named.text
    assert not site.node.state.runs


async def test_a_step_that_would_lack_a_result_is_not_started_by_hand(site: Site) -> None:
    await site.ask("PUT", "/v1/jobs/first", {"shell": "true"})
    await site.ask("PUT", "/v1/jobs/step", {"shell": "true", "after": ["first"]})
    first = await site.ask("POST", "/v1/jobs/first:run")
    await site.node.do(finished(site.node.state.runs[first.json["id"]], result='{"dir":"a"}'))
    answer = await site.ask("POST", "/v1/jobs/step:run")
    assert (answer.status, answer.json["detail"].endswith("flow retry first --from step")) == (409, True)


async def test_a_retry_is_refused_if_the_job_has_lost_a_param_that_a_person_gave(site: Site) -> None:
    await site.ask("PUT", "/v1/jobs/clean", {"shell": "true", "params": {"dry": "no"}})
    run = await site.ask("POST", "/v1/jobs/clean:run", {"params": {"dry": "yes"}})
    await site.node.finish_attempt(run.json["id"])
    await site.ask("PUT", "/v1/jobs/clean", {"shell": "true", "params": {"dry_run": "no"}})
    answer = await site.ask("POST", f"/v1/runs/{run.json['id']}:retry")
    assert (answer.status, "unknown param" in answer.json["detail"]) == (422, True)
