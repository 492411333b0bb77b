"""The errors that peercron reports to users and callers. The first line of a class's docstring is its default message.

PeercronError
├─ ConfigError            a setting or a job is invalid; carries all problems at once
│   └─ AddressUnavailable the node cannot listen at its address now
├─ ScheduleError          a schedule is invalid
├─ DataDirError           the data directory cannot be used
│   ├─ DataDirInUse       another process has it now
│   ├─ DataDirNotMounted  its disk is missing now
│   └─ DiskFull           the disk is full
├─ SnapshotDamaged        a snapshot is incomplete or was changed
├─ SnapshotTooNew         a snapshot is intact, but a newer version wrote it
├─ TooOld                 a newer version wrote data that this node cannot read
├─ JobNotFound, RunNotFound
├─ ProposalError
│   ├─ NoLeader           nothing happened; retry
│   ├─ Busy               nothing happened; slow down
│   ├─ OutcomeUnknown     it may have happened; check before you repeat it
│   └─ Refused            the cluster or a node refused the request
├─ CallFailed             the job of a call has failed, and no retry is left
├─ ResultDropped          a call or an earlier step has succeeded, but its value is not JSON or is too long
├─ ResultExpired          the result of a call is no longer kept
├─ Compacted              a watcher is too far behind and must list the keys again
├─ Unreachable            no node could be reached; nothing happened
├─ Expelled               this node is no longer a member of its cluster
├─ LeaseLost              a lock or lease was lost; stop the work that it protects
└─ PeerRejected           a peer was rejected, for example because it has another secret

A job raises RetryLater or DoNotRetry to decide about its next attempt. They are no PeercronError.

This module imports only `peercron.units` and `peercron.version`, so every layer can import it.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta

from peercron.units import DURATION_FORM, DURATION_MS_MAX, Duration, format_duration, parse_duration_ms
from peercron.version import __version__


class PeercronError(Exception):
    """Something went wrong in peercron."""

    #: Stable short name of this kind of error, for use in programs. It is also the `code` of problem+json responses.
    code = "error"
    #: True: nothing happened, and the same request may succeed later.
    retryable = False

    def __init__(self, message: str = "") -> None:
        self.message: str = str(message or (type(self).__doc__ or "").partition("\n")[0])
        super().__init__(message or self.message)  # this keeps the steps of an advice: see `system.service_steps`


@dataclass(frozen=True, slots=True)
class Problem:
    """One problem of an input: its place, such as "jobs[2].name", and a message for users."""

    path: str
    message: str

    def __str__(self) -> str:
        return f"{self.path}: {self.message}" if self.path else self.message


class ConfigError(PeercronError):
    """The configuration is not valid.

    `problems` has all problems, not only the first. The `path` of each names its place, such as a flag or a key.
    """

    code = "invalid"

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems: tuple[Problem, ...] = tuple(problems)
        super().__init__("\n".join(str(problem) for problem in self.problems))


class AddressUnavailable(ConfigError):
    """A node cannot listen at its address now. The settings may be right, so a later start can succeed."""


class ScheduleError(PeercronError):
    """The schedule is not valid."""

    code = "invalid"


class DataDirError(PeercronError):
    """The data directory cannot be used."""

    code = "data_dir"


class DataDirInUse(DataDirError):
    """Another process has the data directory now. It may be about to end, so a later start can succeed."""


class DataDirNotMounted(DataDirError):
    """The disk of the data directory is missing. At a boot it may come late, so a later start can succeed."""


class DiskFull(DataDirError, OSError):
    """The disk is full."""

    code = "disk_full"


class SnapshotDamaged(PeercronError):
    """The snapshot is damaged."""

    code = "snapshot_damaged"

    def __init__(self, detail: str = "") -> None:
        super().__init__(f"the snapshot is damaged: {detail}" if detail else "")


class SnapshotTooNew(PeercronError):
    """The snapshot was written by a newer version of peercron."""

    code = "snapshot_too_new"

    def __init__(self, detail: str = "") -> None:
        super().__init__(f"the snapshot was written by a newer version of peercron: {detail}" if detail else "")


class TooOld(PeercronError):
    """A newer version of peercron wrote data that this node cannot read. `what` describes the data."""

    code = "too_old"

    def __init__(self, what: str) -> None:
        self.what: str = what
        advice = f"this node runs peercron {__version__}; upgrade it, and it continues where it stopped"
        super().__init__(f"{what}; {advice}")


class JobNotFound(PeercronError):
    """There is no such job."""

    code = "not_found"

    def __init__(self, key: str) -> None:
        self.key: str = key
        super().__init__(f"there is no job {key}")


class RunNotFound(PeercronError):
    """There is no such run."""

    code = "not_found"

    def __init__(self, run_id: str) -> None:
        self.run_id: str = run_id
        super().__init__(f"there is no run {run_id}")


class ProposalError(PeercronError):
    """The command was not acknowledged."""

    code = "proposal"


class NoLeader(ProposalError):
    """The cluster has no leader at the moment; nothing happened, try again."""

    code = "no_leader"
    retryable = True


class Busy(ProposalError):
    """Too many requests are pending; nothing happened, try again more slowly."""

    code = "busy"
    retryable = True


class OutcomeUnknown(ProposalError):
    """The outcome is unknown: the command may have been applied, or may be applied later; check before repeating it."""

    code = "unknown_outcome"


class Refused(ProposalError):
    """The request was refused. `code` names the reason. `index` is the command's index, or 0 if it has none."""

    def __init__(self, code: str, detail: str = "", index: int = 0, *, reason: str = "") -> None:
        self.code: str = code
        #: The coded reason of which `detail` is the sentence, or "". A node sends only some reasons to its clients.
        self.reason: str = reason
        self.detail: str = str(detail)
        self.index: int = index
        super().__init__(detail or code)


