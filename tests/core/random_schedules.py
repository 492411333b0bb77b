"""Random commands with moved slots, dates, exit codes, containers, pings and timed pauses. They need level 4."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.alerts import RecordPing
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.cluster_pause import PauseCluster, ResumeCluster
from peercron.core.commands.jobs import Fire, PauseJob, PutJob
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.alerts import PingSignal
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import ExitCodes, Move
from peercron.core.model.task_kinds import CommandTask, Container
from peercron.core.model.triggers import REPEATING, TIMED, CronTrigger
from tests.core.random_commands import some_command

#: Random states begin on Thursday, 1970-01-01.
DAYS = (("thu",), ("thu", "fri"), ("wed",), ("mon", "tue", "wed", "thu", "fri", "sat", "sun"))
EXIT_CODES = (ExitCodes(), ExitCodes(no_retry=(1,)), ExitCodes(no_retry=(1,)), ExitCodes((3,), (75,)), ExitCodes((0,)))


def some_command_with_schedules(dice: Random, state: ClusterState) -> Command:
    if "c" not in state.calendars or dice.random() < 0.03:
        return SetCalendar("c", dice.choice(DAYS))
    match command := some_command(dice, state):
        case PutJob():
            return replace(command, definition=_with_new_keys(dice, command.definition, state.now_ms))
        case PauseCluster() | PauseJob():
            until_ms = dice.choice((0, 1, state.now_ms + 3_000))
            return replace(command, for_ms=dice.choice((0, 0, 2_000, -1)), until_ms=until_ms)
        case ResumeCluster():
            return ResumeCluster(dice.choice((0, state.pause_end_ms, 1)))
        case AttemptFinished():
            return replace(command, exit_code=dice.choice((None, 0, 1, 1, 75)))
        case Fire() if command.job_uid in state.cursors:
            index = state.cursors[command.job_uid].calendars_index - dice.choice((0, 0, 0, 0, 1))
            return replace(command, calendars_index=index, last_origin_ms=dice.choice((0, command.through_ms)))
    if state.failure_pings and dice.random() < 0.1:
        return RecordPing(*dice.choice(list(state.failure_pings.items())), dice.choice((None, *PingSignal)))
    return command


def _with_new_keys(dice: Random, job: Definition, now_ms: int) -> Definition:
    trigger = job.trigger
    if isinstance(trigger, REPEATING):
        trigger = dice.choice((trigger, CronTrigger("* * * * * *", more=("@hourly",))))
        first_ms, last_ms = dice.choice((0, 0, now_ms + 2_000)), dice.choice((0, 0, 0, now_ms + 60_000, -1))
        trigger = replace(trigger, not_before_ms=first_ms, not_after_ms=last_ms)
    if isinstance(trigger, TIMED) and dice.random() < 0.5:
        job = replace(job, exclude=("c",), move=dice.choice((None, *Move)))
    if dice.random() < 0.3:
        job = replace(job, task=CommandTask(container=Container("app")))
    if dice.random() < 0.5:
        job = replace(job, ping="https://watcher.example/a", ping_also=tuple(PingSignal))
    return replace(job, trigger=trigger, exit_codes=dice.choice(EXIT_CODES))
