"""Tests the checks of `turns_mode` with invented turns, and runs this program briefly on a real cluster."""

from __future__ import annotations

import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.e2e.processes import cluster_in
from tests.e2e.turns_mode import NODES, Report, Row, TurnsMode

pytestmark = pytest.mark.timeout(120)

OTHERS = ("n1", "n2", "n3", "n4")


def turns(names: Sequence[str]) -> list[Row]:
    return [{"kind": "run", "what": "assigned", "node": name, "attempt": 1} for name in names]


def test_the_numbers_of_turns_may_differ_by_one() -> None:
    unfair, fair = Report(), Report()
    unfair.check_fairness(["n1", "n2", "n3"], turns(["n1", "n2", "n1"]))
    assert not unfair.good, "n3 had no turn, and n1 had two"
    fair.check_fairness(["n1", "n2", "n3"], turns(["n1", "n2", "n3", "n1"]))
    assert fair.good, str(fair)


def test_a_node_that_comes_back_must_join_at_the_end_of_the_queue() -> None:
    correct = ["n2", "n3", "n4", "n1", "n5", "n2"]
    for without, after, good in (
        (["n1", "n2"], correct, True),
        (["n1", "n5"], correct, False),
        (["n1", "n2"], correct[1:], False),
        (["n1", "n2"], ["n1", *correct], False),
        (["n1", "n2"], correct[:4], False),
    ):
        report = Report()
        report.check_loss("n5", OTHERS, without, after)
        assert report.good is good, str(report)


def test_five_nodes_get_equal_turns_and_a_killed_one_joins_at_the_end(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=NODES) as cluster:
        report = TurnsMode(cluster, random.Random(4)).run(slots=33, losses=1)
    assert report.good, str(report)
    assert report.counts.total() == 33
    assert len(report.losses) == 1
