"""The calls of one group run one at a time and in order, in a LocalCluster and under InlineCalls alike."""

import asyncio
from enum import StrEnum
from uuid import UUID

import pytest

from peercron import DoNotRetry, Pool, job
from peercron.core.commands.message_queues import ReplayItems
from peercron.jobs.calls import group_text
from peercron.testing import InlineCalls, LocalCluster

SEEN = []


@job(concurrency={"per_node": 4}, retry={"max": 3, "base": "10s"})
async def sync_account(ctx, name: str, failures: int = 0, seconds: int = 0):
    SEEN.append(name)
    await ctx.checkpoint(1)
    await asyncio.sleep(seconds)
    if failures < 0:
        raise DoNotRetry("gone")
    if ctx.attempt <= failures:
        raise OSError("away")


@job(pool=Pool("mail", 5, rate="1/h"))
async def send_mail():
    pass


def call(name, failures=0, seconds=0, **options):
    return sync_account.using(**{"group": name[0]} | options).enqueue_sync(name, failures, seconds)


@pytest.fixture(autouse=True)
def _nothing_seen():
    SEEN.clear()


@pytest.fixture(params=["cluster", "inline"])
def settle(request):
    """Open one of the two, and yield a function that runs what is due."""
    with LocalCluster(sync_account) if request.param == "cluster" else InlineCalls() as opened:
        yield lambda: request.param == "cluster" and opened.advance(0)


def test_a_group_takes_one_place_and_leaves_the_others_to_other_groups():
    with LocalCluster(sync_account, nodes=["n1", "n2"]) as cluster:
        for name in ("a1", "a2", "a3", "b1", "b2"):
            call(name, seconds=10)
        cluster.advance("9s")
        assert sorted(SEEN) == ["a1", "b1"]
        cluster.advance("10s")
        assert sorted(SEEN[2:]) == ["a2", "b2"]


def test_the_timeout_of_a_call_names_the_rate_that_holds_it_up():
    with LocalCluster(send_mail) as cluster:
        calls = [send_mail.using(group=n).enqueue_sync() for n in range(3)]
        cluster.advance("1s")
        for each in calls[1:]:
            with pytest.raises(TimeoutError, match="rate of 1/h"):
                each.result_sync(timeout=0)


def test_a_call_that_waits_for_its_retry_holds_up_only_its_group(settle):
    first, second, _ = call("a1", failures=2), call("a2", priority=9), call("b1")
    settle()
    assert (SEEN, second.status_sync()) == (["a1", "b1"], "queued")
    with pytest.raises(TimeoutError, match=f"waits behind call {first} in its group 'a'"):
        second.result_sync(timeout=0)
    second.result_sync()
    assert SEEN == ["a1", "b1", "a1", "a1", "a2"]


def test_cancelling_a_delayed_call_lets_the_rest_of_its_group_run(settle):
    calls = [call("a1", delay="1h"), call("a2"), call("a3"), call("a4")]
    assert sync_account.cancel_sync(calls[2])
    settle()
    assert SEEN == []
    assert sync_account.cancel_sync(calls[0])
    settle()
    assert SEEN == ["a2", "a4"]


def test_a_dead_letter_frees_its_group_and_is_replayed_at_its_end():
    with LocalCluster(sync_account) as cluster:
        call("a1", failures=-1), call("a2", seconds=5), call("a3")
        cluster.advance("1s")
        cluster.do(ReplayItems("default", "sync-account", 1))
        cluster.advance("1m")
    assert SEEN == ["a1", "a2", "a3", "a1"]


def test_a_call_whose_node_is_lost_stays_first():
    with LocalCluster(sync_account, nodes=["n1", "n2"]) as cluster:
        cluster.crash_after_checkpoints(1)
        call("a1")
        call("a2").result_sync()
    assert SEEN == ["a1", "a1", "a2"]


def test_any_text_is_a_group_of_its_own(settle):
    groups = ["", " ", 0, "a/b\r\n\x00\x1b[2J", "é" * 256, "é" * 257, "é" * 257 + "x", "\udc80", "\udc81", UUID(int=7)]
    for group in groups:
        call("free", group=group), call("delayed", group=group, delay="1h"), call("behind", group=group)
    call("free", group=None, delay="1h"), call("free", group=None)
    settle()
    assert ["free"] * (len(groups) + 1) == SEEN


def test_an_id_and_its_text_are_one_group_and_an_object_is_none():
    assert [group_text(each) for each in (17, UUID(int=7))] == ["17", str(UUID(int=7))]
    assert type(group_text(StrEnum("Site", "test").test)) is str
    with pytest.raises(TypeError, match="group: must be text"):
        sync_account.using(group=object())


async def test_a_function_keeps_its_own_parameter_group():
    @job
    async def invite(group: str):
        return group

    with InlineCalls() as calls:
        await invite.enqueue(group="admins")
        await invite.using(group=7, delay="1h").enqueue(group="staff")
        assert await (await invite.using(group=7).enqueue(group="guests")).result() == "guests"
    assert [(each.group, each.attempts) for each in calls.all] == [(None, 1), ("7", 1), ("7", 1)]


@pytest.mark.parametrize("run", [True, False])
def test_run_waiting_runs_each_call_once_as_far_as_its_group_lets_it(run):
    with InlineCalls(run=run) as calls:
        call("a1", delay="2h"), call("a2", failures=1, priority=9), call("a3"), call("b1", delay="1h")
        calls.run_waiting_sync()
        assert SEEN == ["b1", "a1", "a2"]
        calls.run_waiting_sync()
        assert SEEN[3:] == ["a2", "a3"]


def test_an_inline_call_that_waits_for_a_later_one_of_its_group_fails_instead_of_hanging():
    @job(retry=False)
    def nest(depth: int):
        if depth:
            nest.using(group="g").enqueue_sync(0).result_sync()

    with InlineCalls() as calls:
        nest.using(group="g").enqueue_sync(1)
    assert [each.status for each in calls.all] == ["failed", "succeeded"]
    assert "behind it in its group" in str(calls.all[0].error)
