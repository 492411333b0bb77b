"""Outputs are pruned when they grow, however few attempts end."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from peercron.core.limits import OUTPUT_SEGMENT_BYTES as MIB
from peercron.execution.outputs import pruner as pruners
from peercron.execution.outputs.output import Output
from peercron.execution.outputs.pieces import read_pieces
from peercron.execution.outputs.pruner import OutputPruner

NAME = "2-talkative%2F1.log"


@pytest.fixture
async def pruner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[OutputPruner]:
    monkeypatch.setattr(pruners, "MEASURE_EVERY_S", 3_600)
    yield (made := OutputPruner(tmp_path, 4 * MIB))
    await made.close()


async def measure(pruner: OutputPruner) -> None:
    """Let the timer fire now, and wait for the work that it starts."""
    assert pruner._timer is not None
    pruner._timer.cancel()
    pruner._start_measuring()
    await pruner._tasks.wait()
    await asyncio.sleep(0)


def kept(path: Path) -> list[int]:
    return [piece.offset // MIB for piece in read_pieces(path)]


async def test_a_live_output_is_thinned_each_time_it_has_grown(tmp_path: Path, pruner: OutputPruner) -> None:
    (quiet := tmp_path / "1-quiet%2F1.log").write_text("done")
    pruner.add(NAME)
    output = Output(str(tmp_path / NAME), 6 * MIB)
    await measure(pruner)
    for newest in (8, 17):
        output.write(bytes(9 * MIB - 1))
        await measure(pruner)
        assert kept(tmp_path / NAME) == [0, *range(newest - 4, newest + 1)]
    output.finish()
    assert quiet.read_text() == "done"


async def test_an_attempt_between_two_measurements_counts_too(tmp_path: Path, pruner: OutputPruner) -> None:
    pruner.add(NAME)
    output = Output(str(tmp_path / NAME))
    output.write(bytes(8 * MIB + 1))
    output.finish()
    pruner.end(NAME)
    await measure(pruner)
    assert kept(tmp_path / NAME) == [0, 6, 7, 8]
    await measure(pruner)
    assert pruner._timer is None, "an idle node does not wake up"


async def test_outputs_that_fill_no_further_segment_cause_no_listing(
    tmp_path: Path, pruner: OutputPruner, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in (NAME, "3-silent%2F1.log"):
        pruner.add(name)
    output = Output(str(tmp_path / NAME))
    output.write(bytes(MIB + 1))
    await measure(pruner)
    listed: list[object] = []
    output.write(b"more")
    with monkeypatch.context() as patched:
        patched.setattr("os.listdir", listed.append)
        patched.setattr("os.scandir", listed.append)
        await measure(pruner)
    output.finish()
    assert listed == []
