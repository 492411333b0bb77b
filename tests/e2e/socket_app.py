"""An application with calls and a scheduler: `python FILE FOLDER PEER [command]`. The last release runs it too.

It prints what has worked, and ends when its standard input does. As a command, it only makes calls.
"""

import asyncio
import os
import sys
import threading

import peercron
from peercron.contrib.apscheduler import BackgroundScheduler


@peercron.job
def double(text: str) -> str:
    return text * 2


def calls_work(text: str) -> bool:
    calls = [double.enqueue_sync(f"{text}{n}") for n in range(5)]
    return [call.result_sync(60) for call in calls] == [f"{text}{n}" * 2 for n in range(5)]


async def long_call_works() -> bool:
    return await (await double.enqueue("é" * 3_000)).result(60) == "é" * 6_000


async def main(folder: str, peer: str, *command: str) -> None:
    arguments = {"data_dir": folder, "in_process": True, "enabled": not command}
    async with peercron.Node(peer, [double], **arguments) as node:
        await node.ready(60)
        works = [await long_call_works(), await asyncio.to_thread(calls_work, "first")]
        if command:  # it forks while its connection is open
            if not (child := os.fork()):
                os._exit(not calls_work("child"))
            works += [calls_work("parent"), (await asyncio.to_thread(os.waitpid, child, 0))[1] == 0]
            print(all(works), flush=True)
            return
        scheduler, ran = BackgroundScheduler(), threading.Event()
        scheduler.add_job(ran.set, "interval", seconds=1, id="tick")
        scheduler.start()
        works.append(await asyncio.to_thread(ran.wait, 60))
        await asyncio.to_thread(scheduler.shutdown)
        print(all(works), "aiohttp" in sys.modules, flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
