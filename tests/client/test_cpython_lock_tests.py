"""CPython's own tests of `threading.Lock` and its semaphores, run against `SyncLock`.

They come from the package `test` of the standard library. Debian has it in libpython3-testsuite; conda-forge omits it.
"""

from __future__ import annotations

import unittest
from collections.abc import Iterator
from itertools import count
from typing import Any, Final

import pytest

from peercron.client import SyncClient, SyncLock

try:
    from test import lock_tests
except ImportError:
    lock_tests = None

SUITES: Final = ("LockTests", "SemaphoreTests", "BoundedSemaphoreTests")
NOT_APPLICABLE: Final = {
    "LockTests.test_at_fork_reinit": "a private method frees the lock in a child, but the parent still holds it",
    "SemaphoreTests.test_release_unacquired": "a release adds a permit, but the cluster's semaphore is bounded",
    "SemaphoreTests.test_repr": "names the class of threading, and counts permits that other programs may hold",
    "BoundedSemaphoreTests.test_repr": "names the class of threading, and counts permits that other programs may hold",
}


class Semaphore:
    """Gives the results of a `SyncLock` the types that the tests compare. A lock needs no adapter."""

    def __init__(self, lock: SyncLock) -> None:
        self._lock = lock

    def acquire(self, *args: Any, **kwargs: Any) -> bool:
        return bool(self._lock.acquire(*args, **kwargs))

    def release(self, n: int = 1) -> None:
        self._lock.release(n)

    def __enter__(self) -> None:
        self._lock.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._lock.__exit__(*error)


def cases() -> Iterator[Any]:
    if lock_tests is None:
        yield pytest.param("", marks=pytest.mark.skip(reason="this Python lacks the package `test`"), id="all")
        return
    for suite in SUITES:
        for name in unittest.defaultTestLoader.getTestCaseNames(getattr(lock_tests, suite)):
            if f"{suite}.{name}" not in NOT_APPLICABLE:
                yield f"{suite}.{name}"


@pytest.mark.parametrize("case", list(cases()))
def test_a_case_of_cpython_passes(url: str, case: str) -> None:
    suite, name = case.split(".")
    names = (f"lock-{n}" for n in count())
    with SyncClient(url, timeout="30s") as client:
        # The cases count threads, so those of the client and the node must run already.
        with client.lock("first"):
            client.state.put("k", 1)
        test = getattr(lock_tests, suite)(name)
        test.locktype = lambda: client.lock(next(names))
        test.semtype = lambda value=1: Semaphore(client.lock(next(names), permits=value, kind="semaphore"))
        test.debug()
