"""Applies the file of --seed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from peercron.core.command_result import Refusal
from peercron.core.model.jobs import Definition
from peercron.core.names import short_name
from peercron.errors import OutcomeUnknown, ProposalError
from peercron.formats.jobspec.commands import seed_command
from peercron.node import NodeApi
from peercron.previews.job_preview import notes_on_obstacles
from peercron.system.cooperative_iteration import iterate_cooperatively

log = logging.getLogger(__name__)

#: Timeout of one try, and the pause between two.
SEED_TIMEOUT_S: Final = 10.0
SEED_PAUSE_S: Final = 1.0


async def apply_seed(api: NodeApi, file: Path) -> None:
    """Apply the file if the cluster has no jobs. The check and the change are one atomic command."""
    command, logged = seed_command(file), ""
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
            await _log_obstacles(api, command.definitions)
            return


async def _log_obstacles(api: NodeApi, definitions: Iterable[Definition]) -> None:
    """Log what keeps the keys of seeded jobs from their effect, such as a pool that the file does not declare."""
    async for definition in iterate_cooperatively(definitions):
        for note in notes_on_obstacles(api.state, definition, api.state.now_ms):
            log.warning("seed_note", extra={"note": f"{api.settings.seed}: job {short_name(definition.key)}: {note}"})
