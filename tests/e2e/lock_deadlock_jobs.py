"""Three jobs whose locks form a deadlock. The first job uses the job context, the second the command line, the third
the HTTP API.

Each job takes its first lock, creates the file NAME-holds, and waits for the file NAME-go. Then it requests the lock
that the next job holds. It writes "MILLISECONDS RESULT" of that request to the file NAME.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

from peercron import Job, RunContext
from peercron.errors import Refused

ROOT = Path(__file__).parents[2]
#: Job name -> the lock that it takes first, and the lock that it requests next.
CYCLE = {"context": ("circle/a", "circle/b"), "shell": ("circle/b", "circle/c"), "script": ("circle/c", "circle/a")}
WAIT = "30s"
POLL_S = 0.01
#: The result of a request that was granted.
ACQUIRED = "acquired"


class Context(Job):
    """Uses ctx.lock. The nodes find this class with --import."""

    async def run(self, ctx: RunContext) -> None:
        folder, (first, second) = Path(ctx.params["folder"]), CYCLE["context"]
        async with ctx.lock(first, wait=WAIT):
            (folder / "context-holds").touch()
            while not (folder / "context-go").exists():  # noqa: ASYNC110 - there is no event for a new file
                await asyncio.sleep(POLL_S)
            begun_s, result = time.monotonic(), ACQUIRED
            try:
                async with ctx.lock(second, wait=WAIT):
                    pass
            except Refused as error:
                result = error.code
            write_result(folder, "context", begun_s, result)


def shell() -> str:
    """Return a shell command that takes its first lock with `peercron lock acquire`, and then requests the second."""
    first, second = CYCLE["shell"]
    acquire = f"{shlex.quote(sys.executable)} -m peercron lock acquire --wait {WAIT}"
    with_first_lock = f"""
        cd "$PEERCRON_PARAM_FOLDER"; touch shell-holds
        while [ ! -e shell-go ]; do sleep {POLL_S}; done
        cd {shlex.quote(str(ROOT))}; begun=$(date +%s%N)
        result=$({acquire} {second} -- true 2>&1) && result="{ACQUIRED}"
        took=$(( ($(date +%s%N) - begun) / 1000000 ))
        cd "$PEERCRON_PARAM_FOLDER"; echo "$took $result" > shell.new; mv shell.new shell
    """
    return f"cd {shlex.quote(str(ROOT))} && {acquire} {first} -- sh -c {shlex.quote(with_first_lock)}"


def script() -> None:
    """Take the locks over HTTP with the token of the attempt. The cluster releases the locks when the attempt ends."""
    folder, (first, second) = Path(os.environ["PEERCRON_PARAM_FOLDER"]), CYCLE["script"]
    acquire(first)
    (folder / "script-holds").touch()
    while not (folder / "script-go").exists():
        time.sleep(POLL_S)
    begun_s, result = time.monotonic(), ACQUIRED
    try:
        acquire(second)
    except urllib.error.HTTPError as error:
        result = json.load(error)["code"]
    write_result(folder, "script", begun_s, result)


def acquire(lock: str) -> None:
    run, token = os.environ["PEERCRON_RUN_ID"], int(os.environ["PEERCRON_FENCING_TOKEN"])
    body = {"owner": f"script/{os.getpid()}", "wait": WAIT, "run": run, "attempt": token}
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {os.environ['PEERCRON_TOKEN']}"}
    url = f"{os.environ['PEERCRON_URL']}/v1/locks/{lock}:acquire"
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), headers)).close()


def write_result(folder: Path, name: str, begun_s: float, result: str) -> None:
    file = folder / f"{name}.new"
    file.write_text(f"{(time.monotonic() - begun_s) * 1_000:.0f} {result}\n", encoding="utf-8")
    file.rename(folder / name)


if __name__ == "__main__":
    script()
