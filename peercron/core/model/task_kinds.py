"""Tasks: a job runs a command, an HTTP call, a TCP exchange, or a Python class."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final

from peercron.core.row_copies import replace
from peercron.core.stored_format import since, tagged, values_since
from peercron.first_use import dataclass

# The container in which a job runs.


class Pull(StrEnum):
    """When the node pulls the image."""

    MISSING = "missing"
    ALWAYS = "always"
    NEVER = "never"


class Engine(StrEnum):
    #: podman if the node has it, otherwise docker.
    ANY = "any"
    PODMAN = "podman"
    DOCKER = "docker"


@dataclass(frozen=True, slots=True)
class Container:
    """Each field means what it means for `docker run`. An empty one leaves the choice to the image or the engine."""

    image: str
    command: tuple[str, ...] = ()
    entrypoint: str = ""
    #: Each as "SOURCE:TARGET" or "SOURCE:TARGET:OPTIONS".
    mounts: tuple[str, ...] = ()
    network: str = ""
    user: str = ""
    workdir: str = ""
    #: True: process 1 is the engine's init, which passes signals on to the command.
    init: bool = False
    pull: Pull = Pull.MISSING
    engine: Engine = Engine.ANY

    @property
    def texts(self) -> tuple[str, ...]:
        return (self.image, *self.command, self.entrypoint, *self.mounts, self.network, self.user, self.workdir)


# Tasks: a job runs a command, an HTTP call, a TCP exchange, or a Python class.


@values_since(secret=6)
class SecretSource(StrEnum):
    """Where the node finds the value of an environment variable."""

    LITERAL = "literal"
    FILE = "file"
    ENV = "env"
    CREDENTIAL = "credential"
    #: A stored secret of the job's namespace; see `model.secrets`.
    SECRET = "secret"


@dataclass(frozen=True, slots=True)
class EnvEntry:
    name: str
    source: SecretSource
    #: With source LITERAL: the value of the variable. With any other source: the name or path under which each node
    #: finds the value. So the Raft log contains only this name or path, and not the secret.
    value: str
    #: False: the value of the reference may appear in output.
    mask: bool = since(4, default=True)


@dataclass(frozen=True, slots=True)
class Reference:
    """The place where each node finds a secret. The Raft log contains only the place. `source` is never LITERAL."""

    source: SecretSource
    #: The path of the file, or the name of the variable, credential or stored secret.
    value: str
    #: Text that is sent before the secret, such as "Bearer ".
    prefix: str = ""
    #: False: the secret may appear in output.
    mask: bool = True
    #: Only for a dotenv file: the names of its secret variables. Empty: all that may be secret are masked.
    masked_names: tuple[str, ...] = since(5, default=())


@dataclass(frozen=True, slots=True)
class HeaderReference:
    """An HTTP header whose value is a secret."""

    name: str
    reference: Reference


@values_since(end=8)
class Background(StrEnum):
    """The policy for processes that outlive a command. The word in jobs.toml is the name, not the stored value."""

    #: The default. Releases before level 8 killed by default, and stored an explicit "kill" in the same way.
    WAIT = "kill"
    KEEP = "keep"
    KILL = "end"


#: Stored lines from `crontab import` end with this. A node runs them without it, because `wait` hides a failure.
WAIT_OF_OLD_IMPORTS: Final = "\ncode=$?; wait; exit $code"


@tagged("command", since=1)
@dataclass(frozen=True, slots=True)
class CommandTask:
    """A command: `argv`, the text `shell` for `/bin/sh -c`, a `script`, or a `container`."""

    argv: tuple[str, ...] = ()
    shell: str = ""
    env: tuple[EnvEntry, ...] = ()
    cwd: str = ""
    user: str = ""
    #: Memory that all processes of an attempt may use together, in bytes. 0: no limit.
    memory_max_bytes: int = since(3, default=0)
    background: Background = since(3, default=Background.WAIT)
    #: With a container, `argv`, `shell`, `cwd` and `user` are not set, and `background` is not KEEP.
    container: Container | None = since(4, default=None)
    #: A dotenv file with further variables. `env` overrides them.
    env_file: Reference | None = since(4, default=None)
    #: The text of a program, which the interpreter in its `#!` line runs.
    script: str = since(5, default="")
    #: The file name of the script's copy. Empty: the node makes one up.
    script_name: str = since(6, default="")
    #: With `user` or `container`: the token of a run also covers the data of the job's namespace.
    shares_data: bool = since(8, default=False)
    #: True: `argv` or `shell` is a line of a crontab, and gets what cron gave it.
    is_of_crontab: bool = since(8, default=False)
    #: For a line of a crontab: its umask and limits, like "umask=027 nofile=512:4096", or SETTINGS_OF_HOST.
    cron_settings: str = since(8, default="")


@tagged("http", since=1)
@dataclass(frozen=True, slots=True)
class HttpTask:
    """An HTTP call. It succeeds if the response has an expected status and the expected content."""

    method: str
    url: str
    headers: tuple[tuple[str, str], ...] = ()
    body: bytes = b""
    #: Empty: any 2xx.
    expect_status: tuple[int, ...] = ()
    #: Text that the response must contain.
    expect_body: str = since(3, default="")
    #: JSON that the response must contain. Objects in the response may have further keys. Empty: any response will do.
    expect_json: str = since(3, default="")
    #: Path of a file with further certificate authorities that the node trusts for this call. Empty: none.
    ca: str = since(3, default="")
    #: If it is set, `url` is empty.
    url_reference: Reference | None = since(4, default=None)
    header_references: tuple[HeaderReference, ...] = since(4, default=())
    #: True: the call ignores the forward proxy of its node.
    direct: bool = since(4, default=False)
    #: False: the job says `send_token = false`. Only members below level 8 act on this: they send the token by default.
    sends_token: bool = since(6, default=True)
    #: True: the job says `send_token = true`, so the call has a header with the access token of its run.
    shares_token: bool = since(8, default=False)


@tagged("class", since=2)
@dataclass(frozen=True, slots=True)
class ClassTask:
    """A Python class that inherits from `peercron.Job`. Each attempt runs in its own process."""

    #: The class, as "module:Class".
    target: str
    env: tuple[EnvEntry, ...] = ()
    cwd: str = ""
    #: Memory that all processes of an attempt may use together, in bytes. 0: no limit.
    memory_max_bytes: int = 0
    #: A dotenv file with further variables. `env` overrides them.
    env_file: Reference | None = since(4, default=None)


@tagged("tcp", since=2)
@dataclass(frozen=True, slots=True)
class TcpTask:
    """A TCP exchange. The node connects, and sends the bytes in `send`."""

    host: str
    port: int
    send: bytes = b""
    #: Bytes that the answer must contain. Empty: the node does not wait for an answer.
    expect: bytes = b""


@tagged("application", since=4)
@dataclass(frozen=True, slots=True)
class ApplicationTask:
    """A function that a scheduler inside an application times and runs; see `model.application_jobs`."""

    #: The function and its trigger, as text for people.
    function: str
    schedule: str = ""
    #: Only a scheduler that has this version of the job can claim its slots.
    version: str = ""
    #: Number of runs that may be live in the whole cluster.
    max_instances: int = 1
    #: If the cluster keeps the job for the application: the name of the job store, and the job as JSON.
    store: str = ""
    data: str = ""


Task = CommandTask | HttpTask | ClassTask | TcpTask | ApplicationTask


#: A line of a crontab exits with this code if its guard says "not now"; see `system.shell.guards`.
#: The work behind a guard must not use it, so it lies between the codes that conventions give to failures.
NOT_NOW_EXIT_CODE: Final = 119


#: As `cron_settings`: the line gets the variables, umask and limits that the cron of the running host would give it.
SETTINGS_OF_HOST: Final = "host"


def is_crontab_line(task: Task) -> bool:
    return isinstance(task, CommandTask) and task.is_of_crontab


# The file name under which the script of a job runs.

#: The longest name that the file systems of Linux take.
SCRIPT_NAME_BYTES_MAX: Final = 255


def is_valid_script_name(name: str) -> bool:
    """Return whether the name is that of a file, without a folder or a control character."""
    is_plain = re.search(r"[/\x00-\x1f\x7f-\x9f\ud800-\udfff]", name) is None
    return is_plain and name not in ("", ".", "..") and len(name.encode()) <= SCRIPT_NAME_BYTES_MAX


def without_script_name(task: Task) -> Task:
    """Return the task as release 0.5.0 can read it."""
    return replace(task, script_name="") if isinstance(task, CommandTask) and task.script_name else task


# The reach of the access token that the runs of a task get.


def is_isolated(task: Task) -> bool:
    """Return whether the token goes to somebody who lacks the node's rights: a user, a container or a called service.

    Any `user` counts, even the node's own, so that a job has the same rights on each host.

    >>> is_isolated(CommandTask(shell="id")), is_isolated(CommandTask(shell="id", user="nobody"))
    (False, True)
    """
    if isinstance(task, CommandTask):
        return bool(task.user) or task.container is not None
    return isinstance(task, HttpTask)


def has_shared_data(task: Task) -> bool:
    """Return whether the token covers keys, locks, queues and events."""
    return not is_isolated(task) or (isinstance(task, CommandTask) and task.shares_data)


def without_token_fields(task: Task) -> Task:
    """Return the task for a worker. Only members read these fields, and an older worker may not know them."""
    if isinstance(task, HttpTask) and (task.shares_token or not task.sends_token):
        return replace(task, sends_token=True, shares_token=False)
    return replace(task, shares_data=False) if isinstance(task, CommandTask) and task.shares_data else task
