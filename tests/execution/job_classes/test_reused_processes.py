"""Which attempt gets a used class process, and when the node ends one. These tests start no real processes."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from peercron.core.model.task_kinds import ClassTask, EnvEntry, SecretSource
from peercron.execution.constants import REUSED_IDLE_MAX, REUSED_IDLE_S
from peercron.execution.job_classes import reused_processes
from peercron.execution.job_classes.reused_processes import ReusedProcesses
from tests.execution.job_classes.test_process_pool import DIED, Pool
from tests.manual_time_loop import run_in_manual_time


class Used:
    """Used processes, and when each was ended."""

    def __init__(self) -> None:
        self.ended: dict[str, float] = {}
        self.reused = ReusedProcesses(lambda key, _: self.ended.setdefault(key, asyncio.get_running_loop().time()))

    def serve(self, process: str, target: str = "m:f") -> None:
        self.reused.expect("a", target)
        self.reused.on_return(process, "a")
        self.reused.on_attempt_end("a")


def test_surplus_processes_end_and_a_slot_keeps_its_process() -> None:
    async def test() -> None:
        used = Used()
        for number in range(REUSED_IDLE_MAX + 1):
            used.serve(str(number))
        assert used.ended == {"0": 0}
        await asyncio.sleep(10)
        assert (used.reused.prolong("m:f"), used.reused.prolong("m:other")) == (True, False)
        await asyncio.sleep(2 * REUSED_IDLE_S)
        assert list(used.ended.values()) == [0, *[REUSED_IDLE_S] * (REUSED_IDLE_MAX - 1), REUSED_IDLE_S + 10]
        assert not used.reused.take("m:f")

    run_in_manual_time(test())


def test_only_a_job_whose_last_run_was_clean_gets_a_used_process(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        used = Used()
        for name in "abcd":
            used.serve(name, f"m:{name}")
        used.reused.expect("x", "m:c")
        used.reused.on_attempt_end("x")
        assert [used.reused.take(f"m:{name}") for name in "abcde"] == ["", "d", "", "c", ""]

    monkeypatch.setattr(reused_processes, "REUSING_JOBS_MAX", 3)
    run_in_manual_time(test())


def pool_with_used_process(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Pool:
    pool = Pool(folder, monkeypatch)
    pool.pool.use(pool.pool._interpreter._replace(in_process=True))
    first = pool.assign(timeout_ms=1)
    assert (first["worker"], first["launch"]["reuse"], pool.take()[0]["do"]) == ("worker-1", True, "warm")
    pool.pool.handle_message({"is": "waits", "key": "worker-1", "after": first["launch"]["key"]})
    return pool


TASK = ClassTask("m:C")


@pytest.mark.parametrize(
    "given",
    [
        {"timeout_ms": 0},
        {"processes_max": 5},
        {"task": replace(TASK, cwd="/")},
        {"task": replace(TASK, memory_max_bytes=1)},
        {"task": replace(TASK, env=(EnvEntry("A", SecretSource.LITERAL, "b"),))},
    ],
)
def test_an_attempt_with_keys_of_a_process_gets_a_fresh_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: dict[str, Any]
) -> None:
    async def test() -> None:
        pool = pool_with_used_process(tmp_path, monkeypatch)
        message = pool.assign(**{"timeout_ms": 1} | given)
        assert (message["worker"], "reuse" in message["launch"]) == ("", False)
        assert pool.assign(timeout_ms=1)["worker"] == "worker-1"

    run_in_manual_time(test())


def test_each_run_has_a_fresh_process_unless_the_node_has_in_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "reuse" not in Pool(tmp_path, monkeypatch).assign(timeout_ms=1)["launch"]


@pytest.mark.parametrize("event", ["reload", "exit", "death of the guardian"])
def test_an_idle_process_is_forgotten(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, event: str) -> None:
    async def test() -> None:
        pool = pool_with_used_process(tmp_path, monkeypatch)
        if event == "reload":
            pool.pool.end_waiting()
        elif event == "exit":
            pool.pool.handle_message(DIED | {"key": "worker-1"})
        else:
            pool.pool.on_guardian_dead()
        assert [(each["do"], each["key"]) for each in pool.take()] == [("stop", "worker-1")] * (event == "reload")
        assert pool.assign(timeout_ms=1)["worker"] == "worker-2"

    run_in_manual_time(test())
