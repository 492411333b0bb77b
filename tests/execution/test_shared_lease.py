"""A shepherd reads the lease without a lock, while its guardian writes it."""

import math
import os

import pytest

from peercron.execution.lease import SharedLease

pytestmark = pytest.mark.processes

RENEWALS = 500_000


def test_a_reader_sees_only_deadlines_that_were_written():
    lease, written = SharedLease(), (1234.567, math.inf)
    lease.set(stop_at=math.inf, kill_at=math.inf)
    if not (guardian := os.fork()):
        try:
            for n in range(RENEWALS):
                lease.set(stop_at=written[n % 2], kill_at=written[n % 2])
            os._exit(0)
        finally:
            os._exit(1)
    seen = set()
    while not (ended := os.waitpid(guardian, os.WNOHANG))[0]:
        seen.update(*(lease.deadlines for _ in range(1_000)))
    assert ended == (guardian, 0)
    assert seen - set(written) == set()
