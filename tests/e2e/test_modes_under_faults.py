"""All job modes keep their promises on clusters of two, three and five nodes while one node after another fails."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.e2e.modes_checker import unchecked
from tests.e2e.modes_under_faults import FAULTS, cluster_with_modes, report

# The jobs start 15 processes a second, and each run must end before the next slot. Two such clusters side by side
# miss that on two cores.
pytestmark = pytest.mark.alone


def check(folder: Path, nodes: int, faults: Sequence[str] = FAULTS) -> None:
    with cluster_with_modes(folder, nodes) as work:
        record, result = work.run(0, faults)
    text = report(record, result)
    print(text)
    assert not result.violations, text
    assert not unchecked(record, result), text


def test_all_modes_keep_their_promises_when_a_node_hangs(tmp_path: Path) -> None:
    check(tmp_path, 3, ["hung"])


@pytest.mark.parametrize("nodes", [2, 3, pytest.param(5, marks=pytest.mark.exhaustive)])
def test_all_modes_keep_their_promises_under_each_fault(tmp_path: Path, nodes: int) -> None:
    check(tmp_path, nodes)
