"""Random commands that edit, roll back and move jobs. Unlike those of `some_command`, most of them succeed."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.jobs import ApplyJobs, MoveJob, PutJob, RollBackJob
from tests.core.builders import SECOND, definition
from tests.core.random_commands import JOBS, some_command


def some_command_with_revisions(dice: Random, state: ClusterState) -> Command:
    if not state.jobs:
        return PutJob(definition(dice.choice(JOBS)))
    if dice.random() < 0.6:
        return some_command(dice, state)
    job = dice.choice(list(state.jobs.values()))
    edited = replace(job.definition, timeout_ms=dice.randrange(4) * SECOND, owner=dice.choice(("", "file")))
    if_revision = dice.choice((None, job.revision, job.revision, job.revision - 1))
    namespace, name = dice.choice(("default", "default", "other")), dice.choice(JOBS)
    moved = dice.choice((None, replace(edited, namespace=namespace, name=name)))
    return dice.choice(
        (
            *[PutJob(edited, if_revision)] * 2,
            ApplyJobs((edited,)),
            *[RollBackJob(job.key, max(0, job.revision_number - dice.randrange(6)), if_revision)] * 2,
            MoveJob(job.key, namespace, name, if_revision, moved, dice.choice((None, None, True, False))),
        )
    )
