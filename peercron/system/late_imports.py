"""Imports modules while a node runs: without stopping its event loop, and never from another release.

A node outlives deployments, which may replace or delete its files. So the node of an application keeps a copy of them.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import shutil
import sys
import threading
from contextlib import suppress
from importlib import import_module, invalidate_caches
from pathlib import Path
from typing import Final

from peercron.system.host import installation
from peercron.system.host.code_copy import CodeCopy

CHANGED: Final = "peercron or one of its libraries was replaced or deleted on the disk since the node has started"
ADVICE: Final = "stop all processes of the application on this host, and start them again"
#: The copy must not take the last room of the data directory, or memory, as it may in /tmp.
SCRATCH: Final = Path("/var/tmp")  # noqa: S108 - the file has no name
#: The folder in the application's data directory into which a node unpacks its copy when it needs it.
UNPACKED: Final = "node.code"
#: The copy takes about 50 ms of processor time, which must not delay the first runs.
COPY_AFTER_S: Final = 1.0

log = logging.getLogger(__name__)

#: Two threads that import at once can get each other's unfinished modules.
_one_at_a_time: Final = threading.Lock()
#: The modules that were there before an import that is running or has failed. Others may be unfinished, or foreign.
_sound: set[str] | None = None
#: The copy with the folder for it, and that folder once the node imports from there.
_copy: tuple[CodeCopy, Path] | None = None
_unpacked: Path | None = None


class NotLoaded(OSError):
    """A module cannot be imported now. The message says why, and what to do."""


async def keep_copy(data_dir: Path) -> None:
    """Copy the code that this node may load later. If no disk has room, the node depends on the installed files."""
    await asyncio.sleep(COPY_AFTER_S)
    await asyncio.to_thread(_make_copy, data_dir)


def _make_copy(data_dir: Path) -> None:
    global _copy  # noqa: PLW0603 - it describes this process
    shutil.rmtree(data_dir / UNPACKED, ignore_errors=True)
    for scratch in (SCRATCH, data_dir):
        with suppress(OSError):
            copy = CodeCopy(installation.PACKAGES, scratch)
            if installation.installed() == installation.AT_START:
                _copy = copy, data_dir.absolute() / UNPACKED
                log.debug("code_copied")
                return
            copy.close()


def moved_code() -> Path | None:
    """Return the folder with this node's release if the installed one has changed. It blocks, and raises OSError."""
    with _one_at_a_time:
        if installation.installed() != installation.AT_START:
            _use_copy()
        return _unpacked


async def load(module: str) -> None:
    """Import a module in a thread, so that an `import` statement then finds it at once. Raises NotLoaded."""
    if module not in sys.modules or (_sound is not None and module not in _sound):
        await asyncio.to_thread(_import, module)


def _import(module: str) -> None:
    with _one_at_a_time:
        try:
            try:
                _import_own(module)
            except Exception:
                if not _use_copy():
                    raise
                _import_own(module)
        except Exception as error:
            raise NotLoaded(f"the node cannot load its code for HTTP: {error}; {ADVICE}") from error


def _import_own(module: str) -> None:
    global _sound  # noqa: PLW0603 - it describes `sys.modules`
    _require_same_releases()
    _sound = set(sys.modules) if _sound is None else _sound
    invalidate_caches()
    gc.disable()  # its collections would find little, and stop the event loop
    try:
        import_module(module)
        _require_same_releases()
        gc.freeze()
    finally:
        gc.enable()
    _sound = None


def _use_copy() -> bool:
    """Import from the copy from now on. Returns False if there is none, or it is in use already. Raises OSError."""
    global _copy, _unpacked
    if _copy is None:
        return False
    copy, folder = _copy
    copy.unpack(folder)
    copy.close()
    _copy, _unpacked = None, folder
    for name in sys.modules.keys() - _sound if _sound is not None else ():
        if name.partition(".")[0] in installation.PACKAGES:
            del sys.modules[name]
            parent, _, child = name.rpartition(".")
            getattr(sys.modules.get(parent), "__dict__", {}).pop(child, None)
    return True


def _require_same_releases() -> None:
    if _unpacked is None and installation.installed() != installation.AT_START:
        raise ImportError(CHANGED)
