"""After the upgrade to level 5, a job with `at` or `every` gets its time zone when it is applied again."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.commands.jobs import PutJob
from peercron.core.model.triggers import AtTrigger, EveryTrigger
from tests.core.apply.flows.nightly_cluster import DAY, MINUTE, MONDAY, NightlyCluster
from tests.core.builders import HOUR, definition


@pytest.mark.parametrize("edited_ms", [HOUR, 2 * HOUR + MINUTE, 20 * HOUR, 2 * DAY])
@pytest.mark.parametrize("trigger", [AtTrigger(MONDAY + 2 * HOUR), EveryTrigger(DAY, MONDAY + 2 * HOUR)])
def test_the_zone_alone_adds_and_drops_no_slot(trigger, edited_ms):
    edited, plain = (NightlyCluster(None, definition("bill", trigger=trigger)) for _ in range(2))
    edited.run_until(MONDAY + edited_ms)
    edited.must(PutJob(definition("bill", trigger=replace(trigger, timezone="Asia/Tokyo"))))
    for cluster in (edited, plain):
        cluster.run_until(MONDAY + 3 * DAY)
    slots = [[(row.slot_ms, row.outcome) for row in cluster.rows("bill")] for cluster in (edited, plain)]
    assert slots[0] == slots[1] != []
    assert edited.state.problems == {}
