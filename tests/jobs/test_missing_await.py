"""No call is lost in silence because nobody awaits `enqueue`."""

import asyncio
import inspect
import subprocess
import sys
from functools import partial
from unittest import mock

import pytest

import peercron
from peercron.testing import InlineCalls, LocalCluster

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


def test_without_an_event_loop_a_write_whose_result_is_ignored_needs_no_await():
    def run_all(*callbacks):
        for callback in callbacks:
            callback()

    with LocalCluster(double) as cluster:
        for number in range(100):  # Python rewrites the instructions of code that runs often
            double.enqueue(number, delay="1h", key=str(number))
            run_all(partial(double.cancel, str(number)), lambda: double.using(delay="1h").enqueue(-1))
        assert cluster.queued("double") == [{"number": -1}] * 100
        with pytest.raises(TypeError, match="missing a required argument"):
            double.enqueue()


def test_a_coroutine_that_is_kept_does_nothing_until_it_is_awaited():
    async def gather(works):
        return await asyncio.gather(*works, return_exceptions=True)

    early = [double.enqueue(1, key="k"), double.enqueue(1, key="k"), double.enqueue()]
    with InlineCalls():
        first, second, refused = asyncio.run(gather(early))
    assert (first.added, second.added, type(refused)) == (True, False, TypeError)


def test_a_write_that_is_done_can_still_be_awaited():
    with LocalCluster(double) as cluster:
        kept = []
        kept.extend(map(double.using(delay="1h").enqueue, [1]))
        assert (type(asyncio.run(kept[0])), cluster.queued("double")) == (peercron.Call, [{"number": 1}])


def test_without_an_event_loop_a_kept_coroutine_that_never_starts_is_logged(caplog):
    call = double.enqueue(1)
    with pytest.warns(RuntimeWarning, match="never awaited"):
        del call
    assert "use enqueue_sync in a plain function" in caplog.text


async def test_in_an_event_loop_a_dropped_coroutine_is_logged(caplog):
    with pytest.warns(RuntimeWarning, match=r"double\.enqueue' was never awaited"):
        double.enqueue(1)
    assert "double.enqueue(…) has done nothing: it was never awaited" in caplog.text


def test_other_libraries_take_enqueue_for_a_coroutine_function():
    assert inspect.iscoroutinefunction(double.enqueue)
    assert next(iter(inspect.signature(double.cancel).parameters)) == "call"
    with mock.patch.object(double, "enqueue") as patched:
        assert isinstance(patched, mock.AsyncMock)
