"""Policies of a job: modes, retries, overlap, misfire, guarantees and their defaults."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from peercron.core.stored_format import since, values_since
from peercron.first_use import dataclass


@values_since(slice=2, standby=2, turns=2, parallel=2, contend=2, queue=2)
class Mode(StrEnum):
    """How the nodes share a job."""

    SINGLE = "single"
    SLICE = "slice"
    STANDBY = "standby"
    TURNS = "turns"
    PARALLEL = "parallel"
    CONTEND = "contend"
    QUEUE = "queue"


class Guarantee(StrEnum):
    """Whether the work of a slot is done at most once or at least once."""

    AT_MOST_ONCE = "at_most_once"
    AT_LEAST_ONCE = "at_least_once"
    #: Works like AT_LEAST_ONCE. The user declares that repeated work does no harm, because the job's target, such as a
    #: database, checks the run ID or the fencing token.
    EFFECTIVELY_ONCE = "effectively_once"


class Overlap(StrEnum):
    """Policy for a slot that is due while an earlier run of the job is still live."""

    FORBID = "forbid"
    ALLOW = "allow"
    QUEUE_ONE = "queue_one"
    QUEUE_ALL = "queue_all"
    REPLACE = "replace"


class MisfirePolicy(StrEnum):
    """Which missed slots still run."""

    LATEST = "latest"
    EARLIEST = "earliest"
    ALL = "all"
    SKIP = "skip"


@dataclass(frozen=True, slots=True)
class Misfire:
    """The rule for missed slots."""

    policy: MisfirePolicy = MisfirePolicy.LATEST
    #: How late a slot may be and still run. 0: one hour, or the time between two slots if that is longer.
    window_ms: int = 0
    #: With policy ALL: only the newest `max` missed slots run.
    max: int = 20


class Backoff(StrEnum):
    """How the pauses between attempts grow."""

    FIXED = "fixed"
    LINEAR = "linear"
    EXPONENTIAL = "exponential"


class RetryOn(StrEnum):
    """Which node retries a failed run, if several nodes are eligible."""

    OTHER_NODE = "other_node"
    SAME_NODE = "same_node"
    ANY = "any"


@dataclass(frozen=True, slots=True)
class Retry:
    """The rule for retries after a failure or a timeout."""

    #: Maximum number of retries. An attempt that replaces a lost attempt does not count as a retry.
    max: int = 0
    backoff: Backoff = Backoff.EXPONENTIAL
    #: Pause before the first retry. `backoff` says how the pauses grow from there.
    base_ms: int = 10_000
    #: Longest pause.
    cap_ms: int = 300_000
    #: True: each pause is shortened by a random amount of up to 50%.
    jitter: bool = True
    on: RetryOn = RetryOn.OTHER_NODE


@dataclass(frozen=True, slots=True)
class ExitCodes:
    """The meaning of the exit codes of a job's process."""

    #: Codes that count as success, besides 0.
    success: tuple[int, ...] = ()
    #: The only codes that are worth a retry. Empty: all that are not in `no_retry`.
    retry: tuple[int, ...] = ()
    no_retry: tuple[int, ...] = ()

    def is_final(self, code: int | None) -> bool:
        """Return whether a failure with this code is not worth a retry. None: the process did not exit by itself."""
        return bool(code) and (code in self.no_retry or (bool(self.retry) and code not in self.retry))


class Move(StrEnum):
    """The included day to which a slot moves from a day that the job's calendars exclude."""

    NEXT = "next"
    PREVIOUS = "previous"


@dataclass(frozen=True, slots=True)
class Concurrency:
    """Maximum number of the job's live attempts: on one node, and on all nodes together. 0: no limit."""

    per_node: int = 0
    per_job: int = 0


class OnDisconnect(StrEnum):
    """Policy for the running attempts of the job on a node whose session ends."""

    KILL = "kill"
    KEEP = "keep"


