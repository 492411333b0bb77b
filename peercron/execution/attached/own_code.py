"""Tells the scripts of a node's application from those that have guessed its port, and belong to another one."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final

from peercron.client.program_code import ProgramCode
from peercron.errors import ConfigError, Problem
from peercron.execution.attached.processes import AttachedProcesses

#: A node outlives deployments. It remembers this many places of its application's code.
VERSIONS_KEPT: Final = 32

log = logging.getLogger(__name__)


class OwnCode:
    """The code of the application in `folder`. `first` is that of the process that has started the node."""

    def __init__(self, folder: Path, first: ProgramCode | None, processes: AttachedProcesses) -> None:
        self._folder, self._processes = folder, processes
        self._versions = deque([first] if first else [], maxlen=VERSIONS_KEPT)
        #: The copies of the code that the log has named.
        self._logged: deque[str] = deque(maxlen=VERSIONS_KEPT)
        processes.on_change.append(self._learn)

    def check(self, script: ProgramCode, callee: str, in_cluster: Callable[[], set[str]]) -> None:
        """Raise ConfigError if the script belongs to another application. Log a warning if it has a copy of this one.

        `callee` is "module:name" of the function that it calls, or "". `in_cluster` returns the top-level packages of
        the cluster's jobs, which other hosts may run.
        """
        if self._versions and (why := self._difference(script, callee, in_cluster)):
            what = f"this program names none, and the default port belongs to the application in {self._folder}"
            advice = "create your application's Node with its data_dir first, or name its node in PEERCRON_ADDR"
            raise ConfigError([Problem("data_dir", f"{what}, {why}; {advice}")])

    def _difference(self, script: ProgramCode, callee: str, in_cluster: Callable[[], set[str]]) -> str:
        packages, known = script["packages"], {name for each in self._versions for name in each["packages"]}
        called = package_of(callee)
        moved = [name for name in packages if name in known and self._is_elsewhere(name, script)]
        if moved and not self._is_copy(script, called, shared=known.difference(moved)):
            own = next(each["packages"][moved[0]] for each in reversed(self._versions) if moved[0] in each["packages"])
            return f"whose {moved[0]} is {own} and not {packages[moved[0]]}"
        needed = [called] if called in packages else list(packages)
        if needed and known.isdisjoint(needed) and in_cluster().isdisjoint(needed):
            return f"which does not have {packages[needed[0]]}"
        if moved and (path := packages[moved[0]]) not in self._logged:
            self._logged.append(path)
            reason = "it has guessed this node's port; if it is meant for another node, name that in PEERCRON_ADDR"
            log.warning("script_from_copy", extra={"code": path, "reason": reason})
        return ""

    def _is_elsewhere(self, name: str, script: ProgramCode) -> bool:
        versions = (each for each in self._versions if name in each["packages"])
        return all(
            each["root"] == script["root"] and each["packages"][name] != script["packages"][name] for each in versions
        )

    def _is_copy(self, script: ProgramCode, called: str, shared: set[str]) -> bool:
        """Return whether most packages of the script, and the one that it calls, have most lines of the application's.

        Names tell too little: many applications have a module `tasks`, and a job `send_mail` in it. The `shared`
        packages, which are the same files for both, tell nothing.
        """
        own = [each.get("samples", {}) for each in self._versions]
        alike = {
            name: any(
                2 * len({*sample} & {*each[name]}) > min(len(sample), len(each[name])) for each in own if name in each
            )
            for name, sample in script.get("samples", {}).items()
            if sample and name not in shared
        }
        return alike.get(called, True) and 2 * sum(alike.values()) > len(alike)

    def _learn(self) -> None:
        for process in self._processes.declared:
            if (code := process.declaration.get("code")) and code not in self._versions:
                self._versions.append(code)


def package_of(target: str) -> str:
    """Return the top-level package of "module:name"."""
    return target.partition(":")[0].partition(".")[0]
