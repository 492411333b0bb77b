"""An application that attaches to its node. It is a program that runs until SIGTERM, and an ASGI and a WSGI app.

APP_DATA is its data directory, APP_NAME appears in its calls, and APP_PEERS is the argument `peers`. APP_PORTS replaces
the default ports, which belong to the machine. Release 0.3.0 can run this file too.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import signal
import sys
from pathlib import Path

import peercron
from peercron import every, job
from peercron.embedded import peers

FOLDER = Path(os.environ.get("APP_DATA", "."))
if ports := os.environ.get("APP_PORTS"):
    peers.DEFAULT = tuple(ports.split(","))


# On a busy machine, the cluster may have no leader for a second. A process for each run would make it busier.
@every("1s", misfire={"policy": "all"}, in_process="APP_TICKS_IN_NODE" not in os.environ)
def tick() -> None:
    """Do nothing. The test only reads the slots in the ledger."""


@job
def note(text: str) -> None:
    with open(FOLDER / "calls", "a", encoding="utf-8") as file:
        file.write(f"{text} in {os.environ['APP_NAME']}\n")


def arguments():
    options = os.environ.get("APP_OPTIONS", "").split()
    return {"peers": os.environ.get("APP_PEERS"), "jobs": [tick, note], "data_dir": FOLDER, "options": options}


def report(node) -> None:
    facts = {"address": node.address, "urls": node.urls, "aiohttp": "aiohttp" in sys.modules}
    (FOLDER / f"{os.getpid()}.new").write_text(json.dumps(facts), encoding="ascii")
    (FOLDER / f"{os.getpid()}.new").rename(FOLDER / f"{os.getpid()}.process")


async def asgi(scope, receive, send) -> None:
    assert scope["type"] == "lifespan"
    await receive()
    async with peercron.Node(**arguments()) as node:
        await note.enqueue("started")
        report(node)
        await send({"type": "lifespan.startup.complete"})
        await receive()
    await send({"type": "lifespan.shutdown.complete"})


async def main() -> None:
    logging.basicConfig(format="%(name)s %(levelname)s %(message)s")
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with peercron.Node(**arguments()) as node:
        report(node)
        await stopped.wait()


if __name__ == "__main__":
    if sys.argv[1:]:  # a management command
        peercron.Node(**arguments())
        asyncio.run(note.enqueue(sys.argv[1]))
    else:
        asyncio.run(main())
