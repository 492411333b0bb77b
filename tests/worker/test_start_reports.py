"""The larger a run, the later its workers report their starts, but always long before their leases could end."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from peercron.execution.reconciler.reconciler import SHORT_S
from peercron.system.config.timeouts import PROFILES
from peercron.worker.lease import HEARTBEAT_SHARE, STOP_SHARE
from peercron.worker.worker import start_report_delay_s


def delay_s(**env):
    return start_report_delay_s(SimpleNamespace(env=env))


def test_only_a_shard_waits_longer_and_by_the_size_of_its_run():
    assert (delay_s(), delay_s(PEERCRON_SHARD_COUNT="many")) == (0, 0)
    assert [delay_s(PEERCRON_SHARD_COUNT=count) for count in ("10", "2000")] == pytest.approx([0.003, 0.6])


@pytest.mark.parametrize("profile", PROFILES)
def test_the_longest_delay_leaves_most_of_the_lease(profile):
    left_s = PROFILES[profile].worker_lease_ms / 1000 * (STOP_SHARE - HEARTBEAT_SHARE)
    assert SHORT_S + delay_s(PEERCRON_SHARD_COUNT="1000000") < left_s / 2
