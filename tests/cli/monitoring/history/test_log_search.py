"""The command `peercron logs grep`."""

from __future__ import annotations

from tests.cli.conftest import Shell


def test_a_search_needs_no_options(shell: Shell) -> None:
    found = shell("logs", "grep", "ERROR")
    assert (found.exit_code, found.stdout, found.stderr) == (3, "", "no output has this text\n")
