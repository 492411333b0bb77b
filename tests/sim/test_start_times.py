"""Jobs start on time: the command of each slot begins at its instant, in virtual time."""

from __future__ import annotations

from datetime import datetime

import pytest

from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import EPOCH_MS

#: A start needs one commit and its news, and the first one on a host also a guardian.
LATENESS_MS_MAX = 150


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("members", [1, 3])
def test_the_command_of_each_slot_begins_at_its_instant_and_never_before(members):
    scene, begun = QuietCluster(members, profile="lan"), []
    scene.cluster.on_begin = begun.append
    scene.put_job()
    scene.until(lambda: len(begun) == 10, 11)
    slots_ms = [round(datetime.fromisoformat(each.variables["PEERCRON_SLOT"]).timestamp() * 1_000) for each in begun]
    assert slots_ms == list(range(slots_ms[0], slots_ms[0] + 10_000, 1_000))
    starts_ms = [EPOCH_MS + round(each.start_s * 1_000) for each in begun]  # as the clocks of the hosts read
    lateness_ms = [start_ms - slot_ms for start_ms, slot_ms in zip(starts_ms, slots_ms, strict=True)]
    assert 0 <= min(lateness_ms) <= max(lateness_ms) <= LATENESS_MS_MAX
