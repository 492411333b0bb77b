"""InlineCalls: records the calls of an application under test, and runs them within `enqueue`."""

from __future__ import annotations

import asyncio
import inspect
import json
import logging
import threading
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final, cast

from peercron.client.request_encoding import as_json, seconds
from peercron.clock import SystemClock
from peercron.errors import RetryLater
from peercron.jobs import Job, RunContext
from peercron.jobs.calls import LOCAL_QUEUES, Status
from peercron.jobs.interfaces import PENDING, Options, Put
from peercron.jobs.tracebacks import IS_LOGGED
from peercron.system.serialization.json_conversion import JsonValue
from peercron.testing import inline_runs
from peercron.testing.held_calls import POLL_S, HeldCalls, InlineAttempt
from peercron.testing.inline_runs import Ending

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

#: One call may lead to this many runs. More are taken for a function that calls itself without end.
RUNS_IN_A_ROW_MAX: Final = 10_000

log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class RecordedCall:
    """A call that `enqueue` has added. It follows the call's attempts, its cancellation and its new times."""

    id: int
    #: The decorated function, or the task of Django.
    function: object
    #: The arguments by name, as JSON has them.
    arguments: dict[str, JsonValue]
    #: This and the next four are the options of `using`.
    delay: timedelta | None = None
    at: datetime | None = None
    key: str | None = None
    priority: int = 0
    group: str | None = None
    #: What the hooks around `enqueue` have added.
    headers: Mapping[str, str] = field(default_factory=dict)
    #: As `Call.status` returns it. A call that waits for a retry is "queued".
    status: Status = "queued"
    attempts: int = 0
    #: The exception of the last attempt.
    error: BaseException | None = None


class InlineCalls:
    """Records all calls of this process while it is open, and runs them within `enqueue`, in the test's transaction.

    with InlineCalls() as calls:
        register("ann@shop.example")
        assert [call.arguments for call in calls.of(send_mail)] == [{"to": "ann@shop.example"}]

    A call with a delay waits, and so does the retry of a call that has failed. `run_waiting` runs these, and so does
    a wait for their result. The later calls of their group wait with them.

    Args:
        run: if False, all calls wait.
        propagate: if True, the method that has run a function raises its exception, unless that is RetryLater.
    """

    def __init__(self, *, run: bool = True, propagate: bool = False) -> None:
        self._queues = _InlineQueues(runs_due=run, propagates=propagate)

    def __enter__(self) -> InlineCalls:
        if self._queues in LOCAL_QUEUES:
            raise RuntimeError("this InlineCalls is open already: create another one for a second `with`")
        self._queues.test_thread = threading.current_thread()
        LOCAL_QUEUES.append(self._queues)
        return self

    def __exit__(self, *_: object) -> None:
        LOCAL_QUEUES.remove(self._queues)

    @property
    def all(self) -> list[RecordedCall]:
        """All calls, in the order in which they were made. An `enqueue` whose key was taken has added none."""
        return [entry.call for entry in list(self._queues.entries.values())]

    def of(self, function: object) -> list[RecordedCall]:
        """Return the calls of a decorated function, or of a task of Django."""
        if callable(function):  # another decorator may stand above peercron's
            function = inspect.unwrap(function, stop=lambda each: isinstance(each, type))
        if not hasattr(function, "enqueue"):
            raise TypeError(f"{function!r} has no calls: pass a function with @peercron.job, or a task of Django")
        return [call for call in self.all if call.function == function]

    async def run_waiting(self) -> None:
        """Run each call that waits now once, in the order of their delays and priorities, if its group lets it."""
        for id_ in self._waiting():
            await self._queues.run([id_])

    def run_waiting_sync(self) -> None:
        """Run each call that waits now once; see `run_waiting`."""
        for id_ in self._waiting():
            self._queues.run_sync([id_])

    def _waiting(self) -> Iterator[int]:
        if self._queues not in LOCAL_QUEUES:  # the calls that these make would go elsewhere
            raise RuntimeError("this InlineCalls is not open: run its calls inside `with InlineCalls() as calls:`")
        delays_ms, entries = self._queues.held.waiting(), self._queues.entries
        last_ranks: dict[tuple[str, str], tuple[int, int, int]] = {}
        turns = []
        for id_ in sorted(delays_ms):
            call, queue = entries[id_].call, entries[id_].queue
            rank = (delays_ms[id_], -call.priority, id_)
            if call.group:  # it cannot pass an earlier call of its group
                rank = last_ranks[queue, call.group] = max(rank, last_ranks.get((queue, call.group), rank))
            turns.append((rank, id_, call.attempts))
        # The end of a call may have let the next one of its group run already.
        return (id_ for _, id_, attempts in sorted(turns) if entries[id_].call.attempts == attempts)


