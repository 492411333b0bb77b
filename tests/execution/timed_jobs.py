"""Plain functions with a timeout, for the tests of reused class processes. Each prints its pid first."""

from __future__ import annotations

import contextvars
import ctypes
import decimal
import fcntl
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import peercron

USER = contextvars.ContextVar("user", default="nobody")
LOCAL = threading.local()
RUN_AT_IMPORT = os.environ.get("PEERCRON_RUN_ID")
if "peercron.execution.class_process" in " ".join(sys.orig_argv):
    decimal.getcontext().prec = 9


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, (os.getpid(), *words))) + "\n")


@peercron.job(timeout="1m")
def looks() -> None:
    variables = [os.environ.get(name) for name in ("PEERCRON_RUN_ID", "ADDED", "HOME")]
    say(*variables, Path.cwd(), USER.get(), vars(LOCAL), decimal.getcontext().prec, RUN_AT_IMPORT)


@peercron.job(timeout="1m")
def changes() -> dict[str, int]:
    say()
    os.environ["ADDED"] = "1"
    del os.environ["HOME"]
    os.chdir("/")
    USER.set("ann")
    LOCAL.user = "ann"
    decimal.getcontext().prec = 3
    subprocess.run([sys.executable, "-S", "-c", "import time\nwhile time.process_time() < 0.1: pass"], check=True)
    assert b"x" * (100 << 20)
    sys.stdout.write("no line feed, ")
    ctypes.CDLL(None).printf(b"from C")
    return {"rows": 1}


@peercron.job(timeout="1m")
def fails(folder: str) -> None:
    say()
    file = Path(folder, "lock").open("w")  # noqa: SIM115 - only the frame holds it
    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    error = ValueError("no such page")
    raise error


@peercron.job(timeout="1m")
def uses_its_client(ctx: Any) -> None:
    say(type(ctx.client).__name__)


@peercron.job(timeout="1m")
def waits(folder: str) -> None:
    say()
    while not Path(folder, "go").exists():
        threading.Event().wait(0.01)


@peercron.job(timeout="1m")
def leaves(what: str) -> None:
    if what == "thread":
        say()
        threading.Thread(target=threading.Event().wait).start()
    elif what == "child":
        say(os.posix_spawn("/bin/sleep", ["sleep", "60"], {}))
    elif what == "orphan":
        say(subprocess.check_output("setsid sleep 60 >/dev/null & echo $!", shell=True, text=True).strip())
    elif what == "client":  # it has the credential of this run
        say()
        vars(sys.modules[__name__])["CLIENT"] = peercron.SyncClient()
    else:
        say()
        sys.exit(0)
    raise ValueError(what)


@peercron.job(timeout="1m", in_process=False)
def isolated() -> None:
    say()


@peercron.job(timeout="1m", kill_grace="1s")
async def coroutine() -> None:
    say()
