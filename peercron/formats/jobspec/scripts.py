"""The keys `script` and `script_file`. Only the program that opens a job file reads the files that it names."""

from __future__ import annotations

import os
import stat
import sys
from typing import Any, Final

from peercron.core.limits import ARGUMENT_BYTES_MAX
from peercron.errors import Problem
from peercron.system.shell.scripts import interpreter_of, normalized_script
from peercron.system.text.decoding import TextError, decode_text

#: No more is read of a script file. With CR CR LF, an empty line takes 3 bytes, and so does a byte-order mark.
_FILE_BYTES_MAX: Final = 3 * (ARGUMENT_BYTES_MAX + 1)
#: A node takes no larger change. Each job is sent with its own copy of a script.
SCRIPTS_BYTES_MAX: Final = 32 * 1024 * 1024
TOO_MANY_SCRIPTS: Final = (
    f"counted once for each job, the scripts of one change must have at most {SCRIPTS_BYTES_MAX >> 20} MiB; "
    "install a shared script on the hosts and run it with `command`, or apply the jobs in parts, without --prune"
)
_TOO_LONG: Final = f"must have at most {ARGUMENT_BYTES_MAX} bytes"
_INSTALL_IT: Final = "install a larger program on the hosts, or use a container"


def checked_script(text: str) -> str:
    """Return the script as a definition holds it. Raises ValueError, with the cause."""
    script = normalized_script(text)
    if not script.strip():
        raise ValueError("must not be empty")
    if "\0" in script:
        raise ValueError("must be text, but has a NUL character; run a compiled program with `command`")
    if (size := len(script.encode(errors="surrogatepass"))) > ARGUMENT_BYTES_MAX:
        raise ValueError(f"{_TOO_LONG}; got {size}; {_INSTALL_IT}")
    if script.lstrip().startswith("#!") and not script.startswith("#!"):
        raise ValueError("must begin with its #! line; remove the blanks and empty lines before it")
    if [os.path.basename(word) for word in interpreter_of(script)] == ["env"]:  # it would start the script for ever
        raise ValueError("must name an interpreter after env in its #! line, as in #!/usr/bin/env bash")
    return script


def read_script(path: str) -> str:
    """Return the script in a file, or in standard input for "-". Raises ValueError, with the path and the cause."""
    try:
        if path == "-":
            data = sys.stdin.buffer.read(_FILE_BYTES_MAX + 1)
        else:
            with open(path, "rb") as file:
                data = file.read(_FILE_BYTES_MAX + 1)
        return checked_script(_decoded(data))
    except OSError as error:
        raise ValueError(f"{path}: cannot be read: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"{'standard input' if path == '-' else path}: {error}") from None


def script_name_of(path: str) -> str | None:
    """Return the name under which the script in this file runs. None: it has no name, as in a pipe."""
    from peercron.core.model.task_kinds import is_valid_script_name

    name = os.path.basename(path)
    is_stream = path in ("-", "/dev/stdin") or path.startswith(("/dev/fd/", "/proc/"))
    return name if is_valid_script_name(name) and not is_stream else None


def scripts_bytes(document: dict[str, Any]) -> int:
    """Return the size of the `script` of all jobs of a job file."""
    scripts = (job.get("script") for job in _jobs_of(document) if isinstance(job, dict))
    return sum(len(script.encode(errors="surrogatepass")) for script in scripts if isinstance(script, str))


def _decoded(data: bytes) -> str:
    if len(data) > _FILE_BYTES_MAX:
        raise ValueError(f"{_TOO_LONG}; {_INSTALL_IT}")
    try:
        return decode_text(data)
    except TextError:
        if data.startswith(b"\x7fELF"):
            return "\0"  # the advice to convert the encoding would mislead
        raise


def insert_script_files(document: dict[str, Any], folder: str) -> list[Problem]:
    """Replace each `script_file` with `script` and `script_name`, and return the problems. Paths start at `folder`."""
    problems, scripts, size = [], dict[str, str](), scripts_bytes(document)
    for number, job in enumerate(_jobs_of(document)):
        if not isinstance(job, dict) or not isinstance(name := job.get("script_file"), str):
            continue  # `parse` reports wrong types
        path = os.path.join(folder or os.curdir, name)
        try:
            scripts[path] = scripts.get(path) or _script_of(job, path)
        except ValueError as error:
            problems.append(Problem(f"jobs[{number}].script_file", str(error)))
            continue
        if (size := size + len(scripts[path].encode())) > SCRIPTS_BYTES_MAX:
            return [*problems, Problem(f"jobs[{number}].script_file", TOO_MANY_SCRIPTS)]
        if "script" in job:
            problems.append(Problem(f"jobs[{number}].script_file", "give only one of script and script_file"))
        job["script"] = scripts[path]
        if script_name := script_name_of(path):
            job.setdefault("script_name", script_name)
        del job["script_file"]
    return problems


def _script_of(job: dict[str, Any], path: str) -> str:
    if not job["script_file"] or "\0" in path:
        raise ValueError("must be the path of a file")
    if os.path.exists(path) and not stat.S_ISREG(os.stat(path).st_mode):  # a pipe would block for ever
        raise ValueError(f"{path}: must be a regular file")
    return read_script(path)


def _jobs_of(document: dict[str, Any]) -> list[Any]:
    """Return the tables of the jobs, which may be written as [[jobs]], as [jobs.NAME] or as one [jobs]."""
    jobs = document.get("jobs")
    if isinstance(jobs, dict):
        return [jobs] if isinstance(jobs.get("name"), str) else list(jobs.values())
    return jobs if isinstance(jobs, list) else []
