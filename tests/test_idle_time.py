"""A stall ends no timeout in idle time, and a wait does."""

import asyncio
import socket
import threading

import pytest

from peercron.clock import LeaseClock

pytestmark = pytest.mark.usefixtures("idle_time")


async def test_only_waits_take_time():
    began_s = LeaseClock().monotonic()
    async with asyncio.timeout(0.02):
        threading.Event().wait(0.03)
        await asyncio.sleep(0.01)
    assert LeaseClock().monotonic() - began_s == pytest.approx(0.01, abs=0.001)


def test_a_read_times_out_by_the_clock(idle_time):
    began_s, (ours, theirs) = idle_time.monotonic(), socket.socketpair()
    ours.settimeout(0.01)
    with ours, theirs, ours.makefile("rb") as file, pytest.raises(TimeoutError):
        file.read(1)
    assert idle_time.monotonic() - began_s == pytest.approx(0.01, abs=0.003)
