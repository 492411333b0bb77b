"""The command that takes the cluster's time back."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command


@command("rewind_time", since=6)
class RewindTime(Command):
    """Take the cluster's time back; see `model.rewinds`.

    Refused (conflict) unless the cluster's time is `from_ms`. That time stands still while it is ahead of the leader's
    clock. So the command has no effect if it comes twice, or if the leader's clock is not behind.
    """

    from_ms: int
    to_ms: int
