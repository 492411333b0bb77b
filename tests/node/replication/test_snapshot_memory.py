"""While a node reads a snapshot, its old state stays in use. The rows that both states have are in memory once."""

from __future__ import annotations

import tracemalloc

import pytest

from benchmarks.scale.prepared_data_dirs import add_past_runs, large_state
from peercron.core.commands.jobs import DeleteJob, PauseJob
from peercron.core.commands.shared_state import PutKey
from peercron.formats.wire.snapshot import SnapshotUnreadable, blocks, digest, freeze
from peercron.node.replication.state_machine import StateMachine
from tests.core.builders import done

NOW_MS = 1_800_000_000_000
MEMBERS = ("a:1",)


@pytest.fixture(scope="module")
def snapshots():
    """Return the blocks of an older and a newer snapshot, and the newer digest. Each job has run once in between."""
    state = large_state(300, 6_000, NOW_MS, MEMBERS)
    for n in range(100):
        done(state, PutKey("default", f"key-{n}", bytes(5_000)))
    older = list(blocks(freeze(state)))
    for job in state.jobs.values():
        add_past_runs(state, job, 1, NOW_MS + 3_600_000, MEMBERS)
    for command in (DeleteJob("default/job-000001"), PauseJob("default/job-000002"), PutKey("default", "key-1", b"")):
        done(state, command)
    return older, list(blocks(freeze(state))), digest(state)


def test_the_old_and_the_new_state_together_take_little_more_memory_than_one(snapshots):
    older, newer, newer_digest = snapshots
    machine = StateMachine("a")
    machine.restore(older)  # fills the caches of the decoders
    tracemalloc.start()
    try:
        machine = StateMachine("a")
        machine.restore(older)
        one, _ = tracemalloc.get_traced_memory()
        restoration = machine.restoration()
        for block in newer:
            restoration.feed(block)
        both, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    restoration.take_over()
    assert both < 1.35 * one
    assert digest(machine.state) == newer_digest


def test_an_incomplete_snapshot_leaves_the_old_state_whole(snapshots):
    older, newer, _ = snapshots
    machine = StateMachine("a")
    machine.restore(older)
    before = digest(machine.state)
    with pytest.raises(SnapshotUnreadable):
        machine.restore([*newer[:-1], newer[-1][:-1]])
    assert digest(machine.state) == before


def test_changes_of_the_old_state_do_not_reach_the_new_one(snapshots):
    older, newer, newer_digest = snapshots
    machine = StateMachine("a")
    machine.restore(older)
    restoration = machine.restoration()
    for n, block in enumerate(newer):
        restoration.feed(block)
        done(machine.state, DeleteJob(f"default/job-{n:06d}"))
        done(machine.state, PutKey("default", f"key-{n}", b"changed"))
    restoration.take_over()
    assert digest(machine.state) == newer_digest
