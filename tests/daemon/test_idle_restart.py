"""SIGUSR1 restarts a node once that ends no run."""

from __future__ import annotations

import asyncio
import signal

import pytest

from peercron.daemon.systemd import WAIT_MAX_S, IdleRestart
from tests.manual_time_loop import run_in_manual_time


@pytest.mark.parametrize(("busy_until_s", "restart_s"), [(0, 10), (50, 50), (1e9, 10 + WAIT_MAX_S)])
def test_the_restart_waits_for_the_signal_and_for_the_runs_but_not_for_ever(busy_until_s, restart_s) -> None:
    async def restart_time() -> float:
        loop = asyncio.get_running_loop()
        restarted = loop.create_future()
        signal.signal(signal.SIGUSR2, lambda *_: restarted.set_result(loop.time()))
        restart = IdleRestart(lambda: loop.time() < busy_until_s)
        await asyncio.sleep(10)
        signal.raise_signal(signal.SIGUSR1)
        found = await restarted
        restart.close()
        return found

    before = {number: signal.getsignal(number) for number in (signal.SIGUSR1, signal.SIGUSR2)}
    try:
        assert run_in_manual_time(restart_time()) == pytest.approx(restart_s, abs=0.2)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
