"""Requests the URLs of external watchers. A watcher is a service that raises an alarm if no request comes.

The leader requests the `--beat` URL every minute. It also requests a job's `ping` URL after a successful run.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

import aiohttp

from peercron.clock import Clock
from peercron.core.commands.alerts import RecordPing
from peercron.errors import ProposalError
from peercron.node.port import NodePort

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 1.0
BEAT_EVERY_S: Final = 60.0
#: Timeout of a request.
REQUEST_S: Final = 10.0
#: Pause before the URL in a job's `ping` is requested again after a failure.
RETRY_S: Final = 30.0
#: Maximum number of concurrent requests. Further `ping` URLs wait; the `--beat` URL does not.
REQUESTS_MAX: Final = 20
RECORD_S: Final = 5.0


class WatcherPings:
    """Requests the URL of `--beat` and the `ping` URLs of jobs when they are due."""

    def __init__(self, node: NodePort, clock: Clock, session: aiohttp.ClientSession) -> None:
        self._node, self._clock, self._session = node, clock, session
        self._next_beat_s = 0.0
        self._tasks: dict[str, asyncio.Task[None]] = {}
        #: Job uid -> when its URL is requested again after a failure, in monotonic seconds.
        self._retry_s: dict[str, float] = {}

    async def look(self) -> None:
        """Start the requests that are due."""
        self.send_due()

    def close(self) -> None:
        for task in self._tasks.values():
            task.cancel()

    def send_due(self) -> list[asyncio.Task[None]]:
        """Start the requests that are due. Returns the tasks of all running requests."""
        node, now_s = self._node, self._clock.monotonic()
        if node.leader() != node.name:
            self._retry_s.clear()
            return []
        self._tasks = {uid: task for uid, task in self._tasks.items() if not task.done()}
        loop = asyncio.get_running_loop()
        if node.settings.beat and now_s >= self._next_beat_s:
            self._next_beat_s = now_s + BEAT_EVERY_S
            self._tasks[""] = loop.create_task(self._beat())
        for uid, run_id in node.state.pings.items():
            if len(self._tasks) >= REQUESTS_MAX:
                break
            if uid not in self._tasks and now_s >= self._retry_s.get(uid, 0.0):
                self._tasks[uid] = loop.create_task(self._ping(uid, run_id))
        return list(self._tasks.values())

    async def _beat(self) -> None:
        problem = await self._request(self._node.settings.beat)
        if problem:
            log.warning("beat_not_sent", extra={"reason": problem})

    async def _ping(self, uid: str, run_id: str) -> None:
        """Request a job's `ping` URL after a successful run. If the request succeeds, record that in the cluster."""
        job = self._node.state.jobs.get(uid)
        problem = await self._request(job.definition.ping) if job is not None and job.definition.ping else ""
        if problem:
            self._retry_s[uid] = self._clock.monotonic() + RETRY_S
            log.warning("ping_not_sent", extra={"job": job.key if job is not None else uid, "reason": problem})
            return
        self._retry_s.pop(uid, None)
        try:
            await self._node.propose(RecordPing(uid, run_id), RECORD_S)
        except ProposalError as error:  # without the record, the URL is requested again
            log.info("ping_not_recorded", extra={"reason": str(error)})

    async def _request(self, url: str) -> str:
        """Request a URL. Returns "" on success, or else an error text that omits the URL, since it may be a secret."""
        try:
            async with asyncio.timeout(REQUEST_S), self._session.get(url) as response:
                return f"HTTP {response.status}" if response.status >= 400 else ""
        except TimeoutError:
            return f"no answer within {REQUEST_S:g} s"
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return error.strerror or type(error).__name__ if isinstance(error, OSError) else type(error).__name__
