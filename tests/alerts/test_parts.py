"""An alert names the failed parts of a run by their elements."""

from __future__ import annotations

import pytest

from peercron.alerts.details import Context, details_of
from peercron.core.model.alerts import Notice, NoticeKind, OpenAlert, ProblemKind
from tests.core.apply.flows.part_cluster import SLOT, PartCluster


@pytest.mark.parametrize("count", [3, 40])
def test_the_elements_of_the_failed_parts_are_named(count):
    cluster = PartCluster(nodes=("n1",))
    cluster.lists([f"{n}.csv" for n in range(count)])
    cluster.converts(["0.csv", "2.csv"])
    problem = OpenAlert(ProblemKind.FAILED, "default/convert", SLOT, SLOT, 1, run_id=cluster.last().id)
    details = details_of(cluster.state, Context(), Notice(NoticeKind.OPENED, problem, SLOT), "UTC")
    assert details.facts[-1].endswith("('0.csv', '2.csv' on n1)")
