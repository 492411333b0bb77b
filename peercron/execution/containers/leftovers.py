"""Removes the containers that a dead guardian and its shepherds have left."""

from __future__ import annotations

import logging
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from peercron.execution.constants import REMOVAL_S_MAX, REMOVALS_AT_A_TIME
from peercron.execution.containers.removal import SUFFIX, remove_recorded
from peercron.execution.lease import now
from peercron.execution.memory_folder import find_memory_folder

log = logging.getLogger(__name__)


def remove_left_containers(folder: Path) -> dict[str, str]:
    """Remove the recorded containers of the guardian in a folder, whose processes must be dead.

    Returns key of the attempt -> text for users, for each container that stays. This function blocks, so call it in a
    thread. It gives up when no removal has succeeded for REMOVAL_S_MAX.
    """
    parents = filter(None, (folder / "attempts", find_memory_folder(folder / "attempts")))
    paths = sorted(path for parent in parents for path in parent.glob(f"*{SUFFIX}"))
    deadline = now() + REMOVAL_S_MAX

    def remove(path: Path) -> str:
        nonlocal deadline
        problem = remove_recorded(str(path), deadline - now())
        if problem:
            log.error("%s", problem)
        else:
            deadline = now() + REMOVAL_S_MAX
        return problem

    with ThreadPoolExecutor(REMOVALS_AT_A_TIME) as pool:
        return {path.stem: problem for path, problem in zip(paths, pool.map(remove, paths), strict=True) if problem}
