"""The history and the audit log outlive a power cut right after a snapshot has replaced their log entries."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.power_cuts import powered_cluster
from tests.e2e.processes import wait_for
from tests.e2e.test_audit_log import EARLY_SNAPSHOTS, ask, change_pools, changed_pools, compact, flags_in, is_whole

pytestmark = pytest.mark.root


def test_no_entry_and_no_run_is_lost_or_doubled(tmp_path: Path) -> None:
    with powered_cluster(tmp_path, size=1, flags=flags_in(tmp_path)) as power:
        (node,) = power.cluster.nodes
        at = node.command.index("-m")
        node.command[at : at + 2] = [str(EARLY_SNAPSHOTS)]
        node.spawn()
        node.wait_ready()
        names = change_pools(node, "a", 5)
        ask(node, "PUT", "/v1/jobs/work", {"command": ["true"], "overlap": "allow"})
        for _ in range(25):  # more than the state keeps in full
            ask(node, "POST", "/v1/jobs/work:run")

        def ended() -> list[dict]:
            return [run for run in ask(node, "GET", "/v1/history")["runs"] if run["finished_at"]]

        wait_for(lambda: len(ended()) == 25, "the runs to end")
        runs = ended()
        compact(node)
        names += change_pools(node, "b", 2)
        power.cut(node)
        node.spawn()
        node.wait_ready()
        assert ended() == runs
        assert (changed_pools(node), is_whole(node), ask(node, "GET", "/v1/history")["missing"]) == (names, True, [])
