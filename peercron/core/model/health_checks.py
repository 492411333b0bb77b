"""Health checks and their results: probes that run repeatedly to find out whether a node can run a job."""

from __future__ import annotations

from typing import Final

from peercron.core.model.watched_files import FileIdentity
from peercron.core.stored_format import since, tagged
from peercron.first_use import dataclass

CHECK_INTERVAL_MS: Final = 5_000
CHECK_TIMEOUT_MS: Final = 2_000
CHECK_RISE: Final = 2
CHECK_FALL: Final = 3
#: A job can be triggered by a probe. That probe runs as a check with this name, which no other check can have.
TRIGGER_CHECK: Final = "on:"


@tagged("probe_process", since=1)
@dataclass(frozen=True, slots=True)
class ProcessProbe:
    """Passes if a process is alive."""

    #: Path of a file with the pid of the process. Empty: find the process by `name` instead.
    pid_file: str = ""
    #: Name of the process, as for `pgrep -x`.
    name: str = ""


@tagged("probe_command", since=1)
@dataclass(frozen=True, slots=True)
class CommandProbe:
    """Passes if the command exits with 0."""

    argv: tuple[str, ...]


@tagged("probe_url", since=1)
@dataclass(frozen=True, slots=True)
class UrlProbe:
    """Passes if an HTTP GET returns an expected status. Redirects are not followed."""

    url: str
    #: Empty: any 2xx.
    expect_status: tuple[int, ...] = ()
    #: Path of a file with further certificate authorities that the node trusts for this URL. Empty: none.
    ca: str = since(3, default="")


@tagged("probe_endpoint", since=1)
@dataclass(frozen=True, slots=True)
class EndpointProbe:
    """Passes if a TCP connection succeeds. Without a `host`, all members connect to the node that is checked."""

    host: str
    port: int


@tagged("probe_file", since=1)
@dataclass(frozen=True, slots=True)
class FileProbe:
    """Passes if a file or folder exists at this path. A job can use this probe as its trigger, but not as a check."""

    path: str


Probe = ProcessProbe | CommandProbe | UrlProbe | EndpointProbe | FileProbe


@dataclass(frozen=True, slots=True)
class Check:
    """A probe that runs repeatedly, and the rules that turn its results into a status of the node.

    The status becomes failing after `fall` failures in a row, and passing after `rise` successes in a row. The very
    first result sets the status at once.
    """

    name: str
    probe: Probe
    interval_ms: int = CHECK_INTERVAL_MS
    timeout_ms: int = CHECK_TIMEOUT_MS
    rise: int = CHECK_RISE
    fall: int = CHECK_FALL
    #: How many members must report a failure before the check fails. 0: a majority of the members that have reported a
    #: result. Used only if `by_peers` is True.
    observers: int = 0

    @property
    def by_peers(self) -> bool:
        """Return whether all members probe the checked node, rather than only the node itself."""
        return isinstance(self.probe, EndpointProbe) and not self.probe.host


# Results of health checks.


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
