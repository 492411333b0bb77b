"""In a restore, all members read the same state from the parts of a snapshot."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands import Command, Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AbandonRestore, AdoptSnapshot, BeginRestore, StageSnapshot
from peercron.core.feature_level import LEVEL
from peercron.core.limits import UNKNOWN_GENERATIONS
from peercron.core.model.members import MemberInfo
from peercron.errors import TooOld
from peercron.formats.wire.codec import pack_proposal
from peercron.node.replication.state_machine import StateMachine
from tests.core.state_digest import digest
from tests.formats.wire.test_snapshot import some_state
from tests.formats.wire.test_snapshot_parts_reader import digest_of, large_state, newer, parts_of

NOW = 2_000_000


class Members:
    """State machines that apply the same log."""

    def __init__(self, *names: str) -> None:
        self.machines = {name: StateMachine(name) for name in names}
        self.seq = 0
        self.apply_everywhere(OpenSession(MemberInfo("a", "a", "a:1", "a:2", level=LEVEL), 1))

    def apply_everywhere(self, command: Command) -> Verdict:
        """Apply a command on all members. Checks that their states are equal, and returns the verdict."""
        self.seq += 1
        payload = pack_proposal(Proposal("a", 1, self.seq, self.seq, command))
        for machine in self.machines.values():
            machine.apply(self.seq, NOW + self.seq, (payload,))
        first = self.machines["a"]
        ((session, seq, verdict),) = first.verdicts
        first.verdicts = []
        assert (session, seq) == (1, self.seq)
        assert len({digest(machine.state) for machine in self.machines.values()}) == 1
        return verdict

    def done(self, command: Command) -> Done:
        verdict = self.apply_everywhere(command)
        assert isinstance(verdict, Done), verdict
        return verdict

    @property
    def state(self) -> ClusterState:
        return self.machines["a"].state


def commands(parts: tuple[bytes, ...], restore_id: str = "r") -> Iterator[Command]:
    yield BeginRestore(restore_id, len(parts), sum(map(len, parts)))
    for number, part in enumerate(parts):
        yield StageSnapshot(restore_id, number, part)
    yield AdoptSnapshot(restore_id, len(parts), digest_of(parts))


def test_all_members_adopt_the_same_state() -> None:
    old, members = large_state(), Members("a", "b", "c")
    parts = parts_of(old)
    *staging_commands, adopt = commands(parts)
    for command in staging_commands:
        members.done(command)
    generations = [machine.generation for machine in members.machines.values()]
    assert members.done(adopt).value == 2 + UNKNOWN_GENERATIONS
    assert members.state.keys == old.keys
    assert members.state.jobs == old.jobs
    assert [machine.generation for machine in members.machines.values()] == [g + 1 for g in generations]
    assert all(machine.state.staged_state is None for machine in members.machines.values())


def test_the_replaced_tables_are_handed_over_to_be_freed() -> None:
    members, released = Members("a"), []
    other = members.machines["b"] = StateMachine("b", released.extend)
    other.restore(members.machines["a"].snapshot_blocks())
    jobs = other.state.jobs
    for command in commands(parts_of(large_state())):
        assert not released
        members.done(command)
    assert any(table is jobs for table in released)


def test_a_member_restored_during_a_restore_can_finish_it() -> None:
    old, members = large_state(), Members("a", "b")
    sequence = list(commands(parts_of(old)))
    for command in sequence[:4]:
        members.done(command)
    late = members.machines["late"] = StateMachine("late")
    late.restore(members.machines["a"].snapshot_blocks())
    for command in sequence[4:]:
        members.done(command)
    assert late.state.keys == old.keys


def test_an_abandoned_restore_leaves_nothing_in_the_state() -> None:
    old, other, members = large_state(), some_state(12, 200), Members("a", "b")
    first = list(commands(parts_of(old)))
    for command in first[:5]:
        members.done(command)
    members.done(AbandonRestore("r"))
    assert isinstance(members.apply_everywhere(first[5]), Refused)
    # The next restore has the same id but other content, and must not use parts of the abandoned restore.
    for command in commands(parts_of(other)):
        members.done(command)
    assert members.state.jobs == other.jobs
    assert "large" not in members.state.keys


@pytest.mark.parametrize("part", [b"no chunk", b""], ids=["no chunk", "only the first part"])
def test_malformed_parts_are_refused_by_all_members(part: bytes) -> None:
    members = Members("a", "b")
    parts = (part,) if part else (parts_of(large_state())[0],)
    *staging_commands, adopt = commands(parts)
    for command in staging_commands:
        members.done(command)
    for _ in range(2):
        verdict = members.apply_everywhere(adopt)
        assert isinstance(verdict, Refused)
        assert verdict.code is Refusal.INVALID
    members.done(PutKey("default", "k", b"v"))
    assert members.state.generation == 1


def test_a_member_that_cannot_read_an_adopted_snapshot_stops() -> None:
    """If the member refused the snapshot, and newer members accepted it, their states would differ from then on."""
    members = Members("a")
    *staging_commands, adopt = commands(newer())
    for command in staging_commands:
        members.done(command)
    with pytest.raises(TooOld, match="moods"):
        members.apply_everywhere(adopt)


def test_a_repeated_adoption_changes_nothing() -> None:
    members = Members("a", "b")
    *staging_commands, adopt = commands(parts_of(large_state()))
    for command in staging_commands:
        members.done(command)
    members.done(adopt)
    members.done(PutKey("default", "later", b"v"))
    assert members.done(adopt).value == 2 + UNKNOWN_GENERATIONS
    assert "later" in members.state.keys["default"]
