"""Results of health checks."""

from __future__ import annotations

from peercron.core.model.health_checks import Check
from peercron.core.model.watched_files import FileIdentity
from peercron.core.stored_format import since
from peercron.first_use import dataclass


@dataclass(frozen=True, slots=True)
class CheckProgress:
    """The status of a check, as seen by the node that runs the check."""

    #: True: the check passes. None: there is no result yet.
    well: bool | None = None
    #: Number of consecutive results that differ from `well`. When it reaches `rise` or `fall`, `well` flips.
    streak: int = 0


def after_result(progress: CheckProgress, check: Check, *, well: bool) -> CheckProgress:
    """Return the status after one more result.

    >>> from peercron.core.model.health_checks import EndpointProbe
    >>> after_result(CheckProgress(well=True), Check("web", EndpointProbe("", 80), fall=2), well=False)
    CheckProgress(well=True, streak=1)
    """
    if progress.well is None or progress.well is well:
        return CheckProgress(well)
    needed = check.rise if well else check.fall
    streak = progress.streak + 1
    return CheckProgress(well) if streak >= needed else CheckProgress(progress.well, streak)


@dataclass(frozen=True, slots=True)
class Opinion:
    """The last report of one observer about one check of a node."""

    well: bool
    since_ms: int
    detail: str = ""


@dataclass(frozen=True, slots=True)
class HealthReport:
    """An observer reports that the status of a check has changed."""

    job_uid: str
    #: Name of the check.
    check: str
    #: Member id of the node that was checked.
    subject: str
    well: bool
    detail: str = ""
    #: For `on.file`: the file that has appeared or disappeared. None: the node cannot tell it from another.
    file: FileIdentity | None = since(7, default=None)
