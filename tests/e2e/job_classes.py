"""Job classes for the system tests: some use the job context, and some misbehave (block, crash, use memory, fork)."""

from __future__ import annotations

import ctypes
import os
import threading
from pathlib import Path

from peercron import Job, PlainRunContext, RunContext

FOLDER = "folder"


class Counts(Job):
    """Writes "ATTEMPT NODE STEP" to the file `steps` for each step, and saves a checkpoint after each step."""

    def run(self, ctx: PlainRunContext) -> None:
        step = ctx.last_checkpoint_as(int) or 0
        with (Path(ctx.params[FOLDER]) / "steps").open("a", encoding="utf-8") as steps:
            while not ctx.cancelled.wait(0.05):
                steps.write(f"{ctx.attempt} {ctx.node} {step}\n")
                steps.flush()
                step += 1
                ctx.checkpoint(step)


class CountsShared(Job):
    """Like `Counts`, but holds a lock, and counts its steps in the shared state."""

    def run(self, ctx: PlainRunContext) -> None:
        with ctx.lock("steps/file"), (Path(ctx.params[FOLDER]) / "steps").open("a", encoding="utf-8") as steps:
            while not ctx.cancelled.wait(0.01):
                step = ctx.state.incr("steps/count")
                print(ctx.attempt, ctx.node, step, file=steps, flush=True)
                ctx.checkpoint(step)


class Shares(Job):
    """Uses a lock, the shared state and a queue in one run."""

    overlap = "queue_all"

    async def run(self, ctx: RunContext) -> None:
        async with ctx.lock("search/index", ttl="30s", wait="10s") as lock:
            n = await ctx.state.incr("search/generation")
            await ctx.queue("mail").put({"generation": n}, key=ctx.run_id)
            await ctx.checkpoint({"done": n, "token": lock.token})


class First(Job):
    """One of the contending nodes does the slot's work. The second attempt uses the checkpoint of the first one."""

    mode = "contend"
    losers = "skip"

    async def run(self, ctx: RunContext) -> None:
        async with ctx.lock("search/first", wait="10s"):
            if ctx.last_checkpoint is None:
                await ctx.checkpoint(ctx.node)
                raise RuntimeError("fail, so that the next node continues")
            await ctx.state.put("search/first", [ctx.last_checkpoint, ctx.node])


class Blocks(Job):
    """Blocks its event loop in C code, so that it cannot react to a cancellation."""

    kill_grace = "500ms"

    async def run(self, ctx: RunContext) -> None:
        _note(ctx, "blocks")
        while True:
            ctypes.CDLL(None).sleep(3_600)


class Vanishes(Job):
    def run(self, ctx: PlainRunContext) -> None:
        os._exit(7)


class Eats(Job):
    memory_max = "192MiB"

    def run(self, ctx: PlainRunContext) -> None:
        eaten = []
        while True:
            eaten.append(bytearray(16 << 20))


class Forks(Job):
    """Starts processes outside its process tree and session, with an empty environment. One of them uses a whole core.

    More busy processes would slow down the nodes, because the kernel may divide CPU time between sessions (autogroup),
    and each of these processes has a session of its own.
    """

    kill_grace = "500ms"

    def run(self, ctx: PlainRunContext) -> None:
        for work in ("while :; do :; done", "sleep 3600", "sleep 3600", "sleep 3600"):
            if os.fork() == 0:
                os.setsid()
                if os.fork() == 0:
                    os.execve("/bin/sh", ["sh", "-c", work], {})
                os._exit(0)
        _note(ctx, "forks")
        threading.Event().wait()


class Harmless(Job):
    """A normal job that runs at the same time as the misbehaving ones."""

    async def run(self, ctx: RunContext) -> None: ...


def _note(ctx: RunContext | PlainRunContext, name: str) -> None:
    (Path(ctx.params[FOLDER]) / name).write_text(f"{os.getpid()}\n", encoding="ascii")
