"""Retries as a function sees them: how often it runs, what its `ctx` says, and what it can ask for."""

import asyncio
from datetime import timedelta

import pytest

import peercron
from peercron import errors
from peercron.testing import LocalCluster

SEEN = []


@pytest.fixture(autouse=True)
def _nothing_seen():
    SEEN.clear()


@peercron.job(retry={"max": 3})
async def charge(ctx, failures: int = 99):
    SEEN.append((ctx.run_id, ctx.attempt, ctx.last_checkpoint))
    async with ctx.lock("till"):
        await ctx.checkpoint(ctx.attempt)
    if ctx.attempt <= failures:
        raise ValueError("declined")
    return "paid"


class Refund(peercron.Job):
    after = "charge"
    require = "any_failed"

    def run(self, ctx):
        SEEN.append("refund")


@peercron.job(retry={"max": 0})
def once():
    SEEN.append(1)
    raise ValueError("no")


@peercron.job(retry=False)
def poll(ctx, last: int = 3):
    SEEN.append(ctx.slot)
    if ctx.attempt < last:
        raise peercron.RetryLater("90s", "not ready")
    return ctx.attempt


@peercron.job(retry={"max": 3})
def parse():
    SEEN.append(1)
    raise peercron.DoNotRetry("it is no PDF")


@peercron.cron("0 0 1 1 *")
def fetch(ctx):
    if ctx.attempt < 3:
        raise peercron.RetryLater(timedelta(minutes=2))


@peercron.cron("0 0 1 1 *", retry={"max": 3})
def export():
    raise peercron.DoNotRetry("the account is closed")


@peercron.job(keep_result="1d")
def remind():
    pass


def test_three_retries_are_four_attempts_of_one_run():
    with LocalCluster(charge):
        with pytest.raises(errors.CallFailed, match="declined"):
            charge.enqueue_sync().result_sync()
        assert [(SEEN[0][0], n, n - 1 or None) for n in (1, 2, 3, 4)] == SEEN


def test_a_maximum_of_zero_is_no_retry():
    with LocalCluster(once):
        with pytest.raises(errors.CallFailed):
            once.enqueue_sync().result_sync()
        assert SEEN == [1]


@pytest.mark.parametrize("pause", [{"base": "1s"}, {"cap": "1m"}, {"backoff": "fixed"}], ids=str)
def test_a_maximum_of_zero_is_no_retry_also_beside_a_pause(pause):
    @peercron.job(retry={"max": 0, **pause}, timeout="1m")
    async def hang():
        SEEN.append(1)
        await asyncio.Event().wait()

    with LocalCluster(hang), pytest.raises(errors.CallFailed):
        hang.enqueue_sync().result_sync()
    assert SEEN == [1]


def test_failing_calls_hold_up_no_other_and_can_be_cancelled():
    with LocalCluster(charge):
        failing = [charge.enqueue_sync() for _ in range(2)]
        assert charge.enqueue_sync(0).result_sync(timeout="1s") == "paid"
        assert [charge.cancel_sync(call) for call in failing] == [True, True]


def test_a_later_step_hears_only_of_the_last_failure():
    with LocalCluster(charge, Refund) as cluster:
        assert charge.enqueue_sync(2).result_sync() == "paid"
        cluster.advance("1m")
        assert "refund" not in SEEN
        charge.enqueue_sync()
        cluster.advance("1h")
        assert SEEN.count("refund") == 1
        assert not cluster.state.flows


def test_a_function_asks_for_a_retry_after_its_own_pause():
    with LocalCluster(poll):
        assert poll.enqueue_sync().result_sync() == 3
        assert [(each - SEEN[0]).seconds for each in SEEN] == [0, 90, 180]
        with pytest.raises(errors.CallFailed, match="RetryLater: try again in 1m30s: not ready"):
            poll.enqueue_sync(99).result_sync()


def test_a_function_refuses_its_retries():
    with LocalCluster(parse):
        with pytest.raises(errors.CallFailed, match="it is no PDF"):
            parse.enqueue_sync().result_sync()
        assert SEEN == [1]


def test_a_scheduled_function_asks_in_the_same_way():
    with LocalCluster(fetch, export) as cluster:
        began, fetched = cluster.now, cluster.run("fetch")
        assert (fetched.state, fetched.attempts, cluster.now - began) == ("succeeded", 3, timedelta(minutes=4))
        assert cluster.run("export").attempts == 1


@pytest.mark.parametrize(
    ("delay", "delay_ms"), [("90", 90_000), (1.5, 1_500), (timedelta(seconds=-3), 0), (None, None)]
)
def test_a_delay_is_a_duration_or_the_text_of_a_retry_after_header(delay, delay_ms):
    assert errors.RetryLater(delay).delay_ms == delay_ms


@pytest.mark.parametrize("delay", ["soon", float("nan"), float("inf"), ValueError()])
def test_another_delay_is_refused(delay):
    with pytest.raises(ValueError, match="RetryLater: the delay must be"):
        errors.RetryLater(delay)


def test_a_cancelled_call_stays_cancelled_for_its_keep_result():
    with LocalCluster(remind) as cluster:
        call = remind.using(delay="7d").enqueue_sync()
        remind.cancel_sync(call)
        cluster.advance("23h")
        assert call.status_sync() == "cancelled"
        cluster.advance("2h")
        assert call.status_sync() == "expired"
