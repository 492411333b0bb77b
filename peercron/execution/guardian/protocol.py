"""Messages between node and guardian: one JSON object per line.

After an upgrade, a node of the last release may still run. If it has to restart its guardian, it starts the guardian
of this release. So keys keep their names and meanings, and a new key must be optional.

A node also adopts attempts from the guardian of the last release. On the new connection, that guardian sends "holds"
for each attempt, "started" for each start that the log may lack, "ended" for each result that it has kept, and then
"ready" with ADOPTION_VERSION. The node sends it only "lease", "extend", "stop", "forget", "end_all", "close",
"ping" and "halt".
"""

from __future__ import annotations

import json
from typing import Any, NotRequired, TypedDict, cast

from peercron.execution.constants import LINE_BYTES_MAX

#: Version of the messages between a node and the guardian of an earlier start. A node kills a guardian with a version
#: that it does not know. So a release that raises the number must still speak the one before.
ADOPTION_VERSION = 1
_ENCODER = json.JSONEncoder(separators=(",", ":"), check_circular=False)


class Options(TypedDict, total=False):
    """How a guardian is to run."""

    #: See `guardian_folders`. Missing: the data directory.
    folder: str
    #: True: extended attempts go on when the node is gone.
    outlives_node: bool
    #: Only for a guardian in its own systemd unit: a descriptor with the node's credentials, in JSON: path -> text.
    credentials: int


class EnvFile(TypedDict):
    """The dotenv file of a job; see `core.model.task_kinds.Reference`."""

    source: str
    value: str
    mask: bool
    masked_names: NotRequired[list[str]]
    #: The folder from which the shepherd imports python-dotenv.
    library: str


class Launch(TypedDict):
    """Describes an attempt that the guardian has to start."""

    #: Identifies the attempt in later messages, and names its files.
    key: str
    #: Program and arguments. Empty if `shell` or `script` is given.
    argv: list[str]
    #: Text for /bin/sh.
    shell: str
    #: The job's environment variables, each as [name, source, value]; see `core.model.task_kinds.EnvEntry`.
    env: list[list[str]]
    cwd: str
    user: str
    #: The variables that peercron adds, such as PEERCRON_RUN_ID. A class process also gets those of `--import-env`.
    variables: dict[str, str]
    #: 0: no timeout.
    timeout_s: float
    #: Time between TERM and KILL.
    grace_s: float
    #: True: the attempt may outlive the node's lease.
    keep: bool
    #: True: the command is a class process (`execution.class_process`). The key keeps the name that older guardians
    #: know. A class process receives `env` and `cwd` together with `work`.
    worker: bool
    #: The work for a class process, as JSON. Empty: the class process waits for an attempt.
    work: str
    #: The attempt's own deadlines for TERM and KILL, in monotonic seconds. Empty: the attempt has the deadlines of the
    #: lease, or none if `keep` is true.
    until: list[float]
    #: True: prepare the attempt now, and start it when the message `release` arrives.
    held: bool
    #: Exit codes that count as success, besides 0.
    success_codes: NotRequired[list[int]]
    #: Maximum number of processes that the attempt may have at a time.
    processes: int
    #: Standard input of the command, in Base64. Missing: /dev/null.
    input: NotRequired[str]
    #: How much memory all processes of the attempt may use together, in bytes. 0: no limit.
    memory: NotRequired[int]
    #: True: the attempt ends with the command's own process, and its other processes go on.
    background: NotRequired[bool]
    #: True: the attempt ends with the command's own process, and its other processes are ended. Without either key, it
    #: ends with the command's session.
    kills_background: NotRequired[bool]
    #: True: the command is a line of a crontab.
    crontab: NotRequired[bool]
    #: True: the standard error gets a pipe of its own, and the result has `error_output`.
    reports_error_output: NotRequired[bool]
    #: See `core.model.task_kinds.CommandTask`.
    cron_settings: NotRequired[str]
    #: The results of earlier steps, as a JSON object. Missing: the attempt is not a step of a flow, so its own result
    #: is not kept.
    results: NotRequired[str]
    #: TERM and KILL come this much later than the lease says. The message `extend` raises the value. Missing: 0.
    lost_after_s: NotRequired[float]
    #: What the next node must know to adopt the attempt. It also names a container. Missing: not an attempt.
    attempt: NotRequired[dict[str, Any]]
    #: The fields of `core.model.task_kinds.Container`, and its limits `memory` and `processes`. Missing: none.
    container: NotRequired[dict[str, Any]]
    #: The names in `env` whose values may appear in the output.
    unmasked: NotRequired[list[str]]
    env_file: NotRequired[EnvFile]
    #: Name -> value of the stored secrets that `env` and `env_file` name. So a launch must never be written to a file.
    secrets: NotRequired[dict[str, str]]
    #: Stands in for the environment of the node: for references, and for the variables that every command gets.
    environ: NotRequired[dict[str, str]]
    #: The text of a script. The shepherd writes it into a file, and then sets `argv`.
    script: NotRequired[str]
    #: The name of that file. Missing: "script".
    script_name: NotRequired[str]
    #: The certificates of PEERCRON_CACERT, if the job gets a copy of that file. The shepherd sets this key.
    authorities: NotRequired[str]
    #: How many bytes of the output are kept. Missing: `limits.ATTEMPT_OUTPUT_BYTES`.
    output_bytes_max: NotRequired[int]
    #: True: a waiting class process that gets this attempt may wait again afterwards, under its own key. The guardian
    #: then sends "waits", before "ended". Missing: the process ends with the attempt.
    reuse: NotRequired[bool]


