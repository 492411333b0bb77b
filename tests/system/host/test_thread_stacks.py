"""The stack of another thread is read without a collection of garbage, which can crash Python 3.11."""

from __future__ import annotations

import gc
import sys
import threading

import pytest

from peercron.system.host.thread_stacks import stack_of


def test_the_innermost_frame_comes_first():
    def inner():
        return [frame.f_code.co_name for frame in stack_of(threading.get_ident())]

    assert inner()[:3] == ["stack_of", "inner", "test_the_innermost_frame_comes_first"]


@pytest.mark.parametrize("is_collecting", [True, False])
def test_the_collector_is_off_meanwhile_and_afterwards_as_before(is_collecting, monkeypatch):
    seen = []

    class Frame:
        @property
        def f_back(self):
            seen.append(gc.isenabled())

    def current_frames():
        seen.append(gc.isenabled())
        return {threading.get_ident(): Frame()}

    monkeypatch.setattr(sys, "_current_frames", current_frames)
    (gc.enable if is_collecting else gc.disable)()
    try:
        stack_of(threading.get_ident())
        assert (seen, gc.isenabled()) == ([False, False], is_collecting)
    finally:
        gc.enable()


def test_without_the_gil_only_the_own_stack_is_read(monkeypatch):
    monkeypatch.setattr(sys, "_is_gil_enabled", lambda: False, raising=False)
    found, own = [], threading.get_ident()
    reader = threading.Thread(target=lambda: found.append(stack_of(own)))
    reader.start()
    reader.join()
    assert found == [[]]
    assert stack_of(own)
