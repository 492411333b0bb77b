"""Tells the scripts of a node's application from those that have guessed its port, and belong to another one."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final

from peercron.client.program_code import ProgramCode
from peercron.errors import ConfigError, Problem
from peercron.execution.attached.processes import AttachedProcesses

#: A node outlives deployments. It remembers this many places of its application's code.
VERSIONS_KEPT: Final = 32


class OwnCode:
    """The code of the application in `folder`. `first` is that of the process that has started the node."""

    def __init__(self, folder: Path, first: ProgramCode | None, processes: AttachedProcesses) -> None:
        self._folder, self._processes = folder, processes
        self._versions = deque([first] if first else [], maxlen=VERSIONS_KEPT)
        processes.on_change.append(self._learn)

    def check(self, script: ProgramCode, callee: str, in_cluster: Callable[[], set[str]]) -> None:
        """Raise ConfigError if the script belongs to another application.

        `callee` is "module:name" of the function that it calls, or "". `in_cluster` returns the top-level packages of
        the cluster's jobs, which other hosts may run.
        """
        if self._versions and (why := self._difference(script, callee, in_cluster)):
            what = f"this program names none, and the default port belongs to the application in {self._folder}"
            advice = "create your application's Node with its data_dir first, or name its node in PEERCRON_ADDR"
            raise ConfigError([Problem("data_dir", f"{what}, {why}; {advice}")])

    def _difference(self, script: ProgramCode, callee: str, in_cluster: Callable[[], set[str]]) -> str:
        packages, known = script["packages"], {name for each in self._versions for name in each["packages"]}
        for name, path in packages.items():
            versions = [each for each in self._versions if name in each["packages"]]
            if versions and all(each["root"] == script["root"] and each["packages"][name] != path for each in versions):
                return f"whose {name} is {versions[-1]['packages'][name]} and not {path}"
        called = package_of(callee)
        needed = [called] if called in packages else list(packages)
        if needed and known.isdisjoint(needed) and in_cluster().isdisjoint(needed):
            return f"which does not have {packages[needed[0]]}"
        return ""

    def _learn(self) -> None:
        for process in self._processes.declared:
            if (code := process.declaration.get("code")) and code not in self._versions:
                self._versions.append(code)


def package_of(target: str) -> str:
    """Return the top-level package of "module:name"."""
    return target.partition(":")[0].partition(".")[0]
