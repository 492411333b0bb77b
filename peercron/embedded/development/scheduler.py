"""Starts and stops the node of the scheduler for development, in the event loop of its own thread."""

from __future__ import annotations

import asyncio
import logging
import math
import secrets
import shutil
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Final

from peercron.background.tasks import BackgroundTasks
from peercron.client.development_directory import SCRATCH, SERVING, try_lock, write_record
from peercron.client.node_directory import DEVELOPMENT, NodeRecord
from peercron.clock import SystemClock
from peercron.embedded.development.dependencies import DevelopmentDependencies, DevelopmentSettings
from peercron.execution.attached import messages
from peercron.execution.attached.processes import AttachedProcesses
from peercron.http_api.server.loopback_server import serving
from peercron.node.api import NodeApi
from peercron.node.node import Node
from peercron.system.background_tasks import start_task
from peercron.system.telemetry.logging_setup import RepeatFilter, TextFormatter

NAME: Final = "development"
#: The packages of a node. Their log lines are events with fields, which an application's handlers would not show.
_PACKAGES: Final = ("alerts", "consensus", "daemon", "execution", "node")

log = logging.getLogger("peercron.development")


@asynccontextmanager
async def running_node(folder: Path, processes: AttachedProcesses) -> AsyncIterator[NodeRecord]:
    """Run a node with an empty state while the block runs. The caller holds the lock SCHEDULING. Raises OSError."""
    async with AsyncExitStack() as undo:
        scratch = folder / DEVELOPMENT / SCRATCH
        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir(mode=0o700)
        undo.callback(shutil.rmtree, scratch, ignore_errors=True)
        undo.enter_context(_readable_log())
        listener = undo.enter_context(socket.create_server(("127.0.0.1", 0)))
        settings = _settings(f"127.0.0.1:{listener.getsockname()[1]}", scratch)
        node = Node(settings, DevelopmentDependencies(settings, processes))
        api = NodeApi(node)
        background = BackgroundTasks(api, SystemClock())
        undo.push_async_callback(background.close)
        await undo.enter_async_context(serving(api, background, listener))
        await background.start()
        await node.start()
        undo.push_async_callback(node.stop)
        importing = start_task(_define_jobs(api, processes))
        undo.callback(importing.cancel)
        record = NodeRecord(
            settings.self_address, (settings.http_url,), cluster=settings.cluster, secret_file=str(settings.secret_file)
        )
        write_record(folder, record)
        while (lock := try_lock(folder, SERVING)) is None:  # noqa: ASYNC110 - clients hold it only for moments
            await asyncio.sleep(0)
        undo.callback(lock.close)
        yield record


async def _define_jobs(api: NodeApi, processes: AttachedProcesses) -> None:
    await api.reload_modules()
    for process in processes.declared:
        process.send(messages.Imported(math.inf, api.job_imports.refusals))  # no further import follows


def _settings(address: str, scratch: Path) -> DevelopmentSettings:
    """Write a new secret, and return the settings."""
    secret, secret_file = secrets.token_hex(32).encode(), scratch / "root.secret"
    secret_file.touch(mode=0o600)
    secret_file.write_bytes(secret)
    return DevelopmentSettings(
        peers=(address,),
        self_address=address,
        http=address,
        name=NAME,
        name_given=True,
        data_dir=scratch,
        has_parent=True,
        secret=secret,
        secret_file=secret_file,
        durability="memory",
        stop_wait_ms=0,
    )


class _Forwarder(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        # The application's handlers add the time and the level themselves.
        log.log(record.levelno, "%s", self.format(record).split(maxsplit=2)[2])


@contextmanager
def _readable_log() -> Iterator[None]:
    """Pass the node's warnings and errors to the application as text, and drop its other lines."""
    handler = _Forwarder(logging.WARNING)
    handler.setFormatter(TextFormatter(NAME))
    handler.addFilter(RepeatFilter(SystemClock()))
    loggers = [logging.getLogger(f"peercron.{package}") for package in _PACKAGES]
    for logger in loggers:
        logger.addHandler(handler)
        logger.propagate = False
    try:
        yield
    finally:
        for logger in loggers:
            logger.removeHandler(handler)
            logger.propagate = True
