"""Records who made a change, if that is known: in the audit log, and in the events that the change causes."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache
from typing import Final

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands import COMMANDS, Command
from peercron.core.commands.alerts import RouteAlerts
from peercron.core.commands.audit import RecordChange
from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.limits import NAME_LENGTH_MAX
from peercron.core.reasons import shortened
from peercron.units import counted

#: The commands that change application data; see `Command.is_data`.
DATA_CHANGES: Final = frozenset(kind for kind in COMMANDS if kind.is_data)
#: Fields that name what a command acts on. The audit log uses the first of them that the command has.
_NAMES: Final = ("key", "name", "run_id", "flow_id", "address", "member", "restore_id", "pattern")


def apply_for(state: ClusterState, by: str, command: Command, change: Callable[[], Verdict]) -> Verdict:
    """Call `change`, which applies the command, and record `by` as the sender of the command.

    If `by` is empty, the sender is unknown or is the cluster itself. The audit log then gets no entry.
    """
    events, index = state.event_log, state.index
    if not by:
        return change()
    state.actor = by  # revisions store their author, also on a member that keeps no events
    if events is not None:
        events.actor = by
    verdict = change()
    state.actor = ""
    if events is None:
        return verdict
    events.actor = ""
    # A repeated request leaves the index unchanged, and must not get a second audit entry.
    if type(verdict) is Done and state.index != index:
        what, name = change_of(command)
        events.audit.add(state.index, state.now_ms, what, name, by, is_data=command.is_data)
        state.notify("event", "", "")
    return verdict


@applies(RecordChange)
def record_change(state: ClusterState, command: RecordChange) -> Verdict:
    """Accept the command. Its only effect is the entry that `apply_for` adds to the audit log."""
    if max(len(command.what), len(command.name)) > NAME_LENGTH_MAX:
        return refuse(state.index, Refusal.INVALID, "invalid_resource_name", shortened(command.name, NAME_LENGTH_MAX))
    return Done(state.index)


def change_of(command: Command) -> tuple[str, str]:
    """Return the command's action and the name of the resource that it acts on, for the audit log.

    >>> from peercron.core.commands.shared_state import PutKey
    >>> change_of(PutKey("default", "stock", b"10"))
    ('put_key', 'default/stock')
    """
    if isinstance(command, PutJob):
        return "put_job", f"{command.definition.namespace}/{command.definition.name}"
    if isinstance(command, RecordChange):
        return command.what, command.name
    if isinstance(command, ApplyJobs):
        return "apply_jobs", counted(len(command.definitions), "job")
    if isinstance(command, RouteAlerts):
        return "route_alerts", ", ".join(command.channels)
    name = next((str(getattr(command, field)) for field in _NAMES if hasattr(command, field)), "")
    namespace = getattr(command, "namespace", "")
    return _snake_case(type(command).__name__), f"{namespace}/{name}" if namespace else name


@cache
def _snake_case(name: str) -> str:
    return re.sub(r"(?<!^)(?=[A-Z])", "_", name).lower()
