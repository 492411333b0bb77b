"""The command line of a container engine. podman and docker understand the same arguments."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Mapping, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING, Final, NamedTuple

from peercron.execution.constants import ENGINE_ANSWER_BYTES_MAX, ENGINE_ERROR_CHARS_MAX
from peercron.execution.guardian.protocol import Launch
from peercron.execution.lease import now
from peercron.first_use import lazy_pattern
from peercron.system import linux

if TYPE_CHECKING:
    import subprocess

#: The variables of the node that a client gets. They say where its daemon, storage and logins are.
CLIENT_VARIABLES: Final = lazy_pattern(
    r"PATH|HOME|TMPDIR|REGISTRY_AUTH_FILE|DBUS_SESSION_BUS_ADDRESS|SSH_AUTH_SOCK"
    r"|(DOCKER|PODMAN|CONTAINERS?|STORAGE|XDG|SSL_CERT)_\w+"
)
#: Only a pull gets these, because podman would pass them on to a container that it creates.
PROXY_VARIABLES: Final = lazy_pattern(r"(?i)(https?|no)_proxy")


class EngineError(Exception):
    """A call of the engine has failed. The message is all that the client has written; see `error_in`."""


class NoAnswer(EngineError):
    """The client was killed before it had the answer. The engine may still do what it was asked to."""


class Engine(NamedTuple):
    #: Path of the client.
    program: str
    environment: dict[str, str]

    @property
    def name(self) -> str:
        return os.path.basename(self.program)

    def start(
        self, arguments: Sequence[str], *, stdin: int, stdout: int, stderr: int, cwd: str = "/"
    ) -> subprocess.Popen[bytes]:
        """Start the client. Raises EngineError."""
        import subprocess  # the guardian imports this module, and must stay light

        argv = [self.program, "--log-level=error", *arguments]
        try:
            return subprocess.Popen(argv, stdin=stdin, stdout=stdout, stderr=stderr, env=self.environment, cwd=cwd)
        except (OSError, ValueError) as error:
            raise EngineError(f"{self.program}: {getattr(error, 'strerror', None) or error}") from None

    def call(self, arguments: Sequence[str], give_up: Callable[[], bool], stdin: bytes = b"") -> str:
        """Run the client, and return its output. Kills it when `give_up` returns true. Raises EngineError."""
        # Files instead of pipes: a helper that the engine leaves behind would keep a pipe open.
        files = [linux.file_in_memory(content) for content in (stdin, b"", b"")]
        try:
            client = self.start(arguments, stdin=files[0], stdout=files[1], stderr=files[2])
            while not has_exited(client):
                if give_up():
                    client.kill()
                    has_exited(client)
                    raise NoAnswer("no answer in time")
            if client.returncode < 0:
                raise NoAnswer(f"its client was killed by signal {-client.returncode}")
            if client.returncode:
                raise EngineError(_end_of(files[2]).strip() or f"its client exited with {client.returncode}")
            return _end_of(files[1]).strip()
        finally:
            for file in files:
                os.close(file)


def has_exited(client: subprocess.Popen[bytes]) -> bool:
    """Wait a moment for the client to exit."""
    import subprocess

    try:
        client.wait(0.05)
    except subprocess.TimeoutExpired:
        return False
    return True


def after(seconds: float) -> Callable[[], bool]:
    """Return a function that tells whether this time has passed."""
    deadline = now() + seconds
    return lambda: now() >= deadline


def _end_of(file: int) -> str:
    start = max(0, os.fstat(file).st_size - ENGINE_ANSWER_BYTES_MAX)
    return os.pread(file, ENGINE_ANSWER_BYTES_MAX, start).decode(errors="replace")


def error_in(text: str) -> str:
    r"""Return the error in what a client has written, as one short line.

    >>> error_in("Trying to pull a...\nError: a: image not known\n")
    'a: image not known'
    """
    lines = [line.strip() for line in text.splitlines() if line.strip() and "--help'" not in line]
    errors = [index for index, line in enumerate(lines) if line.startswith("Error")]
    line = " ".join(lines[errors[-1] if errors else -1 :])
    line = re.sub(r"^Error( response from daemon)?: ", "", line)
    half = ENGINE_ERROR_CHARS_MAX // 2
    return line if len(line) <= ENGINE_ERROR_CHARS_MAX else f"{line[:half]}…{line[-half:]}"


def programs_for(wanted: str) -> tuple[str, ...]:
    """Return the clients that may serve a value of `container.engine`, the preferred one first."""
    return ("podman", "docker") if wanted == "any" else (wanted,)


def find_engine(wanted: str, base: Mapping[str, str], node: Mapping[str, str]) -> Engine | None:
    """Return the engine for a job, or None if this node lacks it. `base` has the variables that every command gets."""
    environment = {**base, **{name: value for name, value in node.items() if CLIENT_VARIABLES.fullmatch(name)}}
    found = (shutil.which(name, path=environment["PATH"]) for name in programs_for(wanted))
    return next((Engine(os.path.abspath(path), environment) for path in found if path), None)


def container_name(launch: Launch) -> str:
    """Return the name of an attempt's container: the job, the number of the attempt, and a hash of run and token."""
    attempt = launch["attempt"]
    job = re.sub(r"[^A-Za-z0-9]+", "-", attempt["job_key"].removeprefix("default/"))[:32].strip("-") or "job"
    return f"peercron-{job}-{attempt['attempt']}-{blake2b(launch['key'].encode(), digest_size=6).hexdigest()}"
