"""Connects the checks of `--work control` to a cluster."""

from __future__ import annotations

from collections import Counter

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Verdict
from peercron.core.commands import Command
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.workers import WorkerReport
from tests.sim.nodes.checker import check_tokens
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.control.log_model import LogModel
from tests.sim.nodes.control.order_watch import OrderWatch
from tests.sim.nodes.control.part_watch import PartWatch
from tests.sim.nodes.control.start_checks import check_keys, check_rates, item_id


class ControlWatch:
    """Records violations, and counts in `tally` what it has judged. Create it before the nodes start."""

    def __init__(self, cluster: Cluster, tally: Counter[str]) -> None:
        self._cluster, self._tally, self._log = cluster, tally, LogModel()
        self.order, self.parts = OrderWatch(cluster, self._log, tally), PartWatch(cluster, self._log, tally)
        self._items: set[int] = set()
        cluster.on_command, cluster.on_begin = self._follow, self.parts.began

    def _follow(self, state: ClusterState, command: Command, verdict: Verdict) -> None:
        done = command if isinstance(verdict, Done) else None
        if isinstance(done, WorkerReport):
            done = done.report
        if state.internal_error is not None:
            self._cluster.violation("defect", f"{command}: {state.internal_error!r}")
        if isinstance(done, PutItem):
            self._items.add(verdict.value)
        new = self._log.follow(state, done)
        self._cluster.note("applied" if done else "refused", state.index, command, *[grant.run.id for grant in new])
        self.order.follow(state, new)
        self.parts.follow(state, done)

    def check_starts(self) -> None:
        """Check all attempts that have run."""
        cluster, ran, grants = self._cluster, self._cluster.ran, self._log.grants
        offsets_ms = [cluster.hosts[name].wall_offset_ms for name in cluster.leaders.values()] or [0]
        rates = check_rates(ran, grants, (max(offsets_ms) - min(offsets_ms)) / 1000, self._tally)
        for kind, detail in (*rates, *check_keys(ran, grants, self._tally), *check_tokens(ran)):
            cluster.violation(kind, detail)

    def check_items_done(self) -> None:
        if left := self._items - {item_id(ran) for ran in self._cluster.ran if ran.succeeded}:
            self._cluster.violation("items dropped", f"no attempt has succeeded for {sorted(left)}")
