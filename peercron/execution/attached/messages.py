"""The messages between an application process and the node of its host.

A message is one JSON object on a line, and its key "is" names its kind. Old and new releases meet here during a
deployment. So keys keep their meaning, a new key has a default, and both ends ignore the kinds and keys that they do
not know.

The messages are no Structs, so that an application need not load msgspec.
"""

from __future__ import annotations

import json
from typing import Any, ClassVar, Final

from peercron.client.launcher.node_spec import Identity
from peercron.execution.attached.declarations import Declaration
from peercron.first_use import dataclass

_KIND: Final = "is"
_BY_KIND: Final[dict[str, type[Message]]] = {}


class Message:
    """The base of all messages."""

    kind: ClassVar[str]
    __match_args__: ClassVar[tuple[str, ...]]

    def __init_subclass__(cls, kind: str) -> None:
        cls.kind, _BY_KIND[kind] = kind, cls


# From a process.


@dataclass(frozen=True)
class Hello(Message, kind="hello"):
    """The first message of a connection. `identity` is that of the node that the process asks for."""

    identity: Identity
    may_replace: bool
    #: True: a server such as Gunicorn has forked the process, and may fork a successor.
    is_server_worker: bool
    #: How long the process waits for its jobs when it stops.
    shutdown_s: float = 5.0
    #: True: a script has imported the application. It takes runs only while no other process has its jobs.
    is_script: bool = False


@dataclass(frozen=True)
class Declare(Message, kind="declare"):
    """The jobs of the process. `held`: keys of the attempts that it holds from an earlier connection."""

    declaration: Declaration
    held: list[str]
    is_leaving: bool


@dataclass(frozen=True)
class Described(Message, kind="described"):
    """The answer to `Describe`: for each module, the fields of `ImportedModule`."""

    modules: list[dict[str, Any]]


@dataclass(frozen=True)
class Begun(Message, kind="begun"):
    key: str
    started_ms: int


@dataclass(frozen=True)
class Ended(Message, kind="ended"):
    """The end of an attempt. The process keeps it until the node sends `Forget`."""

    key: str
    outcome: str
    reason: str
    output_tail: str = ""
    started_ms: int | None = None
    finished_ms: int = 0
    exit_code: int | None = None
    never_started: bool = False
    #: False: the job had ended before its process got a cancellation.
    was_cancelled: bool = True
    #: True: the application's log has the failure.
    is_logged: bool = False
    #: The JSON of the result, and of the exception of a call. Empty: there is none.
    result: str = ""
    raised: str = ""
    #: Why a successful attempt has no `result`, although it has returned a value.
    result_dropped: str = ""


@dataclass(frozen=True)
class Leaving(Message, kind="leaving"):
    """The process takes no further attempt."""


@dataclass(frozen=True)
class PauseLog(Message, kind="pause_log"):
    """The process takes no further `LogLine`, because the reader of its log is behind; or it takes them again."""

    is_paused: bool


@dataclass(frozen=True)
class Bye(Message, kind="bye"):
    """The process leaves. The node closes the connection at once, or by ending if it ends with this process."""


# From the node.


@dataclass(frozen=True)
class Announce(Message, kind="node"):
    """The node's address and the URLs of its cluster. The node sends them again when they change."""

    address: str
    urls: list[str]
    serves: bool


@dataclass(frozen=True)
class LogLine(Message, kind="log"):
    """A line of the node's log, for one of the processes. `text` is `line` without the time and the level."""

    level: int
    line: str
    text: str
    is_json: bool


@dataclass(frozen=True)
class Replace(Message, kind="replace"):
    """The node ends. `by_you`: this process starts the next one."""

    by_you: bool


@dataclass(frozen=True)
class Describe(Message, kind="describe"):
    """Asks for the definitions of the jobs of these modules. `keys` are the keys of a job in jobs.toml."""

    modules: list[str]
    keys: list[str]
    #: Without this, an application of 0.7.0 leaves out the parameters of the functions.
    parameters: bool = False
    #: Asks for `ImportedModule.sources`, which a node of 0.7.0 would not understand.
    sources: bool = False


@dataclass(frozen=True)
class Imported(Message, kind="imported"):
    """The import of the declaration with this `loaded_s` is over: the cluster has each job that it accepts."""

    loaded_s: float
    #: Module -> why the cluster has refused jobs of it. None: the node is of release 0.7.0.
    refusals: dict[str, list[str]] | None = None


@dataclass(frozen=True)
class Run(Message, kind="run"):
    """Starts an attempt. The process answers with `Begun`, unless it marks the record, and later with `Ended`."""

    key: str
    #: What a guardian and a class process would get; see `launch_message` and `work_of`.
    launch: dict[str, Any]
    work: dict[str, Any]
    #: Paths of the attempt's record, which may be empty, and of its output.
    record: str
    output: str
    #: True: the node sends `Renew`. The only member of a cluster need not.
    renews: bool = False
    #: True: a mark in the record may replace `Begun`, so that a short run sends one message.
    reads_mark: bool = False
    #: False: the node is of release 0.7.0, and reads `Ended.result_dropped` only in the reason.
    reads_dropped: bool = False


@dataclass(frozen=True)
class Report(Message, kind="report"):
    """Asks again for `Begun` and `Ended` of an attempt that the process held when it connected."""

    key: str
    #: As in `Run`.
    renews: bool = False


@dataclass(frozen=True)
class Renew(Message, kind="renew"):
    """The node still follows the attempt, and enforces its lease. Without this message, the process cancels it."""

    key: str
    #: False: no other host can take the attempt over, so it goes on as long as the connection.
    renews: bool = True


@dataclass(frozen=True)
class Halted(Message, kind="halted"):
    """The node has halted. The attempt may go on for this long without the `Renew` of a later node."""

    key: str
    #: None: for any time, because no other host can take the attempt over.
    seconds: float | None


@dataclass(frozen=True)
class Cancel(Message, kind="cancel"):
    key: str
    outcome: str
    reason: str


@dataclass(frozen=True)
class Forget(Message, kind="forget"):
    """The log has the attempt's end, so no later node needs its result."""

    key: str


@dataclass(frozen=True)
class Failed(Message, kind="failed"):
    """Asks to log a failure that the application has not seen itself."""

    job: str
    run_id: str
    #: 0: the run is a step that has ended without an attempt.
    attempt: int
    outcome: str
    reason: str
    details: str
    #: True: the job has raised RetryLater.
    asks_for_retry: bool = False
    #: True: an error tracker has the failure already, with its stack.
    is_tracked: bool = False


def encode(message: Message) -> bytes:
    return json.dumps({_KIND: message.kind, **vars(message)}, separators=(",", ":")).encode() + b"\n"


def decode(line: bytes) -> Message | None:
    """Return the message of a line, or None if its kind is of a later release. Raises ValueError if it is invalid."""
    fields = json.loads(line)
    try:
        if (kind := _BY_KIND.get(fields[_KIND])) is None:
            return None
        return kind(**{name: fields[name] for name in kind.__match_args__ if name in fields})
    except (KeyError, TypeError) as error:
        raise ValueError(f"a message lacks a key: {error}") from None