@values_since(any_failed=3)
class Require(StrEnum):
    """Which outcomes the upstream jobs must have for a job to run; see `model.dependencies`."""

    ALL_SUCCEEDED = "all_succeeded"
    ANY_SUCCEEDED = "any_succeeded"
    ALL_DONE = "all_done"
    ANY_FAILED = "any_failed"


@dataclass(frozen=True, slots=True)
class FlowPolicy:
    """A job's policy for the flows that begin with its runs."""

    #: The policy for a new flow while earlier flows of the job are live. None: flows do not wait for each other. Then
    #: only the `overlap` of each job applies.
    overlap: Overlap | None = None
    #: How long a flow may take. A flow that takes longer is reported as a problem. 0: no limit.
    within_ms: int = 0


@dataclass(frozen=True, slots=True)
class Notify:
    """The channels that get notices of the job's problems, and when the notices are sent."""

    #: Names of channels. Empty: those of the job's team or of the cluster; see `channels_of_job`.
    to: tuple[str, ...] = ()
    #: How many runs must fail in a row before people get a notice of the failures.
    after: int = 1
    #: Time between two reminders while a problem is open. 0: there are no reminders.
    remind_ms: int = 0
    #: Whether `to` was written as an empty list, so that no channel gets notices.
    is_quiet: bool = since(8, default=False)


@dataclass(frozen=True, slots=True)
class Expect:
    """Time limits of a job. If one is exceeded, a problem is reported. 0: no limit."""

    #: A run must start within this time after it is due.
    start_ms: int = 0
    #: A run must end within this time after it is due.
    end_ms: int = 0
    #: Longest allowed time between two successful runs.
    success_ms: int = 0


@dataclass(frozen=True, slots=True)
class Keep:
    """Limits for what each node keeps of the job. 0: the setting of the node applies."""

    #: How long the node keeps the job's history.
    history_ms: int = 0
    #: How long the node keeps the outputs of the job's runs.
    output_ms: int = 0
    #: Maximum size of the outputs of all the job's runs together.
    output_bytes_max: int = 0
    #: How much of one attempt's output is kept. 0: `limits.ATTEMPT_OUTPUT_BYTES`.
    attempt_output_bytes_max: int = since(5, default=0)


class OnAbsent(StrEnum):
    """The policy for the slices of a node that is offline."""

    #: No other node takes over the slots, so they get no run. Each node fires its own slots, even without a quorum.
    SKIP = "skip"
    #: Another node takes over the slices. This needs a quorum.
    FILL = "fill"


class Failback(StrEnum):
    """Whether a standby job returns to a preferred node that is healthy again."""

    AUTO = "auto"
    MANUAL = "manual"
    NEVER = "never"


class Losers(StrEnum):
    """Mode contend: what the other nodes do after one node has succeeded."""

    WAIT = "wait"  # The other nodes run the job too, one after another.
    SKIP = "skip"  # The other nodes do not run the job: one success is enough.


@dataclass(frozen=True, slots=True)
class MaxFailures:
    """How many shards of a parallel run may fail: a number, or a share of the run's shards."""

    value: int
    percent: bool = False

    def __str__(self) -> str:
        return f"{self.value}%" if self.percent else str(self.value)


@dataclass(frozen=True, slots=True)
class ForEach:
    """The list in an earlier step's result that has one element for each shard of a run."""

    #: Key of a job in `after`.
    step: str
    #: Name of the list in that job's result.
    result: str
    #: Name of the param in which a shard gets its element.
    param: str


class Quorum(StrEnum):
    """How many shards of a parallel run must succeed."""

    ALL = "all"
    MAJORITY = "majority"
    ANY = "any"


#: Default values for the fields of a job's `Definition`.
DEFAULT_MISFIRE: Final = Misfire()
NO_RETRY: Final = Retry()
USUAL_EXIT_CODES: Final = ExitCodes()
UNLIMITED: Final = Concurrency()
SIDE_BY_SIDE: Final = FlowPolicy()
DEFAULT_NOTIFY: Final = Notify()
NO_EXPECTATIONS: Final = Expect()
KEEP_AS_NODE: Final = Keep()
