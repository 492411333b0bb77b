"""A seed that a new cluster cannot use stops a node without data, and never a node with data."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.daemon.seed import apply_seed, check_seed
from peercron.errors import ConfigError

JOB = '[[jobs]]\nname = "a"\nshell = "true"\n'


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ('pool = "db"', "job a: pool: there is no pool db; declare it in [[pools]] of this file"),
        ('notify = "ops"', "there is no channel ops"),
        ('every = "1h"\ncalendar = {exclude = ["closed"]}', "there is no calendar closed"),
        ('after = ["b"]', "which does not exist"),
        ("shel = 1", "unknown key"),
    ],
)
def test_only_a_node_without_data_refuses_its_seed(tmp_path: Path, keys: str, cause: str) -> None:
    (seed := tmp_path / "jobs.toml").write_text(JOB + keys)
    with pytest.raises(ConfigError) as refused:
        check_seed(seed, tmp_path)
    assert cause in str(refused.value)
    (tmp_path / "identity.json").touch()
    check_seed(seed, tmp_path)


def test_a_seed_may_declare_its_pool_and_have_a_slot_that_has_passed(tmp_path: Path) -> None:
    (seed := tmp_path / "jobs.toml").write_text(f'[pools.db]\nsize = 1\n{JOB}pool = "db"\nat = 2020-01-01T00:00:00Z')
    check_seed(seed, tmp_path)


async def test_an_invalid_seed_does_not_stop_a_running_node(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (seed := tmp_path / "jobs.toml").write_text("shel = 1")
    api: Any = SimpleNamespace(state=ClusterState())
    await apply_seed(api, seed)
    assert [record.msg for record in caplog.records] == ["seed_not_applied"]
