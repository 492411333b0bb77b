"""A short run of `member_changes_under_load`: no write is lost or takes long while members join and leave."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.member_changes_under_load import REQUEST_TIMEOUT_S, grow_and_shrink

pytestmark = pytest.mark.timeout(240)


def test_no_write_is_lost_while_a_cluster_grows_to_six_members_and_shrinks_to_three(tmp_path: Path) -> None:
    report = grow_and_shrink(tmp_path, rate=100, pause_s=0.5)
    assert report.lost_nothing, str(report)
    assert len(report.steps) == 8
    assert report.writes > 300
    # A write may take longer here than in `python -m tests.e2e.member_changes_under_load`, because other tests may
    # slow this machine down.
    assert report.slowest_s < REQUEST_TIMEOUT_S, str(report)
