"""The node of an application asks for its guardian as soon as a job or a second member needs one."""

from __future__ import annotations

from pathlib import Path

import pytest

from peercron.clock import ManualClock
from peercron.core.apply import apply
from peercron.core.command_result import Done
from peercron.core.commands.jobs import PutJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.event_log import EventLog
from peercron.core.model.jobs import Definition
from peercron.core.model.members import Seat
from peercron.core.model.task_kinds import ClassTask, CommandTask, HttpTask
from peercron.execution.attached import messages
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.interfaces import ExecutionConfig
from peercron.execution.supervisor import Supervisor
from peercron.node.python_jobs.guardian_demand import GuardianDemand
from peercron.node.replication.state_machine import StateMachine
from peercron.system.background_tasks import Tasks
from tests.execution.attached.test_messages import DECLARATION

INSIDE = ClassTask("shop:inside")


class Stage:
    def __init__(self, folder: Path) -> None:
        self.processes, self.machine, self.tasks = AttachedProcesses(), StateMachine("a"), Tasks()
        self.machine.state.event_log, self.machine.state.level = EventLog(0), LEVEL
        config = ExecutionConfig(folder, "a", attached=self.processes, guardian_on_demand=True)
        self.supervisor = Supervisor(config, ManualClock(), print, print)
        self.demand = GuardianDemand(self.machine, self.supervisor, self.supervisor.application, self.tasks)

    def attach(self, *targets: str, loaded_s: int = 1, in_process: bool = True) -> None:
        jobs = {target: {"insists": False, "is_plain": True} for target in targets}
        declared = {"modules": {"shop": ""}, "in_process": in_process, "jobs": jobs, "loaded_s": loaded_s}
        self.processes.attach(1, lambda _: None).receive(messages.Declare(DECLARATION | declared, [], is_leaving=False))

    def put(self, task, **keys) -> None:
        command = PutJob(Definition("default", "job", task=task, **keys))
        assert isinstance(apply(self.machine.state, command, 1_000), Done)

    async def wants_guardian(self) -> bool:
        self.demand.after_turn()
        await self.tasks.wait()
        return self.supervisor.wants_guardian


@pytest.fixture
async def stage(tmp_path: Path) -> Stage:
    found = Stage(tmp_path)
    found.attach(INSIDE.target)
    found.put(INSIDE)
    assert not await found.wants_guardian()
    return found


@pytest.mark.parametrize("is_restored", [False, True])
@pytest.mark.parametrize(
    ("task", "keys"),
    [
        (CommandTask(shell="true"), {}),
        (ClassTask("shop:outside"), {}),
        (INSIDE, {"timeout_ms": 1_000}),
        (HttpTask(method="GET", url="http://127.0.0.1/"), {}),
    ],
)
async def test_a_job_outside_the_application_needs_it(stage: Stage, task, keys, is_restored) -> None:
    stage.put(task, **keys)
    if is_restored:
        stage.machine.state.event_log = EventLog(stage.machine.state.index)
    assert await stage.wants_guardian()


@pytest.mark.parametrize("in_process", [False, True])
async def test_a_deployment_that_runs_the_job_in_its_own_process_needs_it(stage: Stage, in_process) -> None:
    stage.attach(*[INSIDE.target] * (not in_process), loaded_s=2, in_process=in_process)
    assert await stage.wants_guardian()


async def test_a_node_with_another_member_has_one(stage: Stage) -> None:
    stage.machine.state.seats = {name: Seat(name, name, f"{name}:7400") for name in "ab"}
    stage.machine.state.index += 1
    assert await stage.wants_guardian()
