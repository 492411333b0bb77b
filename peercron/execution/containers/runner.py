"""The runner: a forked child of the shepherd that takes one container from its image to its removal.

On TERM it sends TERM to the container, and on KILL_SIGNAL it removes the container at once. It exits with the
container's exit code, after it has written a `Report`.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import select
import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from peercron.execution import host_processes, reasons
from peercron.execution.constants import (
    CREATION_S_MAX,
    ENGINE_ANSWER_S_MAX,
    EXIT_SETTLE_S,
    REMOVAL_PAUSE_S,
    REMOVAL_S_MAX,
)
from peercron.execution.containers import removal
from peercron.execution.containers.arguments import Creation, creation_of, prepare_mounts
from peercron.execution.containers.engine import (
    PROXY_VARIABLES,
    Engine,
    EngineError,
    NoAnswer,
    after,
    container_name,
    error_in,
)
from peercron.execution.guardian.protocol import Launch
from peercron.execution.lease import now
from peercron.system.redaction.masking import Mask

if TYPE_CHECKING:
    import subprocess

KILL_SIGNAL: Final = signal.SIGUSR1
#: The name that `ps -o comm` shows.
PROCESS_NAME: Final = "peercron-ctr"

_DOCKER_CONFIG: Final = "config.json"
#: The keys that the copy of Docker's configuration omits. Only a pull needs the registry logins in "auths".
_LEFT_OUT: Final = ("proxies", "auths")


class Report(NamedTuple):
    #: Why the attempt has failed, if the container's exit code does not tell. Empty: it does.
    failure: str = ""
    #: True: this node has no engine. `failure` has the details.
    is_refused: bool = False
    never_started: bool = False
    #: When the container's exit was seen, on the clock `lease.now`.
    ended_at: float = math.inf
    #: Text for users if the container could not be removed.
    stays: str = ""


class _Failed(Exception):
    """The attempt ends without an exit code of the container. The message is its reason."""


class Runner:
    """Runs the container of an attempt. `record` is the path of its record, and `shepherd` the pid of the parent."""

    def __init__(self, launch: Launch, engine: Engine, record: str, shepherd: int, mask: Mask) -> None:
        self._mask = mask
        self._launch, self._engine, self._record, self._shepherd = launch, engine, record, shepherd
        self._name = container_name(launch)
        #: Empty: no container can exist.
        self._stage = ""
        self._is_stopping = False
        #: When the order to kill has come.
        self._killed_at = math.inf
        self._ended_at = math.inf
        self._client: subprocess.Popen[bytes] | None = None
        self._wakeups = host_processes.child_exit_pipe()
        signal.signal(signal.SIGTERM, self._on_signal)
        signal.signal(KILL_SIGNAL, self._on_signal)

    def _on_signal(self, signum: int, _frame: object) -> None:
        self._is_stopping = True
        if signum == KILL_SIGNAL:
            self._killed_at = min(self._killed_at, now())

    def _is_killed(self) -> bool:
        return self._killed_at < math.inf

    def run(self, variables: Mapping[str, str]) -> tuple[int, Report]:
        """Return the exit code and the report when the container is gone, or when its removal has failed."""
        code, failure = 1, ""
        try:
            creation = creation_of(self._launch, self._name, variables)
            prepare_mounts(self._launch)
            self._pull()
            with without_proxies(self._engine) as configuration:
                self._create(creation._replace(inherited=creation.inherited | configuration))
            code = self._exit_code(self._attach())
        except (_Failed, ValueError) as error:
            failure = str(error)
        except OSError as error:
            failure = f"cannot start: {error.strerror or error}"
        report = Report(
            failure, never_started=self._stage not in (removal.STARTED, removal.EXITED), ended_at=self._ended_at
        )
        return code, report._replace(stays=self._remove())

    def _enter(self, stage: str) -> None:
        """Record the next stage, unless the attempt is being ended."""
        if self._is_stopping:
            raise _Failed(f"{self._engine.name} did not start the container: the attempt was ended")
        removal.write_record(self._record, removal.ContainerRecord(self._name, self._engine, stage))
        self._stage = stage

    def _cannot(self, action: str, error: object) -> _Failed:
        """Mask the error before it is shortened, because the rest of a secret could not be recognized."""
        return _Failed(f"{self._engine.name} cannot {action}: {error_in(self._mask.text(str(error)))}")

    def _pull(self) -> None:
        image, policy = self._launch["container"]["image"], self._launch["container"]["pull"]
        if policy == "never" or (policy == "missing" and self._has_image(image)):
            return
        proxies = {name: value for name, value in os.environ.items() if PROXY_VARIABLES.fullmatch(name)}
        try:
            self._with(proxies).call(["pull", "--quiet", "--", image], lambda: self._is_stopping)
        except EngineError as error:
            raise self._cannot("pull the image", error) from None

    def _has_image(self, image: str) -> bool:
        is_late = after(ENGINE_ANSWER_S_MAX)
        try:
            self._engine.call(
                ["image", "inspect", "--format={{.Id}}", "--", image], lambda: self._is_stopping or is_late()
            )
        except NoAnswer as error:
            raise self._cannot("look for the image", error) from None
        except EngineError:  # if the cause is not a missing image, the pull reports it
            return False
        return True

    def _with(self, variables: Mapping[str, str]) -> Engine:
        return self._engine._replace(environment={**self._engine.environment, **variables})

    def _create(self, creation: Creation) -> None:
        """Create the container. An order to end waits for that, because a daemon would go on without its client."""
        self._enter(removal.CREATING)
        is_late = after(CREATION_S_MAX)

        def give_up() -> bool:
            return is_late() or now() >= self._killed_at + REMOVAL_S_MAX

        try:
            self._with(creation.inherited).call(creation.arguments, give_up, creation.env_file)
        except NoAnswer as error:
            raise self._cannot("create the container", error) from None
        except EngineError as error:
            # Usually nothing exists now. If the daemon is down, a longer try would only delay the error.
            removal.remove(removal.ContainerRecord(self._name, self._engine, removal.CREATED), EXIT_SETTLE_S)
            self._stage = ""
            raise self._cannot("create the container", error) from None
        self._stage = removal.CREATED

    def _attach(self) -> int:
        """Start the container and pass on its streams. Returns the exit code of the client."""
        os.makedirs(folder := removal.client_folder(self._record), mode=0o700, exist_ok=True)
        self._enter(removal.STARTED)
        arguments = ["start", "--attach", *["--interactive"] * ("input" in self._launch), self._name]
        try:
            client = self._engine.start(arguments, stdin=0, stdout=1, stderr=2, cwd=folder)
        except EngineError as error:
            raise self._cannot("start the container", error) from None
        self._client = client
        self._wait_for(client)
        self._ended_at = now()
        return client.returncode

    def _wait_for(self, client: subprocess.Popen[bytes]) -> None:
        is_term_sent = False
        while client.poll() is None:
            if self._is_killed():
                raise _Failed("killed by signal SIGKILL")
            if self._is_stopping and not is_term_sent:
                # This fails as long as the container is still starting.
                with contextlib.suppress(EngineError):
                    self._engine.call(["kill", "--signal=TERM", self._name], self._is_killed)
                    is_term_sent = True
            pause_s = REMOVAL_PAUSE_S if self._is_stopping and not is_term_sent else None
            if client.poll() is None and not self._is_killed() and select.select([self._wakeups], [], [], pause_s)[0]:
                os.read(self._wakeups, 4096)

    def _exit_code(self, client_code: int) -> int:
        """Ask the engine how the container has ended. The client's exit code would mix that with its own errors."""
        has_settled = after(EXIT_SETTLE_S if client_code >= 0 else 0.0)
        while (state := self._state()).get("Running") or state.get("Status") == "stopping":
            if has_settled():
                how = f"was killed by signal {-client_code}" if client_code < 0 else f"exited with {client_code}"
                raise self._cannot("follow the container", f"its client {how} while the container ran")
        if state.get("Status") not in ("exited", "stopped"):
            raise self._cannot("start the container", state.get("Error") or "see the output")
        self._stage, code = removal.EXITED, state.get("ExitCode")
        # Before version 5, podman never sets OOMKilled. Its monitor leaves a file in the client's working directory.
        marker = f"{removal.client_folder(self._record)}/oom"
        if state.get("OOMKilled") or os.path.exists(marker):  # also if the killed process was not process 1
            limit = self._launch["container"]["memory"]
            raise _Failed(reasons.too_much_memory(limit) if limit else reasons.HOST_LACKED_MEMORY)
        if not isinstance(code, int) or not 0 <= code <= 255:
            raise self._cannot("tell how the container ended", state.get("Error") or f"exit code {code}")
        return code

    def _state(self) -> dict[str, Any]:
        is_late = after(ENGINE_ANSWER_S_MAX)
        arguments = ["container", "inspect", "--format={{json .State}}", self._name]
        try:
            return dict(json.loads(self._engine.call(arguments, lambda: is_late() or self._must_hurry())))
        except (EngineError, ValueError, TypeError) as error:
            raise self._cannot("tell how the container ended", error) from None

    def _must_hurry(self) -> bool:
        return now() >= self._killed_at + EXIT_SETTLE_S

    def _remove(self) -> str:
        if self._stage == removal.STARTED and os.getppid() == self._shepherd:
            removal.kill_contained(self._shepherd)
        stays = removal.remove(removal.ContainerRecord(self._name, self._engine, self._stage)) if self._stage else ""
        # Only now: a podman that is killed during a start leaves processes that it does not know of.
        if self._client is not None:
            self._client.kill()
        if not stays:
            removal.forget_record(self._record)
        return stays


