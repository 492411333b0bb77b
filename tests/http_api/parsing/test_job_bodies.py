"""A body in TOML is refused for what only its text shows."""

import pytest

TEXT = b'[[jobs]]\r\nname = "a"\r\nshell = "id"\r\n[jobs.params]\r\nuser = "nobody"\r\n'


@pytest.mark.parametrize(
    "route", ["POST plan", "POST plan?draft=1", "POST apply", "POST jobs", "PUT jobs/a", "POST jobs/a:move"]
)
async def test_a_key_of_the_job_below_its_params_is_refused_with_its_line(site, route):
    method, path = route.split()
    answer = await site.ask(method, f"/v1/{path}", data=TEXT, headers={"Content-Type": "application/toml"})
    (error,) = answer.json["errors"]
    assert (answer.status, error["path"]) == (422, "line 5")
    assert error["message"].startswith("`user` stands below [jobs.params]")


async def test_json_with_a_fraction_and_too_many_levels_is_a_bad_request(site):
    body = '{"params": ' + "[" * 700 + "1.10" + "]" * 700 + "}"
    answer = await site.ask("PUT", "/v1/jobs/a", data=body, headers={"Content-Type": "application/json"})
    assert answer.status in (400, 422)
