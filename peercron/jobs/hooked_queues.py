"""Runs the hooks around `enqueue`, whichever cluster gets the call."""

from __future__ import annotations

from dataclasses import replace

from peercron.jobs.hooks import enqueue_hooks
from peercron.jobs.interfaces import Options, Put, Queues
from peercron.jobs.job_class import name_of


class HookedQueues:
    """Implements `interfaces.Queues` with other queues."""

    def __init__(self, queues: Queues) -> None:
        self._queues = queues
        self.change, self.change_sync = queues.change, queues.change_sync
        self.read, self.read_sync = queues.read, queues.read_sync

    async def put(self, queue: str, arguments: object, options: Options) -> Put:
        with enqueue_hooks(_job_of(queue, options)) as headers:
            return await self._queues.put(queue, arguments, replace(options, headers=headers))

    def put_sync(self, queue: str, arguments: object, options: Options) -> Put:
        with enqueue_hooks(_job_of(queue, options)) as headers:
            return self._queues.put_sync(queue, arguments, replace(options, headers=headers))


def _job_of(queue: str, options: Options) -> str:
    """Return the key of the job that is called. The job of a task of Django has the key of its queue."""
    kind = options.callee
    return queue if kind is None else f"{getattr(kind, 'namespace', 'default')}/{name_of(kind)}"
