"""Jobs that run in the process of the tests."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
import threading

import peercron

#: Words that the jobs have added. The tests see them only if a job ran in the process of the tests.
SEEN: list[str] = []
RELEASE = threading.Event()
CONTEXTS: list[peercron.PlainRunContext] = []


@peercron.job(in_process=True)
async def notes(word: str = "hello") -> dict[str, int]:
    SEEN.append(word)
    sys.stdout.write(f"noted {word}\n")
    return {"pid": os.getpid()}


@peercron.job(in_process=True)
async def talks() -> None:
    sys.stdout.write("x" * (5 << 20) + "\n")


@peercron.job(in_process=True)
async def fails() -> None:
    raise ValueError("no pool")


@peercron.job(in_process=True)
def tells_its_secret() -> None:
    sys.stdout.write(f"using {os.environ['WORD']}\n")
    try:
        raise OSError(os.environ["WORD"])
    except OSError as error:
        logging.getLogger("shop").exception("no login with %s", os.environ["WORD"])
        raise ValueError(f"no pool at {os.environ['WORD']}") from error


@peercron.job(in_process=True)
async def fails_at_length() -> None:
    raise ValueError("x" * 100_000)


@peercron.job(in_process=True)
async def exits() -> None:
    sys.exit(3)


@peercron.job(in_process=True)
def exits_in_a_thread() -> None:
    sys.exit(3)


@peercron.job(in_process=True)
async def exits_without_error() -> None:
    sys.exit()


@peercron.job(in_process=True)
async def waits() -> None:
    sys.stdout.write("waits\n")
    try:
        await asyncio.Event().wait()
    finally:
        sys.stdout.write("cancelled\n")


@peercron.job(in_process=True)
async def stops_its_helper(ctx: peercron.RunContext, then_waits: bool = False) -> None:
    helper = asyncio.create_task(asyncio.Event().wait())
    ctx.cancelled.set()
    if not then_waits:
        helper.cancel()
    await helper
    SEEN.append("done")


@peercron.job(in_process=True)
async def returns_too_much() -> dict[str, str]:
    return {"rows": "x" * 20_000}


@peercron.job
async def elsewhere() -> None: ...


@peercron.job(in_process=False)
def own_process() -> None:
    sys.stdout.write(f"{os.getpid()} {os.getcwd()} {os.environ.get('DEPLOYMENT')}\n")


@peercron.job(in_process=False)
def fails_in_own_process() -> None:
    sys.stdout.write("working\n")
    try:
        {}["price"]
    except KeyError as error:
        raise ValueError("no price") from error


@peercron.job
def blocks(ctx: peercron.PlainRunContext) -> None:
    """Runs until the test ends it, even after its cancellation."""
    CONTEXTS.append(ctx)
    sys.stdout.write("waits\n")
    RELEASE.wait(30)
    sys.stdout.write("released\n")
