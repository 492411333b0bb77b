"""A stopping node ends all its work, because an application that embeds the node may continue without it."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from peercron.core.commands.leases import OpenClient
from peercron.core.model.health_checks import Check, CommandProbe
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from tests.core.builders import only_run
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import EVERY_SECOND, QuietCluster

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


@pytest.mark.parametrize(("leads", "alone"), [(True, False), (False, False), (False, True)])
def test_a_stopped_node_leaves_nothing_in_its_event_loop(*, leads: bool, alone: bool) -> None:
    """`alone`: True if the other nodes are gone. Then the node cannot report the end of its attempts."""
    quiet = QuietCluster()
    check = Check("service", CommandProbe(("service",)), interval_ms=1_000)
    for job in (EVERY_SECOND, replace(EVERY_SECOND, name="slices", mode=Mode.SLICE, slice_ms=60_000)):
        quiet.put_job(replace(job, checks=(check,)))
    quiet.ask(quiet.leader, write(OpenClient("worker", 60_000)))
    quiet.run(3)
    process = (quiet.leader if leads else quiet.followers[0]).process
    assert process is not None
    assert process.node is not None
    node, left = process.node, list[object]()
    if alone:
        for host in quiet.cluster.up:
            if host.process is not process:
                host.kill()

    async def stop() -> None:
        before = {asyncio.current_task(), *(task for task in asyncio.all_tasks() if "Process" in str(task))}
        await node.stop()
        left.append([handle.callback for _, _, handle in process.loop._timers if not handle.cancelled()])
        left.append(asyncio.all_tasks() - before)

    process.loop.call_soon(lambda: process.loop.create_task(stop()))
    quiet.run(30)
    assert left == [[], set()]


def test_a_stopping_node_starts_no_more_slots() -> None:
    """The node waits a moment for its attempts to end. Slots that are due meanwhile would start only to be killed."""
    quiet = QuietCluster(members=1)
    quiet.put_job(replace(EVERY_SECOND, mode=Mode.SLICE, slice_ms=60_000))
    quiet.put_job(replace(EVERY_SECOND, name="long", task=CommandTask(("work", "20", "20", "0", "0.1"))))
    quiet.run(5)
    started, stopped_s = quiet.cluster.ran, quiet.cluster.time.now_s
    assert started[-1].start_s > stopped_s - 1.5
    quiet.stop(quiet.leader)
    quiet.run(5)
    assert [attempt.job_key for attempt in started if attempt.start_s > stopped_s] == []


def test_a_stopping_node_is_not_given_the_run_that_it_has_just_ended() -> None:
    quiet = QuietCluster()
    host = quiet.followers[0]
    task = CommandTask(("work", "20", "20", "0", "0.1"))
    quiet.put_job(replace(EVERY_SECOND, nodes=(quiet.api(host).name,), task=task))
    quiet.run(3)
    quiet.stop(host)
    quiet.run(5)
    assert [attempt.state for attempt in only_run(quiet.api(quiet.leader).state).attempts] == [AttemptState.LOST]
