"""The state machine applies log entries. It stops at a command, table or feature level that it does not know."""

from __future__ import annotations

from typing import Any

import msgpack
import pytest

from peercron.core import feature_level
from peercron.core.apply import APPLY
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command, Proposal
from peercron.core.commands.jobs import PauseJob, PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.members import Configuration, MemberInfo, Seat
from peercron.errors import TooOld
from peercron.formats.wire.codec import pack_proposal
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import definition
from tests.core.state_digest import digest

SEATS = Configuration((Seat("a", "n1", "a:1"), Seat("b", "n2", "b:1")))
OURS, NEXT = feature_level.LEVEL, feature_level.LEVEL + 1


def proposal_of(member: str, seq: int, command: Command, session: int = 1) -> bytes:
    return pack_proposal(Proposal(member, session, seq, seq, command))


def opening(member: str, speaks: int = OURS, session: int = 1) -> bytes:
    version = "9.9.9" if speaks > OURS else "0.1.0"
    info = MemberInfo(member, f"n{member}", f"{member}:1", f"{member}:2", version=version, level=speaks)
    return proposal_of(member, session, OpenSession(info, session), session)


def write(seq: int, session: int = 1, member: str = "a") -> bytes:
    return proposal_of(member, seq, PutKey("default", "k", b"%d" % seq), session)


def newer(seq: int) -> bytes:
    """Return a proposal with an unknown command."""
    plain: Any = list(msgpack.unpackb(write(seq)))
    plain[-1] = ["teleport", ["k"]]
    return bytes(msgpack.packb(plain))


def machine() -> StateMachine:
    """Return the state machine of member a, which has an open session."""
    found = StateMachine("a")
    found.configured(SEATS)
    found.apply(2, 1_000, (opening("a"),))
    found.verdicts.clear()
    return found


def test_an_entry_is_applied_and_own_verdicts_are_collected() -> None:
    ours = machine()
    ours.apply(3, 1_000, (opening("b"), write(2), write(3)))
    assert ours.verdicts == [(1, 2, Done(4, 4)), (1, 3, Done(5, 5))]


def test_the_log_has_the_traceback_of_a_bug_in_a_command(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def broken(_state: ClusterState, _command: Any) -> None:
        raise KeyError("a riddle")

    monkeypatch.setitem(APPLY, PutKey, broken)
    member = machine()
    member.apply(3, 1_000, (write(2), write(3)))
    records = [record for record in caplog.records if record.message == "command_failed"]
    assert [(record.__dict__["entry"], record.__dict__["command"]) for record in records] == [(3, "PutKey")] * 2
    assert caplog.text.count("KeyError: 'a riddle'") == 2
    assert "in broken" in caplog.text
    monkeypatch.undo()
    member.apply(4, 1_000, (write(4),))
    assert caplog.text.count("command_failed") == 2


def test_malformed_proposals_are_skipped() -> None:
    ours, others = machine(), machine()
    ours.apply(3, 1_000, (b"", b"\xc1", msgpack.packb(["a", 1, 2, 2]), write(2)))
    others.apply(3, 1_000, (write(2),))
    assert digest(ours.state) == digest(others.state)
    assert ours.verdicts == others.verdicts


@pytest.mark.parametrize("place", [0, 1, 2])
def test_an_entry_with_an_unknown_command_is_not_applied_at_all(place: int) -> None:
    ours = machine()
    before = digest(ours.state)
    payloads = [write(2), write(3)]
    payloads.insert(place, newer(4))
    with pytest.raises(TooOld) as stopped:
        ours.apply(17, 1_000, tuple(payloads))
    assert stopped.value.message.startswith(
        "entry 17 of the log holds the command 'teleport' of a, which this version does not know"
    )
    assert "upgrade it" in stopped.value.message
    assert (digest(ours.state), ours.verdicts) == (before, [])


def test_the_error_names_a_member_with_a_newer_version() -> None:
    ours = machine()
    ours.apply(3, 1_000, (opening("b", NEXT),))
    with pytest.raises(TooOld, match=r"does not know \(nb runs 9\.9\.9\); this node runs"):
        ours.apply(4, 1_000, (newer(2),))


def outdated() -> StateMachine:
    """Return the state machine of a member whose cluster has reached a feature level that the member does not know."""
    ours = machine()
    ours.apply(3, 1_000, (opening("a", NEXT, session=2), opening("b", NEXT)))
    assert ours.state.level == NEXT
    ours.verdicts.clear()
    return ours


def test_nothing_after_an_unknown_feature_level_is_applied() -> None:
    """At an unknown feature level, even known commands may have another meaning."""
    ours = outdated()
    before = digest(ours.state)
    with pytest.raises(TooOld, match=f"entry 4 of the log has feature level {NEXT}, .* knows {OURS}"):
        ours.apply(4, 1_000, (write(2, session=2),))
    with pytest.raises(TooOld, match=f"a configuration has feature level {NEXT}"):
        ours.configured(Configuration(SEATS.seats[:1]))
    assert (digest(ours.state), ours.verdicts) == (before, [])


def test_nothing_after_an_unknown_feature_level_is_applied_in_the_same_entry() -> None:
    ours, others = machine(), machine()
    raising = (opening("a", NEXT, session=2), opening("b", NEXT))
    with pytest.raises(TooOld):
        ours.apply(3, 1_000, (*raising, write(2, session=2)))
    others.apply(3, 1_000, raising)
    assert digest(ours.state) == digest(others.state)


def test_a_snapshot_with_an_unknown_feature_level_changes_nothing() -> None:
    snapshot = list(outdated().snapshot_blocks())
    ours = machine()
    before, generation = digest(ours.state), ours.generation
    with pytest.raises(TooOld, match=f"the snapshot has feature level {NEXT}, .*nb runs 9.9.9"):
        ours.restore(snapshot)
    assert (digest(ours.state), ours.generation, ours.verdicts) == (before, generation, [])


def test_a_snapshot_with_an_unknown_table_changes_nothing() -> None:
    blocks = list(machine().snapshot_blocks())
    payload = msgpack.packb(("dreams", ()))
    blocks.insert(3, len(payload).to_bytes(4, "big") + payload)
    ours = machine()
    before = digest(ours.state)
    with pytest.raises(TooOld, match="'dreams'"):
        ours.restore(blocks)
    assert digest(ours.state) == before


def test_counting_starts_on_request_and_survives_a_restore() -> None:
    ours, others = machine(), machine()
    ours.apply(3, 1_000, (proposal_of("a", 2, PutJob(definition("before"))),))
    assert ours.state.statistics is None
    ours.count()
    ours.apply(4, 1_000, (proposal_of("a", 3, PutJob(definition("after"))),))
    others.apply(3, 1_000, (proposal_of("a", 2, PutJob(definition("x"))), proposal_of("a", 3, PauseJob("default/x"))))
    ours.take_over(others.state)
    statistics = ours.state.statistics
    assert statistics is not None
    assert (statistics.events["job", "created"], list(statistics.paused)) == (1, ["default/x"])
    third = machine()
    third.take_over(machine().state)
    assert third.state.statistics is None
