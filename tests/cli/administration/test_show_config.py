"""`peercron config` shows the settings with which a node would start."""

from __future__ import annotations

from pathlib import Path

from tests.cli.conftest import Shell


def test_config_shows_values_and_their_origin(shell: Shell, tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('dc = "west"\n')
    flags = ("--peers", "127.0.0.1:7400", "--self", "127.0.0.1:7400", "--config", str(file), "--tag", "a=b")
    shown = shell.ok("config", "show", "--origin", *flags, PEERCRON_PROFILE="demo")
    rows = {line.split()[0]: " ".join(line.split()[1:]) for line in shown.splitlines()}
    assert rows["dc"] == f"west file {file}"
    assert rows["profile"] == "demo environment PEERCRON_PROFILE"
    assert rows["http"] == "127.0.0.1:8400 default"
    assert rows["tags"] == "a=b flag --tag"
    wrong = shell("config", "show", "--peers", "a")
    assert (wrong.exit_code, "HOST:PORT" in wrong.stderr) == (2, True)
