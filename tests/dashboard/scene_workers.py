"""One process with all workers of the scene. Each is a real `Worker` with its own connection, and starts no process.

    python -m tests.dashboard.scene_workers FOLDER URL,URL

FOLDER/hosts.json has the name of each worker, and the attempts that it holds from the past. These last until the line
"finish" arrives on stdin. Any later attempt succeeds after a second. The process ends with its stdin.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
from collections import Counter
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, cast

from benchmarks.scale.simulated_workers import CALM_WORKERS, CHECK_EVERY_S, NoDirectory, NoProcesses
from peercron.core.model.runs import AttemptState
from peercron.core.reconciler.attempt_specs import AttemptSpec
from peercron.execution.interfaces import Executor
from peercron.execution.process_attempts import file_stem
from peercron.system.config.worker_settings import WorkerSettings
from peercron.system.host.locked_directory import LockedDirectory
from peercron.system.host.open_files_limit import raise_soft_limit
from peercron.worker import identity, worker
from peercron.worker.injected_dependencies import OnFinished, OnStarted, WorkerDependencies

#: The size of each group among 700 workers.
SHARES = {"web": 400, "edge": 180, "batch": 96, "db": 24}
WORKERS_MIN = 35
NEWER_VERSION = "0.4.1"


def group_sizes(workers: int) -> dict[str, int]:
    assert workers >= WORKERS_MIN, f"the rolling run needs {WORKERS_MIN} workers"
    sizes = {group: workers * share // sum(SHARES.values()) for group, share in SHARES.items()}
    return sizes | {"edge": sizes["edge"] + workers - sum(sizes.values())}


def worker_names(group: str, size: int) -> list[str]:
    return [f"{group}-{number:0{max(3, len(str(size)))}}" for number in range(1, size + 1)]


def worker_id(name: str) -> str:
    return f"{name}.00000000"


def worker_key(name: str) -> str:
    return name.encode().hex().ljust(2 * identity.KEY_BYTES, "0")


class JoinedDirectory(NoDirectory):
    """The directory of a worker that has joined in the past."""

    def read_note(self, name: str) -> Any:
        own = identity.WorkerIdentity(worker_id(self.path.name), worker_key(self.path.name), session=1)
        return json.dumps(asdict(own)) if name == identity.FILE else None


class Attempts(NoProcesses):
    """Holds the attempts of the past, whatever happens to the lease: a busy machine must not change the scene."""

    def __init__(self, folder: Path, held: list[Any], on_started: OnStarted, on_finished: OnFinished) -> None:
        super().__init__(Counter(), on_started, on_finished)
        self._outputs = folder / "output"
        for run_id, token in held:
            self.running[run_id, token] = AttemptSpec(run_id, token, 1, "", 0, cast("Any", None), 0, 0, {})

    def launch(self, spec: AttemptSpec, lost_after_s: float = 0.0) -> None:
        super().launch(spec, lost_after_s)
        asyncio.get_running_loop().call_later(1, self._finish, (spec.run_id, spec.token), AttemptState.SUCCEEDED)

    def set_lease(self, stop_at_s: float, kill_at_s: float) -> None:
        """Ignore the lease."""

    def log_path(self, run_id: str, token: int) -> Any:
        path = self._outputs / f"{file_stem(run_id, token)}.log"
        return path if path.is_file() else None

    def finish_all(self) -> None:
        for key in tuple(self.running):
            self._finish(key, AttemptState.SUCCEEDED)


class Host(WorkerDependencies):
    def __init__(self, settings: WorkerSettings, held: list[Any]) -> None:
        super().__init__(settings)
        self._held = held
        self.worker = worker.Worker(settings, self)
        if settings.name.startswith("edge") and settings.name[-1] in "147":  # an upgrade has begun in this group
            self.worker._info = replace(self.worker._info, version=NEWER_VERSION)

    def data_dir(self) -> LockedDirectory:
        return JoinedDirectory(self.settings.data_dir)

    def disk_fault(self, data_dir: Path, *, tries_writing: bool) -> str:
        return ""  # most of these workers have no directory

    def executor(self, data_dir: Path, on_started: OnStarted, on_finished: OnFinished) -> Executor:
        self.attempts = Attempts(data_dir, self._held, on_started, on_finished)
        return cast("Executor", self.attempts)

    async def connect(self, pace: asyncio.Semaphore) -> None:
        async with pace:
            await self.worker.start()
            await self.worker.ready.wait()


async def serve(folder: Path, urls: tuple[str, ...], held: dict[str, list[Any]]) -> None:
    common = WorkerSettings(addresses=urls, name="", data_dir=folder, token="unused", runs_max=4)
    hosts = [Host(replace(common, name=name, data_dir=folder / name), attempts) for name, attempts in held.items()]
    pace, lines = asyncio.Semaphore(CALM_WORKERS), asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    connecting = asyncio.gather(*(host.connect(pace) for host in hosts))
    connecting.add_done_callback(lambda _: (folder / "connected").touch())
    async for _ in lines:
        for host in hosts:
            host.attempts.finish_all()


if __name__ == "__main__":
    raise_soft_limit()
    vars(worker).update(CHECK_EVERY_S=CHECK_EVERY_S)
    logging.disable(logging.INFO)
    workers = Path(sys.argv[1])
    asyncio.run(serve(workers, tuple(sys.argv[2].split(",")), json.loads((workers / "hosts.json").read_bytes())))
