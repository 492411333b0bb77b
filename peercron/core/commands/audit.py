"""Command for the audit log."""

from __future__ import annotations

from peercron.core.commands.declaration import NAME, Command, command


@command("record_change", since=3, bounds={"what": NAME, "name": NAME})
class RecordChange(Command):
    """Add an audit log entry for a change that was made without a command, such as the removal of a member."""

    what: str
    name: str
