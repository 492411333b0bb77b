"""Starts the node of an application for a command that enqueues a call while the application is down.

That node only stores: it plans no slot and takes no run. It ends after `connections.LINGER_S`, or when a process of the
application attaches. It has the arguments of the application's last node, which a command does not know.
"""

from __future__ import annotations

import json
import os
import threading
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from peercron.client import application
from peercron.client.launcher.node_enabled import Reason, why_not_attached
from peercron.client.launcher.node_process import NodeStarter
from peercron.client.launcher.node_spec import NodeSpec, setting_variables
from peercron.client.node_directory import is_starting, read_record
from peercron.clock import SystemClock
from peercron.errors import ConfigError, Problem
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.file_status import exists
from peercron.system.host.systems import is_linux

#: The file with the `NodeSpec` of the last node, and the names of its variables. Their values may be secrets.
LAST_SPEC: Final = "node.spec"

_lock = threading.Lock()


def remember(folder: Path, spec: NodeSpec) -> None:
    """Store how to start this node again. A node that needs other hosts cannot take calls alone."""
    if spec.get("only_stores"):
        return
    with suppress(OSError):  # if the disk is full, the node says so
        if spec["is_one_host"] and not spec["leaves"]:
            text = json.dumps({"spec": spec, "variables": setting_variables()})
            write_atomically(folder / LAST_SPEC, text.encode(), durable=True)
        else:
            (folder / LAST_SPEC).unlink(missing_ok=True)


def start_if_down() -> None:
    """Start the node if this process's application has none now. Raises ConfigError and OSError."""
    found = None if application.addresses_of_environment() else application.find_application()
    if found is None or not is_linux() or not found.may_start_for_calls or is_starting(found.folder):
        return
    if why_not_attached(None) not in (None, Reason.COMMAND):  # the calls of a test must not wait for the next server
        return
    if last := _read_last(found.folder):
        with _lock:
            _starter(found.folder, last).try_start()


def _read_last(folder: Path) -> str:
    """Return the text of LAST_SPEC, or "" if a node of this process would found a cluster, or write as another user."""
    record = read_record(folder)[0]
    with suppress(OSError):
        has_data = record is not None and exists(folder / record.directory / "identity.json")
        if has_data and (folder / LAST_SPEC).stat().st_uid == os.geteuid():
            return (folder / LAST_SPEC).read_text(encoding="utf-8").strip("\0")  # as after a power failure
    return ""


@cache
def _starter(folder: Path, text: str) -> NodeStarter:
    """Return one starter for all calls, so that it pauses between the starts of a node that fails."""
    last = json.loads(text)
    if missing := [name for name in last["variables"] if name.startswith("PEERCRON_") and name not in os.environ]:
        advice = f"to start its node, this command needs the same variables: set {', '.join(missing)}"
        raise ConfigError([Problem("enqueue", f"the application in {folder} does not run; {advice}")])
    spec: NodeSpec = last["spec"] | {"only_stores": True}
    spec["identity"]["began_s"] = SystemClock().monotonic()
    return NodeStarter(folder, spec)
