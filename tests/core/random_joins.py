"""Random commands for two scheduled jobs and their join. Unlike with `some_command`, slots often get complete."""

from __future__ import annotations

from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.model.policies import Overlap
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from tests.core import random_commands as commands
from tests.core.builders import SECOND, definition

JOINED = (
    definition("x", trigger=EveryTrigger(SECOND), overlap=Overlap.ALLOW),
    definition("y", trigger=EveryTrigger(2 * SECOND), overlap=Overlap.ALLOW),
    definition("z", trigger=ManualTrigger(), after=("default/x", "default/y"), overlap=Overlap.QUEUE_ALL),
)
CHOICES = (
    *[commands._fire, commands._finished] * 3,
    *[commands._place, commands._started, commands._pair] * 2,
    commands._flow,
    commands._backfill,
    commands._run,
)


def some_command_with_joins(dice: Random, state: ClusterState) -> Command:
    return dice.choice(CHOICES)(dice, state) if state.jobs else ApplyJobs(JOINED)
