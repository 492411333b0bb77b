"""Attempts that are HTTP calls or TCP exchanges. They run in the node's event loop and end with the node.

A node that was stopped (SIGSTOP) cannot end its calls in time, and a request that was sent cannot be taken back. So
each HTTP request has headers with the run id and the fencing token. These headers let the server recognize a repeated
or late request.

The deadlines of calls use a clock that keeps running while the host is suspended, because the other nodes do not pause.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import field
from pathlib import Path
from typing import TYPE_CHECKING

from peercron.clock import Clock
from peercron.core.limits import NO_RETRY
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import HttpTask, TcpTask
from peercron.execution import lease, reasons
from peercron.execution.constants import (
    REASON_CHARS_MAX,
    REASON_URL_CHARS_MAX,
    SAVE_OUTPUT_S_MAX,
    WAIT_S_MAX,
)
from peercron.execution.http_calls.http_expectations import KeptBody
from peercron.execution.http_calls.tcp_exchange import exchange
from peercron.execution.interfaces import AttemptResult, AttemptSpec
from peercron.execution.outputs.output import Output, text_tail
from peercron.execution.process_attempts import file_stem
from peercron.first_use import dataclass
from peercron.system.host.references import Unresolved
from peercron.system.late_imports import load
from peercron.system.net.forward_proxy import ForwardProxy
from peercron.system.net.retry_after import retry_after_s
from peercron.system.redaction.credentials import without_passwords
from peercron.system.redaction.masking import NO_MASK, Mask

if TYPE_CHECKING:
    from peercron.execution.http_calls.http_client import ClientSession, RedirectChain

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Ending:
    outcome: AttemptState
    reason: str
    deadline_passed: bool = False
    #: The pause before a retry that the server has asked for, or NO_RETRY. 0: none.
    retry_after_ms: int = 0


@dataclass(slots=True)
class _Call:
    spec: AttemptSpec
    #: End of the job's timeout, on the clock of `lease.now`. Infinite: the job has no timeout.
    timeout_at: float
    #: The attempt's own deadline (`AttemptSpec.until`), on the same clock. Infinite: the attempt has none.
    deadline_at: float
    #: What is kept of the answer so far. It is not masked.
    received: KeptBody = field(default_factory=KeptBody)
    #: The masked answer, once the call has ended.
    output: bytes = b""
    #: None: no HTTP request was made.
    chain: RedirectChain | None = None
    started_ms: int | None = None
    #: The result, if the call was ended before its response was complete.
    forced_end: _Ending | None = None
    #: How long the call outlives the node's lease.
    lost_after_s: float = 0.0
    #: Text for the reason of a call that times out without an answer; see `ForwardProxy.hint`.
    proxy_hint: str = ""
    mask: Mask = NO_MASK

    @property
    def ends_at(self) -> float:
        return min(self.timeout_at, self.deadline_at)


class HttpAttempts:
    """The HTTP calls and TCP exchanges of a node. `on_started` and `on_finished` are called in the event loop and must
    not raise.

    `outputs` is the folder for the responses. If it is None, no files are written, and only the last bytes of each
    response are kept, in `AttemptResult.output_tail`.
    """

    def __init__(
        self,
        clock: Clock,
        on_started: Callable[[AttemptSpec, int], None],
        on_finished: Callable[[AttemptResult], None],
        outputs: Path | None = None,
        proxy: ForwardProxy | None = None,
    ) -> None:
        self._clock = clock
        self._on_started = on_started
        self._on_finished = on_finished
        self._outputs = outputs
        self._proxy = proxy or ForwardProxy()
        self._calls: dict[tuple[str, int], _Call] = {}
        self._work: dict[tuple[str, int], asyncio.Task[_Ending]] = {}
        self._session: ClientSession | None = None
        #: When the node's lease ends, on the clock of `lease.now`.
        self._stop_at = -math.inf
        self._timer: asyncio.TimerHandle | None = None
        #: Time of the timer's next check of the deadlines, on the clock of `lease.now`. Infinite: no timer runs.
        self._check_at = math.inf
        #: Returns the environment that stands in for that of the node, or None.
        self.environment: Callable[[], Mapping[str, str] | None] = lambda: None

    def launch(self, spec: AttemptSpec, task: HttpTask | TcpTask, lost_after_s: float = 0.0) -> None:
        key, now = (spec.run_id, spec.token), lease.now()
        call = self._calls[key] = _Call(
            spec,
            timeout_at=now + spec.timeout_ms / 1_000 if spec.timeout_ms else math.inf,
            deadline_at=lease.from_monotonic(spec.until.stop_at_s) if spec.until else math.inf,
            lost_after_s=lost_after_s,
        )
        self._work[key] = asyncio.get_running_loop().create_task(self._run(call, task))
        self._work[key].add_done_callback(lambda work: self._finish(call, work))
        if spec.until is None and now >= self._stop_at:
            self._end(call, AttemptState.LOST, reasons.not_started(reasons.NO_LEASE))
        # `_end_late_calls` scans all calls. So run it now only if this call must end before the timer would fire.
        ends_at = self._end_of(call)
        if ends_at <= now or ends_at < self._check_at:
            self._end_late_calls()

    def stop(self, run_id: str, token: int, reason: str) -> None:
        if call := self._calls.get((run_id, token)):
            self._end(call, AttemptState.CANCELLED, reason)

    def set_lease(self, stop_at: float) -> None:
        """Store when the lease ends, in seconds of CLOCK_MONOTONIC.

        At that time, all calls are ended, except those that are extended or may outlive a session.
        """
        self._stop_at = lease.from_monotonic(stop_at)
        self._end_late_calls()

    def extend(self, run_id: str, token: int, lost_after_s: float) -> None:
        if call := self._calls.get((run_id, token)):
            call.lost_after_s = lost_after_s

    def _end_late_calls(self) -> None:
        """End the calls whose time is over, and set a timer for the next deadline.

        The timer is set to at most WAIT_S_MAX, because timers of the event loop pause while the host is suspended.
        """
        if self._timer is not None:
            self._timer.cancel()
            self._timer, self._check_at = None, math.inf
        now = lease.now()
        for call in self._calls.values():
            if now >= self._stop_at + call.lost_after_s and not call.spec.outlives_session:
                self._end(call, AttemptState.LOST, reasons.LEASE_ENDED)
            elif now >= call.deadline_at:
                self._end(call, AttemptState.TIMED_OUT, reasons.DEADLINE_PASSED, deadline_passed=True)
            elif now >= call.timeout_at:
                self._end(call, AttemptState.TIMED_OUT, reasons.timed_out(call.spec.timeout_ms / 1_000))
        ends = (self._end_of(call) for call in self._calls.values() if call.forced_end is None)
        next_end = min(ends, default=math.inf)
        if math.isfinite(next_end):
            self._check_at = min(now + WAIT_S_MAX, next_end)
            self._timer = asyncio.get_running_loop().call_later(self._check_at - now, self._end_late_calls)

    def _end_of(self, call: _Call) -> float:
        """Return the call's deadline on the clock of `lease.now`, assuming that the lease is not renewed."""
        return call.ends_at if call.spec.outlives_session else min(call.ends_at, self._stop_at + call.lost_after_s)

    def end_all(self, reason: str) -> None:
        """End all calls, except those that may outlive a session."""
        for call in tuple(self._calls.values()):
            if not call.spec.outlives_session:
                self._end(call, AttemptState.LOST, reason)

    def end_unextended(self, reason: str) -> None:
        """End the calls that end with the lease."""
        for call in tuple(self._calls.values()):
            if not call.spec.outlives_session and not call.lost_after_s:
                self._end(call, AttemptState.LOST, reason)

    async def close(self) -> None:
        for call in tuple(self._calls.values()):
            self._end(call, AttemptState.LOST, reasons.NODE_STOPPED)
        await asyncio.gather(*self._work.values(), return_exceptions=True)
        if self._session is not None:
            await self._session.close()

    def _end(self, call: _Call, outcome: AttemptState, reason: str, *, deadline_passed: bool = False) -> None:
        if call.forced_end is None:
            hint = call.proxy_hint if outcome is AttemptState.TIMED_OUT and not call.received.data else ""
            call.forced_end = _Ending(outcome, reason + hint, deadline_passed)
            self._work[call.spec.run_id, call.spec.token].cancel()

    async def _run(self, call: _Call, task: HttpTask | TcpTask) -> _Ending:
        call.started_ms = self._clock.wall_ms()
        self._on_started(call.spec, call.started_ms)
        try:
            return await self._perform(call, task)
        except Unresolved as error:
            return _Ending(AttemptState.FAILED, str(error))
        except (OSError, ValueError) as error:
            return _Ending(AttemptState.FAILED, f"the call failed: {str(error) or type(error).__name__}")
        finally:
            await _mask_response(call)
            await self._save_output(call)

    async def _perform(self, call: _Call, task: HttpTask | TcpTask) -> _Ending:
        if isinstance(task, TcpTask):
            result = await exchange(task, call.received.data, has_timeout=math.isfinite(call.ends_at))
            return _Ending(AttemptState.SUCCEEDED if result.ok else AttemptState.FAILED, result.reason)
        await load("peercron.execution.http_calls.http_client")
        from peercron.execution.http_calls import http_client as http

        if http.has_secrets(task):
            stored, environ = call.spec.secrets.by_name if call.spec.secrets else {}, self.environment() or os.environ
            task, call.mask = await asyncio.to_thread(http.with_secrets, task, environ, stored)
        self._session = self._session or http.open_session(self._proxy)
        call.proxy_hint = "" if task.direct else str(self._proxy.hint(task.url))
        call.chain = http.RedirectChain(task, http.run_headers(call.spec.env))
        try:
            response = await http.send_request(self._session, task, call.chain, call.received, call.mask)
        except http.ClientError as error:
            return _Ending(AttemptState.FAILED, http.reason_of(error))
        except http.NotFollowed as end:
            target = call.mask.text(end.target)[:REASON_URL_CHARS_MAX]
            reason = f"HTTP {end.status}: the redirect to {target} is not followed: {end.why}"
            return _Ending(AttemptState.FAILED, reason, retry_after_ms=NO_RETRY)
        if response.ok:
            return _Ending(AttemptState.SUCCEEDED, response.summary)
        pause_ms = math.ceil(1_000 * retry_after_s(response.retry_after, self._clock.wall_ms()))
        return _Ending(AttemptState.FAILED, response.summary, retry_after_ms=pause_ms)

    async def _save_output(self, call: _Call) -> None:
        """Write the received response to the attempt's output file. An error does not change the result of the call."""
        if self._outputs is None or not call.output:
            return
        path = self._outputs / f"{file_stem(call.spec.run_id, call.spec.token)}.log"
        with suppress(TimeoutError, asyncio.CancelledError):
            async with asyncio.timeout(SAVE_OUTPUT_S_MAX):
                await asyncio.to_thread(_write_output, path, call.output)

    def _finish(self, call: _Call, work: asyncio.Task[_Ending]) -> None:
        spec, ending = call.spec, _ending(call, work)
        del self._calls[spec.run_id, spec.token], self._work[spec.run_id, spec.token]
        result = AttemptResult(
            run_id=spec.run_id,
            token=spec.token,
            outcome=ending.outcome,
            exit_code=None,
            started_ms=call.started_ms,
            finished_ms=self._clock.wall_ms(),
            reason=_reason(call, ending),
            output_tail=text_tail(call.output),
            deadline_passed=ending.deadline_passed,
            never_started=call.started_ms is None,
            retry_after_ms=ending.retry_after_ms,
        )
        self._on_finished(result)


