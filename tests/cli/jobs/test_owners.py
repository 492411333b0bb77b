"""Owners and pauses in `apply`, `job add --replace` and `job edit`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cli.conftest import Shell
from tests.cli.jobs.test_edit import editor

FILE = 'owner = "shop"\n[[jobs]]\nname = "backup"\nshell = "a"\ntimeout = "1h"\nenv = {A = "1", B = "2"}\n'


def test_replace_keeps_the_owner_and_names_the_dropped_keys(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=FILE)
    output = shell.ok("job", "add", "backup", "--replace", "--shell", "b", "--env", "A=1")
    assert shell.json("job", "show", "backup").get("owner") == "shop"
    assert "note: the job no longer has: env.B, timeout" in output


def test_a_second_repository_needs_take_over(shell: Shell) -> None:
    shell.ok("apply", "-f", "-", stdin=FILE)
    theirs = FILE.replace("shop", "crm").replace("1h", "2h")
    refused = shell("apply", "-f", "-", stdin=theirs)
    assert refused.exit_code
    assert "--take-over" in refused.stderr
    assert shell.ok("plan", "-f", "-", "--take-over", stdin=theirs).endswith("apply -f - --take-over\n")
    assert "owner: shop → crm" in shell.ok("apply", "-f", "-", "--take-over", stdin=theirs)


def test_each_resource_has_the_owner_of_its_file(shell: Shell, tmp_path: Path) -> None:
    for owner in ("crm", "shop"):
        (tmp_path / f"{owner}.toml").write_text(f'owner = "{owner}"\n[pools.{owner}]\nsize = 1\n')
    shell.ok("apply", "-f", str(tmp_path), "--prune")
    assert [pool.get("owner") for pool in shell.json("job", "export")["pools"]] == ["crm", "shop"]


@pytest.mark.processes
@pytest.mark.parametrize("more", ["", "; s/shop/crm/; s/1h/2h/"])
def test_an_edit_ends_a_pause_by_hand(shell: Shell, tmp_path: Path, more: str) -> None:
    shell.ok("apply", "-f", "-", stdin=FILE)
    shell.ok("job", "pause", "backup")
    shell.ok("job", "edit", "backup", "--yes", EDITOR=editor(tmp_path, f"s/paused = true/paused = false/{more}"))
    assert not shell.json("job", "show", "backup")["paused"]
