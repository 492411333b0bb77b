"""Random commands of schedulers inside applications, among all other commands. They need feature level 4."""

from __future__ import annotations

from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.application_jobs import (
    ClaimRun,
    DeclareJob,
    ExpireApplicationJob,
    FinishClaimedRun,
    OpenScheduler,
    WithdrawJob,
)
from peercron.core.commands.leases import ExpireLease
from peercron.core.model.application_jobs import Timing
from peercron.core.model.jobs import Definition
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ApplicationTask
from peercron.core.model.triggers import ManualTrigger
from tests.core.random_commands import ENDS, some_command


def some_command_with_applications(dice: Random, state: ClusterState) -> Command:
    if dice.random() < 0.55:
        return some_command(dice, state)
    name, scheduler = dice.choice("xxxy"), dice.choice([*state.schedulers] * 9 + [0])
    key, store = f"default/{name}", dice.choice(("", "", "default"))
    task = ApplicationTask("a:b", dice.choice("sst"), dice.choice("vvvw"), dice.choice((1, 2, 2, 0)), store, store)
    cursor = state.cursors.get(state.job_uids.get(key, ""))
    near_ms = state.now_ms + dice.randrange(-3_000, 1_000)
    due_ms = dice.choice((near_ms, *[(cursor and cursor.next_ms) or near_ms] * 2))
    slot_ms = dice.choice((due_ms, max(due_ms, state.now_ms)))
    following_ms = dice.choice((*[slot_ms + 500] * 8, -1, slot_ms))
    holder, run_id = dice.choice(
        [(each, run) for each, runs in state.claimed_runs.items() for run in runs] or [(1, "")]
    )
    declare = DeclareJob(
        Definition(name, ManualTrigger(), task),
        scheduler,
        dice.choice((*[near_ms] * 5, None, 0)),
        dice.choice(tuple(Timing)),
        dice.random() < 0.5,
        dice.choice((None, None, True, False)),
        "file",
    )
    return dice.choice(
        (
            *[declare] * 5,
            *[ClaimRun(key, scheduler, dice.choice("vvvw"), due_ms, slot_ms, following_ms, dice.random() < 0.1)] * 12,
            *[FinishClaimedRun(run_id, holder, dice.choice((*ENDS, AttemptState.SUCCEEDED)), "why", "tail")] * 4,
            *[OpenScheduler("default", dice.choice(("host:1", "host:2", "")), 15_000)] * 2,
            ExpireLease(scheduler),
            WithdrawJob(key),
            ExpireApplicationJob(state.job_uids.get(key, "")),
        )
    )
