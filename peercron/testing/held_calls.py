"""Calls in the state machine of a cluster whose clock stands still. Each one is held until a test starts it.

So keys, groups, cancellations, retries and results follow the rules of a real cluster.
"""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from peercron.client.request_encoding import as_json, seconds
from peercron.clock import SystemClock
from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done
from peercron.core.commands import Command
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, Checkpoint
from peercron.core.commands.size_limits import oversize
from peercron.core.feature_level import LEVEL
from peercron.core.limits import DELAY_MS_MAX, LIVE_RUNS_PER_JOB_MAX
from peercron.core.model.members import MemberInfo, Role
from peercron.core.model.runs import AttemptState
from peercron.core.planner.planner import Planner
from peercron.core.queries.queues.call_retries import progress_of
from peercron.core.queries.queues.item_runs import queue_index
from peercron.core.reasons import words
from peercron.core.reconciler.assignments import attempt_rows
from peercron.core.row_copies import replace as replace_row
from peercron.errors import DoNotRetry, Refused
from peercron.execution.job_classes.work import value_json
from peercron.formats.jobspec.declared_pools import split_pool
from peercron.formats.jobspec.parse import read_job
from peercron.jobs import Facts, Job, class_loader
from peercron.jobs.hooks import headers_json
from peercron.jobs.interfaces import Options, Put
from peercron.jobs.job_class import describe_error, name_of
from peercron.jobs.retry_requests import retry_after_ms
from peercron.jobs.tracebacks import format_traceback
from peercron.system.serialization.exception_json import class_path, exception_json
from peercron.testing.attempt import facts_of, problem_of_env
from peercron.testing.client import BlockingProxy, LocalClient, checked_priority
from peercron.testing.inline_runs import Ending, wait_for
from peercron.views.runs.calls import call_view

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView

NODE: Final = "test"
#: The keys of a job that decide what becomes of a call. The others say where and when it runs, or who is told.
_KEYS: Final = ("retry", "guarantee", "exit_codes", "params", "timeout", "env")
#: All jobs have this class in the state, because a function of a test may have no name that can be imported.
_TARGET: Final = "peercron.jobs:Job"
#: Pause between two looks at what another thread or task changes.
POLL_S: Final = 0.005


