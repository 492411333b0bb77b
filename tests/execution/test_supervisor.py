"""The attempts that a supervisor accepts, and its reports about them. No process is started."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask, TcpTask
from peercron.execution import supervisor as supervisors
from peercron.execution.constants import CLASS_PROCESSES_WAITING
from peercron.execution.interfaces import AttemptResult
from peercron.execution.outputs import pruner
from tests.execution.fake_guardian import WALL_MS, NodeWithFakeGuardian, turn

COMMAND = CommandTask(argv=("true",))
CALL = TcpTask("127.0.0.1", 9)


@pytest.fixture
def node(tmp_path: Path) -> NodeWithFakeGuardian:
    return NodeWithFakeGuardian(tmp_path, running_max=2)


async def test_an_attempt_over_the_maximum_is_given_back(node: NodeWithFakeGuardian) -> None:
    for token in (1, 2, 3):
        node.launch(COMMAND, token=token)
    assert list(node.supervisor.running) == [("r/1", 1), ("r/1", 2), ("r/1", 3)]
    await turn()
    reason = "not started: the node already runs 2 attempts"
    assert node.finished == [
        AttemptResult("r/1", 3, AttemptState.LOST, None, None, WALL_MS, reason, never_started=True)
    ]
    await node.hear_end("1-r%2F1")
    node.launch(COMMAND, token=4)
    await turn()
    assert list(node.supervisor.running) == [("r/1", 2), ("r/1", 4)]


async def test_no_attempt_starts_twice_although_only_the_latest_are_remembered(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisors, "ENDED_REMEMBERED_MAX", 2)
    for token in (1, 2, 3):
        for _ in range(2):
            node.launch(COMMAND, token=token)
        assert [each["do"] for each in node.guardian.take()].count("launch") == 1
        await node.hear_end(f"{token}-r%2F1")
    for token in (3, 2, 1):
        node.launch(COMMAND, token=token)
    assert [each["launch"]["key"] for each in node.guardian.take() if each["do"] == "launch"] == ["1-r%2F1"]
    assert len(node.finished) == 3


async def test_a_held_call_is_ready_at_once_and_starts_at_its_release(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[bool] = []
    monkeypatch.setattr(node.supervisor._calls, "launch", lambda spec, *_: started.append(spec.held))
    ready: list[tuple[str, int]] = []
    node.supervisor.on_ready = lambda *key: ready.append(key)
    node.launch(CALL, held=True)
    assert ready == []
    await turn()
    assert ready == list(node.supervisor.ready) == [("r/1", 5)]
    assert started == []
    for _ in range(2):
        node.supervisor.release("r/1", 5)
    assert started == [False]
    assert not node.supervisor.ready


async def test_a_call_that_is_not_held_starts_at_once(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[int] = []
    monkeypatch.setattr(node.supervisor._calls, "launch", lambda spec, *_: started.append(spec.token))
    node.launch(CALL)
    assert started == [5]


async def test_the_guardian_reports_the_end_of_a_held_command(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, held=True)
    await node.hear("held")
    node.supervisor.stop("r/1", 5, "enough")
    await turn()
    assert node.finished == []
    await node.hear_end()
    assert len(node.finished) == 1


async def test_a_node_that_is_stopping_starts_nothing_and_waits_for_the_last_end(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, token=1)
    closing = asyncio.ensure_future(node.supervisor.close(3.0))
    node.launch(CALL, token=2, held=True)
    await turn()
    node.launch(COMMAND, token=3)
    node.launch(CALL, token=4, held=True)
    await node.hear("held", "1-r%2F1")
    reasons = {2: "the node was stopped", 3: "the node is stopping", 4: "the node is stopping"}
    assert node.take_results() == [(token, "lost", f"not started: {why}", True) for token, why in reasons.items()]
    assert not node.supervisor.ready
    assert node.guardian.take()[-1] == {"do": "close", "grace_s": 3.0}
    assert not closing.done()
    await node.hear_end("1-r%2F1")
    await asyncio.wait_for(closing, 5)


async def test_a_scan_renews_the_waiting_workers_if_it_is_asked_to(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = NodeWithFakeGuardian(tmp_path, modules=("m",))

    async def scan(modules: tuple[str, ...]) -> tuple[str, ...]:
        return modules

    monkeypatch.setattr(node.commands.class_processes, "scan", scan)
    messages = []
    for renew in (False, False, True):
        assert await node.supervisor.scan(renew_class_processes=renew) == ("m",)
        messages.append([each["do"] for each in node.guardian.take() if each["do"] != "lease"])
    starts = ["warm"] * CLASS_PROCESSES_WAITING
    assert messages == [starts, [], ["stop"] * CLASS_PROCESSES_WAITING + starts]


@pytest.mark.parametrize(
    ("end", "outcome", "reason"),
    [
        (lambda node: node.supervisor.stop("r/1", 5, "enough"), "cancelled", "not started: enough"),
        (lambda node: node.supervisor.kill_all("the session was lost"), "lost", "not started: the session was lost"),
    ],
)
@pytest.mark.parametrize("later", [False, True])
async def test_a_held_call_that_ends_was_never_started(
    node: NodeWithFakeGuardian, end: Any, outcome: str, reason: str, *, later: bool
) -> None:
    node.launch(CALL, held=True)
    if later:
        await turn()
    if (ending := end(node)) is not None:
        await asyncio.wait_for(ending, 5)
    await turn()
    assert node.take_results() == [(5, outcome, reason, True)]
    assert (node.supervisor.running, node.supervisor.ready) == ({}, {})


async def test_kill_all_waits_only_for_attempts_that_depend_on_the_session(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, token=1)
    node.launch(COMMAND, token=2, keep_on_disconnect=True)
    killing = asyncio.ensure_future(node.supervisor.kill_all("the session was lost"))
    await turn()
    assert not killing.done()
    await node.hear_end("1-r%2F1")
    await asyncio.wait_for(killing, 5)


async def test_an_attempt_that_ends_while_it_is_held_is_not_ready_any_more(node: NodeWithFakeGuardian) -> None:
    node.launch(COMMAND, held=True)
    await node.hear("held")
    await node.hear_end()
    assert not node.supervisor.ready


async def test_old_outputs_are_removed_after_a_number_of_attempts(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pruner, "OUTPUT_PRUNE_EVERY", 2)
    pruned: list[dict[str, Any]] = []
    monkeypatch.setattr(pruner, "prune", lambda _, **limits: pruned.append(limits))
    node.launch(COMMAND, token=99)
    for token in range(1, 5):
        node.launch(COMMAND, token=token)
        await node.hear_end(f"{token}-r%2F1")
        await node.supervisor._pruner._tasks.wait(5)
        assert len(pruned) == token // 2
    assert pruned[0]["keep"] == {"99-r%2F1.log"}
    assert (pruned[0]["files_max"], pruned[0]["bytes_max"]) == (10_000, node.supervisor._output_bytes_max)


async def test_old_outputs_are_removed_by_one_thread_at_a_time(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pruner, "OUTPUT_PRUNE_EVERY", 1)
    pruned: list[frozenset[str]] = []
    monkeypatch.setattr(pruner, "prune", lambda _, *, keep, **_limits: pruned.append(keep))
    removed = asyncio.Event()
    node.supervisor._pruner._tasks.start(removed.wait())  # type: ignore[arg-type]
    for token in (1, 2):
        node.launch(COMMAND, token=token)
        await node.hear_end(f"{token}-r%2F1")
        if token == 1:
            assert pruned == []
            removed.set()
            await turn()
    await node.supervisor._pruner._tasks.wait(5)
    assert pruned == [frozenset()]


async def test_old_outputs_are_removed_at_the_start(
    node: NodeWithFakeGuardian, monkeypatch: pytest.MonkeyPatch
) -> None:
    pruned: list[Path] = []
    monkeypatch.setattr(pruner, "prune", lambda folder, **_: pruned.append(folder))
    await node.supervisor.start()
    await asyncio.wait_for(node.supervisor.close(0.0), 5)
    assert (len(pruned), node.guardian.take()[0]) == (1, {"do": "start"})


async def test_a_node_can_stop_while_an_attempt_waits_for_a_guardian(node: NodeWithFakeGuardian) -> None:
    node.guardian.alive = False
    node.launch(COMMAND)
    await asyncio.wait_for(node.supervisor.close(0.0), 5)
    assert node.take_results() == [(5, "lost", "not started: the node was stopped", True)]


def test_an_empty_output_counts_as_none(tmp_path: Path) -> None:
    node = NodeWithFakeGuardian(tmp_path)
    path = tmp_path / "output" / "5-r%2F1.log"
    assert node.supervisor.log_path("r/1", 5) is None
    path.touch()
    assert node.supervisor.log_path("r/1", 5) is None
    path.write_text("x")
    assert node.supervisor.log_path("r/1", 5) == path


async def test_a_node_that_is_stopping_finishes_the_removal_of_old_outputs(node: NodeWithFakeGuardian) -> None:
    removed = asyncio.Event()
    node.supervisor._pruner._tasks.start(removed.wait())  # type: ignore[arg-type]
    closing = asyncio.ensure_future(node.supervisor.close(0.0))
    await turn()
    assert not closing.done()
    removed.set()
    await asyncio.wait_for(closing, 5)


@pytest.mark.parametrize(("asked", "given"), [(0, None), (3 << 20, 3 << 20), (1 << 30, 256 << 20)])
async def test_an_attempt_keeps_no_more_output_than_its_node(
    node: NodeWithFakeGuardian, asked: int, given: int | None
) -> None:
    node.launch(COMMAND, output_bytes_max=asked)
    (launch,) = (each["launch"] for each in node.guardian.take() if each["do"] == "launch")
    assert launch.get("output_bytes_max") == given
