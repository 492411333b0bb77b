"""Workers take turns for their share of the node's proposals."""

from __future__ import annotations

import asyncio

from peercron.core.command_result import Done
from peercron.errors import Busy, OutcomeUnknown
from peercron.node.workers import fair_proposals
from peercron.node.workers.fair_proposals import FairProposals


class Log:
    def __init__(self):
        self.proposed, self.verdicts, self.fair = {}, {}, FairProposals(self.submit)

    def submit(self, command, _):
        if command == "busy":
            raise Busy
        self.proposed[command] = asyncio.get_running_loop().create_future()
        return self.proposed[command]

    def propose(self, *commands):
        for command in commands:
            self.fair.propose(command[0], command, lambda got, command=command: self.verdicts.update({command: got}))


async def test_beyond_their_share_workers_take_turns(monkeypatch) -> None:
    monkeypatch.setattr(fair_proposals, "PROPOSED_MAX", 2)
    log = Log()
    log.propose("a1", "a2", "a3", "a4", "a5", "b1", "c1")
    for done in range(7):
        assert len(log.proposed) == min(7, done + 2)
        list(log.proposed.values())[done].set_result(Done(done))
        await asyncio.sleep(0)
    assert list(log.proposed) == list(log.verdicts) == ["a1", "a2", "a3", "b1", "c1", "a4", "a5"]


async def test_one_worker_has_sixteen_places_and_an_error_frees_one() -> None:
    log = Log()
    log.propose("busy", *(f"a{n}" for n in range(17)))
    assert log.verdicts == {"busy": None, "a16": None}
    log.proposed["a0"].set_exception(OutcomeUnknown())
    await asyncio.sleep(0)
    log.propose("again")
    assert log.verdicts["a0"] is None
    assert "again" in log.proposed


async def test_a_full_queue_still_takes_the_first_command_of_each_worker(monkeypatch) -> None:
    monkeypatch.setattr(fair_proposals, "PROPOSED_MAX", 1)
    monkeypatch.setattr(fair_proposals, "WAITING_MAX", 2)
    log = Log()
    log.propose("a1", "a2", "a3", "a4", "b1", "b2")
    assert log.verdicts == {"a4": None, "b2": None}
