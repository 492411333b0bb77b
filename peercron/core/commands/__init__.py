"""Commands: requests to change the replicated state, as plain data. `core.apply` has a handler for each.

A command is applied as a whole or refused as a whole. A refusal changes nothing, with two exceptions: a late
`AttemptFinished` leaves a note on its attempt, and a bug can stop a command halfway.

The leader adds a timestamp to each batch of commands. Only `RewindTime` takes the time of the state back.
"""

from __future__ import annotations

# These modules declare the commands. Importing them fills COMMANDS.
from peercron.core.commands import (  # noqa: F401
    alerts,
    application_jobs,
    audit,
    calendars,
    cluster_pause,
    external_triggers,
    health_results,
    jobs,
    leases,
    locks,
    members,
    message_queues,
    namespaces,
    pools,
    rewinds,
    runs,
    secrets,
    shared_state,
    slice_mode,
    snapshot_restore,
    tokens,
    workers,
)
from peercron.core.commands.declaration import COMMANDS, Command
from peercron.core.model.idempotency import Once
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct

__all__ = ["COMMANDS", "Command", "Proposal"]


@as_struct
class Proposal:
    """A command with its sender. A repeated proposal is not applied again, but gets the original result."""

    #: The member that sends the command, and the session of this member.
    member: str
    session: int
    #: Number of the proposal in the session. Each new proposal has the next number.
    seq: int
    #: The sender no longer needs the results of its proposals below this number, so the cluster can drop them.
    floor: int
    command: Command
    #: Identifies a client's request, so that a repeated request is recognized even if it comes through another member.
    #: None: the request has no idempotency key.
    once: Once | None = since(2, default=None)
    #: The client that sent the request, such as "root" or "token alice". Empty: unknown, or the node itself.
    by: str = since(3, default="")