@dataclass(frozen=True, slots=True)
class _Entry:
    call: RecordedCall
    kind: type[Job]
    queue: str


@dataclass(slots=True)
class _Row:
    """Calls that run one after the other. A call that a run makes joins the row, as it would join a queue."""

    owner: _InlineQueues
    ids: deque[int]
    outer: _Row | None
    #: The id of the call that runs. 0: the row has ended.
    running: int = 0


_row: ContextVar[_Row | None] = ContextVar("peercron_row_of_calls", default=None)


class _InlineQueues:
    """Implements `jobs.interfaces.Queues`."""

    def __init__(self, *, runs_due: bool, propagates: bool) -> None:
        self.held, self.test_thread = HeldCalls(), threading.current_thread()
        self.entries: dict[int, _Entry] = {}
        self._runs_due, self._propagates = runs_due, propagates

    async def put(self, queue: str, arguments: object, options: Options) -> Put:
        put = self._record(queue, arguments, options)
        await self.run(self._to_run_now(put.id if put.added else None))
        return put

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put:
        put = self._record(queue, arguments, options)
        self.run_sync(self._to_run_now(put.id if put.added else None))
        return put

    async def change(self, queue: str, call: int | str, options: Options | None) -> bool:
        await self.run(self._to_run_now(id_ := self._change(queue, call, options)))
        return id_ is not None

    def change_sync(self, queue: str, call: int | str, options: Options | None) -> bool:
        self.run_sync(self._to_run_now(id_ := self._change(queue, call, options)))
        return id_ is not None

    async def read(self, queue: str, id_: int, wait_s: float) -> CallView:
        for first in self._until_outcome(queue, id_, wait_s):
            await (asyncio.sleep(POLL_S) if first is None else self.run([first]))
        return self.held.view(queue, id_)

    def read_sync(self, queue: str, id_: int, wait_s: float) -> CallView:
        for first in self._until_outcome(queue, id_, wait_s):
            if first is None:
                threading.Event().wait(POLL_S)
            else:
                self.run_sync([first])
        return self.held.view(queue, id_)

    async def run(self, ids: list[int]) -> None:
        """Run these calls, and those that they make, unless they have stopped waiting."""
        with self._new_row(ids) as attempts:
            for entry, attempt in attempts:
                with self._ended_at_interruption(entry, attempt):
                    context = RunContext(attempt.facts, attempt)
                    ending = attempt.refusal or await inline_runs.run(
                        entry.kind, context, in_test_thread=self._is_in_test_thread
                    )
                self._end(entry, attempt, ending)

    def run_sync(self, ids: list[int]) -> None:
        """Like `run`, but block."""
        with self._new_row(ids) as attempts:
            for entry, attempt in attempts:
                with self._ended_at_interruption(entry, attempt):
                    context = RunContext(attempt.facts, attempt)
                    ending = attempt.refusal or inline_runs.run_sync(
                        entry.kind, context, in_test_thread=self._is_in_test_thread
                    )
                self._end(entry, attempt, ending)

    @property
    def _is_in_test_thread(self) -> bool:
        return threading.current_thread() is self.test_thread

    def _record(self, queue: str, arguments: object, options: Options) -> Put:
        call = RecordedCall(id=0, function=options.callee, arguments=json.loads(as_json(arguments, "payload")))
        call.key, call.priority, call.headers = options.key, options.priority, dict(options.headers)
        call.group = options.group or None
        _note_time(call, options)
        if (kind := options.callee) is None:
            assert options.describe is not None
            kind, call.function, call.arguments, call.at = options.describe()
            call.delay = None
        with self.held.lock:  # other threads must find no waiting call without its entry
            put = self.held.put(kind, queue, arguments, options)
            if put.added:
                call.id = put.id
                self.entries[put.id] = _Entry(call, kind, queue)
        return put

    def _change(self, queue: str, call: int | str, options: Options | None) -> int | None:
        if (id_ := self.held.change(queue, call, options)) is not None:
            if options is None:
                self.entries[id_].call.status = "cancelled"
            else:
                _note_time(self.entries[id_].call, options)
        return id_

    def _to_run_now(self, id_: int | None) -> list[int]:
        """Return a list with the call, or the first of its group, if the caller is to run it.

        The call of a run starts after that run.
        """
        if id_ is None or not (self._runs_due and self.held.is_due(id_ := self._first(id_))):
            return []
        for row in self._rows():
            row.ids.append(id_)
            return []
        return [id_]

    def _first(self, id_: int) -> int:
        """Return the first call in the group of this one, or else this one."""
        entry = self.entries[id_]
        return self.held.first_of_group(entry.queue, entry.call.group) or id_

    def _rows(self) -> Iterator[_Row]:
        """Yield the rows whose runs have led to the current code, the innermost first."""
        row = _row.get()
        while row is not None:
            if row.owner is self and row.running:
                yield row
            row = row.outer

    def _until_outcome(self, queue: str, id_: int, wait_s: float) -> Iterator[int | None]:
        """While the call has no outcome, yield the call to run. None: it runs already, and the timeout counts."""
        clock = SystemClock()
        until_s = clock.monotonic() + wait_s
        while wait_s and id_ in self.entries and self.held.view(queue, id_)["status"] in PENDING:
            if any(row.running == id_ for row in self._rows()):
                raise RuntimeError(f"call {id_} waits for its own result: it would never end")
            first = self._first(id_)
            if any(row.running == first for row in self._rows()):
                raise RuntimeError(
                    f"call {first} waits for call {id_}, which is behind it in its group: neither would end"
                )
            is_running = self.held.view(queue, first)["status"] == "running"
            if is_running and clock.monotonic() >= until_s:
                return
            yield None if is_running else first

    @contextmanager
    def _new_row(self, ids: Iterable[int]) -> Iterator[Iterator[tuple[_Entry, InlineAttempt]]]:
        row = _Row(self, deque(ids), _row.get())
        token = _row.set(row)
        try:
            yield self._attempts(row)
        finally:
            row.running = 0
            _row.reset(token)

    def _attempts(self, row: _Row) -> Iterator[tuple[_Entry, InlineAttempt]]:
        runs = 0
        while row.ids:
            entry = self.entries[id_ := row.ids.popleft()]
            if runs and not self.held.is_due(id_):  # the run that has made it has also moved it, or waited for it
                continue
            if (runs := runs + 1) > RUNS_IN_A_ROW_MAX:
                advice = "if it calls itself without end, use InlineCalls(run=False) and `run_waiting`"
                raise RuntimeError(f"{entry.kind.__name__} follows {RUNS_IN_A_ROW_MAX} runs in a row: {advice}")
            if (attempt := self.held.begin(entry.kind, entry.queue, id_)) is not None:
                row.running, entry.call.status, entry.call.attempts = id_, "running", attempt.facts.attempt
                yield entry, attempt
                if self._runs_due and (following := self._first(id_)) != id_:
                    row.ids.append(following)

    @contextmanager
    def _ended_at_interruption(self, entry: _Entry, attempt: InlineAttempt) -> Iterator[None]:
        try:
            yield
        except BaseException as error:  # the caller was cancelled
            self._note_end(entry, attempt, Ending(error=error))
            raise

    def _note_end(self, entry: _Entry, attempt: InlineAttempt, ending: Ending) -> None:
        entry.call.error = self.held.end(entry.queue, attempt, ending)
        entry.call.status = cast("Status", self.held.view(entry.queue, entry.call.id)["status"])

    def _end(self, entry: _Entry, attempt: InlineAttempt, ending: Ending) -> None:
        self._note_end(entry, attempt, ending)
        if (error := entry.call.error) is None or isinstance(error, RetryLater):
            return
        # Ctrl-C and `pytest.fail` concern the test, and not the call.
        if self._propagates or not isinstance(error, Exception | SystemExit | asyncio.CancelledError):
            raise error
        if not vars(error).get(IS_LOGGED):
            facts = attempt.facts
            log, name = RunContext(facts, attempt).log, facts.job.removeprefix("default/")
            log.error("job %s failed (run %s, attempt %d)", name, facts.run_id, facts.attempt, exc_info=error)


def _note_time(call: RecordedCall, options: Options) -> None:
    call.at, call.delay = options.at, None if options.delay is None else timedelta(seconds=seconds(options.delay))
