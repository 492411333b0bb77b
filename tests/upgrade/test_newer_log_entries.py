"""A member stops before a log entry or snapshot that a newer version wrote, and continues after an upgrade."""

from __future__ import annotations

import typing
from dataclasses import dataclass

import pytest

from peercron.consensus.log_entry import CONFIGURATION, Entry
from peercron.consensus.snapshot_store import SnapshotStore, with_header
from peercron.core import apply as apply_package
from peercron.core import commands, feature_level
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Verdict
from peercron.core.commands import Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.members import MemberInfo
from peercron.core.stored_format import TAGS
from peercron.errors import TooOld
from peercron.formats.wire import codec
from peercron.formats.wire.untyped_msgpack import pack, unpack
from peercron.node.replication.state_machine import StateMachine
from tests.consensus.replica_harness import ReplicaHarness, command, voters
from tests.core.state_digest import digest

OURS = feature_level.LEVEL
NEXT = feature_level.LEVEL + 1


@dataclass(frozen=True, slots=True)
class Touch(commands.Command):
    """A command that only the next version knows."""

    key: str


def touch(state: ClusterState, command: Touch) -> Verdict:
    state.index -= 1  # `apply` counts this log entry a second time
    return apply(state, PutKey("touched", command.key, b"!"), state.now_ms)


def upgrade(patch: pytest.MonkeyPatch) -> None:
    """Let this process run the next version from now on."""
    patch.setattr(feature_level, "LEVEL", NEXT)
    patch.setitem(feature_level.RELEASES, NEXT, "9.9.9")
    patch.setitem(feature_level.SINCE, Touch, NEXT)
    patch.setattr(commands, "COMMANDS", [*commands.COMMANDS, Touch])
    patch.setitem(apply_package.APPLY, Touch, touch)  # type: ignore[misc]
    patch.setitem(TAGS, Touch, "touch")
    codec._codec.cache_clear()
    encode, decode = codec._codec(Proposal)
    patch.setattr(codec, "_encode_proposal", encode)
    patch.setattr(codec, "_decode_proposal", decode)


@pytest.fixture
def later(monkeypatch: pytest.MonkeyPatch) -> typing.Iterator[pytest.MonkeyPatch]:
    with monkeypatch.context() as patch:
        yield patch
    codec._codec.cache_clear()


def proposal(member: str, seq: int, what: commands.Command, session: int = 1) -> bytes:
    return codec.pack_proposal(Proposal(member, session, seq, seq, what))


def open_session(member: str, level: int, session: int = 1) -> bytes:
    info = MemberInfo(member, member, f"{member}:1", f"{member}:2", version="9.9.9", level=level)
    return proposal(member, session, OpenSession(info, session), session)


def log_of_both_versions(level: int) -> list[Entry]:
    """Return the log of a cluster in which b and c run the next version, and a has the feature level `level`."""
    with pytest.MonkeyPatch.context() as patch:
        upgrade(patch)
        written = [
            command(open_session("a", level), open_session("b", NEXT), open_session("c", NEXT)),
            command(proposal("b", 2, PutKey("default", "k", b"1")), proposal("c", 2, PutKey("default", "k", b"2"))),
            command(proposal("b", 3, PutKey("default", "k", b"3")), proposal("c", 3, Touch("x"))),  # type: ignore[arg-type]
            command(proposal("b", 4, PutKey("default", "k", b"4"))),
        ]
    codec._codec.cache_clear()
    return [(content, index, 1) for index, content in enumerate(written, 2)]


@dataclass(frozen=True)
class Case:
    """A log, the entry before which a member of this version must stop, and the expected error."""

    log: list[Entry]
    stop: int
    error: str


#: The log has a command that member a does not know. Normally, no member proposes a command before all members know it.
#: If a member did so by mistake, member a would have to stop before the command.
UNKNOWN = Case(log_of_both_versions(OURS), 4, "entry 4 of the log holds the command 'touch' of c, .* upgrade it")
#: Member a was downgraded after the cluster had reached the next feature level.
OUTGROWN = Case(
    log_of_both_versions(NEXT), 3, f"entry 3 of the log has feature level {NEXT}.*b runs 9.9.9.* upgrade it"
)
each_case = pytest.mark.parametrize("case", [UNKNOWN, OUTGROWN], ids=["unknown", "outgrown"])


def harness(case: Case) -> ReplicaHarness:
    """Return member a, which has the whole log on its disk and does not know yet that any entry is committed."""
    found = ReplicaHarness("b", "c", machine=lambda: StateMachine("a"))
    found.append("b", 1, (1, 0), *case.log)
    assert found.replica.journal.last == (5, 1)
    return found


def commit(member: ReplicaHarness, index: int) -> None:
    """Let the leader b report the commit index. The member applies the log up to there, or up to an unknown entry."""
    member.append("b", 1, (5, 1), commit=index)


