"""Requests the URLs of external watchers. A watcher is a service that raises an alarm if no request comes.

The leader requests the `--beat` URL every minute. It also requests a job's `ping` URL after a successful run, and
on request when a run starts or fails. If it lacks the URL or a way there, it asks another member: see `relay`.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from typing import Final

import aiohttp

from peercron.alerts.mail import mail_settings
from peercron.alerts.senders import Outbox
from peercron.clock import Clock
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import RecordPing
from peercron.core.model.alerts import PingSignal
from peercron.core.model.jobs import Definition
from peercron.core.model.secrets import is_stored
from peercron.core.model.task_kinds import Reference
from peercron.core.queries.alerts.pings import pending_pings
from peercron.core.queries.secrets import ciphertext_of
from peercron.core.row_copies import replace
from peercron.errors import ProposalError
from peercron.node.outgoing.errands import Beat, Ping
from peercron.node.outgoing.relay import Relay
from peercron.node.port import NodePort
from peercron.system.background_tasks import start_task
from peercron.system.net.tls.certificates import NodeCertificates

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 1.0
BEAT_EVERY_S: Final = 60.0
#: Pause before the URL in a job's `ping` is requested again after a failure.
RETRY_S: Final = 30.0
#: Maximum number of concurrent requests. Further `ping` URLs wait; the `--beat` URL does not.
REQUESTS_MAX: Final = 20
RECORD_S: Final = 5.0
#: A `ping` URL gets at most PINGS_MAX requests in WINDOW_S, because healthchecks.io may ignore further ones.
PINGS_MAX: Final = 5
WINDOW_S: Final = 60.0
#: One request stands for at most this many jobs that have the same URL.
SHARING_JOBS_MAX: Final = 1_000


class WatcherPings:
    """Requests the URL of `--beat` and the `ping` URLs of jobs when they are due."""

    def __init__(
        self, node: NodePort, clock: Clock, session: aiohttp.ClientSession, certificates: NodeCertificates | None = None
    ) -> None:
        self._node, self._clock = node, clock
        self._relay = Relay(node, clock, Outbox(session, mail_settings(node.settings)), certificates)
        self._next_beat_s = 0.0
        self._tasks: dict[str, asyncio.Task[None]] = {}
        #: Job uid -> when its URL is requested again after a failure, in monotonic seconds.
        self._retry_s: dict[str, float] = {}
        #: A URL or its reference -> the times of its last requests, in monotonic seconds. The least recent URL first.
        self._recent_s: OrderedDict[str | Reference, list[float]] = OrderedDict()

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
        if now_s >= self._next_beat_s and node.status().get("planning", True):
            self._next_beat_s = now_s + BEAT_EVERY_S
            self._tasks[""] = start_task(self._beat())
        while self._recent_s and next(iter(self._recent_s.values()))[-1] <= now_s - WINDOW_S:
            self._recent_s.popitem(last=False)
        for signal in (PingSignal.FAIL, None, PingSignal.START):
            self._start_pings(signal, now_s)
        return list(self._tasks.values())

    def _start_pings(self, signal: PingSignal | None, now_s: float) -> None:
        """Start the due requests for a signal. Jobs that share a URL at its limit also share its last request."""
        state, is_start = self._node.state, signal is PingSignal.START
        records_of: dict[str | Reference, list[RecordPing]] = {}
        for uid, run_id in pending_pings(state, signal).items():
            if len(self._tasks) >= REQUESTS_MAX:
                return
            if uid in self._tasks or now_s < self._retry_s.get(uid, 0.0):
                continue
            if is_start and (uid in state.pings or uid in state.failure_pings):
                continue  # the outcome of the earlier run goes first
            job = state.jobs.get(uid)
            url = _target_of(job.definition, signal) if job is not None else ""
            if not url or self._count_request(url, now_s, is_start=is_start):
                records = records_of[url] = [RecordPing(uid, run_id, signal)]
                self._tasks[uid] = start_task(self._ping(records))
            elif url in records_of and len(records_of[url]) < SHARING_JOBS_MAX:
                records_of[url].append(RecordPing(uid, run_id, signal))

    def _count_request(self, url: str | Reference, now_s: float, *, is_start: bool) -> bool:
        """Count a request against the limit of its URL. Returns False, and counts nothing, if it must wait."""
        recent_s, allowed = self._recent_s.get(url, []), PINGS_MAX - is_start  # a start leaves room for its outcome
        if len(recent_s) >= allowed and recent_s[-allowed] > now_s - WINDOW_S:
            return False
        self._recent_s[url] = [*recent_s[-PINGS_MAX:], now_s]
        self._recent_s.move_to_end(url)
        return True

    async def _beat(self) -> None:
        if problem := (await self._relay.carry_out(Beat())).text:
            log.warning("beat_not_sent", extra={"reason": problem})

    async def _ping(self, records: list[RecordPing]) -> None:
        """Request the `ping` URL that these jobs share. If the request succeeds, propose the records."""
        uid, signal = records[0].job_uid, records[0].signal
        job, problem = self._node.state.jobs.get(uid), ""
        if job is not None and _target_of(job.definition, signal):
            problem = (await self._relay.carry_out(_ping_of(self._node.state, job.definition, signal))).text
        if problem:
            self._retry_s[uid] = self._clock.monotonic() + RETRY_S
            log.warning("ping_not_sent", extra={"job": job.key if job is not None else uid, "reason": problem})
            return
        self._retry_s.pop(uid, None)
        try:
            await asyncio.gather(*[self._node.propose(record, RECORD_S) for record in records])
        except ProposalError as error:  # without the record, the URL is requested again
            log.info("ping_not_recorded", extra={"reason": str(error)})


def _ping_of(state: ClusterState, definition: Definition, signal: PingSignal | None) -> Ping:
    reference, namespace = definition.ping_reference, definition.namespace
    if reference is None or not is_stored(reference):
        return Ping(definition.ping, reference, signal)
    return Ping("", reference, signal, namespace, ciphertext_of(state, namespace, reference.value))


def _target_of(definition: Definition, signal: PingSignal | None) -> str | Reference:
    """Return a job's URL or its reference. Empty: the job was edited since its run, and asks for no such request."""
    reference = definition.ping_reference
    if reference is not None and is_stored(reference):  # the same name in two namespaces means two URLs
        reference = replace(reference, value=f"{definition.namespace}/{reference.value}")
    return (reference or definition.ping) if signal is None or signal in definition.ping_also else ""
