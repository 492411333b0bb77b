"""Imports modules while a node runs: without stopping its event loop, and never from another release.

A node outlives deployments, which may replace or delete its files.
"""

from __future__ import annotations

import asyncio
import gc
import subprocess
import sys
import threading
from contextlib import suppress
from importlib import import_module, invalidate_caches
from typing import Final

from peercron.system.host import installation
from peercron.system.host.file_status import exists
from peercron.version import __version__

CHANGED: Final = "peercron or one of its libraries was replaced or deleted on the disk since the node has started"
ADVICE: Final = "stop all processes of the application on this host, and start them again"

TRIAL_S_MAX: Final = 120.0
#: Succeeds if the release on the disk is whole, and not older than that of its argument.
_TRIAL: Final = """
import sys, peercron.daemon.run, peercron.daemon.http.route_table, peercron.embedded.host_node.run
from packaging.version import Version
sys.exit(Version(peercron.version.__version__) < Version(sys.argv[1]))
"""

#: Two threads that import at once can get each other's unfinished modules.
_one_at_a_time: Final = threading.Lock()
#: The modules that were there before an import that is running or has failed. Others may be unfinished, or foreign.
_sound: set[str] | None = None


class NotLoaded(OSError):
    """A module cannot be imported now. The message says why, and what to do."""


async def load(module: str) -> None:
    """Import a module in a thread, so that an `import` statement then finds it at once. Raises NotLoaded."""
    if module not in sys.modules or (_sound is not None and module not in _sound):
        await asyncio.to_thread(_import, module)


async def is_upgraded() -> bool:
    """Return whether an upgrade has replaced this node's code, and a new node could start with it."""

    def trial() -> bool:
        command, quiet = [sys.executable, "-P", "-c", _TRIAL, __version__], subprocess.DEVNULL
        with suppress(OSError, subprocess.TimeoutExpired):
            if installation.installed() != installation.AT_START and exists(installation.VERSION_FILE):
                return not subprocess.call(command, stdout=quiet, stderr=quiet, timeout=TRIAL_S_MAX)
        return False

    return await asyncio.to_thread(trial)


def _import(module: str) -> None:
    global _sound  # noqa: PLW0603 - it describes `sys.modules`
    with _one_at_a_time:
        try:
            _require_same_releases()
            _sound = set(sys.modules) if _sound is None else _sound
            invalidate_caches()
            gc.disable()  # its collections would find little, and stop the event loop
            import_module(module)
            _require_same_releases()
        except Exception as error:
            raise NotLoaded(f"the node cannot load its code for HTTP: {error}; {ADVICE}") from error
        else:
            gc.freeze()
        finally:
            gc.enable()
        _sound = None


def _require_same_releases() -> None:
    if installation.installed() != installation.AT_START:
        raise ImportError(CHANGED)
