"""Sends calls to the cluster of this program and waits for their results, without aiohttp. See `interfaces.Queues`."""

from __future__ import annotations

import asyncio
import contextvars
import threading
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar
from urllib.parse import quote
from weakref import WeakKeyDictionary

from peercron.client import application, own_cluster
from peercron.client.errors import more_informative
from peercron.client.idempotency import Progress, RepeatRule
from peercron.client.launcher.node_for_calls import start_if_down
from peercron.client.request_encoding import Request, format_duration, name_parameters
from peercron.clock import Clock, SystemClock
from peercron.core.names import DEFAULT_NAMESPACE, Implied, short_name
from peercron.errors import Busy, JobNotFound, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.formats.api import routes
from peercron.formats.api.caller_headers import MINIMAL
from peercron.formats.api.routes import Route
from peercron.jobs.hooks import headers_json
from peercron.jobs.interfaces import PENDING, Options, Put
from peercron.jobs.name_clashes import Consumer, check_callee, target_of

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView
    from peercron.jobs.job_class import Job

T = TypeVar("T")

#: How long a request is repeated while the cluster starts or elects a leader.
RETRY_S: Final = 10.0
#: How long a caller goes on waiting for a result while the cluster does not answer.
OUTAGE_S_MAX: Final = 60.0
PAUSE_S: Final = 0.2
#: How long writes use the same `Progress`. With an older one, a busy cluster would refuse to repeat them.
PROGRESS_KEPT_S: Final = 1.0
#: How long one request waits at the node. After its coroutine is cancelled, a thread lives at most this long.
LONG_POLL_S: Final = 5.0
#: How many coroutines wait in a thread of their own. Further ones ask every POLL_S.
WAITING_THREADS_MAX: Final = 32
POLL_S: Final = 1.0

_waiting_threads = threading.BoundedSemaphore(WAITING_THREADS_MAX)
#: The functions that need no further check, each with the name that its calls carry.
_checked: WeakKeyDictionary[type, str] = WeakKeyDictionary()


