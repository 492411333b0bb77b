"""Ctrl-C is for the application, and a KeyboardInterrupt that a job raises is not."""

import functools
import signal

import pytest

import peercron
from peercron.errors import CallFailed
from peercron.jobs.interrupts import is_from_signal
from peercron.testing import LocalCluster


def interrupt(*_):
    raise KeyboardInterrupt


@peercron.job(retry=False)
def plain():
    interrupt()


@peercron.job(retry=False)
async def coroutine():
    interrupt()


@pytest.mark.parametrize("handler", [signal.default_int_handler, interrupt, functools.partial(interrupt, 1)])
def test_a_signal_is_recognised_with_any_handler(handler):
    before = signal.signal(signal.SIGINT, handler)
    try:
        with pytest.raises(KeyboardInterrupt) as raised:
            signal.raise_signal(signal.SIGINT)
        assert is_from_signal(raised.value)
    finally:
        signal.signal(signal.SIGINT, before)


@pytest.mark.parametrize("function", [plain, coroutine])
def test_a_job_that_raises_it_fails_alone(function):
    with LocalCluster(function), pytest.raises(CallFailed, match="KeyboardInterrupt"):
        function.enqueue_sync().result_sync()
