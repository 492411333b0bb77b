"""Hooks around `enqueue` and around a run."""

import contextlib
import threading

import pytest

import peercron
from peercron.core.limits import CALL_HEADERS_BYTES_MAX
from peercron.errors import CallFailed
from peercron.jobs import hooks
from peercron.testing import LocalCluster

LOCAL = threading.local()


@peercron.job(retry=False, namespace="shop")
def echo(ctx, fails: bool = False):
    if fails and ctx.attempt == 1:
        raise ConnectionError("busy")
    return [dict(ctx.headers), getattr(LOCAL, "job", None)]


@peercron.job(retry=False)
async def echo_later(ctx):
    return [dict(ctx.headers), getattr(LOCAL, "job", None)]


@pytest.fixture(autouse=True)
def cluster():
    with LocalCluster(echo, echo_later) as found:
        yield found
    hooks.ENQUEUE_HOOKS.clear()
    hooks.RUN_HOOKS.clear()


@pytest.mark.parametrize(("function", "key"), [(echo, "shop/echo"), (echo_later, "default/echo-later")])
def test_a_run_gets_the_headers_and_is_in_the_thread_of_its_hook(function, key):
    @peercron.around_enqueue
    def send(job, headers):
        headers["for"] = f"{job} ä"
        yield

    @peercron.around_run
    @contextlib.contextmanager
    def enter(ctx):
        LOCAL.job = ctx.job
        yield
        del LOCAL.job

    assert function.enqueue_sync().result_sync() == [{"for": f"{key} ä"}, key]


def test_the_first_hook_is_the_outermost_and_counts_once():
    order = []

    def hook_named(name):
        def hook(ctx):
            order.append(name)
            yield
            order.append(name)

        return hook

    outer = hook_named("outer")
    for hook in (outer, hook_named("inner"), outer):
        peercron.around_run(hook)
    echo.enqueue_sync().result_sync()
    assert order == ["outer", "inner", "inner", "outer"]


def test_a_hook_cannot_turn_a_failure_into_a_success():
    peercron.around_run(lambda ctx: contextlib.suppress(Exception))
    with pytest.raises(CallFailed, match="ConnectionError: busy"):
        echo.enqueue_sync(fails=True).result_sync()


def test_a_hook_can_turn_a_failure_into_a_retry():
    @peercron.around_run
    def retry_when_busy(ctx):
        try:
            yield
        except ConnectionError as error:
            raise peercron.RetryLater("1m") from error

    assert echo.enqueue_sync(fails=True).result_sync() == [{}, None]


def test_headers_beyond_the_limit_are_refused_except_the_baggage_of_a_request():
    @peercron.around_enqueue
    def send(job, headers):
        headers.update({long: "x" * CALL_HEADERS_BYTES_MAX}, traceparent="00-1")
        yield

    long = "baggage"
    assert echo.enqueue_sync().result_sync()[0] == {"traceparent": "00-1"}
    long = "tenant"
    with pytest.raises(ValueError, match="leave out or shorten 'tenant'"):
        echo.enqueue_sync()


def test_a_broken_hook_stores_no_call(cluster):
    @peercron.around_enqueue
    def send(job, headers):
        headers["user"] = 7
        yield

    with pytest.raises(TypeError, match="the header 'user' of the call must be text"):
        echo.enqueue_sync()
    hooks.ENQUEUE_HOOKS[:] = [lambda job, headers: None]
    with pytest.raises(TypeError, match="has no `yield`"):
        echo.enqueue_sync()
    assert not cluster.state.items


def test_a_coroutine_is_refused_as_a_hook():
    async def hook(ctx):
        yield

    with pytest.raises(TypeError, match="write a plain `def`"):
        peercron.around_run(hook)