async def _mask_response(call: _Call) -> None:
    """Mask the response in a thread. If the call is ended meanwhile, the response is dropped."""
    if not call.mask:
        call.output = call.received.output(call.mask)
    elif call.received.data:
        with suppress(asyncio.CancelledError):
            call.output = await asyncio.to_thread(call.received.output, call.mask)


def _reason(call: _Call, ending: _Ending) -> str:
    """Return why a call has ended, and where its redirects have led. Each part is masked before it is cut."""
    reason = without_passwords(call.mask.text(ending.reason))[:REASON_CHARS_MAX]
    if call.chain is None or not (end := call.chain.end()):
        return reason
    return reasons.with_warning(reason, f"redirected to {call.mask.text(end):.{REASON_URL_CHARS_MAX}}")


def _write_output(path: Path, received: bytes) -> None:
    output = Output(str(path))
    output.write(received)
    output.finish()


def _ending(call: _Call, work: asyncio.Task[_Ending]) -> _Ending:
    if work.cancelled():
        return call.forced_end or _Ending(AttemptState.LOST, reasons.NODE_STOPPED)
    if (error := work.exception()) is not None:
        log.error("internal error in an HTTP or TCP attempt", exc_info=None if call.mask else error)
        return _Ending(AttemptState.FAILED, f"internal error: {error!r}")
    return work.result()
