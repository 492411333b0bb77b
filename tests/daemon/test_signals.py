import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Iterator

import pytest

from peercron.daemon.signals import SignalHandlers

#: A program that waits for SIGTERM a hundred times, and ignores the signal after each time. Then it exits with 7. It
#: has a second thread, because the kernel may deliver the signal to any thread.
PROGRAM = """
import asyncio, signal, threading
from peercron.daemon.signals import SignalHandlers

async def main():
    for _ in range(100):
        stopping = asyncio.Event()
        handlers = SignalHandlers({signal.SIGTERM: stopping.set})
        await stopping.wait()
        handlers.ignore()
    return 7

signal.signal(signal.SIGTERM, signal.SIG_IGN)
threading.Thread(target=threading.Event().wait, daemon=True).start()
print("ready", flush=True)
raise SystemExit(asyncio.run(main()))
"""


@pytest.mark.processes
def test_signals_during_the_end_do_not_change_the_exit_code() -> None:
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        for _ in range(1_000_000):
            if process.poll() is not None:
                break
            process.send_signal(signal.SIGTERM)
        process.kill()
    assert process.returncode == 7


@pytest.fixture
def default_signals() -> Iterator[None]:
    """Reset SIGUSR1 and SIGUSR2 after the test. Otherwise later tests start processes that ignore these signals."""
    yield
    for number in (signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, signal.SIG_DFL)


async def test_each_signal_calls_its_own_function(default_signals: None) -> None:
    reload, stop = asyncio.Event(), asyncio.Event()
    handlers = SignalHandlers({signal.SIGUSR1: reload.set, signal.SIGUSR2: stop.set})
    try:
        os.kill(os.getpid(), signal.SIGUSR1)
        await asyncio.wait_for(reload.wait(), 10)
        assert not stop.is_set()
        os.kill(os.getpid(), signal.SIGUSR2)
        await asyncio.wait_for(stop.wait(), 10)
    finally:
        handlers.ignore()
    assert signal.getsignal(signal.SIGUSR1) is signal.SIG_IGN
