"""Random commands for the features of level 6 that `some_command` seldom or never reaches."""

from __future__ import annotations

import json
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.message_queues import MoveCalls, PutItem, TakeItem
from peercron.core.commands.rewinds import RewindTime
from peercron.core.commands.runs import AttemptFinished, Backfill, RetryFlow, RunJob
from peercron.core.model.policies import Concurrency, Retry
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.queries.flows.packed_flows import unpack_flow
from tests.core import random_commands
from tests.core.apply.flows.part_cluster import CONVERT
from tests.core.builders import definition


def _end(dice: Random, state: ClusterState, result: str = "") -> Command:
    held = [pair for tokens in state.live_attempts.values() for pair in tokens.items()] or [("none", 1)]
    outcome = dice.choice((*[AttemptState.SUCCEEDED] * 4, AttemptState.FAILED, AttemptState.LOST))
    return AttemptFinished(*dice.choice(held), outcome, state.now_ms, result=result)


def some_rewind(dice: Random, state: ClusterState) -> Command:
    return RewindTime(state.now_ms, state.now_ms - dice.choice((1, 3_000, 60_000)))


def some_command_with_parts(dice: Random, state: ClusterState) -> Command:
    files = json.dumps({"files": dice.sample(["a", "b", "c", 4, {"e": 5}], dice.randrange(5))})
    flows = [unpack_flow(each).flow.id for ended in state.ended_flows.values() for each in ended]
    return dice.choice(
        (
            PutJob(definition("list", trigger=ManualTrigger())),
            PutJob(definition("convert", **CONVERT, concurrency=Concurrency(per_job=dice.randrange(3)))),
            RetryFlow(dice.choice(flows or ["1/1"])),
            *[RunJob("default/list")] * 2,
            *[_end(dice, state, files), random_commands._place(dice, state)] * 4,
        )
    )


def some_command_with_calls(dice: Random, state: ClusterState) -> Command:
    name, other = dice.sample(("add", "plus"), 2)
    keys = {"trigger": ManualTrigger(), "task": ClassTask(f"app:{name}"), "retry": Retry(dice.randrange(3))}
    return dice.choice(
        (
            PutJob(definition(name, queue=f"default/{name}", concurrency=Concurrency(per_node=2), **keys)),
            MoveCalls("default", name, f"default/{other}"),
            *[PutItem("default", name, b"{}", group=dice.choice(("", "g")), callee=f"app:{name}")] * 2,
            *[TakeItem(dice.choice([*state.jobs] or ["gone"])), _end(dice, state, "3")] * 3,
        )
    )


def some_command_with_backfills(dice: Random, state: ClusterState) -> Command:
    last_ms = state.now_ms // 6_000 * 6_000
    return dice.choice(
        (
            PutJob(definition("load", trigger=EveryTrigger(dice.choice((1_000, 2_000, 3_000))))),
            Backfill("default/load", tuple(range(last_ms - 18_000, last_ms, 6_000)), dice.random() < 0.3),
            *[_end(dice, state), random_commands._place(dice, state)] * 2,
        )
    )


some_command_with_teams = random_commands._access
