"""The protocol between a worker and its voter: one message in each binary frame of a WebSocket at `CONNECT_PATH`.

A connection serves one session. The worker sends `Hello`, and nothing else until the voter has answered with `Welcome`.
After `Rejected` or `Expired`, which may come at any time, the voter closes the connection. A closed connection ends no
session. During a failover a worker has two connections for a moment, perhaps to the same voter. The newer one counts.

A message is a tag and a row, as in `codec.py`. A later release may add messages, and fields with defaults at the end
of a row. The receiver ignores both. Never change a tag, or the order or meaning of fields.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final, TypeVar, get_args

import msgpack

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refused
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.members import ExpireSession, SetProcesses, StopSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, ExtendAttempt
from peercron.core.model.health_checks import Check
from peercron.core.model.members import MemberInfo
from peercron.core.model.task_kinds import Task
from peercron.core.queries.pools.capacity import room_on
from peercron.core.reconciler.assignments import Assignment, AttemptTerms, assignments, attempt_terms, is_stopping
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct
from peercron.first_use import dataclass
from peercron.formats.service_steps import received, step_views
from peercron.formats.wire.codec import UnknownRow, encoder
from peercron.formats.wire.strict_rows import strict_decoder
from peercron.system.service_steps import ServiceStep, steps_of

CONNECT_PATH: Final = "/v1/workers:connect"
#: The largest message that a worker may send, and that a voter may send.
FROM_WORKER_BYTES_MAX: Final = 2**20
FROM_VOTER_BYTES_MAX: Final = 16 * 2**20
#: The largest piece of an output in one message.
OUTPUT_PIECE_BYTES_MAX: Final = 2**18
#: A worker has at most this many reports without an `Answer` on one connection.
REPORTS_IN_FLIGHT_MAX: Final = 16

_TAGS: Final[dict[type, str]] = {}
T = TypeVar("T")


class MalformedMessage(Exception):
    """The bytes are no message of any release. The receiver closes the connection."""


def _message(tag: str) -> Callable[[type[T]], type[T]]:
    def declare(row: type[T]) -> type[T]:
        _TAGS[row] = tag
        return row

    return declare


# Messages of a worker.


@_message("hello")
@as_struct
class Hello:
    """Asks to open or to resume a session. The voter passes a read barrier, and then takes the first rule that fits.

    1. The cluster has no worker with this id and key. If `cluster` names another cluster: `Rejected` (OTHER_CLUSTER).
       If the request has no valid worker token: `Rejected` (UNAUTHORIZED).
    2. The session is open, and the state has reached `state_index`: `Welcome`.
    3. `state_index` is not 0, or the worker's last session has this number or a higher one: `Expired`.
    4. The last session is open, and its `place` is another one or unknown: `Rejected` (SESSION_IN_USE). The data
       directory may be a copy, whose original still runs attempts.
    5. Otherwise the voter proposes the session, and answers with `Welcome` or `Rejected`.
    """

    #: `address` and `http` are empty.
    info: MemberInfo
    #: The worker's secret. The cluster stores only its digest.
    key: str
    session: int
    #: The highest state index that the worker has seen in this session. 0: no voter has welcomed the session yet.
    state_index: int = 0
    #: Id of the cluster that last welcomed this worker. Empty: none has.
    cluster: str = ""
    #: (run id, token) of every attempt that the worker holds. A new session adopts them. They need no `Spec`.
    held: tuple[tuple[str, int], ...] = ()
    #: True: the cluster forgets the worker when its session ends.
    ephemeral: bool = False
    #: Only from a removed worker that is about to exit: those of `held` that it has ended. The voter records them as
    #: lost, and then answers with `Rejected` (REMOVED).
    ended: tuple[tuple[str, int], ...] | None = None


@_message("heartbeat")
@as_struct
class Heartbeat:
    """Asks to renew the session. The worker sends the first one right after `Welcome`, and has no lease before that."""

    #: Grows with each heartbeat of the session, over all its connections.
    number: int


Reported = AttemptStarted | AttemptFinished | ExtendAttempt | ReportHealth | StopSession | ExpireSession | SetProcesses


@_message("report")
@as_struct
class Report:
    """Asks the voter to check and propose a command about this worker. The voter sends exactly one `Answer`.

    The worker repeats a report, through any voter, until it has a verdict. It sends `StopSession` when it begins to
    stop, and `ExpireSession` when its attempts without a `lost_after` are dead.
    """

    number: int
    command: Reported


@_message("output")
@as_struct
class OutputPiece:
    """Answers the `ReadOutput` with this number."""

    number: int
    data: bytes
    #: The size of the whole output so far. None: the worker has no output of this attempt.
    size: int | None
    #: The true offset of `data`, and its times; see `Piece`. None: `data` and `size` are those of the short form.
    offset: int | None = None
    times: bytes = b""
    #: Without a size: the worker cannot read the file, or has removed an output of this job that was at least as new.
    #: At the start of a live output: its files may lack something.
    may_be_lost: bool = False


@_message("upload")
@as_struct
class UploadOutput:
    """Carries a piece of an ended attempt's output, compressed with gzip as a whole. The voter sends one `Answer`.

    The next piece follows that answer. On a new connection the upload begins again. `number` is counted with those of
    the reports.
    """

    number: int
    run_id: str
    token: int
    offset: int
    data: bytes
    is_last: bool


@_message("host")
@as_struct
class HostReport:
    """Lists all faults of the worker: after each change, and once a minute. The voter answers with `ClusterTime`."""

    number: int
    #: (value of `FaultKind`, cause). A voter ignores the kinds that it does not know.
    faults: tuple[tuple[str, str], ...] = ()


# Messages of a voter.


@_message("time")
@as_struct
class ClusterTime:
    """Answers the `HostReport` with this number, so that the worker can check its clock."""

    number: int
    wall_ms: int


@_message("welcome")
@as_struct
class Welcome:
    """Says that the session is open. `Assigned` follows, even if it is empty. Repeated when `voters` change."""

    #: The cluster's id, and how often it was recovered. If either changes, the worker gives up its session.
    cluster: str
    recoveries: int
    state_index: int
    #: The lease that is stored with the session.
    lease_ms: int
    group: str
    #: The base URLs of the members that serve workers.
    voters: tuple[str, ...] = ()


#: Values of `Rejected.code`. A worker treats any other code by `retry` alone.
UNAUTHORIZED: Final = "unauthorized"
OTHER_CLUSTER: Final = "other_cluster"
SESSION_IN_USE: Final = "session_in_use"
#: An administrator has removed the worker.
REMOVED: Final = "removed"
#: The release of the worker is too old.
UNSUPPORTED: Final = "unsupported"
#: This voter cannot serve now: it knows no leader, is full, or is stopping.
UNAVAILABLE: Final = "unavailable"


@_message("rejected")
@dataclass(frozen=True, slots=True)
class Rejected:
    """Says why the voter does not serve the worker, or no longer does."""

    code: str
    #: A sentence for the worker's log.
    reason: str
    #: False: asking again is useless, so the worker exits.
    retry: bool
    #: With SESSION_IN_USE: the Raft term. A new leader restarts every lease, so the worker restarts its wait.
    term: int = 0
    #: Only on the wire: `pack` takes them from `reason`, and `unpack_from_voter` puts them back.
    steps: tuple[ServiceStep, ...] | None = None


@_message("expired")
@as_struct
class Expired:
    """Says that the session is over. The worker ends its attempts without a `lost_after`, and opens a new session."""

    #: The number of the worker's last session in the state, which the next one must exceed. 0: there is none.
    last_session: int = 0


@_message("confirmed")
@as_struct
class Confirmed:
    """Says that the leader has received this heartbeat, and has proved afterwards that it still leads."""

    number: int


@_message("waiting")
@as_struct
class Waiting:
    """Answers a heartbeat if the one before it is unconfirmed: this voter is alive, and waits for its leader."""


@_message("answer")
@as_struct
class Answer:
    """Answers a `Report` or an `UploadOutput`. Changed assignments and checks are sent first.

    A report about an attempt that is not this worker's live attempt is refused with `stale_token`.
    """

    number: int
    #: None: the outcome is unknown, or the voter is busy. The worker asks again.
    verdict: Done | Refused | None


@_message("assigned")
@as_struct
class Assigned:
    """Lists all attempts of the open session. The voter sends it after each change; see `assigned_to`.

    The worker stops each attempt that is not listed. It ignores a list that is older than one it has seen.
    """

    state_index: int
    attempts: tuple[tuple[Assignment, AttemptTerms], ...] = ()
    #: False: the worker can get no more attempts now, so it hurries to report their starts.
    has_room: bool = True
    #: True: the cluster has applied the session's `StopSession`.
    stopping: bool = False

    def says_the_same_as(self, other: Assigned) -> bool:
        return replace(other, state_index=self.state_index) == self


@_message("spec")
@as_struct
class Spec:
    """Has all that one attempt needs. It comes once per connection, before or after the `Assigned` that lists it.

    The worker replaces PEERCRON_URL and PEERCRON_ADDR by the addresses at which it reaches the cluster.
    """

    spec: AttemptSpec
    #: The job's keys of the same names.
    mailto: str = ""
    mailfrom: str = ""
    #: True: the worker uploads the output when the attempt has ended. False: only if it has not succeeded.
    upload: bool = True
    #: The job's `keep.output` and `keep.output_max`. 0: it has none.
    keep_output_ms: int = since(6, default=0)
    keep_output_bytes: int = since(6, default=0)


@as_struct
class WorkerCheck:
    """A health check that a worker runs on itself."""

    job_uid: str
    check: Check
    #: The result that the state has. None: it has none. The worker reports a result that differs.
    well: bool | None = None
    #: The job's task, if it refers to secrets. They are masked in the check's output.
    task: Task | None = None
    #: See `Definition.awaits_file`. A worker of an older level does not get it.
    awaits_file: bool = since(8, default=False)


@_message("checks")
@as_struct
class Checks:
    """Lists all health checks of the worker. The voter sends it after `Welcome`, and after each change."""

    state_index: int
    checks: tuple[WorkerCheck, ...] = ()


@_message("read")
@as_struct
class ReadOutput:
    """Asks for a piece of an attempt's output. The worker answers with one `OutputPiece`."""

    number: int
    run_id: str
    token: int
    #: Unused. It stays because fields are sent by their order.
    offset: int = 0
    bytes_max: int = OUTPUT_PIECE_BYTES_MAX
    #: The worker sends the first kept bytes from this offset of the whole output on.
    true_offset: int | None = None