def state_after(case: Case, index: int) -> ClusterState:
    """Return the state that a member with the next version has after the entry `index`."""
    with pytest.MonkeyPatch.context() as patch:
        upgrade(patch)
        machine = StateMachine("z")
        machine.configured(voters("a", "b", "c"))
        for content, at, _ in case.log:
            if at <= index:
                machine.apply(at, 0, unpack(content[1:])[2])
    codec._codec.cache_clear()
    return machine.state


@each_case
def test_a_member_stops_before_a_newer_entry_and_again_after_each_restart(case: Case) -> None:
    member = harness(case)
    commit(member, case.stop - 1)
    for _ in range(3):
        with pytest.raises(TooOld, match=case.error):
            commit(member, 5)
        assert member.replica.kernel.applied == case.stop - 1
        assert digest(member.machine.state) == digest(state_after(case, case.stop - 1))
        member.lose_power()


@each_case
def test_the_next_version_continues_with_the_same_disk(case: Case, later: pytest.MonkeyPatch) -> None:
    member = harness(case)
    with pytest.raises(TooOld):
        commit(member, 5)
    expected = state_after(case, 5)
    upgrade(later)
    member.lose_power()
    commit(member, 5)
    assert member.replica.kernel.applied == 5
    assert digest(member.machine.state) == digest(expected)
    assert ("touched" in member.machine.state.keys) == (case is OUTGROWN)


@each_case
def test_entries_that_arrive_with_their_commit_index_are_not_kept(case: Case) -> None:
    """The member stops before the entries are safe on its disk, so it acknowledges none of them."""
    member = ReplicaHarness("b", "c", machine=lambda: StateMachine("a"))
    with pytest.raises(TooOld):
        member.append("b", 1, (1, 0), *case.log, commit=5)
    assert member.replica.kernel.applied == case.stop - 1
    member.lose_power()
    assert member.replica.journal.last == (1, 0)


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (b"\x07whatever", "entry 2 of the log is of kind 7"),
        (b"\x00" + pack((2, "whatever")), "entry 2 of the log is of format 2"),
    ],
)
def test_an_entry_of_an_unknown_kind_stops_the_member_when_it_is_committed(content: bytes, error: str) -> None:
    member = ReplicaHarness("b", "c")
    member.append("b", 1, (1, 0), (content, 2, 1))
    with pytest.raises(TooOld, match=error):
        member.append("b", 1, (2, 1), commit=2)
    assert member.replica.kernel.applied == 1
    # After the restart, the member counts the entry as uncommitted, and does not stop. A new leader replaces the entry.
    member.lose_power()
    member.append("c", 2, (1, 0), (b"\x01", 2, 2), commit=2)
    assert member.replica.kernel.applied == 2


@pytest.mark.parametrize(
    ("plain", "error"),
    [
        ((2, "whatever"), "of format 2"),
        ((1, ([["a", "a", "a:1", "observer", "voter"]],)), "Role 'observer'"),
        ((1, ((), 0, 0, None, "more")), "a Configuration with 5 fields"),
    ],
)
def test_an_unknown_configuration_stops_the_member_when_it_is_appended(plain: object, error: str) -> None:
    member = ReplicaHarness("b", "c")
    with pytest.raises(TooOld, match=error):
        member.append("b", 1, (1, 0), (CONFIGURATION + pack(plain), 2, 1))
    member.lose_power()
    assert member.replica.journal.last == (1, 0)


def offer_snapshot(member: ReplicaHarness, content: bytes) -> None:
    """Let the leader b send a snapshot that ends at entry 9."""
    store = SnapshotStore(ReplicaHarness("b").disk)
    writer = store.writer(9, 1)
    writer.write(content)
    writer.seal()
    info = writer.publish()
    place = {"index": info.index, "last_term": info.term}
    member.deliver("b", "snapshot_offer", term=1, size=info.size, digest=info.digest, **place)
    member.deliver("b", "snapshot_chunk", offset=0, data=content, **place)


def test_a_newer_snapshot_is_refused_and_changes_nothing_on_disk() -> None:
    with pytest.MonkeyPatch.context() as patch:
        upgrade(patch)
        newer = StateMachine("b")
        newer.configured(voters("b"))
        newer.apply(2, 0, (open_session("b", NEXT),))
        assert newer.state.level == NEXT
        content = with_header(CONFIGURATION + pack((1, ((),)))) + b"".join(newer.snapshot_blocks())
    codec._codec.cache_clear()
    member = harness(UNKNOWN)
    commit(member, 3)
    before = dict(member.disk.files)
    with pytest.raises(TooOld, match=f"the snapshot has feature level {NEXT}, .*b runs 9.9.9"):
        offer_snapshot(member, content)
    assert dict(member.disk.files) == before
    assert digest(member.machine.state) == digest(state_after(UNKNOWN, 3))
    member.lose_power()
    commit(member, 3)
    assert digest(member.machine.state) == digest(state_after(UNKNOWN, 3))
