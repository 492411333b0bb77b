"""Handles signals while the node process runs, and ignores them while the process ends."""

from __future__ import annotations

import asyncio
import signal
import socket
from collections.abc import Callable, Mapping
from typing import NamedTuple


class SignalHandlers:
    """Calls functions in the event loop when signals arrive, until `ignore` is called.

    The signal handlers of asyncio are not used, because `loop.remove_signal_handler` restores the default action of a
    signal for a moment. If another thread received the signal then, the process would end with the wrong exit code.
    """

    def __init__(self, handlers: Mapping[signal.Signals, Callable[[], object]]) -> None:
        self.handlers = dict(handlers)
        self._loop = asyncio.get_running_loop()
        self._receiver, self._sender = socket.socketpair()
        self._receiver.setblocking(False)
        self._sender.setblocking(False)
        signal.set_wakeup_fd(self._sender.fileno(), warn_on_full_buffer=False)
        self._loop.add_reader(self._receiver, self._call)
        for number in self.handlers:
            # Python writes the number of the signal to the socket, so the handler function has nothing to do.
            signal.signal(number, lambda *_: None)

    def _call(self) -> None:
        for number in set(self._receiver.recv(4096)):
            if (handler := self.handlers.get(signal.Signals(number))) is not None:
                handler()

    def ignore(self) -> None:
        """Ignore these signals from now on, also after the event loop is closed."""
        for number in self.handlers:
            signal.signal(number, signal.SIG_IGN)
        signal.set_wakeup_fd(-1)
        self._loop.remove_reader(self._receiver)
        self._receiver.close()
        self._sender.close()


class Signals(NamedTuple):
    """Events that are set when this process receives a signal."""

    stopping: asyncio.Event
    #: Set by SIGHUP.
    reloading: asyncio.Event
    #: Set by the second SIGTERM or SIGINT.
    hurrying: asyncio.Event
    #: Set by SIGUSR2, together with `stopping`, unless the node is stopping already.
    restarting: asyncio.Event

    @classmethod
    def unset(cls) -> Signals:
        return cls(asyncio.Event(), asyncio.Event(), asyncio.Event(), asyncio.Event())

    def handle(self) -> SignalHandlers:
        """Set the events when the signals arrive. SIGHUP comes from `systemctl reload`, or from a closed terminal."""
        handlers = dict.fromkeys((signal.SIGTERM, signal.SIGINT), self.stop)
        return SignalHandlers(handlers | {signal.SIGHUP: self.reloading.set, signal.SIGUSR2: self.restart})

    def stop(self) -> None:
        (self.hurrying if self.stopping.is_set() else self.stopping).set()

    def restart(self) -> None:
        if not self.stopping.is_set():
            self.restarting.set()
            self.stopping.set()
