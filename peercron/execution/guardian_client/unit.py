"""Lets systemd start the guardian in a unit of its own, so that it survives a restart of the node's unit.

Jobs then run in the sandbox of the guardian's unit. So the node uses that unit only if it has the node's own settings.
"""

from __future__ import annotations

import logging
import os
import re
import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from peercron.errors import ConfigError, Problem
from peercron.execution.constants import GUARDIAN_START_S
from peercron.execution.guardian.protocol import encode
from peercron.execution.interfaces import ExecutionConfig
from peercron.first_use import lazy_pattern
from peercron.system.host.atomic_files import write_atomically
from peercron.system.host.file_status import exists, is_dir
from peercron.system.host.references import SECRET_BYTES_MAX
from peercron.system.service_steps import RESTART, advised

log = logging.getLogger(__name__)

#: Where systemd looks for units. Of two files with the same name, the one in the earlier folder counts.
UNIT_FOLDERS: Final = (
    "/etc/systemd/system.control",
    "/run/systemd/system.control",
    "/run/systemd/transient",
    "/run/systemd/generator.early",
    "/etc/systemd/system",
    "/run/systemd/system",
    "/run/systemd/generator",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
    "/run/systemd/generator.late",
)
#: Lines of [Service] that do not affect jobs, or that the node passes on itself: its environment and credentials.
_NODE_ONLY: Final = lazy_pattern(
    r"(Type|NotifyAccess|Exec(Start|Stop|Reload|Condition)\w*|\w*Environment\w*|\w*Credential\w*|WorkingDirectory"
    r"|(State|Runtime|Logs|Cache|Configuration)Directory\w*|Watchdog\w*|Restart\w*|StartLimit\w*|\w*Kill(Mode|Signal)"
    r"|SendSIG\w*|Timeout\w*|SuccessExitStatus|Standard\w*|Syslog\w*|Log\w*|Delegate|OOMPolicy|ExitType)=.*"
    r"|(CPU|IO)Weight=1000"
)
#: Limits of resources. The guardian's unit must set them if the node's does, but it may have other values.
_LIMIT: Final = lazy_pattern(
    r"(Memory(Min|Low|High|Max|SwapMax)|CPU\w+|IO\w+|TasksMax|Limit\w+|Nice|OOMScoreAdjust|Slice)="
)


class Unit(NamedTuple):
    #: Each line of the sections [Service], as "Key=value", with the file that has it.
    lines: dict[str, Path]
    has_drop_ins: bool


def checked(config: ExecutionConfig) -> ExecutionConfig:
    """Return the settings to run with. They name the guardian's socket only if its unit confines jobs like the node's.

    Otherwise the node logs an error and starts the guardian itself, so that jobs keep the node's sandbox. Raises
    ConfigError instead if the guardian's unit has drop-ins, because jobs would then run without these.
    """
    if config.guardian_socket is None:
        return config
    name, guardian = f"{config.guardian_socket.stem}@.service", Unit({}, has_drop_ins=True)
    try:
        guardian = read_unit(name)
        own = _own_unit()
        node = read_unit(own)
        problem = _difference(node, guardian, name)
        if not problem and (file := _file_with_other_user(node, guardian)):
            problem = f"{name} has User= in {file}, and {own} does not; copy it to /etc/systemd/system/{own}.d/"
            others = {
                path for line, path in guardian.lines.items() if line not in node.lines and path.suffix == ".conf"
            }
            # Without jobs-unconfined.conf, jobs are only more confined.
            guardian = guardian._replace(has_drop_ins=others != {file} or "User=root" not in guardian.lines)
    except OSError as error:
        problem = f"cannot compare the node's unit with {name}: {error}; make the files of both units readable"
    if not guardian.lines and not guardian.has_drop_ins:
        problem = f"{name} is not installed; install it and {config.guardian_socket.name}"
    if not problem:
        return replace(config, ca=_readable_ca(config))
    advice = advised(f"{problem}, then run `systemctl daemon-reload` and restart the node", RESTART)
    if guardian.has_drop_ins:
        raise ConfigError([Problem("--guardian-socket", advice)])
    reason = advised(f"jobs run in the node's unit, so a restart ends them: {advice}", advice)
    log.error("guardian_unit_not_used", extra={"reason": reason})
    return replace(config, guardian_socket=None, guardian_outlives_node=False)


