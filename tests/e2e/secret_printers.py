"""Jobs that print a secret in ten ways and fail.

`python secret_printers.py print` is a command. `python -m tests.e2e.secret_printers PEER FOLDER` is an application
with a node.
"""

import asyncio
import base64
import json
import os
import shlex
import signal
import sys
import time
from pathlib import Path
from urllib.parse import quote

import peercron


def forms(secret):
    """Return the secret in eight forms. The ninth is written in parts, and the tenth is a traceback."""
    lines = "\n".join(f"> {line}" for line in secret.splitlines())
    encoded = base64.b64encode(secret.encode()).decode()
    return [
        secret,
        lines,
        repr(secret),
        json.dumps(secret),
        shlex.quote(secret),
        quote(secret),
        encoded,
        secret.encode().hex(),
    ]


def print_and_fail(secret, token):
    for form in forms(secret):
        sys.stdout.write(f"{form}\n")
    for character in secret:
        sys.stdout.write(character)
        sys.stdout.flush()
        time.sleep(0.002)
    sys.stdout.write(f"\ntoken {token}\n")
    raise ValueError(f"{token} cannot use {secret}")


class InWorker(peercron.Job):
    def run(self, ctx):
        print_and_fail(os.environ["SECRET"], os.environ["PEERCRON_TOKEN"])


@peercron.job(name="inside", in_process=True, env={"APPLICATION_SECRET": {"env": "APPLICATION_SECRET"}})
async def in_application():
    print_and_fail(os.environ["APPLICATION_SECRET"], "none")


async def run_application(peer, folder):
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with peercron.Node(peer, jobs=[in_application], data_dir=Path(folder)):
        await stopped.wait()


if __name__ == "__main__":
    if sys.argv[1] == "print":
        print_and_fail(os.environ["SECRET"], os.environ["PEERCRON_TOKEN"])
    asyncio.run(run_application(*sys.argv[1:]))
