"""A leader appends proposals in batches of a limited size, and refuses those for which it has no room."""

from __future__ import annotations

import pytest

from peercron.consensus.log_entry import BATCH
from peercron.formats.wire.untyped_msgpack import unpack
from tests.consensus.replica_harness import ReplicaHarness

#: Written out instead of imported, so that these tests fail if the code changes a value.
BATCH_BYTES_MAX = 256 << 10
ENTRIES_PER_STEP = 8
ENTRY_COMMANDS_MAX = 32
BACKLOG_ENTRIES = 2
HOLD_STEPS_MAX = 3


def leader() -> ReplicaHarness:
    harness = ReplicaHarness("b", "c")
    harness.lead()
    return harness


def batches(harness: ReplicaHarness) -> list[int]:
    """Return how many proposals each entry of the log holds."""
    commands = [command for command, _, _ in harness.replica.journal[:] if command[:1] == BATCH]
    return [len(unpack(command[1:])[2]) for command in commands]


@pytest.mark.parametrize(
    ("sizes", "entries"),
    [
        ([1] * ENTRY_COMMANDS_MAX, [ENTRY_COMMANDS_MAX]),
        ([1] * (ENTRY_COMMANDS_MAX + 1), [ENTRY_COMMANDS_MAX, 1]),
        ([BATCH_BYTES_MAX - 1, 1, 1], [2, 1]),
        ([BATCH_BYTES_MAX - 1, 2, 1], [2, 1]),
        ([BATCH_BYTES_MAX, 1], [1, 1]),
        ([BATCH_BYTES_MAX - 2, 1, 1], [3]),
    ],
)
def test_an_entry_holds_a_limited_number_of_commands_and_bytes(sizes: list[int], entries: list[int]) -> None:
    harness = leader()
    harness.replica.propose([(seq, bytes(size)) for seq, size in enumerate(sizes)])
    harness.turn()
    assert batches(harness) == entries


def test_a_step_appends_a_limited_number_of_entries_and_asks_for_another_step() -> None:
    harness = leader()
    harness.replica.propose([(seq, b"x") for seq in range((ENTRIES_PER_STEP + 1) * ENTRY_COMMANDS_MAX)])
    assert (harness.turn().more, batches(harness)) == (True, [ENTRY_COMMANDS_MAX] * ENTRIES_PER_STEP)
    assert (harness.turn().more, len(batches(harness))) == (False, ENTRIES_PER_STEP + 1)


def leader_with_unapplied(entries: int) -> ReplicaHarness:
    """Return a leader with so many committed entries to apply. It applies one of them in each step."""
    harness = leader()
    harness.acknowledge("b", harness.replica.journal.last[0])
    for _ in range(entries + 1):
        harness.replica.propose([(seq, b"x") for seq in range(ENTRY_COMMANDS_MAX)])
        harness.turn()
    harness.acknowledge("b", harness.replica.journal.last[0])
    assert harness.replica.kernel.commit - harness.replica.kernel.applied == entries
    return harness


def test_a_leader_with_a_backlog_appends_the_proposals_of_several_steps_together() -> None:
    harness = leader_with_unapplied(20)
    before = len(batches(harness))
    for seq in range(2 * (HOLD_STEPS_MAX + 1)):
        harness.replica.propose([(seq, b"x")])
        assert harness.turn().more
    assert batches(harness)[before:] == [HOLD_STEPS_MAX + 1] * 2


@pytest.mark.parametrize(
    ("unapplied", "proposals", "appended"),
    [
        (BACKLOG_ENTRIES, 1, 1),
        (BACKLOG_ENTRIES + 1, 1, 0),
        (20, ENTRIES_PER_STEP * ENTRY_COMMANDS_MAX - 1, 0),
        (20, ENTRIES_PER_STEP * ENTRY_COMMANDS_MAX, ENTRIES_PER_STEP),
    ],
)
def test_proposals_wait_only_behind_a_backlog_and_until_they_fill_a_step(
    unapplied: int, proposals: int, appended: int
) -> None:
    harness = leader_with_unapplied(unapplied)
    before = len(batches(harness))
    harness.replica.propose([(seq, b"x") for seq in range(proposals)])
    harness.turn()
    assert len(batches(harness)) - before == appended


def test_proposals_wait_for_the_end_of_a_transfer_without_a_busy_loop() -> None:
    harness = leader()
    harness.replica.transfer_leadership("c", harness.now_s + 0.1)
    harness.replica.propose([(1, b"x")])
    assert (harness.turn().more, batches(harness)) == (False, [])
    harness.turn(0.11)
    assert batches(harness) == [1]


def test_a_leader_that_is_replaced_forgets_the_proposals_that_wait() -> None:
    """All members send their proposals again to the next leader."""
    harness = leader()
    harness.replica.transfer_leadership("c", harness.now_s + 0.1)
    harness.replica.propose([(1, b"x")])
    harness.append("b", harness.replica.kernel.term + 1, (1, 0))
    harness.lead()
    harness.turn()
    assert batches(harness) == []


def test_only_a_leader_with_a_full_queue_says_that_it_is_busy() -> None:
    harness = leader()
    harness.receive("b", "propose", items=((7, b"x"),))
    assert (harness.sent("busy"), batches(harness)) == ([], [1])
    follower = ReplicaHarness("b", "c")
    follower.append("b", 1, (1, 0))
    assert follower.receive("b", "busy", seqs=(7, 8)).busy == [7, 8]
    follower.receive("c", "propose", items=((7, b"x"),))
    assert (follower.sent("busy"), batches(follower)) == ([], [])
