"""Calls in a LocalCluster: `enqueue` and `result` work in the test and in its jobs, without a network."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from peercron.client.request_encoding import as_json, seconds
from peercron.clock import Clock
from peercron.core.commands.message_queues import CancelItem, PutItem, RescheduleItem
from peercron.core.model.task_kinds import ClassTask
from peercron.errors import Refused
from peercron.jobs.hooks import headers_json
from peercron.jobs.interfaces import Options, Put
from peercron.jobs.name_clashes import Consumer, check_callee, target_of
from peercron.testing.client import ClusterAccess, checked_priority
from peercron.testing.loop_driver import LoopDriver
from peercron.testing.virtual_time_loop import VirtualLoop
from peercron.views.runs.calls import call_view, is_pending

if TYPE_CHECKING:
    from peercron.formats.api.queues import CallView


def _delay_ms(options: Options) -> int:
    return round(seconds(options.delay or 0) * 1_000)


class LocalQueues:
    """Implements `jobs.interfaces.Queues`.

    `run_until(done, until_ms)` lets the cluster's time pass. It is called when the test itself waits for a result.
    """

    def __init__(
        self,
        cluster: ClusterAccess,
        loop: VirtualLoop,
        driver: LoopDriver,
        clock: Clock,
        run_until: Callable[[Callable[[], bool], int | None], None],
    ) -> None:
        self._cluster, self._loop, self._clock, self._run_until = cluster, loop, clock, run_until
        self._driver = driver

    async def put(self, queue: str, arguments: object, options: Options) -> Put:
        if asyncio.get_running_loop() is not self._loop:
            return await asyncio.to_thread(self.put_sync, queue, arguments, options)
        namespace, _, name = queue.partition("/")
        kind = options.callee
        command = PutItem(
            namespace,
            name,
            as_json(arguments, "payload"),
            key=options.key or "",
            priority=checked_priority(options.priority),
            group=options.group,
            delay_ms=_delay_ms(options),
            marks_duplicate=True,
            at_ms=options.at_ms,
            callee="" if kind is None else check_callee(kind, self._consumer) or target_of(kind),
            has_one_run=options.has_one_run,
            headers=headers_json(options.headers),
        )
        id_ = int(self._cluster.do(command).value or 0)
        return Put(abs(id_), id_ > 0)

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put:
        return self._driver.run(lambda: self.put(queue, arguments, options))

    async def change(self, queue: str, call: int | str, options: Options | None) -> bool:
        if asyncio.get_running_loop() is not self._loop:
            return await asyncio.to_thread(self.change_sync, queue, call, options)
        namespace, _, name = queue.partition("/")
        id_, key = (0, call) if isinstance(call, str) else (int(call), "")
        if options is None:
            return self._cluster.do(CancelItem(namespace, name, id_, key)).value is not None
        command = RescheduleItem(namespace, name, id_, key, _delay_ms(options), options.at_ms)
        return self._cluster.do(command).value is not None

    def change_sync(self, queue: str, call: int | str, options: Options | None) -> bool:
        return self._driver.run(lambda: self.change(queue, call, options))

    async def read(self, queue: str, id_: int, wait_s: float) -> CallView:
        if asyncio.get_running_loop() is not self._loop:
            return await asyncio.to_thread(self.read_sync, queue, id_, wait_s)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if math.isinf(wait_s) else wait_s):
                while wait_s and self._must_wait(queue, id_):
                    await self._cluster.changed()
        return self._view(queue, id_)

    def read_sync(self, queue: str, id_: int, wait_s: float) -> CallView:
        if wait_s and self._driver.is_job_thread:
            return self._driver.run(lambda: self._read_for_thread(queue, id_, wait_s))
        if wait_s and self._must_wait(queue, id_):
            until_ms = None if math.isinf(wait_s) else self._clock.wall_ms() + round(wait_s * 1_000)
            self._run_until(lambda: not is_pending(self._cluster.state, queue, id_), until_ms)
        return self._view(queue, id_)

    async def _read_for_thread(self, queue: str, id_: int, wait_s: float) -> CallView:
        with self._loop.while_thread_waits():
            return await self.read(queue, id_, wait_s)

    def _consumer(self, key: str) -> Consumer | None:
        state = self._cluster.state
        job = state.jobs.get(state.job_uids.get(key, ""))
        if job is None or not isinstance(job.definition.task, ClassTask):
            return None
        return Consumer(job.definition.task.target, job.definition.queue)

    def _must_wait(self, queue: str, id_: int) -> bool:
        state = self._cluster.state
        if is_pending(state, queue, id_) and all(job.definition.queue != queue for job in state.jobs.values()):
            raise Refused("not_found", f"no job of this LocalCluster consumes queue {queue}: pass the job to it")
        return is_pending(state, queue, id_)

    def _view(self, queue: str, id_: int) -> CallView:
        return call_view(self._cluster.state, queue, id_, self._clock.wall_ms())
