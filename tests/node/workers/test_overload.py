"""A voter in trouble does nothing that multiplies its own work."""

from __future__ import annotations

import asyncio

import pytest

from peercron.core.command_result import Done
from peercron.core.commands.members import SetProcesses
from peercron.formats.wire.worker_messages import Rejected
from peercron.node.workers.fair_proposals import FairProposals

# The end of a simulation leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


async def test_a_report_that_is_repeated_before_its_verdict_is_proposed_once() -> None:
    proposed, verdicts = [], []

    def submit(command, _):
        proposed.append((command.processes, asyncio.get_running_loop().create_future()))
        return proposed[-1][1]

    proposals = FairProposals(submit)
    for processes in (1, 1, 2, 1, 1):
        proposals.propose("w", SetProcesses("w", 1, processes), verdicts.append)
    assert [processes for processes, _ in proposed] == [1, 2, 1]  # the last one still has the last word
    for index, (_, future) in enumerate(proposed):
        future.set_result(Done(index))
    await asyncio.sleep(0)
    assert [verdict.index for verdict in verdicts] == [0, 0, 1, 2, 2]
    proposals.propose("w", SetProcesses("w", 1, 1), verdicts.append)
    assert len(proposed) == 4


def test_voters_that_reach_each_other_keep_their_workers_during_long_elections(voters, monkeypatch) -> None:
    """No other voter has a leader either, and thousands of handshakes would hold up the election."""
    leader, host = voters.leader, voters.followers[0]
    line = voters.join("w", host)
    for follower in voters.followers:
        monkeypatch.setitem(follower.node.driver.replica._handlers, "response_vote", lambda *_: None)
    voters.cut_off(leader)
    voters.beat([line], 20)
    assert host.node.driver.replica.kernel.leader is None
    assert not line.is_closed
    voters.cut_off(host)
    voters.beat([line], 16)
    assert "lost its leader" in line.all(Rejected)[0].reason
