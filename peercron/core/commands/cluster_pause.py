"""Commands that pause and resume the schedules of the whole cluster."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command


@command("pause_all", since=2)
class PauseCluster(Command):
    """Pause the schedules of all jobs. Their slots are skipped, and the ledger names the pause as the reason."""


@command("resume_all", since=2)
class ResumeCluster(Command):
    """Resume the schedules. Jobs that were paused individually stay paused."""
