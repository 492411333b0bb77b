"""Call: the handle that `enqueue` returns, with which the caller waits for the result."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, TypeVar, cast

from peercron.core.limits import ITEM_VARIABLE_BYTES_MAX, KEY_BYTES_MAX
from peercron.core.names import Implied, key_in, short_name
from peercron.errors import CallFailed, PeercronError, ResultDropped, ResultExpired
from peercron.jobs.hooks import ENQUEUE_HOOKS, enqueue_hooks
from peercron.jobs.interfaces import PENDING, Options, Put, Queues
from peercron.jobs.job_class import name_of
from peercron.system.serialization.json_conversion import to_param
from peercron.units import Duration

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView
    from peercron.jobs.cluster_queues import ClusterQueues

R = TypeVar("R", covariant=True)
Status = Literal["queued", "running", "succeeded", "failed", "cancelled", "expired"]
#: The open LocalClusters. The last one gets all calls of this process.
LOCAL_QUEUES: Final[list[Queues]] = []


class HookedQueues:
    """Implements `interfaces.Queues` with other queues."""

    def __init__(self, queues: Queues) -> None:
        self._queues = queues
        self.change, self.change_sync = queues.change, queues.change_sync
        self.read, self.read_sync = queues.read, queues.read_sync

    async def put(self, queue: str, arguments: object, options: Options) -> Put:
        if _is_up_to_cluster(job := _job_of(queue, options)):
            with _hooks_see_errors(job):
                job = f"{await _cluster_queues().own_namespace()}/{short_name(job)}"
        with enqueue_hooks(job) as headers:
            return await self._queues.put(queue, arguments, replace(options, headers=headers))

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put:
        if _is_up_to_cluster(job := _job_of(queue, options)):
            with _hooks_see_errors(job):
                job = f"{_cluster_queues().own_namespace_sync()}/{short_name(job)}"
        with enqueue_hooks(job) as headers:
            return self._queues.put_sync(queue, arguments, replace(options, headers=headers))


def own_queues() -> Queues:
    """Return the queues of this program's cluster."""
    return HookedQueues(_plain_queues()) if ENQUEUE_HOOKS else _plain_queues()


def _plain_queues() -> Queues:
    return LOCAL_QUEUES[-1] if LOCAL_QUEUES else _cluster_queues()


def _cluster_queues() -> ClusterQueues:
    from peercron.jobs.cluster_queues import OWN_QUEUES  # imported here, because most runs need no HTTP

    return OWN_QUEUES


def check_size(name: str, arguments: object) -> None:
    """Raise ValueError if the arguments of a call are too long as JSON, or TypeError if they are not JSON."""
    from peercron.client.request_encoding import as_json

    if (size := len(as_json(arguments))) > ITEM_VARIABLE_BYTES_MAX:
        advice = "keep long data elsewhere, and pass its name"
        raise ValueError(f"{name}: {size} bytes of arguments; at most {ITEM_VARIABLE_BYTES_MAX}: {advice}")


def group_text(group: object) -> str:
    """Return the text under which the cluster knows a group. A text that it cannot store is replaced by its digest.

    >>> group_text(None), group_text(0), group_text("Zoë / 17"), group_text("")[:15]
    ('', '0', 'Zoë / 17', 'sha256:e3b0c442')
    """
    if group is None:
        return ""
    try:
        text = str.__str__(to_param(group))  # the state takes no subclass, such as an enum
    except TypeError:
        raise TypeError(f"group: must be text, a number or a UUID, not {type(group).__name__}; pass its id") from None
    with suppress(UnicodeEncodeError):  # the name of a file can have surrogates
        if 0 < len(text.encode()) <= KEY_BYTES_MAX:
            return text
    from hashlib import sha256  # imported here, because attempts start faster without it

    return f"sha256:{sha256(text.encode(errors='surrogatepass')).hexdigest()}"


