"""A row of the history tells a silent run from one that has written output."""

import pytest

from peercron.core.model.runs import Attempt, AttemptState, Run, RunState
from peercron.execution import reasons
from peercron.node.membership import last_reports
from peercron.views.runs.history import row_of_run
from tests.core.builders import NOW, cluster


@pytest.mark.parametrize(
    ("shards", "outcome", "fields", "outputs"),
    [
        (0, "succeeded", {}, 0),
        (0, "succeeded", {"output_tail": "x"}, 1),
        (0, "lost", {"started_ms": NOW}, 1),
        (0, "lost", {"started_ms": NOW, "scheduler": 1}, 0),
        (0, "lost", {}, None),
        (0, "lost", {"started_ms": NOW, "reason": reasons.NODE_STOPPED}, 0),
        (33, "lost", {"started_ms": NOW, "reason": reasons.NODE_STOPPED}, None),
        (0, "lost", {"started_ms": NOW, "reason": f"{reasons.NODE_STOPPED}; {reasons.SUPERVISOR_KILLED}"}, 1),
        (0, "lost", {"started_ms": NOW, "reason": last_reports.REASON}, 1),
        (0, "lost", {"reason": reasons.not_started(reasons.NODE_STOPPING)}, 0),
        (0, "cancelled", {"reason": f"cancelled; {reasons.SUPERVISOR_KILLED}"}, None),
        (0, "cancelled", {"reason": f"cancelled; {reasons.RUNNER_DIED}"}, None),
        (33, "succeeded", {}, None),
        (33, "succeeded", {"had_no_tail": True}, 0),
        (33, "succeeded", {"reason": "output lost: No space left on device"}, 1),
    ],
)
def test_a_row_counts_the_outputs_of_its_run(shards, outcome, fields, outputs):
    attempt = Attempt(1, "id-a", 1, 7, AttemptState(outcome), NOW, **fields)
    run = Run("1/m1", "1", "default/job", NOW, True, RunState(outcome), NOW, attempts=(attempt,), shards=shards)
    assert row_of_run(cluster("a"), run).outputs == outputs