class ClusterQueues:
    """The queues of the cluster that `own_cluster.request` finds."""

    def __init__(self, clock: Clock | None = None, pause: Callable[[float], object] | None = None) -> None:
        self._clock, self._pause = clock or SystemClock(), pause or (lambda pause_s: threading.Event().wait(pause_s))
        self._progress, self._progress_until_s = Progress(), 0.0
        #: The last token that a node was asked about, and its namespace.
        self._own = "", DEFAULT_NAMESPACE

    async def own_namespace(self) -> str:
        if application.token_of_environment() in ("", self._own[0]):
            return self.own_namespace_sync()
        return await (_in_own_thread(self.own_namespace_sync) or asyncio.to_thread(self.own_namespace_sync))

    def own_namespace_sync(self) -> str:
        """Return the namespace that a name without one means. The first use of a token asks a node."""
        if not (token := application.token_of_environment()):
            return DEFAULT_NAMESPACE
        if token != self._own[0]:
            self._own = token, self._repeat(own_cluster.ask_own_namespace, self._clock.monotonic() + RETRY_S)
        return self._own[1]

    async def put(self, queue: str, arguments: object, options: Options) -> Put:
        put = partial(self.put_sync, queue, arguments, options)
        return await (_in_own_thread(put) or asyncio.to_thread(put))

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put:
        """Put an item. All tries have one idempotency key, so a try whose answer was lost adds no second item."""
        headers = {"Peercron-One-Run": "1"} if options.has_one_run else {}
        if options.callee is not None:
            headers["Peercron-Callee"] = quote(_checked.get(options.callee) or self._check(options.callee), safe=":")
        if options.headers:
            headers["Peercron-Call-Headers"] = b64encode(headers_json(options.headers).encode()).decode()
        body = {"payload": arguments, "key": options.key, "priority": options.priority}
        if options.group:
            body["group"] = options.group
        if delay := options.delay_from(self._clock.wall_ms()):
            body["delay"] = format_duration(delay)
        answer = self._post(routes.PUT_ITEM, queue, body, options, headers)
        return Put(int(answer["id"]), answer["added"])

    async def change(self, queue: str, call: int | str, options: Options | None) -> bool:
        change = partial(self.change_sync, queue, call, options)
        return await (_in_own_thread(change) or asyncio.to_thread(change))

    def change_sync(self, queue: str, call: int | str, options: Options | None) -> bool:
        body: dict[str, object] = {"key": call} if isinstance(call, str) else {"id": int(call)}
        if options is not None:
            body["delay"] = format_duration(options.delay_from(self._clock.wall_ms()))
        route = routes.CANCEL_ITEM if options is None else routes.RESCHEDULE_ITEM
        return self._post(route, queue, body, options or Options(), {})["id"] is not None

    def _post(self, route: Route[Any], queue: str, body: object, options: Options, more: dict[str, str]) -> Any:
        """Send a request. An instant replaces the body's delay."""
        headers = {"Peercron-Call": "1", **more}
        if options.at_ms is not None:
            headers["Peercron-At"] = str(options.at_ms)
        route = route.at(name_parameters("queue", queue))
        rule, now_s = RepeatRule(*route), self._clock.monotonic()
        if is_recent := now_s < self._progress_until_s:
            rule.learn(self._progress)
        send = partial(own_cluster.request_under, rule, Request(*route, body, headers=headers))
        answer = self._repeat(send, now_s + RETRY_S, rule)
        if not is_recent and rule.is_recognized:
            self._progress, self._progress_until_s = rule.progress, now_s + PROGRESS_KEPT_S
        return answer

    def _check(self, callee: type[Job]) -> str:
        """Return the name that a call of this function carries. Raises ConfigError if the function has a rival."""
        try:
            known = check_callee(callee, self._consumer)
        except Refused as refused:  # the token may only put items
            known = target_of(callee) if refused.code == "forbidden" else ""
        if known:
            _checked[callee] = known
        return known or target_of(callee)

    def _consumer(self, key: str) -> Consumer | None:
        until_s = self._clock.monotonic() + RETRY_S
        name = short_name(key) if isinstance(key, Implied) else key
        try:
            route = routes.GET_JOB.at({"name": name})
            job = self._repeat(partial(_request_for_call, *route, headers=MINIMAL), until_s)
        except (JobNotFound, Refused) as refused:
            if refused.code != "not_found":
                raise
            return None
        queue = job.get("queue", "")
        return Consumer(job.get("class", ""), queue if "/" in queue or not queue else f"{key.split('/')[0]}/{queue}")

    async def read(self, queue: str, id_: int, wait_s: float) -> CallView:
        # Waits must not fill the loop's default executor: the job that is waited for may need one of its threads.
        until_s = self._clock.monotonic() + wait_s
        while True:
            if (waiting := _in_own_thread(partial(self._ask, queue, id_, until_s, LONG_POLL_S))) is not None:
                view = await waiting
            else:
                view = await asyncio.to_thread(self._ask, queue, id_, until_s, 0)
            if view["status"] not in PENDING or (left_s := until_s - self._clock.monotonic()) <= 0:
                return view
            if waiting is None:
                await asyncio.sleep(min(POLL_S, left_s))

    def read_sync(self, queue: str, id_: int, wait_s: float) -> CallView:
        until_s = self._clock.monotonic() + wait_s
        while True:
            view = self._ask(queue, id_, until_s, LONG_POLL_S)
            if view["status"] not in PENDING or self._clock.monotonic() >= until_s:
                return view

    def _ask(self, queue: str, id_: int, until_s: float, poll_s: float) -> CallView:
        """Return the call after at most `poll_s`. Waits for an outage until `until_s`, or RETRY_S if that is past."""
        route = routes.GET_CALL.at(name_parameters("queue", queue) | {"id": str(id_)})
        now_s = self._clock.monotonic()

        def send() -> Any:
            wait_s = max(0.0, min(poll_s, until_s - self._clock.monotonic()))
            return own_cluster.request(*route, params={"wait": format_duration(wait_s)}, wait_s=wait_s)

        view: CallView = self._repeat(send, min(until_s, now_s + OUTAGE_S_MAX) if until_s > now_s else now_s + RETRY_S)
        return view

    def _repeat(self, send: Callable[[], Any], until_s: float, rule: RepeatRule | None = None) -> Any:
        """Repeat a read, or a write under its rule, until a node answers. At `until_s`, raise the worst error."""
        worst: PeercronError = Unreachable()
        while True:
            try:
                return send()
            except (Unreachable, NoLeader, Busy, OutcomeUnknown) as error:
                worst = error if isinstance(error, OutcomeUnknown) else more_informative(worst, error)
            if self._clock.monotonic() + PAUSE_S >= until_s or (rule is not None and not rule.may_send):
                raise worst
            self._pause(PAUSE_S)


OWN_QUEUES: Final = ClusterQueues()


def _request_for_call(*arguments: Any, **keys: Any) -> Any:
    """Like `own_cluster.request`, but first start the node of the application if it is down."""
    start_if_down()
    return own_cluster.request(*arguments, **keys)


def _in_own_thread(work: Callable[[], T]) -> asyncio.Future[T] | None:
    """Start the work in a daemon thread, which does not delay the program's exit. None: there are too many already."""
    if not _waiting_threads.acquire(blocking=False):
        return None
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001 - the coroutine raises it
            future.set_exception(error)
        finally:
            _waiting_threads.release()

    threading.Thread(target=contextvars.copy_context().run, args=(run,), name="peercron-call", daemon=True).start()
    return asyncio.wrap_future(future)
