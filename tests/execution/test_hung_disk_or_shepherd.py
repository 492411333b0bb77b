"""A hanging disk or shepherd delays neither a kill nor other attempts.

A FIFO without a reader simulates the disk: opening it for writing blocks for ever.
"""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.core.model.runs import AttemptState
from peercron.execution.host_processes import find_process
from tests.execution.conftest import Harness, is_dead
from tests.execution.test_node_death import HEART, SLACK_S, NodeProcess
from tests.polling import until

pytestmark = pytest.mark.processes

IGNORES_TERM = "trap '' TERM; while :; do sleep 0.05; done"
NO_REPORT = "the result is incomplete: the process that supervised the attempt hangs, probably on the disk"


def hang_output(node: Harness, token: int) -> None:
    os.mkfifo(node.data_dir / "output" / f"{token}-uid%2F{token}.log")


def last_beat(node: Harness) -> float:
    return float((node.folder / "beats").read_text().split("\n")[-2])


@pytest.mark.alone
async def test_a_hanging_disk_delays_neither_the_kill_nor_the_report(node: Harness) -> None:
    spec = node.spec(f"echo some output; {HEART}", kill_grace_ms=60_000)
    hang_output(node, spec.token)
    node.supervisor.launch(spec)
    heart = await node.process("heart")
    kill_at = node.lease(0.2, 0.4)
    await until(lambda: is_dead(heart))
    assert kill_at - 0.1 < last_beat(node) <= kill_at + SLACK_S
    result = await node.result((spec.run_id, spec.token))
    assert (result.outcome, result.reason) == (AttemptState.LOST, f"the node's lease ended; {NO_REPORT}")


async def test_a_hanging_attempt_does_not_delay_others_and_is_reported(node: Harness) -> None:
    """The output of one attempt and the record of another cannot be written; the shepherd of a third is stopped."""
    output = node.spec("echo some output; echo $$ > one; " + IGNORES_TERM, timeout_ms=300, kill_grace_ms=100)
    hang_output(node, output.token)
    unrecorded = node.spec("echo x > ran", kill_grace_ms=100)
    record = node.data_dir / "attempts" / f"{unrecorded.token}-uid%2F{unrecorded.token}.json"
    os.mkfifo(record)
    asleep = node.spec("echo $$ > two; " + IGNORES_TERM, kill_grace_ms=100)
    for spec in (output, unrecorded, asleep):
        node.supervisor.launch(spec)
    commands = [await node.process(name) for name in ("one", "two")]
    os.kill(commands[1].parent, signal.SIGSTOP)
    assert (await node.run("echo quick")).output_tail == "quick\n"

    for spec in (unrecorded, asleep):
        node.supervisor.stop(spec.run_id, spec.token, "enough")
    await until(lambda: all(map(is_dead, commands)), timeout_s=2)
    results = [await node.result((spec.run_id, spec.token)) for spec in (output, unrecorded, asleep)]
    assert results[0].reason == f"timed out after 0.3 s; {NO_REPORT}"
    assert [result.outcome for result in results] == [AttemptState.TIMED_OUT, *2 * [AttemptState.CANCELLED]]
    assert results[1].started_ms is None
    assert not (node.folder / "ran").exists()
    record.unlink()  # the next start would block on this FIFO


@pytest.mark.parametrize("way", ["lease", "close"])
async def test_the_guardian_kills_the_processes_of_a_hanging_shepherd(node: Harness, way: str) -> None:
    key = node.launch("echo $$ > me; " + IGNORES_TERM, kill_grace_ms=60_000)
    me = await node.process("me")
    shepherd = find_process(me.parent)
    os.kill(me.parent, signal.SIGSTOP)
    if way == "lease":
        kill_at = node.lease(0.1, 0.2)
        await until(lambda: is_dead(me))
        assert SystemClock().monotonic() < kill_at + SLACK_S
    else:
        await node.supervisor.close(grace_s=0.1)
        assert is_dead(me)
    result = await node.result(key)
    assert result.outcome is AttemptState.LOST
    assert result.reason.endswith(NO_REPORT)
    await until(lambda: is_dead(shepherd))


async def test_the_lease_limits_the_grace_period_although_the_shepherd_hangs(tmp_path: Path) -> None:
    """The command ignores TERM, its shepherd hangs, and the node dies. The guardian still kills the command in time."""
    node = NodeProcess(tmp_path, 0.5, 0.8, {"shell": HEART, "kill_grace_ms": 60_000})
    try:
        guardian, heart = await node.ready(), await node.beating()
        os.kill(heart.parent, signal.SIGSTOP)
        node.process.kill()
        killed_at = SystemClock().monotonic()
        await until(lambda: is_dead(heart))
        assert node.last_beat() <= killed_at + 0.8 + SLACK_S
        await until(lambda: is_dead(guardian))
    finally:
        node.end()
