"""Boots Debian hosts with systemd, each in namespaces of its own and on an overlay that is thrown away."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from tests.polling import until

NAMESPACES = ("--pid", "--mount", "--net", "--ipc", "--uts", "--cgroup")
VARIABLES = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}

execute = partial(subprocess.run, capture_output=True, text=True, check=False)


@dataclass(frozen=True)
class Host:
    pid: int
    variables: Mapping[str, str]

    def attempt(self, script: str, text: str = "") -> subprocess.CompletedProcess[str]:
        command = ["nsenter", "--target", str(self.pid), *NAMESPACES, "sh", "-c", f"exec 2>&1; {script}"]
        return execute(command, input=text, env={**VARIABLES, **self.variables}, timeout=180)

    def run(self, script: str, text: str = "") -> str:
        done = self.attempt(script, text)
        assert done.returncode == 0, f"{script}\n{done.stdout}{self.attempt('journalctl -n 40').stdout}"
        return done.stdout

    def wait_for(self, script: str) -> None:
        """Wait until the script succeeds, for at most 150 s."""
        pause = '[ $(date +%s) -lt $end ] || { echo "$last"; exit 1; }; sleep .5'
        self.run(f"end=$(($(date +%s) + 150)); until last=$(exec 2>&1; {script}); do {pause}; done")

    def path(self, name: str) -> Path:
        """Return the path under which the test reaches a file of the host."""
        return Path(f"/proc/{self.pid}/root{name}")


def control_groups() -> list[str]:
    return re.findall(r"(?m)^\S+ (\S+) cgroup2 rw", Path("/proc/mounts").read_text())


def require_hosts(*programs: str) -> None:
    """Skip the test if this machine cannot boot a host, or lacks one of the programs."""
    programs = ("unshare", "nsenter", "ip", *programs)
    if os.geteuid() or not control_groups() or not all(map(shutil.which, programs)):
        pytest.skip(f"needs root, writable control groups of version 2, and {', '.join(programs)}")
    if execute(["unshare", "--fork", *NAMESPACES, "true"]).returncode:
        pytest.skip("cannot create namespaces")


@contextmanager
def boot(script: str, folder: Path, *arguments: str | Path, variables: Mapping[str, str] = {}) -> Iterator[Host]:
    """Boot a host by a script of this folder. The script gets `folder`, which is new and empty, and the arguments."""
    folder.mkdir()
    log = folder.with_suffix(".log")
    group = Path(control_groups()[0], f"peercron-test-{os.getpid()}-{folder.name}")
    group.mkdir()
    enter = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', group]
    command = [*enter, "unshare", "--kill-child", *NAMESPACES, "bash", Path(__file__).with_name(script), folder]
    with log.open("wb") as output:
        process = subprocess.Popen([*command, *arguments], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        yield Host(asyncio.run(until(lambda: booted(process, log), 300)), variables)
    finally:
        process.kill()
        process.wait()
        asyncio.run(until(lambda: is_removed(group)))


def booted(process: subprocess.Popen[bytes], log: Path) -> int | None:
    """Return the id of the host's systemd, once that has started its units."""
    assert process.poll() is None, log.read_text()
    for pid in map(int, Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()):
        with suppress(FileNotFoundError, ProcessLookupError):
            is_systemd = Path(f"/proc/{pid}/comm").read_text() == "systemd\n"
            if is_systemd and Host(pid, {}).attempt("systemctl is-active test.target").returncode == 0:
                return pid
    return None


def is_removed(group: Path) -> bool:
    with suppress(OSError):  # its processes are still ending
        for folder, _, _ in os.walk(group, topdown=False):
            Path(folder).rmdir()
    return not group.exists()
