"""Turns an attempt into the call that creates its container. No value of a variable becomes an argument."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from peercron.execution.containers.engine import CLIENT_VARIABLES, PROXY_VARIABLES
from peercron.execution.guardian.protocol import Launch
from peercron.first_use import lazy_pattern

#: The engines read `--env-file` by lines of less than 64 KiB.
ENV_LINE_BYTES_MAX: Final = 60 * 1024
_ENV_LINE: Final = lazy_pattern(r"\w[\w.-]*=[^\r\n\ud800-\udfff]*")
#: Further variables that change what a client does.
_RUNTIME_VARIABLES: Final = lazy_pattern(r"LD_\w+|GO(DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|.*\*")


class Creation(NamedTuple):
    arguments: list[str]
    #: Standard input of the client: the variables that fit into a line.
    env_file: bytes
    #: The other variables. The client gets them in its own environment, and their names as arguments.
    inherited: dict[str, str]


def creation_of(launch: Launch, name: str, variables: Mapping[str, str]) -> Creation:
    """Return the call that creates the container. Raises ValueError if a variable cannot be passed."""
    container = launch["container"]
    lines, inherited = _split(variables)
    # The engine's own log would keep the output without a limit, and with its secrets.
    arguments = ["create", f"--name={name}", "--pull=never", "--log-driver=none", "--env-file=/dev/stdin"]
    arguments += ["--stop-timeout=0"]  # otherwise `rm --force` of podman grants its own grace period
    arguments += [f"--env={variable}" for variable in inherited]
    arguments += [
        f"--label=peercron.{label}={launch['attempt'][key]}" for label, key in (("job", "job_key"), ("run", "run_id"))
    ]
    options = {
        "entrypoint": container["entrypoint"],
        "network": container["network"],
        "user": container["user"],
        "workdir": container["workdir"],
        "pids-limit": container["processes"],
        "memory": container["memory"],
        "memory-swap": container["memory"],  # the sum of memory and swap
    }
    arguments += [f"--{option}={value}" for option, value in options.items() if value]
    arguments += [f"--volume={mount}" for mount in (*container["mounts"], *_own_mounts(launch))]
    arguments += ["--init"] * container["init"] + ["--interactive"] * ("input" in launch)
    return Creation([*arguments, "--", container["image"], *container["command"]], b"".join(lines), inherited)


def _split(variables: Mapping[str, str]) -> tuple[list[bytes], dict[str, str]]:
    lines, inherited = [], {}
    for name, value in variables.items():
        line = f"{name}={value}"
        if "\0" in line:
            raise ValueError(f"environment entry {name}: the value must not contain a NUL character")
        if _ENV_LINE.fullmatch(line) and len(line.encode()) <= ENV_LINE_BYTES_MAX:
            lines.append(f"{line}\n".encode())
        elif any(pattern.fullmatch(name) for pattern in (CLIENT_VARIABLES, PROXY_VARIABLES, _RUNTIME_VARIABLES)):
            raise ValueError(f"environment entry {name}: must be one line of text, because the engine reads it too")
        else:
            inherited[name] = value
    return lines, inherited


def _own_mounts(launch: Launch) -> Iterator[str]:
    """Yield mounts for the files that peercron's variables name. `z` lets SELinux allow the access."""
    # `z` changes the SELinux label of the file. That is acceptable for the job's copy, but not for the node's CA file.
    of_ca = "ro,z" if "authorities" in launch else "ro"
    for name, options in (("PEERCRON_RESULT", "z"), ("PEERCRON_RESULTS", "ro,z"), ("PEERCRON_CACERT", of_ca)):
        if path := launch["variables"].get(name):
            yield f"{path}:{path}:{options}"


def prepare_mounts(launch: Launch) -> None:
    """Open the result files to the container's user. Raises ValueError if the source of a mount is missing."""
    for name, mode in (("PEERCRON_RESULT", 0o666), ("PEERCRON_RESULTS", 0o644)):
        if path := launch["variables"].get(name):
            os.chmod(path, mode)  # their folder keeps other users of the host out
    for mount in launch["container"]["mounts"]:
        source = mount.partition(":")[0]
        try:
            if source.startswith("/"):
                os.stat(source)
        except (FileNotFoundError, NotADirectoryError):  # docker would create an empty folder
            raise ValueError(f"cannot start: container.mounts: {source} does not exist on this node") from None
        except PermissionError:  # a daemon may have more rights than this process
            continue
