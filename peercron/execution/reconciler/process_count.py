"""Tells the cluster how many processes of an application are attached to this member or worker."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peercron.core.command_result import Refused
from peercron.core.commands.members import SetProcesses
from peercron.core.limits import ATTACHED_PROCESSES_MAX
from peercron.errors import ProposalError
from peercron.execution.attached.processes import AttachedProcesses
from peercron.execution.reconciler.interfaces import Submit
from peercron.system import periodic

#: How often the node checks whether it has a new session, and the pause after a report that has failed.
CHECK_S: Final = 0.25
REPORT_TIMEOUT_S: Final = 5.0


async def keep_count_reported(
    processes: AttachedProcesses,
    node_id: str,
    open_session: Callable[[], int],
    submit: Submit,
    keeps_session: Callable[[], bool] = lambda: False,
) -> None:
    """Report each change, until cancelled. `open_session` returns the session's number, or 0 if none can report.

    `keeps_session` returns whether the session cannot expire. Then the node looks for a new one only at each tick.
    """
    # The session and its count in the log. None: the outcome of the last report is unknown.
    known_session, known_count = 0, None
    while True:
        session, count = open_session(), min(len(processes.serving), ATTACHED_PROCESSES_MAX)
        if session and session != known_session:
            known_session, known_count = session, 1
        if session and count != known_count:
            known_count = None
            with suppress(ProposalError):
                if not isinstance(await submit(SetProcesses(node_id, session, count), REPORT_TIMEOUT_S), Refused):
                    known_count = count
                    continue
        is_settled = session and count == known_count and keeps_session()
        await periodic.pause(periodic.TICK_S if is_settled else CHECK_S, unless=processes.changed)
