"""Runs a single probe of a process, command, URL, TCP port or file."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from peercron.core.model.health_checks import CommandProbe, EndpointProbe, FileProbe, Probe, ProcessProbe, UrlProbe
from peercron.core.model.watched_files import FileIdentity
from peercron.execution.probes.command import run_command
from peercron.execution.probes.file_identity import identify, identify_absence
from peercron.execution.probes.limits import PID_FILE_BYTES_MAX, PROCESS_NAME_BYTES_MAX, THREADS_MAX
from peercron.execution.probes.settling_files import Content, content_of
from peercron.system.late_imports import load
from peercron.system.redaction.credentials import without_passwords
from peercron.system.text.decoding import without_surrogates

if TYPE_CHECKING:
    from peercron.execution.http_calls.http_client import ClientSession


class Result(NamedTuple):
    """The result of one probe, and its reason as text."""

    well: bool
    detail: str
    #: Only from the probe of a file.
    file: FileIdentity | None = None
    content: Content | None = None


class Prober:
    """Runs probes of local processes, commands and files, and of URLs and TCP ports."""

    def __init__(self) -> None:
        self._session: ClientSession | None = None
        #: Separate threads, so that a disk that hangs does not block other work.
        self._threads = ThreadPoolExecutor(THREADS_MAX, "health")

    async def look(self, probe: Probe, host: str, timeout_s: float) -> Result:
        """Run a probe and return its result. A probe that takes longer than `timeout_s` returns a failure.

        `host`: the host of the checked node. A probe that names only a port connects to this host.
        """
        try:
            if isinstance(probe, UrlProbe):
                await load("peercron.execution.http_calls.http_client")
            async with asyncio.timeout(timeout_s):
                result = await self._look(probe, host)
        except TimeoutError:
            return Result(False, f"no answer within {timeout_s:g} s")
        except (OSError, ValueError) as error:
            result = Result(False, str(error) or type(error).__name__)
        return result._replace(detail=without_passwords(without_surrogates(result.detail)))

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def _in_thread(self, look: Callable[[str], Result], argument: str) -> Result:
        return await asyncio.get_running_loop().run_in_executor(self._threads, look, argument)

    async def _look(self, probe: Probe, host: str) -> Result:
        match probe:
            case ProcessProbe(pid_file, name):
                return await self._in_thread(_pid_file, pid_file) if pid_file else await self._in_thread(_name, name)
            case CommandProbe(argv):
                code, last_line = await run_command(argv)
                return Result(code == 0, f"exit code {code}" + (f": {last_line}" if last_line else ""))
            case UrlProbe():
                return await self._url(probe)
            case EndpointProbe(other_host, port):
                return await _endpoint(other_host or host, port)
            case FileProbe(path):
                return await self._in_thread(_file, path)

    async def _url(self, probe: UrlProbe) -> Result:
        from peercron.execution.http_calls import http_client as http

        self._session = self._session or http.open_probe_session()
        return Result(*await http.probe_url(self._session, probe, self._threads))


async def _endpoint(host: str, port: int) -> Result:
    _, writer = await asyncio.open_connection(host, port)
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()
    return Result(True, f"{host} port {port} accepts connections")


def _file(path: str) -> Result:
    try:
        status = os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return Result(False, f"{path} does not exist", identify_absence(path))
    except (OSError, ValueError):  # only this node may have lost sight of it
        return Result(False, f"{path} does not exist")
    return Result(True, f"{path} exists", identify(path, status), content_of(path, status))


def _pid_file(path: str) -> Result:
    with open(path, "rb") as file:
        text = file.read(PID_FILE_BYTES_MAX).split()
    if not text or not text[0].isdigit():
        return Result(False, f"{path} contains no process id")
    pid = int(text[0])
    alive = _state_of(str(pid)) not in (None, b"Z", b"X")
    return Result(alive, f"process {pid} of {path} " + ("is alive" if alive else "is not alive"))


def _name(name: str) -> Result:
    wanted = name.encode()[:PROCESS_NAME_BYTES_MAX]
    for pid in filter(str.isdigit, os.listdir("/proc")):
        if _name_of(pid) == wanted and _state_of(pid) not in (None, b"Z", b"X") and _may_be(pid, name.encode()):
            return Result(True, f"process {pid} has the name {name}")
    return Result(False, f"no process has the name {name}")


def _may_be(pid: str, name: bytes) -> bool:
    """Return False if the kernel has truncated the name, and the command line shows a program with another full name.

    The program is the first word, or for a script a later one. A process that has rewritten its command line passes.
    """
    if len(name) <= PROCESS_NAME_BYTES_MAX:
        return True
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            words = file.read(4_096).split(b"\0")[:-1]
    except OSError:
        return False
    start = name[:PROCESS_NAME_BYTES_MAX]
    programs = [each for each in map(os.path.basename, words) if each.startswith(start)]
    return not programs or programs[0] == name or programs[0].startswith((name + b" ", name + b":"))


def _name_of(pid: str) -> bytes | None:
    try:
        with open(f"/proc/{pid}/comm", "rb") as file:
            return file.read().rstrip(b"\n")
    except OSError:  # the process has ended meanwhile
        return None


def _state_of(pid: str) -> bytes | None:
    """Return the letter of the process state, see proc(5). None: there is no such process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            line = file.read(4_096)
    except OSError:
        return None
    return line[line.rfind(b")") + 2 :][:1]  # the name is in parentheses, and may itself contain parentheses
