"""Runs one headless Chromium for all tests of a process."""

from __future__ import annotations

import atexit
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

from tests.e2e.processes import wait_for

#: The headless shell comes first. It has the same engine, and builds no window with toolbars around each page.
NAMES = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
CHROMIUM = next(filter(None, map(shutil.which, NAMES)), None)
#: The browser must not update itself, report anything, or contact any host but the page's node.
FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-extensions",
    "--no-proxy-server",
    "--remote-debugging-port=0",
    "--remote-debugging-address=127.0.0.1",
)


def devtools_url(*flags: str) -> str:
    """Return the address of the browser's WebSocket. Starts the browser unless one runs with these further flags."""
    if _started(*flags)[0].poll() is not None:
        _started.cache_clear()
    return _started(*flags)[1]


@cache
def _started(*flags: str) -> tuple[subprocess.Popen[bytes], str]:
    assert CHROMIUM is not None
    profile = Path(tempfile.mkdtemp(prefix="chromium-"))
    as_root = ["--no-sandbox"] if os.geteuid() == 0 else []  # else Chromium refuses to start
    process = subprocess.Popen(
        [CHROMIUM, *FLAGS, *flags, *as_root, f"--user-data-dir={profile}", "about:blank"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    atexit.register(_end, process, profile)
    address = profile / "DevToolsActivePort"
    wait_for(lambda: address.exists() and len(address.read_text().split()) == 2, f"{CHROMIUM} to start")
    port, path = address.read_text().split()
    return process, f"ws://127.0.0.1:{port}{path}"


def _end(process: subprocess.Popen[bytes], profile: Path) -> None:
    """Kill the browser and all its processes, which are in one group."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    shutil.rmtree(profile, ignore_errors=True)
