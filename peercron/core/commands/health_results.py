"""Command for the results of health checks."""

from __future__ import annotations

from peercron.core.commands.declaration import Command, command
from peercron.core.model.health_checks import HealthReport


@command("health", since=2)
class ReportHealth(Command):
    """Report changed results of health checks. Refused (stale_session) if the session of the member is not open."""

    observer: str  # the `MemberInfo.id` of the member that has run the checks
    session: int
    reports: tuple[HealthReport, ...]