class Call(int, Generic[R]):
    """A call of a job. As an `int`, it is the id of its item; `job.get_call(id)` turns the id into a Call again."""

    #: False: `enqueue` added nothing, and this is the earlier call with the same key. None: not known.
    added: bool | None = None
    _queue: str
    _from_json: Callable[[Any], Any]

    async def result(self, timeout: Duration | None = None) -> R:
        """Wait until the call has an outcome, and return the job's value. Retries and failovers are waited for.

        Raises:
            CallFailed: the job has failed, and no retry is left; or the call was cancelled.
            ResultDropped: the job has succeeded, but its value is not JSON, is too long, or would lose its class.
            ResultExpired: the result is no longer kept.
            TimeoutError: the call has no outcome after `timeout`. It goes on.
            Unreachable, NoLeader: the cluster has not answered for a minute, or until the timeout.
        """
        return self._value(await own_queues().read(self._queue, int(self), _wait_s(timeout)))

    def result_sync(self, timeout: Duration | None = None) -> R:
        """Block until the call has an outcome; see `result`."""
        return self._value(own_queues().read_sync(self._queue, int(self), _wait_s(timeout)))

    async def status(self) -> Status:
        """Return the status without waiting. A call that waits for a retry or for its group is "queued"."""
        return cast("Status", (await own_queues().read(self._queue, int(self), 0))["status"])

    def status_sync(self) -> Status:
        """Return the status; see `status`."""
        return cast("Status", own_queues().read_sync(self._queue, int(self), 0)["status"])

    def _value(self, view: CallView) -> R:
        name, status, error = f"call {self} of {self._queue.removeprefix('default/')}", view["status"], view["error"]
        if status in PENDING:
            why = f"; its last attempt failed: {error}" if error else ""
            if first := view.get("behind"):
                why = f"; it waits behind call {first} in its group {view['group']!r}"
            elif reason := view.get("reason"):
                why = f": {reason}{why}"
            elif not error and status == "queued":
                why = "; unless it is delayed or others are before it, check that a process has its job in Node(jobs=…)"
            raise TimeoutError(f"{name} is still {status}{why}")
        if status == "failed":
            raise CallFailed(f"{name} has failed: {error}", view["exception"], view["traceback"])
        if status == "cancelled":
            raise CallFailed(f"{name} was cancelled", "", "")
        if status == "expired":
            why = (
                "it is older than the job's keep_result, newer results needed its room, or its queue was purged or lost"
            )
            raise ResultExpired(f"the result of {name} has expired: {why}")
        if error:
            advice = "return JSON, and keep long data elsewhere"
            raise ResultDropped(f"{name} has succeeded, but its value was dropped: {error}; {advice}")
        return cast("R", self._from_json(view["value"]))


def _wait_s(timeout: Duration | None) -> float:
    from peercron.client.request_encoding import seconds

    return math.inf if timeout is None else max(0.0, seconds(timeout))


def call_of(id_: int, queue: str, from_json: Callable[[Any], Any]) -> Call[Any]:
    """Return the call with this id. `from_json` converts the stored value to the type that the job returns."""
    call: Call[Any] = Call(id_)
    call._queue, call._from_json = queue, from_json  # noqa: SLF001 - the constructor is that of int
    return call


def _job_of(queue: str, options: Options) -> str:
    """Return the key of the job that is called. The job of a task of Django has the key of its queue."""
    kind = options.callee
    return queue if kind is None else key_in(getattr(kind, "namespace", None), name_of(kind))


def _is_up_to_cluster(job: str) -> bool:
    """Return whether the caller's token decides the namespace of this job."""
    return isinstance(job, Implied) and not LOCAL_QUEUES


@contextmanager
def _hooks_see_errors(job: str) -> Iterator[None]:
    """Raise an error of the block inside the hooks, as the error of a put would be."""
    try:
        yield
    except PeercronError:
        with enqueue_hooks(job):
            raise
