"""A non-blocking socket for messages in a selector loop.

The guardian uses one to talk to its node. A shepherd uses one to talk to its class process.
"""

from __future__ import annotations

import selectors
import socket
from collections.abc import Callable

from peercron.execution.guardian.protocol import LineBuffer, LineTooLong, encode


class LineSocket:
    """Sends messages and receives lines without ever blocking. Messages that the peer does not read stay in memory.

    The loop must call `key.data(events)` for each pair that `selector.select` returns.

    Args:
        channel: the socket.
        selector: the selector of the loop.
        on_line: gets each line that is received.
        on_close: is called once, when this socket is closed: by `close`, by the peer, after an error, or after a line
            that is too long.
        close_on_send_error: whether a failed send closes the socket. If not, the last lines of the peer are still read.
    """

    def __init__(
        self,
        channel: socket.socket,
        selector: selectors.BaseSelector,
        *,
        on_line: Callable[[bytes], None],
        on_close: Callable[[], None],
        close_on_send_error: bool,
    ) -> None:
        self._socket, self._selector = channel, selector
        self._on_line, self._on_close = on_line, on_close
        self._close_on_send_error = close_on_send_error
        self._lines = LineBuffer()
        self._unsent = bytearray()
        self._open = True
        self._events = selectors.EVENT_READ
        channel.setblocking(False)
        selector.register(channel, self._events, self._handle_events)

    def send(self, message: object, *, at_once: bool = True) -> None:
        """Send a message.

        With `at_once=False`, the message stays in a buffer and goes out with the next one. So the caller must send
        another message soon.
        """
        if self._open:
            self._unsent += encode(message)
            if at_once:
                self._flush()

    def read_rest(self) -> None:
        """Read everything that has arrived."""
        while self._read():
            pass

    def _handle_events(self, events: int) -> None:
        if events & selectors.EVENT_WRITE:
            self._flush()
        if events & selectors.EVENT_READ:
            self._read()

    def _read(self) -> bool:
        """Read once. Returns False if no data is waiting, or if the socket is closed."""
        try:
            data = self._socket.recv(65_536)
            lines = self._lines.feed(data)
        except BlockingIOError:
            return False
        except (OSError, LineTooLong):
            data, lines = b"", []
        for line in lines:
            self._on_line(line)
        if not data:
            self.close()
        return bool(data)

    def _flush(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            pass
        except OSError:
            self._unsent.clear()
            if self._close_on_send_error:
                self.close()
                return
        events = selectors.EVENT_READ | (selectors.EVENT_WRITE if self._unsent else 0)
        if events != self._events:
            self._events = events
            self._selector.modify(self._socket, events, self._handle_events)

    def close(self) -> None:
        if self._open:
            self._open = False
            self._selector.unregister(self._socket)
            self._socket.close()
            self._on_close()
