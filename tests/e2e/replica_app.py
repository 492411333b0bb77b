"""One replica of an application without a volume: `python replica_app.py EXPECT [RECOVER_AFTER]`."""

import asyncio
import logging
import os
import signal
import sys
from pathlib import Path

import peercron


def record(line):
    with Path(os.environ["RECORD"]).open("a") as file:
        file.write(f"{line}\n")


@peercron.job
def remind(text: str) -> None:
    record(text)


@peercron.every("1s")
def tick() -> None:
    record("tick")


async def main(expect, recover_after=None):
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    jobs, secret = [remind, tick], ["--secret-file", os.environ["SECRET"]]
    node = peercron.Node(
        "app:7400", jobs, in_process=True, expect=int(expect), recover_after=recover_after, options=secret
    )
    async with node:
        logging.getLogger("app").warning("serves")
        if delay := os.environ.get("DELAY"):
            await node.ready(120)
            await remind.using(delay=delay).enqueue("delayed")
            record("queued")
        await stopping.wait()


if __name__ == "__main__":
    logging.basicConfig()
    asyncio.run(main(*sys.argv[1:]))