def signal_runner(shepherd: int, signum: int) -> None:
    """Send a signal to the runner of a shepherd, if it has one."""
    children = [process for process in host_processes.descendants(shepherd) if process.parent == shepherd]
    host_processes.send_signal_to_all(
        (each for each in children if host_processes.name_of(each) == PROCESS_NAME), signum
    )


@contextmanager
def without_proxies(engine: Engine) -> Iterator[dict[str, str]]:
    """Yield the variables that give the client a configuration without proxies. Raises OSError.

    The client would put them into the container, with their passwords, and in place of the job's own. It has no option
    against that: `--env=HTTP_PROXY` would also remove the value of the job or the image.
    """
    home = engine.environment.get("HOME") or os.path.expanduser("~")
    folder = os.path.join("/", engine.environment.get("DOCKER_CONFIG") or f"{home}/.docker")  # the client runs in /
    config = _read_docker_config(folder) if engine.name == "docker" else {}
    if "proxies" not in map(str.lower, config):  # the client ignores the case of keys
        yield {}
        return
    import tempfile  # imported here, because few hosts need it

    with tempfile.TemporaryDirectory(prefix="peercron-docker-") as copy:
        for name in set(os.listdir(folder)) - {_DOCKER_CONFIG}:  # contexts and certificates lead to the daemon
            os.symlink(os.path.join(folder, name), os.path.join(copy, name))
        with open(os.path.join(copy, _DOCKER_CONFIG), "w", encoding="utf-8") as file:
            json.dump({key: value for key, value in config.items() if key.lower() not in _LEFT_OUT}, file)
        yield {"DOCKER_CONFIG": copy}


def _read_docker_config(folder: str) -> dict[str, Any]:
    """Return the configuration as the client reads it: the first JSON value, and nothing of an invalid file."""
    try:
        with open(os.path.join(folder, _DOCKER_CONFIG), encoding="utf-8", errors="replace") as file:
            config, _ = json.JSONDecoder().raw_decode(file.read().lstrip())
    except (OSError, ValueError):
        return {}
    return config if isinstance(config, dict) else {}
