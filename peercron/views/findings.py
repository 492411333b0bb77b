"""Finding: one problem, its severity, and the advice."""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

from peercron.core.struct_rows import as_struct
from peercron.views.problems.repairs import SuggestedRepair, repair_view

if TYPE_CHECKING:
    from peercron.formats.api.cluster import FindingView


class Severity(StrEnum):
    """How bad a finding is, from the worst to the mildest."""

    CRITICAL = "critical"  # Act now: something has stopped working, or soon will.
    WARNING = "warning"  # Act soon: something works badly, or would not survive another failure.
    NOTE = "note"  # Worth knowing, and possibly intended.


@as_struct
class Finding:
    """One problem at one place."""

    severity: Severity
    #: Stable name of the check, for programs.
    check: str
    #: The place, for example "cluster", "node a" or "job default/x".
    where: str
    what: str
    #: How to solve the problem, with the command if there is one. It states its steps with `advised`.
    advice: str
    #: These two are set only for an entry of the list of problems.
    last_line: str = ""
    repair: SuggestedRepair | None = None

    @property
    def view(self) -> FindingView:
        """Return the finding as JSON."""
        view: FindingView = {
            "severity": self.severity.value,
            "check": self.check,
            "where": self.where,
            "what": self.what,
            "advice": str(self.advice),
        }
        if self.last_line:
            view["last_line"] = self.last_line
        if self.repair is not None:
            view["repair"] = repair_view(self.repair)
        return view


def critical(check: str, where: str, what: str, advice: str) -> Finding:
    return Finding(Severity.CRITICAL, check, where, what, advice)


def warning(check: str, where: str, what: str, advice: str) -> Finding:
    return Finding(Severity.WARNING, check, where, what, advice)


def note(check: str, where: str, what: str, advice: str) -> Finding:
    return Finding(Severity.NOTE, check, where, what, advice)