class HeldCalls:
    """Stores calls, and begins and ends their attempts. Any thread may use it. Implements `client.ClusterAccess`."""

    def __init__(self) -> None:
        self.state = ClusterState()
        self._now_ms, self.lock = SystemClock().wall_ms(), threading.RLock()
        #: Key of a queue -> the job that the state has for it.
        self._consumers: dict[str, type[Job]] = {}
        #: Id of each call that waits for its turn -> its delay.
        self._delays_ms: dict[int, int] = {}
        self.do(OpenSession(MemberInfo(NODE, NODE, f"{NODE}:7400", "", role=Role.VOTER, level=LEVEL), 1))
        self._planner = Planner(self.state)

    def put(self, kind: type[Job], queue: str, arguments: object, options: Options) -> Put:
        """Store a call. Raises what a real cluster would, and ConfigError if it would refuse the job."""
        namespace, _, name = queue.partition("/")
        command = PutItem(
            namespace,
            name,
            as_json(arguments, "payload"),
            key=options.key or "",
            priority=checked_priority(options.priority),
            group=options.group,
            delay_ms=delay_ms(options),
            marks_duplicate=True,
            callee="" if options.callee is None else _TARGET,
            has_one_run=options.has_one_run,
            headers=headers_json(options.headers),
        )
        with self.lock:
            self._use(kind, queue)
            if (id_ := int(self.do(command).value or 0)) > 0:
                self._hold(queue, id_)
        return Put(abs(id_), id_ > 0)

    def change(self, queue: str, call: int | str, options: Options | None) -> int | None:
        """Reschedule a call, or cancel it if `options` is None. Returns its id, or None if it does not wait."""
        namespace, _, name = queue.partition("/")
        with self.lock:
            id_ = queue_index(self.state, queue).keys.get(call, 0) if isinstance(call, str) else int(call)
            if id_ not in self._delays_ms or id_ not in self.state.items.get(queue, ()):
                return None
            if options is None:
                self.do(CancelItem(namespace, name, id_, ""))
                del self._delays_ms[id_]
            else:
                self.do(RescheduleItem(namespace, name, id_, "", delay_ms(options), None))
                self._hold(queue, id_)
            return id_

    def waiting(self) -> dict[int, int]:
        """Return the delay of each call that waits, by its id. After a failure, that is the pause before the retry."""
        with self.lock:
            return dict(self._delays_ms)

    def is_due(self, id_: int) -> bool:
        """Return whether the call waits, and has no delay."""
        return self._delays_ms.get(id_) == 0

    def first_of_group(self, queue: str, group: str | None) -> int | None:
        """Return the only call of a group that can run. None: the group has no calls, or there is no group."""
        with self.lock:
            return queue_index(self.state, queue).first_of_group(group) if group else None

    def view(self, queue: str, id_: int) -> CallView:
        with self.lock:
            return call_view(self.state, queue, id_, self._now_ms)

    def begin(self, kind: type[Job], queue: str, id_: int) -> InlineAttempt | None:
        """Begin the next attempt of a call. Returns None if the call does not wait, or waits for its group."""
        name = queue.partition("/")[2]
        with self.lock:
            if id_ not in self._delays_ms or "behind" in self.view(queue, id_):
                return None
            self._use(kind, queue)
            self._delay(queue, id_, 0)
            self._plan()
            if (view := self.view(queue, id_))["status"] != "running" or (run_id := view["run"]) is None:
                self._hold(queue, id_)
                raise RuntimeError(f"call {id_} cannot start: {LIVE_RUNS_PER_JOB_MAX} calls of {name} run already")
            del self._delays_ms[id_]
            rows = attempt_rows(self.state, run_id)
            facts = facts_of(self.state, rows, NODE, datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC))
            self.do(AttemptStarted(run_id, facts.token, self._now_ms))
            return InlineAttempt(self, replace(facts, job=f"{getattr(kind, 'namespace', 'default')}/{name_of(kind)}"))

    def end(self, queue: str, attempt: InlineAttempt, ending: Ending) -> BaseException | None:
        """Store how an attempt has ended. Returns its exception if it has failed."""
        error, code = ending.error, int(ending.error is not None)
        if isinstance(error, SystemExit) and (error.code is None or isinstance(error.code, int)):
            code = error.code or 0
            error = None if code == 0 or code in attempt.success_codes else error
        report = AttemptFinished(attempt.run_id, attempt.facts.token, AttemptState.SUCCEEDED, self._now_ms, code)
        if error is None:
            value, dropped = value_json(ending.value)
            report = replace(report, result=value, result_dropped=dropped)
        else:
            report = replace(
                report,
                outcome=AttemptState.FAILED,
                reason=describe_error(error),
                result=exception_json(class_path(error), format_traceback(error)),
                retry_after_ms=retry_after_ms(error),
            )
        with self.lock:
            self.do(report)
            if attempt.facts.item_id in self.state.items.get(queue, ()):
                self._hold(queue, attempt.facts.item_id)
        return error

    def do(self, command: Command) -> Done:
        """Apply a command. Raises Refused if the cluster refuses it."""
        if (problem := oversize(command)) is not None:
            raise Refused(*problem)
        with self.lock:
            verdict = apply(self.state, command, self._now_ms)
        if not isinstance(verdict, Done):
            raise Refused(verdict.code.value, words(verdict.detail), verdict.index)
        return verdict

    async def changed(self) -> None:
        """Return when the state may have changed. The waiters have different event loops, so they poll."""
        await asyncio.sleep(POLL_S)

    def _hold(self, queue: str, id_: int) -> None:
        """Note the delay of an item, and keep the item from the planner."""
        self._delays_ms[id_] = max(0, self.state.items[queue][id_].not_before_ms - self._now_ms)
        self._delay(queue, id_, DELAY_MS_MAX)

    def _delay(self, queue: str, id_: int, by_ms: int) -> None:
        """Set the delay of a waiting item, also of one in a group. This stands in for the passing of time."""
        index = queue_index(self.state, queue)
        index.update(replace_row(index.items[id_], not_before_ms=self._now_ms + by_ms), self._now_ms)
        self.state.touch_queue(*queue.split("/"))

    def _use(self, kind: type[Job], queue: str) -> None:
        if self._consumers.get(queue) is not kind:
            namespace, _, name = queue.partition("/")
            table, _ = split_pool(class_loader.job_keys(kind))  # an invalid pool must fail the test
            keys: dict[str, Any] = {key: value for key, value in table.items() if key in _KEYS}
            keys |= {"name": name, "namespace": namespace, "queue": queue, "class": _TARGET}
            self.do(PutJob(read_job(keys | {"concurrency": {"per_node": LIVE_RUNS_PER_JOB_MAX}}).definition))
            self._consumers[queue] = kind

    def _plan(self) -> None:
        for command in list(self._planner.plan(self._now_ms)):
            self._planner.settle(command, apply(self.state, command, self._now_ms))


class InlineAttempt:
    """An attempt that has begun. Implements `jobs.context.Reach`."""

    def __init__(self, calls: HeldCalls, facts: Facts) -> None:
        self._calls, self.run_id, run = calls, facts.run_id, calls.state.runs[facts.run_id]
        self.success_codes = run.definition.exit_codes.success if run.definition is not None else ()
        problem = problem_of_env(run.definition)
        #: The end of an attempt that must not start.
        self.refusal = Ending(error=DoNotRetry(f"cannot start: {problem}")) if problem else None
        self.client: Any = LocalClient(calls, facts)
        self.plain_client: Any = BlockingProxy(self.client, wait_for)
        if (progress := progress_of(calls.state, run)) is not None:
            facts = replace(facts, run_id=progress.first_run_id, attempt=progress.attempts + facts.attempt)
        #: The facts as the job sees them.
        self.facts = facts

    async def checkpoint(self, data: str) -> None:
        self._calls.do(Checkpoint(self.run_id, self.facts.token, data.encode()))


def delay_ms(options: Options) -> int:
    """Return how long a call with these options would wait from now."""
    return round(seconds(options.delay_from(SystemClock().wall_ms())) * 1_000)
