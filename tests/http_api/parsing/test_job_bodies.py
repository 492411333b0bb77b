"""A body in TOML gets the notes that only its text allows."""

import pytest

TEXT = b'[[jobs]]\r\nname = "a"\r\nshell = "id"\r\n[jobs.params]\r\nuser = "nobody"\r\n'


@pytest.mark.parametrize("route", ["POST plan", "POST plan?draft=1", "POST apply", "POST jobs", "PUT jobs/a"])
async def test_a_key_of_the_job_below_its_params_gets_a_note(site, route):
    method, path = route.split()
    answer = await site.ask(method, f"/v1/{path}", data=TEXT, headers={"Content-Type": "application/toml"})
    assert answer.body.count(b"line 5: `user` stands below [jobs.params]") == 1


async def test_a_move_with_a_new_text_gets_the_note(site):
    headers = {"Content-Type": "application/toml"}
    await site.ask("POST", "/v1/jobs", data=TEXT, headers=headers)
    answer = await site.ask("POST", "/v1/jobs/a:move", data=TEXT.replace(b'"a"', b'"b"'), headers=headers)
    assert answer.body.count(b"line 5: `user` stands below [jobs.params]") == 1
