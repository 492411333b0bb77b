"""`plan` and `apply` say that the default 1.10 arrives as 1.1."""

from __future__ import annotations

import pytest

from tests.http_api.conftest import site, start_site

__all__ = ["site", "start_site"]  # Tests use the fixtures by their names.
FILE = 'version = 1\n[[jobs]]\nname = "a"\nevery = "1h"\nshell = "true"\nparams = {v = 1.10}\n'
NOTE = 'params.v: 1.10 arrives as "1.1"; write "1.10" in quotes to keep it'


@pytest.mark.parametrize("command", ["plan", "apply"])
def test_the_command_line_names_the_line(shell, command):
    result = shell(command, "-f", "-", stdin=FILE)
    assert (result.exit_code, result.stderr) == (0, f"note: standard input:6: job a: {NOTE}\n")


@pytest.mark.parametrize("words", ["plan -o json -f", "job check"])
def test_other_readers_give_the_note_too(shell, words):
    assert shell(*words.split(), "-", stdin=FILE).stderr.count(NOTE) == 1


@pytest.mark.parametrize("route", ["POST plan", "POST plan?draft=1", "POST apply", "POST jobs", "PUT jobs/a"])
@pytest.mark.parametrize(("kind", "line"), [("toml", 6), ("json", 1)])
async def test_the_answer_to_a_body_has_the_note(site, route, kind, line):
    method, path = route.split()
    job = '{"name": "a", "shell": "true", "params": {"v": 1.10}}'
    body = FILE if kind == "toml" else job if "jobs" in path else f'{{"jobs": [{job}]}}'
    answer = await site.ask(method, f"/v1/{path}", data=body, headers={"Content-Type": f"application/{kind}"})
    notes = (answer.json if "jobs" in path else answer.json["changes"][0]).get("notes", [])
    assert [note for note in notes if NOTE in note] == [f"line {line}: job a: {NOTE}"]


@pytest.mark.parametrize("value", ["1.10", "1e-7", "1e22", "0.00001"])
def test_the_node_does_not_repeat_the_note_of_the_command_line(shell, value):
    result = shell("plan", "-f", "-", stdin=FILE.replace("1.10", value))
    assert (result.stdout + result.stderr).count("arrives as") == 1
