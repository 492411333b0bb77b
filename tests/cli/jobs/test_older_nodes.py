"""A key that only the node does not know is reported as a matter of releases, not as a typo."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.client.blocking_connection import Connection
from peercron.errors import ConfigError, Problem
from tests.cli.conftest import Shell

UNKNOWN = "unknown key"


@pytest.mark.parametrize(
    ("command", "problem", "is_newer"),
    [
        ("apply -f good.toml", Problem("jobs[0].script", UNKNOWN), True),
        ("plan -f good.toml", Problem("jobs[0].script", UNKNOWN), True),
        ("job add a --script a.sh", Problem("script", UNKNOWN), True),
        ("apply -f good.toml", Problem("owner", "required with prune"), False),
        ("apply -f typo.toml", Problem("jobs[0].scirpt", UNKNOWN), False),
    ],
)
def test_a_valid_key_that_the_node_refuses_needs_an_upgrade(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, problem: Problem, is_newer: bool
) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise ConfigError([problem])

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(Connection, "request", refuse)
    Path("a.sh").write_text("date\n")
    Path("good.toml").write_text('[[jobs]]\nname = "a"\nscript = "date"\nparams = {day = {}}\n')
    Path("typo.toml").write_text('[[jobs]]\nname = "a"\nscirpt = "date"\n')
    result = shell(*command.split())
    assert result.exit_code == 2
    assert ("older release" if is_newer else problem.message) in result.stderr
