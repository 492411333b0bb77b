"""No call is lost in silence because nobody awaits `enqueue`."""

import asyncio
import inspect
import subprocess
import sys
from unittest import mock

import pytest

import peercron
from peercron.testing import LocalCluster

ON_COMMIT = """
from functools import partial
import django, peercron
from django.conf import settings
from django.db import transaction
from peercron.testing import LocalCluster

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
django.setup()

@peercron.job
def welcome(user_id: int):
    print(user_id)

with LocalCluster(welcome) as cluster:
    with transaction.atomic():
        transaction.on_commit(partial(welcome.enqueue, 1))
        transaction.on_commit(lambda: welcome.using(delay="1s").enqueue(2))
        transaction.on_commit(partial(welcome.enqueue, user_id=3, delay="2s"))
        assert cluster.queued("welcome") == []
    with transaction.atomic():
        transaction.on_commit(partial(welcome.enqueue, 4))
        transaction.set_rollback(True)
    cluster.advance("1m")
"""


@peercron.job
def double(number: int) -> int:
    return 2 * number


@pytest.mark.processes
def test_on_commit_of_django_puts_each_call():
    pytest.importorskip("django")
    ended = subprocess.run([sys.executable, "-c", ON_COMMIT], capture_output=True, text=True, check=True)
    assert (ended.stdout.split(), ended.stderr) == (["1", "2", "3"], "")


def test_without_an_event_loop_a_write_needs_no_await():
    with LocalCluster(double):
        first, second = double.enqueue(1, delay="1h"), double.using(delay="1h").enqueue(2)
        assert (bool(double.cancel(first)), bool(double.cancel(first))) == (True, False)
        assert double.reschedule(second)
        assert (first.status_sync(), second.result_sync("1s"), second.added) == ("cancelled", 4, True)
        with pytest.raises(TypeError, match="missing a required argument"):
            double.enqueue()


def test_a_write_that_is_done_can_still_be_awaited():
    async def wait_for(work):
        return await work

    with LocalCluster(double) as cluster:
        call = asyncio.run(double.enqueue(1, delay="1h"))
        assert (type(call), cluster.queued("double")) == (peercron.Call, [{"number": 1}])
        assert asyncio.run(wait_for(double.cancel(call))) is True


async def test_in_an_event_loop_a_dropped_coroutine_is_logged(caplog):
    with pytest.warns(RuntimeWarning, match=r"double\.enqueue' was never awaited"):
        double.enqueue(1)
    assert "double.enqueue(…) has done nothing: it was never awaited" in caplog.text


def test_other_libraries_take_enqueue_for_a_coroutine_function():
    assert inspect.iscoroutinefunction(double.enqueue)
    assert next(iter(inspect.signature(double.cancel).parameters)) == "call"
    with mock.patch.object(double, "enqueue") as patched:
        assert isinstance(patched, mock.AsyncMock)
