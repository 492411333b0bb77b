"""Starts the processes of `embedded_app`, and looks at the node that they share."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from benchmarks.support.cluster import free_peers
from peercron.client import Connection
from peercron.client.node_directory import START_LOCK, is_locked, read_record
from peercron.errors import PeercronError
from tests.e2e.processes import wait_for

ROOT = Path(__file__).parents[2]
PROGRAM = (sys.executable, "-m", "tests.e2e.embedded_app")
#: Timeout of each wait. Many processes start here, and the machine may be busy.
PATIENCE_S = 90.0


def free_addresses(count: int = 3) -> list[str]:
    """Like `free_peers`, but leave the ports from 24000 to 25199 to other programs."""
    while True:
        found = free_peers(count)
        if not any(23_000 <= int(address.rpartition(":")[2]) < 25_200 for address in found):
            return found


def until(condition, what):
    return wait_for(condition, what, PATIENCE_S)


class App:
    """One application. `environ` has the variables of `embedded_app`."""

    def __init__(self, folder: Path, **environ: str) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.processes = folder, []
        self.environ = os.environ | {"APP_DATA": str(folder), "APP_NAME": folder.name} | environ

    def __enter__(self) -> App:
        return self

    def __exit__(self, *_) -> None:
        for process in self.processes:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        for pid in self.nodes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        print(self.log)

    def start(self, *command: str, cwd: Path = ROOT, **environ: str) -> subprocess.Popen[bytes]:
        with open(self.folder / "log", "ab") as log:
            process = subprocess.Popen(
                command or PROGRAM, env=self.environ | environ, cwd=cwd, stdout=log, stderr=log, start_new_session=True
            )
        self.processes.append(process)
        return process

    def attached(self, *command: str, **more) -> subprocess.Popen[bytes]:
        process = self.start(*command, **more)
        until(lambda: process.pid in self.reports, "a process to attach")
        return process

    def call(self, text: str) -> int:
        """Enqueue a call in a management command, and return its exit status."""
        return self.start(*PROGRAM, text).wait(PATIENCE_S)

    def nodes(self) -> list[int]:
        """Return the ids of the processes that are this application's node."""
        found = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                if os.fsencode(f"\0peercron.cli.host_node\0{self.folder}\0") in path.read_bytes():
                    found.append(int(path.parent.name))
        return found

    def get(self, path: str):
        """Return the answer of the application's node, or None if there is none now."""
        record, serves = read_record(self.folder)
        with suppress(PeercronError):
            return Connection(record.urls, 2.0).request("GET", path).json if serves else None
        return None

    def slots(self) -> list[int]:
        return [row["slot"] for row in (self.get("/v1/jobs/tick/ledger?limit=1000") or {}).get("ledger", [])]

    def wait_for_slots(self, more: int = 2) -> None:
        count = len(until(self.slots, "a slot"))
        until(lambda: len(self.slots()) >= count + more, "further slots")

    @property
    def has_node(self) -> bool:
        return is_locked(self.folder / START_LOCK)

    @property
    def reports(self) -> dict[int, dict]:
        return {int(path.stem): json.loads(path.read_bytes()) for path in self.folder.glob("*.process")}

    @property
    def calls(self) -> list[str]:
        return self._read("calls").splitlines()

    @property
    def log(self) -> str:
        return self._read("log")

    def _read(self, name: str) -> str:
        return (self.folder / name).read_text(encoding="utf-8") if (self.folder / name).exists() else ""
