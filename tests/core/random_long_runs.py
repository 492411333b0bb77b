"""Random commands about attempts that outlive their session. They need feature level 4."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.members import (
    ConfirmDown,
    ExpireSession,
    OpenSession,
    SetProcesses,
    StopSession,
    SuspectSession,
)
from peercron.core.commands.runs import AttemptStarted, ExpireAttempt, ExtendAttempt
from tests.core.random_commands import some_command

VALUES_MS = (0, 10_000, 10_000, 300_000, -1, 1 << 60)


def some_command_with_long_runs(dice: Random, state: ClusterState) -> Command:
    if not state.live_attempts or dice.random() < 0.75:
        return some_command(dice, state)
    member = state.members[dice.choice(list(state.live_attempts))]
    held = list(state.live_attempts[member.info.id].items())
    run_id, token = dice.choice(held)
    session = state.runs[run_id].attempts[-1].session - dice.choice((0, 0, 0, 1))
    everywhere = [each for tokens in state.live_attempts.values() for each in tokens.items()]
    adopt = tuple(each for each in [*everywhere, *held, ("1/1", 1)] if dice.random() < 0.4)
    info = replace(member.info, place=dice.choice(("", "p", "q")), machine=dice.choice(("", "m")))
    if state.level >= 6:
        info = replace(info, lost_after_max_ms=dice.choice((None, 0, 60_000, 60_000)))
    return dice.choice(
        (
            *[AttemptStarted(run_id, token, state.now_ms, dice.choice(VALUES_MS))] * 4,
            *[ExtendAttempt(run_id, token, dice.choice(VALUES_MS))] * 2,
            *[ExpireSession(member.info.id, member.session)] * 2,
            *[OpenSession(info, member.session + dice.choice((0, 1, 1)), adopt)] * 2,
            ExpireAttempt(run_id, token, session),
            SetProcesses(member.info.id, session, dice.choice((-1, 0, 1, 2, 3))),
            SuspectSession(member.info.id, session, dice.random() < 0.5),
            dice.choice((ConfirmDown(member.info.id), StopSession(member.info.id, session))),
        )
    )
