"""Performs the TCP exchange of a task: connect, send, and read until the expected bytes arrive."""

from __future__ import annotations

import asyncio
import struct
from typing import Final, NamedTuple

from peercron.core.model.task_kinds import TcpTask
from peercron.execution.constants import CONNECT_S_MAX, TCP_ANSWER_BYTES_MAX, TCP_ANSWER_S_MAX
from peercron.execution.http_calls.tcp_keepalive import keep_alive

#: Pause between two checks whether the peer has received all data.
POLL_S: Final = 0.01


class Exchange(NamedTuple):
    ok: bool
    #: Why the exchange failed. Empty: it succeeded.
    reason: str


async def exchange(task: TcpTask, received: bytearray, *, has_timeout: bool = False) -> Exchange:
    """Perform the exchange. If the task expects no answer, the exchange succeeds when the peer has received all data.

    The answer is appended to `received` as it arrives. Pass `has_timeout` if the caller enforces its own time limit;
    otherwise sending and reading are limited to TCP_ANSWER_S_MAX.

    Raises OSError if the connection cannot be opened or breaks.
    """
    try:
        async with asyncio.timeout(CONNECT_S_MAX):
            reader, writer = await asyncio.open_connection(task.host, task.port)
    except TimeoutError:
        return Exchange(False, f"no connection within {CONNECT_S_MAX:g} s")
    keep_alive(writer.get_extra_info("socket"))
    writer.transport.set_write_buffer_limits(high=0)  # `drain` waits until the kernel has all data
    answer_s = None if has_timeout else TCP_ANSWER_S_MAX
    try:
        async with asyncio.timeout(answer_s) as limit:
            writer.write(task.send)
            await writer.drain()
            if task.expect:
                return await _read_until(reader, task.expect, received)
            await _wait_until_received(writer)
            return Exchange(True, "")
    except TimeoutError:
        if not limit.expired():
            raise  # the kernel has given up the connection
        what = "the expected answer did not arrive" if task.expect else "the data could not be sent"
        return Exchange(False, f"{what} within {answer_s:g} s")
    finally:
        writer.transport.abort()  # close at once


async def _wait_until_received(writer: asyncio.StreamWriter) -> None:
    """Wait until the peer's kernel has acknowledged all data.

    Closing the connection earlier could lose data. If the socket has unread input, such as a greeting from the peer,
    the kernel discards all unsent data on close.
    """
    import fcntl  # not on Windows
    import termios

    connection = writer.get_extra_info("socket")
    while any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(struct.calcsize("i")))):
        await asyncio.sleep(POLL_S)
        await writer.drain()  # raises an error if the connection is broken


async def _read_until(reader: asyncio.StreamReader, expect: bytes, received: bytearray) -> Exchange:
    """Read until the expected bytes have arrived, the peer closes, or TCP_ANSWER_BYTES_MAX bytes were read."""
    while expect not in received and len(received) < TCP_ANSWER_BYTES_MAX and (chunk := await reader.read(4_096)):
        received += chunk
    if expect in received:
        return Exchange(True, "")
    unread = "; a TCP job reads no more than that" * (len(received) >= TCP_ANSWER_BYTES_MAX)
    return Exchange(False, f"the answer ({len(received)} bytes) does not contain the expected text{unread}")
