"""Job classes that the tests of workers run. Some of them misbehave."""

from __future__ import annotations

import asyncio
import ctypes
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from peercron import Job


class Hello(Job):
    async def run(self, ctx: Any) -> None:
        sys.stdout.write(
            f"{ctx.job} {ctx.attempt} {ctx.token} {ctx.params} {ctx.last_checkpoint} {os.environ['MORE']}\n"
        )
        ctx.log.info("logged")
        sys.stdout.write(f"{Path.cwd()} {os.environ['HOME']} {threading.current_thread() is threading.main_thread()}\n")


class Plain(Job):
    def run(self, ctx: Any) -> None:
        sys.stdout.write(f"in a thread: {threading.current_thread() is not threading.main_thread()}\n")
        asyncio.run(asyncio.sleep(0))  # would fail in a thread that runs an event loop already


class Raises(Job):
    async def run(self, ctx: Any) -> None:
        raise ValueError("no such page\nsecond line")


class Exits(Job):
    def run(self, ctx: Any) -> None:
        sys.exit(3)


class Vanishes(Job):
    def run(self, ctx: Any) -> None:
        os._exit(7)


class Crashes(Job):
    def run(self, ctx: Any) -> None:
        ctypes.string_at(0)


class Waits(Job):
    """A coroutine that cleans up when it is cancelled."""

    async def run(self, ctx: Any) -> None:
        sys.stdout.write("waits\n")
        try:
            await asyncio.sleep(3_600)
        except asyncio.CancelledError:
            sys.stdout.write(f"cleans up: {ctx.cancelled.is_set()}\n")
            raise


class WaitsInThread(Job):
    def run(self, ctx: Any) -> None:
        sys.stdout.write("waits\n")
        ctx.cancelled.wait(3_600)
        sys.stdout.write("cancelled\n")


class Blocks(Job):
    """Blocks the event loop in C code, so that the job cannot be cancelled."""

    async def run(self, ctx: Any) -> None:
        sys.stdout.write("blocks\n")
        ctypes.CDLL(None).sleep(3_600)
        ctypes.CDLL(None).sleep(3_600)


class AllocatesMemory(Job):
    def run(self, ctx: Any) -> None:
        blocks = []
        while True:
            blocks.append(bytearray(16 << 20))


class Forks(Job):
    """Leaves orphaned grandchildren in other sessions, with an empty environment, and waits."""

    def run(self, ctx: Any) -> None:
        for n in range(3):
            if os.fork() == 0:
                os.setsid()
                if os.fork() == 0:
                    os.execve("/bin/sleep", ["sleep", f"36{n}"], {})
                os._exit(0)
        (Path(ctx.params["folder"]) / "forked").write_text(f"{os.getpid()}\n")
        threading.Event().wait()


class Multiplies(Job):
    """Starts many children and waits."""

    def run(self, ctx: Any) -> None:
        for _ in range(60):
            if os.fork() == 0:
                os.execv("/bin/sleep", ["sleep", "60"])
        threading.Event().wait()


class LeavesThings(Job):
    """Fails, and leaves a daemon thread and a child process running."""

    async def run(self, ctx: Any) -> None:
        threading.Thread(target=threading.Event().wait, daemon=True).start()
        child = await asyncio.create_subprocess_exec("sleep", "3600")
        (Path(ctx.params["folder"]) / "left").write_text(f"{child.pid}\n")
        raise ValueError("too early")


class Deadline(Job):
    async def run(self, ctx: Any) -> None:
        sys.stdout.write(f"{ctx.deadline is not None}\n")
        await asyncio.sleep(3_600)


class NotAJob:
    pass


class PrintsPid(Job):
    def run(self, ctx: Any) -> None:
        sys.stdout.write(f"{os.getpid()}\n")


class Priority(Job):
    """Prints its nice value and its oom_score_adj."""

    def run(self, ctx: Any) -> None:
        sys.stdout.write(f"{os.nice(0)} {Path('/proc/self/oom_score_adj').read_text()}")


class Pushed(Job):
    def run(self, ctx: Any) -> None:
        sys.stdout.write(f"{ctx.event}: {len(ctx.payload['text'])}\n")


class CountRows(Job):
    def run(self, ctx: Any) -> dict[str, int]:
        return {"rows": ctx.results.get("extract", {}).get("rows", 0) + 1}


class ReturnsAnObject(Job):
    def run(self, ctx: Any) -> dict[str, object]:
        return {"rows": object()}


class LeavesProcess(Job):
    def run(self, ctx: Any) -> None:
        subprocess.Popen(["sh", "-c", os.environ["LINE"]])
