"""Applies the file of --seed."""

from __future__ import annotations

import asyncio
import logging
import os
from pathlib import Path
from typing import Final

from peercron.core.apply.jobs.jobs import checks_of_file
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal
from peercron.core.feature_level import LEVEL
from peercron.core.names import short_name
from peercron.core.reasons import words
from peercron.errors import ConfigError, OutcomeUnknown, Problem, ProposalError
from peercron.formats.jobspec.commands import seed_command
from peercron.node import NodeApi
from peercron.node.data_dir.data_dir import IDENTITY
from peercron.previews.job_files.job_file_resources import PlannedResources
from peercron.previews.unworkable_jobs import missing_resources

log = logging.getLogger(__name__)

#: Timeout of one try, and the pause between two.
SEED_TIMEOUT_S: Final = 10.0
SEED_PAUSE_S: Final = 1.0


def check_seed(file: Path, data_dir: Path) -> None:
    """Raise ConfigError if a node without data could not give this seed to a new cluster."""
    if os.path.exists(data_dir / IDENTITY):
        return
    command, empty = seed_command(file), ClusterState(level=LEVEL)
    declared = PlannedResources(command.resources).added_to(empty)
    problems = [
        Problem(f"{file}: job {short_name(job.key)}: {each.path}", each.message)
        for job in command.definitions
        for each in missing_resources(declared, job, is_seed=True)
    ]
    if refused := next(filter(None, checks_of_file(empty, command, (), checked=True)), None):
        problems.append(Problem(str(file), words(refused.detail)))
    if problems:
        raise ConfigError(problems)


async def apply_seed(api: NodeApi, file: Path) -> None:
    """Apply the file if the cluster has no jobs. The check and the change are one atomic command."""
    try:
        command, logged = seed_command(file), ""
    except ConfigError as error:  # `check_seed` lets a node with data start
        log.log(logging.INFO if api.state.jobs else logging.WARNING, "seed_not_applied", extra={"reason": str(error)})
        return
    while True:
        try:
            await api.propose(command, SEED_TIMEOUT_S)
        except ProposalError as error:
            # After an unknown outcome, the command can be repeated: it does nothing if there are jobs.
            if not error.retryable and error.code != OutcomeUnknown.code:
                if str(error) != logged:
                    logged = str(error)
                    log.info("seed_not_applied", extra={"reason": logged})
                # After UNSUPPORTED, try again, because the command works as soon as all members are upgraded.
                if error.code != Refusal.UNSUPPORTED:
                    return
            await asyncio.sleep(SEED_PAUSE_S)
        else:
            log.info("seed_applied", extra={"file": str(file)})
            return
