"""The commands `peercron health` and `peercron event`."""

from __future__ import annotations

import json

from tests.cli.conftest import Shell


def test_health_and_events_are_reported_even_if_there_are_none(shell: Shell) -> None:
    assert (shell("health").exit_code, shell.ok("health")) == (
        0,
        "no job has checks; add them with `checks` in jobs.toml\n",
    )
    assert shell.json("health") == []
    shell.ok("job", "add", "plain", "--every", "1h", "--shell", "true")
    assert shell.ok("health", "plain") == "job plain has no checks; add them with `checks` in jobs.toml\n"
    assert shell("event", "emit", "ops/deployed", "--param", "tag=v1").stdout == "event ops/deployed reached 0 jobs\n"
    row = json.loads(shell("event", "emit", "deployed", "-o", "json").stdout)
    assert row == {"event": "default/deployed", "jobs": 0}
    assert shell("event", "emit", "deployed", "--param", "tag").exit_code == 2
    assert shell("health", "nobody").exit_code == 3