class Unreachable(PeercronError):
    """No node of the cluster could be reached; nothing happened."""

    code = "unreachable"
    retryable = True


class CallFailed(PeercronError):
    """The job of the call has failed, and no retry is left.

    `exception` names the class of the job's exception, like "builtins.ValueError". It and `traceback` are empty if the
    job raised none, for example after a timeout.
    """

    code = "call_failed"

    def __init__(self, message: str = "", exception: str = "", traceback: str = "") -> None:
        self.exception: str = exception
        self.traceback: str = traceback
        super().__init__(message)
        if traceback:
            self.add_note(f"\nIn the job:\n{traceback.rstrip()}")


class ResultDropped(PeercronError):
    """The call has succeeded, but its value is not JSON or is too long."""

    code = "result_dropped"


class ResultExpired(PeercronError):
    """The result of the call is no longer kept."""

    code = "result_expired"


class Compacted(PeercronError):
    """Some changes after your index are no longer stored: list the keys, then watch from the index in the response.

    `index` is the current index of the cluster. The default message is about keys, so pass another `message` if the
    client watches something else, such as events.
    """

    code = "compacted"

    def __init__(self, index: int = 0, message: str = "") -> None:
        self.index: int = index
        super().__init__(message)


class Expelled(PeercronError):
    """This node is no longer a member of its cluster."""

    code = "expelled"


class LeaseLost(PeercronError):
    """The lease was lost: another holder may have it now, so stop the work that it protects."""

    code = "lease_lost"


class PeerRejected(PeercronError):
    """The peer was rejected, for example because it has another secret or an incompatible version."""

    code = "peer_rejected"


class RetryLater(Exception):
    """A job raises this to run again after `delay`, or else after its usual pause. It counts as a failed attempt."""

    #: None: the usual pause applies.
    delay_ms: int | None = None

    def __init__(self, delay: Duration | None = None, message: str = "") -> None:
        super().__init__(delay, message)
        self.delay_ms = None if delay is None else _delay_ms(delay)
        self.message: str = message

    def __str__(self) -> str:
        asked = "try again" if self.delay_ms is None else f"try again in {format_duration(self.delay_ms)}"
        return f"{asked}: {message}" if (message := getattr(self, "message", "")) else asked


class DoNotRetry(Exception):
    """A job raises this to fail for good, even if it has retries left."""


def _delay_ms(delay: object) -> int:
    """Convert a duration. A negative one, such as the time until an instant that has passed, means at once."""
    if isinstance(delay, str):
        try:
            return parse_duration_ms(f"{delay.strip()}s" if delay.strip().isdecimal() else delay)  # as in Retry-After
        except ValueError:
            pass
    elif isinstance(delay, timedelta):
        return _delay_ms(delay.total_seconds())
    elif isinstance(delay, int | float) and abs(delay) * 1_000 <= DURATION_MS_MAX:
        return max(0, round(delay * 1_000))
    raise ValueError(f"RetryLater: the delay must be seconds or {DURATION_FORM}; got {delay!r:.80}")
