"""The commands of `peercron pool`."""

from __future__ import annotations

from pathlib import Path

import msgspec

from peercron.formats.api.pools_and_calendars import PoolBody
from tests.cli.conftest import Shell


def test_pools_are_set_listed_and_deleted(shell: Shell) -> None:
    assert shell.ok("pool", "set", "db", "2") == "pool  db: 0 of 2 used\n"
    assert [row["name"] for row in shell.json("pool", "list")] == ["db"]
    assert "db    2     0" in shell.ok("pool", "list")
    assert shell.ok("pool", "rm", "db") == 'pool "db" deleted\n'
    assert shell("pool", "rm", "db").exit_code == 3


def test_a_rate_stays_until_it_is_removed(shell: Shell) -> None:
    assert shell.ok("pool", "set", "api", "2", "--rate", "14/1s") == "pool  api: 0 of 2 used, rate 14/s\n"
    assert shell.json("pool", "set", "api", "3")["rate"] == "14/s"
    for wrong in ("14", "", "0/s", "1/2d"):
        assert shell("pool", "set", "api", "3", "--rate", wrong).exit_code == 2
    assert "14/s" in shell.ok("pool", "list")
    assert "rate" not in shell.json("pool", "set", "api", "3", "--rate", "none")


def test_top_shows_the_position_and_the_earliest_start(shell: Shell, tmp_path: Path) -> None:
    job = '[jobs.call]\nshell = "true"\npool = "api"\npriority = 4\noverlap = "allow"\n'
    (file := tmp_path / "jobs.toml").write_text(f'[pools.api]\nsize = 9\nrate = "1/h"\n{job}')
    shell.ok("apply", "-f", str(file))
    for _ in range(3):
        shell.ok("job", "run", "call")
    assert "pool api #2, in ≥ " in shell.ok("top", "--once")


def test_a_request_without_a_rate_suits_an_older_node() -> None:
    assert msgspec.to_builtins(PoolBody(3)) == {"size": 3}


def test_plan_shows_that_a_file_without_a_rate_removes_it(shell: Shell, tmp_path: Path) -> None:
    shell.ok("pool", "set", "api", "2", "--rate", "14/s")
    assert 'rate = "14/s"' in shell.ok("job", "export")
    (file := tmp_path / "jobs.toml").write_text("[pools.api]\nsize = 2\n")
    assert "14/s" in shell("plan", "-f", str(file)).output
    shell.ok("apply", "-f", str(file))
    assert "rate" not in shell.json("pool", "list")[0]


def test_only_a_new_pool_needs_a_size(shell: Shell) -> None:
    unknown = shell("pool", "set", "bank", "--rate", "2/s")
    assert (unknown.exit_code, "give its size" in unknown.output, shell.json("pool", "list")) == (3, True, [])
    shell.ok("pool", "set", "bank", "7")
    assert shell.ok("pool", "set", "bank", "--rate", "2/s") == "pool  bank: 0 of 7 used, rate 2/s\n"
    assert shell("pool", "set", "bank").exit_code == 2


def test_a_placeholder_in_a_lock_leads_to_lock_per(shell: Shell) -> None:
    assert 'lock = "l" and lock_per = "x"' in shell("job", "add", "a", "--shell", "true", "--lock", "l-{x}").output
