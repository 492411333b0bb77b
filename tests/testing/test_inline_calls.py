"""InlineCalls records the calls of a test, and runs them in its thread."""

import asyncio
import contextvars
import functools
import sqlite3
import sys
import threading
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta

import pytest

from peercron import DoNotRetry, RetryLater, job
from peercron.clock import SystemClock
from peercron.errors import CallFailed, ConfigError, Refused, ResultDropped
from peercron.jobs import hooks
from peercron.testing import InlineCalls, LocalCluster, inline_calls

SEEN = []
USER = contextvars.ContextVar("user", default="")


@dataclass
class Parcel:
    number: int
    due: date


@job
def note(what: object):
    SEEN.append(what)
    return what


@job
def ship(parcel: Parcel, sizes: object = None) -> Parcel:
    SEEN.append((parcel, sizes))
    return parcel


@job
def plain(ctx, index: int):
    return SEEN[index](ctx)


@job
async def coroutine(ctx, index: int):
    await asyncio.sleep(0)
    returned = SEEN[index](ctx)
    return await returned if asyncio.iscoroutine(returned) else returned


@job(retry={"max": 2}, pool="database", notify=["ops"])
def flaky(ctx, index: int):
    return SEEN[index](ctx)


def doing(work):
    """Return the argument with which `plain`, `coroutine` and `flaky` call `work(ctx)`."""
    SEEN.append(work)
    return len(SEEN) - 1


def raising(error):
    def work(_):
        raise error

    return doing(work)


@pytest.fixture(autouse=True)
def calls(monkeypatch):
    monkeypatch.delitem(sys.modules, "django.db", raising=False)
    SEEN.clear()
    with InlineCalls() as calls:
        yield calls


def test_a_call_is_recorded_and_has_run_when_enqueue_returns(calls):
    call = note.using(key="first", priority=3).enqueue_sync("a")
    (made,) = calls.of(note)
    assert (SEEN, call.status_sync(), call.result_sync(), calls.of(ship)) == (["a"], "succeeded", "a", [])
    assert (made.id, made.function, made.arguments) == (call, note, {"what": "a"})
    assert (made.key, made.priority, made.delay, made.status, made.attempts) == ("first", 3, None, "succeeded", 1)


def test_a_function_below_another_decorator_has_its_calls(calls):
    wrapped = functools.wraps(note)(lambda what: note(str(what)))
    wrapped.enqueue_sync("a")
    assert len(calls.of(wrapped)) == 1


def test_arguments_and_results_are_converted_as_in_a_cluster(calls):
    parcel = Parcel(7, date(2027, 1, 8))
    inline = ship.enqueue_sync(parcel, (1, 2)).result_sync()
    with LocalCluster(ship):
        assert ship.enqueue_sync(parcel, (1, 2)).result_sync() == inline == parcel
    assert SEEN[0] == SEEN[1] == (parcel, [1, 2])
    assert SEEN[0][0] is not parcel
    assert [call.arguments for call in calls.all] == [{"parcel": {"number": 7, "due": "2027-01-08"}, "sizes": [1, 2]}]


def test_what_a_cluster_refuses_is_refused(calls):
    with pytest.raises(TypeError):
        note.enqueue_sync(object())
    with pytest.raises(Refused):
        note.using(delay="9000h").enqueue_sync(1)
    with pytest.raises(ConfigError):
        job(timeout="soon")(lambda: None).enqueue_sync()
    assert calls.all == []
    with pytest.raises(ResultDropped):
        plain.enqueue_sync(doing(lambda _: object())).result_sync()


@pytest.mark.parametrize("function", [plain, coroutine])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_run_sees_the_transaction_of_the_test(function, is_async):
    async def call():
        return await (await function.enqueue(index)).result()

    with closing(sqlite3.connect(":memory:")) as database:  # it refuses other threads
        database.execute("create table users (name)").execute("insert into users values ('ann')")
        index = doing(lambda _: [database.in_transaction, *database.execute("select * from users").fetchone()])
        assert (asyncio.run(call()) if is_async else function.enqueue_sync(index).result_sync()) == [True, "ann"]


