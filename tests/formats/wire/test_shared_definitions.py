"""The live runs and shards of a job share its definition, in a snapshot and in the state that is read from it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import ManualTrigger
from peercron.formats.wire.snapshot import SnapshotChecker, SnapshotUnreadable, blocks, freeze, read_snapshot
from tests.core.builders import done, put
from tests.core.worker_builders import hosts, with_workers
from tests.formats.wire.test_snapshot import block, unpack

SCRIPT = "# " + "x" * 30_000


def with_live_runs(workers: int, runs: int, **keys: object) -> ClusterState:
    state = with_workers(*hosts(workers))
    put(state, trigger=ManualTrigger(), workers=("web",), task=CommandTask(shell=SCRIPT), overlap=Overlap.ALLOW, **keys)
    for _ in range(runs):
        done(state, RunJob("default/job"))
    return state


def written(state: ClusterState) -> bytes:
    return b"".join(blocks(freeze(state)))


def definitions_in_memory(state: ClusterState) -> int:
    return len({id(row.definition) for row in (*state.jobs.values(), *state.runs.values())})


def test_2000_live_shards_of_a_long_script_make_a_snapshot_under_2_mb() -> None:
    state = with_live_runs(2_000, 1, mode=Mode.PARALLEL)
    data = written(state)
    assert len(data) < 2_000_000
    back = read_snapshot([data])
    assert (back == state, len(back.runs), definitions_in_memory(back)) == (True, 2_001, 1)


def test_the_live_runs_of_a_job_share_its_definition_too() -> None:
    state = with_live_runs(10, 50)
    assert written(state).count(SCRIPT.encode()) == 2
    assert definitions_in_memory(read_snapshot([written(state)])) == 1


def test_level_4_writes_every_copy_and_reads_them_as_one() -> None:
    state = with_live_runs(20, 1, mode=Mode.PARALLEL)
    state.level = 4
    data = written(state)
    assert data.startswith(block("peercron", 1))
    assert data.count(SCRIPT.encode()) == 22
    back = read_snapshot([data])
    assert (back == state, definitions_in_memory(back)) == (True, 1)


def test_each_run_keeps_the_definition_with_which_it_began() -> None:
    state = with_live_runs(5, 1, mode=Mode.PARALLEL)
    (job,) = state.jobs.values()
    for script in ("second", SCRIPT):
        done(state, PutJob(replace(job.definition, task=CommandTask(shell=script))))
        done(state, RunJob("default/job"))
    back = read_snapshot([written(state)])
    assert repr(back) == repr(state)
    assert written(back) == written(state)  # equal states have equal digests, whichever objects they share


def test_a_check_that_keeps_no_rows_accepts_shared_definitions() -> None:
    checker = SnapshotChecker()
    for data in blocks(freeze(with_live_runs(5, 1, mode=Mode.PARALLEL))):
        checker.feed(data)
    checker.finish()


def test_a_run_that_refers_to_no_definition_is_refused() -> None:
    parts = [unpack(data) for data in blocks(freeze(with_live_runs(5, 1, mode=Mode.PARALLEL)))]
    without_parent = [(name, rest[0][1:]) if name == "runs" else (name, *rest) for name, *rest in parts]
    with pytest.raises(SnapshotUnreadable, match="definition"):
        read_snapshot(block(*part) for part in without_parent)