class Holds(TypedDict):
    """Describes an attempt to a node that adopts it. The attempt may be running, being ended, or ended."""

    key: str
    #: As in the launch.
    attempt: dict[str, Any]
    lost_after_s: float
    #: True: the job has `on_disconnect = "keep"`.
    keep: bool


class Ended(TypedDict):
    """The result of an attempt. `outcome` is the value of an `AttemptState`."""

    key: str
    outcome: str
    exit_code: int | None
    started_ms: int | None
    finished_ms: int
    reason: str
    output_tail: str
    #: The end of the standard error, if the launch has asked for it.
    error_output: NotRequired[str]
    #: True: the attempt was ended because its own deadline (`until`) passed.
    deadline_passed: NotRequired[bool]
    #: True: it is certain that the attempt's command or Python job never began to run.
    never_started: NotRequired[bool]
    #: The result for later steps of the flow, as a JSON object. Empty: none.
    result: NotRequired[str]
    #: Why a successful attempt has no `result`, although it has left one.
    result_dropped: NotRequired[str]
    #: Total CPU time of the attempt's processes, and the highest peak memory of any one of them. 0: unknown.
    cpu_ms: NotRequired[int]
    peak_bytes: NotRequired[int]
    #: True: the class process has given the failure to an error tracker.
    is_tracked: NotRequired[bool]
    #: True: the class process could not do all that Python does at an exit. `reason` has the details.
    is_exit_cut: NotRequired[bool]
    #: See `disk_usage`.
    has_filled_disk: NotRequired[bool]
    #: Only in the result of an HTTP call, which a halted node leaves with the message "keep".
    retry_after_ms: NotRequired[int]


_LAUNCH_TYPES: dict[str, type | tuple[type, ...]] = {
    "key": str,
    "argv": list,
    "shell": str,
    "env": list,
    "cwd": str,
    "user": str,
    "variables": dict,
    "timeout_s": (int, float),
    "grace_s": (int, float),
    "keep": bool,
    "worker": bool,
    "work": str,
    "until": list,
    "held": bool,
    "processes": int,
}
#: Keys that a launch may lack.
_OPTIONAL_TYPES: dict[str, type | tuple[type, ...]] = {
    "success_codes": list,
    "input": str,
    "memory": int,
    "background": bool,
    "kills_background": bool,
    "crontab": bool,
    "reports_error_output": bool,
    "cron_settings": str,
    "results": str,
    "lost_after_s": (int, float),
    "attempt": dict,
    "unmasked": list,
    "env_file": dict,
    "secrets": dict,
    "environ": dict,
    "container": dict,
    "script": str,
    "script_name": str,
    "authorities": str,
    "output_bytes_max": int,
    "reuse": bool,
}
assert _LAUNCH_TYPES.keys() | _OPTIONAL_TYPES.keys() == Launch.__annotations__.keys()


def parse_launch(value: Any) -> Launch:
    """Return the received value if it is a valid launch. Raises ValueError otherwise."""
    if not isinstance(value, dict):
        raise ValueError("a launch must be an object")  # noqa: TRY004 - callers expect ValueError
    for name, kind in _LAUNCH_TYPES.items():
        if not isinstance(value.get(name), kind):
            raise ValueError(f"{name} of a launch is missing or has the wrong type")  # noqa: TRY004
    for name, kind in _OPTIONAL_TYPES.items():
        if name in value and not isinstance(value[name], kind):
            raise ValueError(f"{name} of a launch has the wrong type")
    if "/" in value["key"] or value["key"].startswith("."):
        raise ValueError("key of a launch must be usable as a file name")
    return cast("Launch", value)


def encode(message: object) -> bytes:
    r"""Return the message as one line.

    >>> encode({"do": "close"})
    b'{"do":"close"}\n'
    """
    return _ENCODER.encode(message).encode() + b"\n"


def decode(line: bytes) -> dict[str, Any]:
    """Return the message in a line. Raises ValueError if the line is not a JSON object."""
    try:
        message = json.loads(line)
    except RecursionError:
        raise ValueError("the message is nested too deeply") from None
    if not isinstance(message, dict):
        raise ValueError("a message must be an object")  # noqa: TRY004 - callers expect ValueError
    return message


class LineTooLong(ValueError):
    """The peer sent more than LINE_BYTES_MAX bytes without a line end. The rest of the stream cannot be used."""


class LineBuffer:
    r"""Splits a stream of bytes into lines.

    >>> lines = LineBuffer()
    >>> lines.feed(b'{"do":"cl'), lines.feed(b'ose"}\n{')
    ([], [b'{"do":"close"}'])
    """

    def __init__(self) -> None:
        self._rest = bytearray()

    def feed(self, data: bytes) -> list[bytes]:
        """Add data and return the lines that are now complete. Raises LineTooLong."""
        start = len(self._rest)
        self._rest += data
        if (end := self._rest.rfind(b"\n", start)) < 0:
            if len(self._rest) > LINE_BYTES_MAX:
                raise LineTooLong
            return []
        lines = bytes(self._rest[:end]).split(b"\n")
        del self._rest[: end + 1]
        return lines
