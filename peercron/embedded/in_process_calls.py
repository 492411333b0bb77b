"""Runs jobs with `in_process = True` in the process of the application.

Each run still has a worker process. Through a socket, the worker asks the application to run the job: see
`execution.application_calls`. The worker passes the output and the result on to the node, and a cancellation to the
job. So timeouts and retries work as for other runs. If the worker ends, the job is cancelled.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import sys
import threading
from contextlib import suppress
from operator import attrgetter
from typing import Any, Final

from peercron.embedded.loop_watch import Watched
from peercron.embedded.run_output import RunOutput
from peercron.embedded.socket_folders import SocketFolder
from peercron.execution.constants import LINE_BYTES_MAX, OUTPUT_FILE_BYTES_MAX
from peercron.execution.flow_result_files import encode_result
from peercron.execution.guardian_protocol import encode
from peercron.jobs.class_loader import TRACEBACK_CHARS_MAX
from peercron.jobs.cluster_client import ClusterClient, context_from
from peercron.jobs.context import RunContext
from peercron.jobs.job_class import Job, describe_error, perform
from peercron.jobs.tracebacks import format_traceback
from peercron.text.masking import PIECE_BYTES_MAX

#: How long a cancelled job may keep running after the worker process that asked for it has ended. If the job takes
#: longer, new runs of its class fail in this application until the cancelled job has ended.
CANCEL_S: Final = 1.0
#: Output is sent in messages of at most this many characters. A message must fit into LINE_BYTES_MAX even if JSON needs
#: 12 bytes for each character.
PART_CHARS: Final = 64 * 1024
#: Timeout for closing the connections of a job's client.
CLOSE_S: Final = 1.0

log = logging.getLogger(__name__)

assert 12 * PART_CHARS < LINE_BYTES_MAX


class _Worker:
    """The connection to the worker process of a run. The worker has asked this application to run the job."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._writer, self._loop, self._thread = writer, asyncio.get_running_loop(), threading.get_ident()

    def send(self, **message: Any) -> None:
        """Send a message. Works in any thread."""
        if threading.get_ident() == self._thread:
            self._write(message)
        else:
            self._loop.call_soon_threadsafe(self._write, message)

    def print(self, text: str) -> None:
        """Send output of the job. Drops the output if too much is already buffered for the worker."""
        for start in range(0, len(text), PART_CHARS):
            if self._writer.transport.get_write_buffer_size() < OUTPUT_FILE_BYTES_MAX:
                self.send(output=text[start : start + PART_CHARS])

    def _write(self, message: dict[str, Any]) -> None:
        if not self._writer.is_closing():
            self._writer.write(encode(message))


