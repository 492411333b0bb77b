"""`plan` and `apply` say that the default 1.10 arrives as 1.1."""

from __future__ import annotations

import pytest

from tests.daemon.http.conftest import site, start_site

__all__ = ["site", "start_site"]  # Tests use the fixtures by their names.
FILE = 'version = 1\n[[jobs]]\nname = "a"\nevery = "1h"\nshell = "true"\nparams = {v = 1.10}\n'
NOTE = 'params.v: 1.10 arrives as "1.1"; write "1.10" in quotes to keep it'


@pytest.mark.parametrize("command", ["plan", "apply"])
def test_the_command_line_names_the_line(shell, command):
    result = shell(command, "-f", "-", stdin=FILE)
    assert (result.exit_code, result.stderr) == (0, f"note: standard input:6: job a: {NOTE}\n")


@pytest.mark.parametrize("route", ["plan", "plan?draft=1", "apply"])
async def test_the_answer_to_a_toml_body_has_the_note(site, route):
    answer = await site.ask("POST", f"/v1/{route}", data=FILE, headers={"Content-Type": "application/toml"})
    assert NOTE in answer.json["changes"][0]["notes"]