FromWorker = Hello | Heartbeat | Report | OutputPiece | UploadOutput | HostReport
FromVoter = (
    Welcome | Rejected | Expired | Confirmed | Waiting | Answer | Assigned | Spec | Checks | ReadOutput | ClusterTime
)

_FROM_WORKER: Final = {_TAGS[row]: row for row in get_args(FromWorker)}
_FROM_VOTER: Final = {_TAGS[row]: row for row in get_args(FromVoter)}


def assigned_to(state: ClusterState, worker_id: str, session: int) -> Assigned:
    """Return the message with the assignments of a session, which must be open."""
    attempts = assignments(state, worker_id, session).attempts
    return Assigned(
        state.index,
        tuple([(each, attempt_terms(state, state.runs[each.run_id])) for each in attempts]),
        room_on(state, worker_id) > 0,
        is_stopping(state, worker_id),
    )


def pack(message: FromWorker | FromVoter) -> bytes:
    if isinstance(message, Rejected):
        message = replace(message, steps=steps_of(message.reason))
    return bytes(msgpack.packb((_TAGS[type(message)], encoder(type(message))(message))))


def unpack_from_worker(data: bytes) -> FromWorker | None:
    """Return a worker's message, or None if only a later release knows it. Raises only MalformedMessage.

    Each value has its declared type. The caller must still check sizes, ranges and ownership.
    """
    message: FromWorker | None = _unpack(data, _FROM_WORKER, FROM_WORKER_BYTES_MAX)
    return message


def unpack_from_voter(data: bytes) -> FromVoter | None:
    """Return a voter's message, or None if only a later release knows it. Raises only MalformedMessage."""
    message: FromVoter | None = _unpack(data, _FROM_VOTER, FROM_VOTER_BYTES_MAX)
    if isinstance(message, Rejected):
        views = None if message.steps is None else step_views(*message.steps)
        return replace(message, reason=received(message.reason, views), steps=None)
    return message


def _unpack(data: bytes, rows: dict[str, type], bytes_max: int) -> Any:
    if len(data) > bytes_max:
        raise MalformedMessage(f"a message has {len(data)} bytes, but at most {bytes_max} are allowed")
    try:
        plain = msgpack.unpackb(data, use_list=False)
        if type(plain) is not tuple or len(plain) != 2 or type(plain[0]) is not str:
            raise MalformedMessage("a message must be a tag and a row")
        return strict_decoder(rows[plain[0]])(plain[1]) if plain[0] in rows else None
    except UnknownRow:
        return None
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException) as error:
        raise MalformedMessage(str(error)[:200] or type(error).__name__) from None
