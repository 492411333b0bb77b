"""The node's end of the connections to attached processes. `embedded.attachment` is the other end.

A message is one JSON object on a line. Its key "is" names its kind, and both ends ignore kinds that they do not know.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, TypedDict

Message = dict[str, Any]
#: A process is disconnected if it sends more messages than this while the node is still starting.
EARLY_MESSAGES_MAX: Final = 10_000


class Hello(TypedDict):
    """The description of a process, with which it begins each connection."""

    #: The release of peercron in this process.
    version: str
    #: When the process first tried to attach, on the monotonic clock of the host.
    began_ns: int
    #: True: a server has started this process, and may start another in its place.
    is_server_worker: bool
    #: The interpreter, the absolute entries of `sys.path`, the environment and the working directory.
    executable: str
    path: list[str]
    environ: dict[str, str]
    cwd: str
    #: The name by which other processes can import this program's `__main__`, or "" if they cannot.
    main: str
    #: The modules of the argument `jobs` of `Node`, and its argument `in_process`.
    modules: list[str]
    in_process: bool


@dataclass(eq=False, slots=True)
class AttachedProcess:
    """One connection of a process. A process that connects again gets a new object."""

    #: The id that the kernel reports for the other end of the socket.
    pid: int
    hello: Hello
    #: Sends a message without blocking. Does nothing once the connection is closed.
    send: Callable[[Message], None]
    early_messages: list[Message] = field(default_factory=list)


class Listener(Protocol):
    """Runs jobs in attached processes. The methods are called in the node's event loop."""

    def attached(self, process: AttachedProcess) -> None: ...

    def received(self, process: AttachedProcess, message: Message) -> None: ...

    def detached(self, process: AttachedProcess) -> None:
        """The connection is closed. The process itself may still run."""


class AttachedProcesses:
    """The processes that are attached now. They can attach before the rest of the node has started."""

    def __init__(self) -> None:
        #: In the order in which they connected.
        self.all: list[AttachedProcess] = []
        #: The hello of the newest attached process. If none is attached, that of the last one. None: none has come yet.
        self.newest: Hello | None = None
        self._listener: Listener | None = None

    def listen(self, listener: Listener) -> None:
        """Set the listener, and tell it of the processes that are attached already, and of their messages."""
        self._listener = listener
        for process in list(self.all):
            listener.attached(process)
            early, process.early_messages = process.early_messages, []
            for message in early:
                listener.received(process, message)

    def add(self, process: AttachedProcess) -> None:
        self.all.append(process)
        self._find_newest()
        if self._listener is not None:
            self._listener.attached(process)

    def receive(self, process: AttachedProcess, message: Message) -> None:
        """Pass a message on. Raises ValueError if too many wait for the listener."""
        if self._listener is not None:
            self._listener.received(process, message)
        elif len(process.early_messages) < EARLY_MESSAGES_MAX:
            process.early_messages.append(message)
        else:
            raise ValueError(f"it sent more than {EARLY_MESSAGES_MAX} messages before the node had started")

    def remove(self, process: AttachedProcess) -> None:
        self.all.remove(process)
        self._find_newest()
        if self._listener is not None:
            self._listener.detached(process)

    def _find_newest(self) -> None:
        hellos = (process.hello for process in self.all)
        self.newest = max(hellos, key=lambda hello: hello["began_ns"], default=self.newest)
