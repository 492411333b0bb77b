"""The command `peercron logs grep`."""

from __future__ import annotations

from tests.cli.conftest import Shell
from tests.node.history.rows import row


def test_a_search_needs_no_options(shell: Shell) -> None:
    found = shell("logs", "grep", "ERROR")
    assert (found.exit_code, found.stdout, found.stderr) == (3, "", "no output has this text\n")


def test_a_job_that_only_the_history_knows_is_found_by_its_name(shell: Shell, tmp_path, monkeypatch) -> None:
    """The old cluster had the job, or a restore has taken it."""
    shell.node.state.generation = 2
    shell.ok("run", "list", "--since", "1h")  # opens the history
    shell.node.history.file.add([row(5_000, "old", token=7)])
    monkeypatch.chdir(tmp_path)
    (folder := shell.node.settings.data_dir / "output").mkdir(parents=True)
    (folder / "7-uid-old%2F5000.log").write_text("ERROR\n")
    found = shell.json("logs", "grep", "ERROR", "--job", "old", "--since", "2020-01-01")
    assert [line["job"] for line in found] == ["default/old"]
