"""Gives the node the environment of its newest process. Checks, pings, webhooks and alerts read their secrets there."""

from __future__ import annotations

import os
from typing import Final

from peercron.client.launcher.node_process import SYSTEMD_VARIABLES
from peercron.execution.attached.processes import AttachedProcesses

#: The node keeps its own values of the variables that begin so. They say how it and its guardian run.
_OWN: Final = ("PEERCRON_", "PYTHON", *SYSTEMD_VARIABLES)


def follow_environment(processes: AttachedProcesses) -> None:
    """Keep `os.environ` up to date from now on. The node outlives the deployment that has started it."""

    def update() -> None:
        if (newest := processes.newest()) is None:
            return
        wanted = newest.declaration["environment"]
        for name in wanted.keys() | os.environ.keys():
            if not name or name.startswith(_OWN) or wanted.get(name) == os.environ.get(name):
                continue
            if name in wanted:
                os.environ[name] = wanted[name]
            else:
                del os.environ[name]

    processes.on_change.append(update)