def _difference(node: Unit, guardian: Unit, name: str) -> str:
    """Return which settings of the node's unit the guardian's lacks, and what to do. Empty: none."""
    limits = {limit[0] for line in guardian.lines if (limit := _LIMIT.match(line))}
    missing = [
        line
        for line in node.lines
        if line not in guardian.lines and not _NODE_ONLY.fullmatch(line) and not line.startswith(tuple(limits))
    ]
    if not missing:
        return ""
    keys = ", ".join(dict.fromkeys(f"{line.partition('=')[0]}=" for line in missing))
    files = ", ".join(dict.fromkeys(str(node.lines[line]) for line in missing))
    return f"{name} lacks {keys} of {files}; copy these lines to a file in /etc/systemd/system/{name}.d/"


def _file_with_other_user(node: Unit, guardian: Unit) -> Path | None:
    """Return the file that gives another user to the guardian's unit alone. Such a guardian would refuse the node."""
    files = (path for line, path in guardian.lines.items() if line.startswith("User=") and line not in node.lines)
    return next(files, None)


def read_unit(name: str) -> Unit:
    """Read a unit's file and its drop-ins. A unit that is not installed has no lines. Raises OSError."""
    names = dict.fromkeys((name, re.sub(r"@.*\.service", "@.service", name)))
    files = [path for each in names for folder in UNIT_FOLDERS if exists(path := Path(folder, each))]
    drop_ins: dict[str, Path] = {}
    for path in (Path(folder, f"{each}.d") for folder in UNIT_FOLDERS for each in names):
        for file in sorted(path.iterdir()) if is_dir(path) else ():
            if file.suffix == ".conf":
                drop_ins.setdefault(file.name, file)
    lines = {line: path for path in (*files[:1], *drop_ins.values()) for line in _service_lines(path)}
    return Unit(lines, has_drop_ins=bool(drop_ins))


def _service_lines(path: Path) -> list[str]:
    lines = (line.strip() for line in path.read_text(encoding="utf-8", errors="replace").splitlines())
    text = "\n".join(line for line in lines if not line.startswith(("#", ";")))
    section, found = "", []
    for line in text.replace("\\\n", " ").splitlines():
        key, equals, value = line.partition("=")
        if line.startswith("["):
            section = line
        elif equals and section == "[Service]":
            found.append(f"{key.strip()}={' '.join(value.split())}")
    return found


def _own_unit() -> str:
    """Return the name of the service that this process belongs to. Raises OSError if there is none."""
    groups = Path("/proc/self/cgroup").read_text(encoding="utf-8")
    names: list[str] = re.findall(r"/([^/\n]+\.service)$", groups, re.MULTILINE)
    if not names:
        raise OSError("this process is not a service of systemd")
    return names[-1]


def _readable_ca(config: ExecutionConfig) -> Path | None:
    """Return a CA file that jobs can read. They cannot read the credentials of the node's unit, so they get a copy."""
    folder = os.environ.get("CREDENTIALS_DIRECTORY")
    if config.ca is None or not folder or not config.ca.is_relative_to(folder):
        return config.ca
    copy = config.data_dir / "ca-for-jobs.pem"
    if not exists(copy) or copy.read_bytes() != config.ca.read_bytes():  # the disk may be full
        write_atomically(copy, config.ca.read_bytes(), mode=0o666)  # jobs of an earlier start may be reading the copy
    return copy


def read_credentials() -> dict[str, str]:
    """Return path -> content of the node's systemd credentials. Too large ones are cut just beyond the limit."""
    folder, found = os.environ.get("CREDENTIALS_DIRECTORY"), {}
    for path in Path(folder).iterdir() if folder else ():
        with path.open("rb") as file:
            found[str(path)] = os.fsdecode(file.read(SECRET_BYTES_MAX + 1))
    return found


def request_guardian(address: Path, data_dir: Path, command: Sequence[str], descriptors: Sequence[int]) -> None:
    """Ask systemd for a process that runs `command` with these descriptors and this process's environment.

    The connection cannot serve as the channel to the guardian: systemd keeps a copy of it, so it would not close when
    the guardian dies. This function blocks. Raises OSError.
    """
    request = {
        "command": command,
        "descriptors": descriptors,
        "environment": dict(os.environ),
        "data_dir": str(data_dir),
        "is_writable": os.access(data_dir, os.W_OK),
    }
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(GUARDIAN_START_S)
        try:
            connection.connect(str(address))
        except OSError as error:
            advice = f"see `systemctl status {address.name}`; its SocketUser= must be the node's user"
            raise OSError(f"cannot connect to {address}: {error.strerror or error}; {advice}") from None
        socket.send_fds(connection, [b"\n"], descriptors)
        connection.sendall(encode(request))