async def test_a_coroutine_runs_in_the_loop_of_the_test():
    loop = asyncio.get_running_loop()
    assert await (await coroutine.enqueue(doing(lambda _: asyncio.get_running_loop() is loop))).result()


@pytest.mark.parametrize("function", [plain, coroutine])
async def test_blocking_methods_work_in_an_event_loop(function):
    assert function.enqueue_sync(doing(lambda ctx: ctx.attempt)).result_sync() == 1


def test_a_plain_function_may_start_a_loop_if_the_application_has_a_thread_of_its_own(calls):
    async def request():
        await plain.enqueue(doing(lambda _: asyncio.run(asyncio.sleep(0))))

    server = threading.Thread(target=asyncio.run, args=(request(),))
    server.start()
    server.join()
    assert [call.status for call in calls.all] == ["succeeded"]


@pytest.mark.parametrize("function", [plain, coroutine])
def test_a_run_leaves_nothing_in_the_context_of_the_test(function):
    function.enqueue_sync(doing(lambda _: USER.set("ann") and None)).result_sync()
    assert USER.get() == ""


def test_ctx_has_state_locks_and_checkpoints():
    def work(ctx):
        with ctx.lock("stock"):
            count = ctx.state.incr("count")
        ctx.checkpoint(count)
        if ctx.attempt == 1:
            raise RetryLater("90s")
        return [ctx.job, ctx.is_call, ctx.last_checkpoint, count]

    assert flaky.enqueue_sync(doing(work)).result_sync() == ["default/flaky", True, 1, 2]
    assert coroutine.enqueue_sync(doing(lambda ctx: ctx.state.get("count"))).result_sync() == 2


def test_a_failed_call_waits_for_its_retries_and_then_fails(calls, caplog):
    call = flaky.enqueue_sync(raising(error := KeyError("page")))
    (made,) = calls.all
    assert (made.status, made.attempts, made.error) == ("queued", 1, error)
    assert caplog.records[0].exc_info[1] is error
    with pytest.raises(CallFailed) as failed:
        call.result_sync()
    assert (made.status, made.attempts, failed.value.exception) == ("failed", 3, "builtins.KeyError")


@pytest.mark.parametrize("function", [plain, coroutine])
@pytest.mark.parametrize(
    ("error", "status"), [(DoNotRetry(), "failed"), (SystemExit(0), "succeeded"), (SystemExit(2), "queued")]
)
def test_the_exception_decides_about_the_call(function, error, status):
    assert function.enqueue_sync(raising(error)).status_sync() == status


@pytest.mark.parametrize("function", [plain, coroutine])
@pytest.mark.parametrize("error", [KeyboardInterrupt, pytest.fail.Exception])
def test_an_interruption_reaches_the_test(function, error):
    with pytest.raises(error):
        function.enqueue_sync(raising(error()))


def test_propagate_raises_the_exception_of_a_run():
    with InlineCalls(propagate=True) as calls:
        plain.enqueue_sync(raising(RetryLater()))
        with pytest.raises(KeyError):
            plain.enqueue_sync(raising(KeyError()))
    assert [call.attempts for call in calls.all] == [1, 1]


async def test_a_cancelled_test_cancels_its_run(calls):
    started = asyncio.Event()
    task = asyncio.create_task(coroutine.enqueue(doing(lambda _: started.set() or asyncio.Event().wait())))
    await started.wait()
    with pytest.raises(TimeoutError):
        await coroutine.get_call(calls.all[0].id).result(timeout=0.01)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert calls.all[0].status == "queued"


