"""Proposes a command for a caller, logs the change, and waits until this node has applied it."""

from __future__ import annotations

import logging

from peercron.core.apply.administration.audit import DATA_CHANGES, change_of
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.size_limits import oversize
from peercron.core.model.idempotency import Once
from peercron.errors import OutcomeUnknown, Refused
from peercron.node.port import NodePort

log = logging.getLogger(__name__)

#: The name that is logged for an anonymous caller.
UNKNOWN = "unknown"
#: How long a request waits for the cluster. After that the outcome of a write is unknown.
TIMEOUT_S = 5.0


async def propose(node: NodePort, command: Command, once: Once | None = None, by: str = "") -> Done:
    """Propose a command, and log the change. `by` is the name of the caller.

    Raises Refused if a field of the command is too large. Such a command never enters the Raft log.
    """
    if (refusal := oversize(command)) is not None:
        raise Refused(*refusal)
    is_data = type(command) in DATA_CHANGES
    change = change_of(node.state, command) if log.isEnabledFor(logging.DEBUG) or not is_data else None
    done = await node.propose(command, TIMEOUT_S, once, by)
    if change is not None:
        log_change(*change, by, is_data=is_data)
    return done


def log_change(what: str, name: str, by: str, *, is_data: bool = False) -> None:
    """Log who changed something. Changes of data are only logged at level debug, because programs make many of them."""
    level = logging.DEBUG if is_data else logging.INFO
    if log.isEnabledFor(level):
        log.log(level, "changed", extra={"what": what, "object": name, "by": by or UNKNOWN})


async def wait_applied(node: NodePort, done: Done) -> None:
    """Wait until this node has applied a committed command. Raises OutcomeUnknown if the node is too far behind."""
    if node.state.index < done.index:
        await node.wait_changed(done.index - 1, TIMEOUT_S)
    if node.state.index < done.index:
        raise OutcomeUnknown(f"committed as index {done.index}, but this node is too far behind to show the result")