class InProcessCalls:
    """The socket through which workers ask this application to run jobs with `in_process = True`.

    `main` is the name by which the workers import this program's module `__main__`, or "" if they cannot import it.
    """

    def __init__(self, main: str) -> None:
        self._main = main
        #: The path of the socket, or "" if it has not been opened.
        self.path = ""
        self._folder: SocketFolder | None = None
        self._server: asyncio.Server | None = None
        self._output = RunOutput()
        #: The tasks of cancelled jobs that keep running after their run has ended. Each value is the "module:Class".
        self._left: dict[asyncio.Task[dict[str, Any]], str] = {}

    async def start(self) -> None:
        """Open the socket, to which only this user can connect. If that fails, the node refuses in-process jobs."""
        try:
            self._folder = await asyncio.to_thread(SocketFolder)
            path = str(self._folder.path / "application")
            self._server = await asyncio.start_unix_server(self._serve, path, limit=LINE_BYTES_MAX)
            os.chmod(path, 0o600)
        except OSError as error:
            log.warning("jobs with in_process=True cannot run in this process: %s", error)
        else:
            self.path = path

    async def close(self) -> None:
        if self._server is not None:
            self._server.close()
        if self._folder is not None:
            await asyncio.to_thread(self._folder.remove)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        worker = _Worker(writer)
        try:
            request = json.loads(await reader.readline())
            worker.send(**await self._run(request["environ"], request["work"], reader, worker))
            with suppress(OSError):
                await writer.drain()
        except (ValueError, KeyError, TypeError) as error:
            log.warning("ignored an invalid request for a job: %s", error)
        except asyncio.CancelledError:
            # Catch this, because asyncio would log the cancelled task as an error.
            log.debug("the application ends while a job still runs")
        finally:
            writer.close()

    async def _run(
        self, environ: dict[str, str], work: dict[str, Any], reader: asyncio.StreamReader, worker: _Worker
    ) -> dict[str, Any]:
        """Run a job, and return the message with its outcome. Cancel the job if its worker sends a line or ends.

        While the job runs, the only line that the worker sends is a request to cancel the job.
        """
        target = work["target"]
        kind = self._find(target)
        if kind is None:
            return {"absent": f"in_process: this application has not imported {target}"}
        if target in self._left.values():
            reason = "an earlier run was cancelled, but still runs in this application"
            return {"failed": reason, "traceback": ""}
        client = ClusterClient(environ, work["ca"], waits_for_cluster=work.get("waits_for_cluster", False))
        context = context_from(environ, work, client)
        worker.send(begun=True)
        call = asyncio.create_task(self._call(kind, context, worker))
        cancelled = asyncio.create_task(reader.readline())
        try:
            await asyncio.wait((call, cancelled), return_when=asyncio.FIRST_COMPLETED)
            if not call.done():
                context.cancel()
                call.cancel()
                gone = asyncio.create_task(_wait_for_end(reader))
                await asyncio.wait((call, gone), return_when=asyncio.FIRST_COMPLETED)
                gone.cancel()
                await asyncio.wait((call,), timeout=CANCEL_S)
            if not call.done():
                log.warning("%s goes on in this process although it was cancelled", context.facts.job)
                self._left[call] = target
                call.add_done_callback(self._left.pop)
                return {"cancelled": True}
            return call.result()
        finally:
            cancelled.cancel()
            with suppress(Exception):  # the job has ended: an error here must not change its outcome
                async with asyncio.timeout(CLOSE_S):
                    await client.close()

    async def _call(self, kind: type[Job], context: RunContext, worker: _Worker) -> dict[str, Any]:
        """Run the job in this task. Returns the message that reports its outcome."""

        def warn(blocked_ms: int) -> None:
            advice = "use await for slow calls, or leave out in_process"
            log.warning("%s blocked the event loop for %d ms; %s", context.facts.job, blocked_ms, advice)

        with self._output.sent_to(worker.print):
            try:
                returned = await Watched(perform(kind, context), warn)
            except asyncio.CancelledError as error:
                return {"cancelled": True} if context.cancelled.is_set() else _failure(error)
            except (Exception, SystemExit) as error:  # noqa: BLE001 - any exception makes the run fail
                # sys.exit() and sys.exit(0) mean success, as they do for a job in a process of its own.
                if isinstance(error, SystemExit) and error.code in (None, 0):
                    return {"result": "", "dropped": ""}
                return _failure(error)
        try:
            return {"result": encode_result(returned) if isinstance(returned, dict) else "", "dropped": ""}
        except (TypeError, ValueError) as error:
            return {"result": "", "dropped": str(error)}

    def _find(self, target: str) -> type[Job] | None:
        """Return the in-process job with this name, like "module:Class", or None if this program has no such job."""
        module, _, name = target.partition(":")
        try:
            kind = attrgetter(name)(sys.modules["__main__" if module == self._main else module])
        except (KeyError, AttributeError):
            return None
        return kind if isinstance(kind, type) and issubclass(kind, Job) and kind.in_process is True else None


async def _wait_for_end(reader: asyncio.StreamReader) -> None:
    """Wait until the worker has ended."""
    with suppress(OSError, ValueError):
        while await reader.readline():
            pass


def _failure(error: BaseException) -> dict[str, Any]:
    traceback = format_traceback(error)
    if len(traceback) > TRACEBACK_CHARS_MAX:
        # Drop the first line: it may begin inside a secret, whose rest the shepherd could not recognize.
        end = traceback[-TRACEBACK_CHARS_MAX:]
        traceback = end.partition("\n")[2] or end[PIECE_BYTES_MAX:]
    return {"failed": describe_error(error), "traceback": traceback}
