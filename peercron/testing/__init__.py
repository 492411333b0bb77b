"""Tests of applications and of their jobs, without processes and sockets.

`InlineCalls` records the calls of an application, and runs them in the test's thread and transaction. `LocalCluster`
tests jobs, with a clock that the test controls:

    from peercron.testing import LocalCluster

    def test_the_report_is_written() -> None:
        with LocalCluster(Report) as cluster:
            assert cluster.run("nightly-report").state == "succeeded"

Schedules, overlap, retries, timeouts and misfires are decided by the same code as in a real cluster. The class runs in
the process of the test. Waiting takes no time: a coroutine that sleeps for an hour ends at once.
"""

from __future__ import annotations

from peercron.testing.cluster import LocalCluster
from peercron.testing.inline_calls import InlineCalls, RecordedCall
from peercron.testing.outcome import FlowOutcome, Outcome, StepOutcome
from peercron.testing.virtual_time_loop import Stuck

__all__ = ["FlowOutcome", "InlineCalls", "LocalCluster", "Outcome", "RecordedCall", "StepOutcome", "Stuck"]