def test_delayed_calls_wait_and_run_in_their_order(calls):
    at = datetime.fromtimestamp(SystemClock().wall_ms() / 1_000, UTC) + timedelta(hours=2)
    note.using(at=at).enqueue_sync("last")
    note.using(delay="1h").enqueue_sync("second")
    note.using(delay="1h", priority=1).enqueue_sync("first")
    asked = note.using(delay="1d").enqueue_sync("asked")
    assert (asked.status_sync(), SEEN, calls.all[0].at, calls.all[1].delay) == ("queued", [], at, timedelta(hours=1))
    assert asked.result_sync(timeout=1) == "asked"
    calls.run_waiting_sync()
    assert SEEN == ["asked", "first", "second", "last"]


def test_a_key_is_taken_until_its_call_is_cancelled(calls):
    first = note.using(key="k", delay="1h").enqueue_sync(1)
    assert note.using(key="k").enqueue_sync(2).added is False
    assert (ship.cancel_sync(first), note.cancel_sync("k"), note.cancel_sync(first)) == (False, True, False)
    assert [note.using(key="k").enqueue_sync(number).added for number in (3, 4)] == [True, False]
    calls.run_waiting_sync()
    assert (SEEN, first.status_sync()) == ([3], "cancelled")
    assert [call.status for call in calls.all] == ["cancelled", "succeeded"]


async def test_a_call_that_is_moved_to_now_runs(calls):
    call = await note.using(delay="1h").enqueue(1)
    assert await note.reschedule(call, delay="2h")
    assert (calls.all[0].delay, SEEN) == (timedelta(hours=2), [])
    assert (await note.reschedule(call), SEEN, await note.reschedule(call)) == (True, [1], False)


async def test_without_run_each_round_runs_the_calls_that_wait():
    with InlineCalls(run=False) as calls:
        await plain.enqueue(doing(lambda _: note.enqueue_sync("inner")))
        for statuses in (["queued"], ["succeeded", "queued"], ["succeeded", "succeeded"]):
            assert [call.status for call in calls.all] == statuses
            await calls.run_waiting()


def test_the_call_of_a_run_starts_after_that_run_unless_the_run_waits_for_it():
    def work(_):
        note.enqueue_sync("later")
        note.reschedule_sync(note.enqueue_sync("moved"), delay="1h")
        SEEN.append(coroutine.enqueue_sync(inner).result_sync())

    inner = doing(lambda _: "awaited")
    plain.enqueue_sync(doing(work))
    assert SEEN[2:] == ["awaited", "later"]


def test_endless_calls_and_waits_are_errors(monkeypatch, calls):
    monkeypatch.setattr(inline_calls, "RUNS_IN_A_ROW_MAX", 20)
    with pytest.raises(RuntimeError, match="20 runs in a row"):
        plain.enqueue_sync(doing(lambda _: plain.enqueue_sync(0)))
    plain.enqueue_sync(doing(lambda ctx: plain.get_call(ctx.item_id).result_sync()))
    assert "its own result" in str(calls.all[-1].error)


def test_hooks_carry_headers_to_the_run(calls):
    def send(_, headers):
        headers["user"] = "ann"
        yield

    def receive(ctx):
        USER.set(ctx.headers["user"])
        yield

    hooks.around_enqueue(send), hooks.around_run(receive)
    try:
        for function in (plain, coroutine):
            assert function.enqueue_sync(doing(lambda _: USER.get())).result_sync() == "ann"
    finally:
        hooks.ENQUEUE_HOOKS.remove(send), hooks.RUN_HOOKS.remove(receive)
    assert calls.all[0].headers == {"user": "ann"}


def test_threads_share_the_recorder(calls):
    threads = [threading.Thread(target=lambda: [note.enqueue_sync(1) for _ in range(10)]) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert [call.status for call in calls.all] == ["succeeded"] * len(SEEN) == ["succeeded"] * 40


def test_misuse_is_an_error(calls):
    with pytest.raises(RuntimeError, match="open already"), calls:
        pass
    with pytest.raises(RuntimeError, match="not open"):
        InlineCalls().run_waiting_sync()
    with pytest.raises(TypeError, match="has no calls"):
        calls.of("note")
