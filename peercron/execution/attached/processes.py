"""The application processes that are attached to a node, and the choice among them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from peercron.execution.attached import messages
from peercron.execution.attached.declarations import Declaration, is_outdated
from peercron.execution.attached.messages import Message


class AttachedProcess:
    """One connection of an application process. `send` neither blocks nor raises."""

    #: Exists once the process is in `AttachedProcesses.declared`.
    declaration: Declaration

    def __init__(self, registry: AttachedProcesses, pid: int, send: Callable[[Message], None]) -> None:
        self._registry, self.pid, self.send = registry, pid, send
        self.is_connected = True
        self.is_leaving = False
        #: True: a script has imported the application, and may end at any moment.
        self.is_script = False
        #: Keys of the attempts that the process held when it connected, until the supervisor has taken them.
        self.held: frozenset[str] = frozenset()
        #: `loaded_s` of the last `Imported` that the process has got.
        self.imported_s: float | None = None

    def receive(self, message: Message) -> None:
        """Handle a message of the process."""
        if isinstance(message, messages.Declare):
            self.declaration, self.held = message.declaration, frozenset(message.held)
            self.is_leaving = message.is_leaving
            self._registry.add(self)
        elif isinstance(message, messages.Leaving):
            self.is_leaving = True
            self._registry.notify()
        else:
            for listener in self._registry.on_message:
                listener(self, message)

    def disconnected(self) -> None:
        """Note that the connection has closed. The attempts of the process may go on."""
        self.is_connected = False
        self._registry.remove(self)


class AttachedProcesses:
    """All attached processes of a node."""

    def __init__(self) -> None:
        #: The connected processes that have declared their jobs, the one with the newest code last.
        self.declared: list[AttachedProcess] = []
        #: The processes that take attempts. A script leaves them to the other processes, if these have its jobs.
        self.serving: list[AttachedProcess] = []
        #: True: the node stops, or takes no runs from its start on. So an attempt does not wait for a process.
        self.is_closed = False
        #: Module -> why the last import has refused the definitions of jobs.
        self.refusals: dict[str, list[str]] = {}
        self.on_message: list[Callable[[AttachedProcess, Message], None]] = []
        #: Called when a process has declared its jobs, begins to leave, or is gone.
        self.on_change: list[Callable[[], None]] = []
        #: Returns the job's key of each attempt that the node runs, by (run id, token).
        self.running: Callable[[], Mapping[tuple[str, int], str]] = dict
        #: Returns the seconds that are left of the application's `shutdown_timeout`.
        self.shutdown_left_s: Callable[[], float] = lambda: 0.0
        self._changed = asyncio.Event()

    def attach(self, pid: int, send: Callable[[Message], None], *, is_script: bool = False) -> AttachedProcess:
        process = AttachedProcess(self, pid, send)
        process.is_script = is_script
        return process

    def add(self, process: AttachedProcess) -> None:
        others = [each for each in self.declared if each is not process]
        self.declared = sorted([*others, process], key=lambda each: each.declaration["loaded_s"])
        self.notify()

    def remove(self, process: AttachedProcess) -> None:
        self.declared = [each for each in self.declared if each is not process]
        self.notify()

    def close(self) -> None:
        self.is_closed = True
        self.notify()

    def notify(self) -> None:
        staying = [each for each in self.declared if not each.is_leaving]
        servers = [each.declaration for each in staying if not each.is_script]
        self.serving = [each for each in staying if not (each.is_script and _have_jobs_of(servers, each.declaration))]
        self._changed.set()
        self._changed = asyncio.Event()
        for listener in self.on_change:
            listener()

    def confirm_import(self) -> None:
        """Tell the processes that their declarations are imported. Call this when no module has news."""
        for each in self.declared:
            if each.imported_s != (loaded_s := each.declaration["loaded_s"]):
                each.imported_s = loaded_s
                each.send(messages.Imported(loaded_s, self.refusals))

    async def changed(self) -> None:
        """Wait for the next change of the processes."""
        await self._changed.wait()

    @property
    def modules(self) -> list[str]:
        return list(dict.fromkeys(module for each in self.declared for module in each.declaration["modules"]))

    def declares(self, target: str) -> bool:
        """Return whether a process declares the module of the job "module:Class"."""
        return any(_declares(each.declaration, target.partition(":")[0]) for each in self.declared)

    def newest(self, module: str = "") -> AttachedProcess | None:
        """Return the process with the newest code among those that declare the module, or else among all.

        A process that takes no attempts counts only if no other does.
        """
        if len(self.declared) == 1:
            return self.declared[0]
        declaring = [each for each in self.declared if _declares(each.declaration, module)] or self.declared
        candidates = [each for each in self.serving if each in declaring] or declaring
        return candidates[-1] if candidates else None

    def current(self, module: str) -> list[AttachedProcess]:
        """Return the serving processes that have the code and the environment of `newest(module)`."""
        if (newest := self.newest(module)) is None:
            return []
        return [each for each in self.serving if not is_outdated(each.declaration, newest.declaration)]


def _have_jobs_of(servers: list[Declaration], script: Declaration) -> bool:
    return bool(servers) and all(any(_declares(each, module) for each in servers) for module in script["modules"])


def _declares(declaration: Declaration, module: str) -> bool:
    """Return whether the process declares this module, or a package that contains it."""
    return any(f"{module}.".startswith(f"{each}.") for each in declaration["modules"])
