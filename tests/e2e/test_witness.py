"""A cluster with a witness continues after the loss of any member, or of one of two sites."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.netns import unavailable_reason
from tests.e2e.site_loss import FAULTS, lose_each_member, lose_each_site

pytestmark = pytest.mark.timeout(240)

NEEDS_NAMESPACES = pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason())
#: Longest time that the survivors may need to continue. `python -m tests.e2e.site_loss` allows only one second, but
#: here other tests may slow the machine down.
TAKEOVER_MAX_S = 5.0


MARKS = {"cut off": [pytest.mark.root, NEEDS_NAMESPACES]}


@pytest.mark.parametrize("fault", [pytest.param(fault, marks=MARKS.get(fault, [])) for fault in FAULTS])
def test_two_nodes_and_a_witness_survive_the_loss_of_any_member(tmp_path: Path, fault: str) -> None:
    outages = list(lose_each_member(tmp_path, fault))
    assert len(outages) == 3
    assert [str(outage) for outage in outages if outage.longest_s > TAKEOVER_MAX_S] == []


@pytest.mark.root
@NEEDS_NAMESPACES
def test_two_sites_and_a_witness_survive_the_loss_of_either_site(tmp_path: Path) -> None:
    outages = list(lose_each_site(tmp_path))
    nodes_of_sites = {outage.what.partition("(")[2] for outage in outages}
    assert (len(outages), len(nodes_of_sites)) == (3, 2)
    assert [str(outage) for outage in outages if outage.longest_s > TAKEOVER_MAX_S] == []
