"""Random commands for a job that watches a file, which its nodes may share."""

from __future__ import annotations

from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, FileProbe, HealthReport
from peercron.core.model.policies import Mode, Overlap
from peercron.core.model.runs import AttemptState
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.model.watched_files import FileIdentity
from tests.core.builders import definition


def some_command_with_watched_files(dice: Random, state: ClusterState) -> Command:
    uid = state.job_uids.get("default/watch")
    if uid is None or dice.random() < 0.03:
        trigger = ProbeTrigger(Check(TRIGGER_CHECK, FileProbe("/in")), well=dice.random() < 0.8)
        keys = dice.choice(({}, {}, {}, {"mode": Mode.TURNS}, {"mode": Mode.PARALLEL}, {"overlap": Overlap.ALLOW}))
        return PutJob(definition("watch", trigger=trigger, **keys))
    held = [pair for tokens in state.live_attempts.values() for pair in tokens.items()]
    if held and dice.random() < 0.5:
        return AttemptFinished(*dice.choice(held), AttemptState.SUCCEEDED, state.now_ms)
    observer = dice.choice([*state.members] or ["id-a"])
    member = state.members.get(observer)
    file = FileIdentity(tuple(dice.sample(range(6), dice.choice((0, 1, 1, 2, 5)))), dice.choice((0, 0, 1, 2)))
    report = HealthReport(uid, TRIGGER_CHECK, observer, dice.random() < 0.5, file=dice.choice((file, file, file, None)))
    return ReportHealth(observer, member.session if member else 1, (report,))
