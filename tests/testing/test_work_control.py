"""Rates, priorities, `lock_per` and `for_each` of decorated functions, on the clock of a LocalCluster."""

import asyncio
from dataclasses import dataclass

import pytest

from peercron import Job, Pool, job
from peercron.errors import ConfigError
from peercron.testing import InlineCalls, LocalCluster
from peercron.testing.cluster import START

EACH = {"step": "listing", "result": "files", "param": "file"}


def second(cluster):
    return int((cluster.now - START).total_seconds())


@pytest.mark.parametrize(
    ("pools", "expected"), [([], [0, 0, 60, 60, 120]), ([Pool("api", 1, rate="4/h")], [0, 0, 0, 0, 3600])]
)
def test_a_rate_holds_over_all_nodes_and_the_pool_of_the_test_replaces_that_of_the_code(pools, expected):
    @job(pool=Pool("api", 10, rate="2/m"))
    def fetch():
        return second(cluster)

    with LocalCluster(fetch, nodes=["n1", "n2", "n3"], pools=pools) as cluster:
        calls = [fetch.enqueue_sync() for _ in range(5)]
        assert [call.result_sync() for call in calls] == expected


def test_a_long_run_with_at_most_once_counts_against_the_rate_from_its_start():
    starts = []

    @job(pool=Pool("api", 10, rate="1/m"), guarantee="at_most_once", concurrency={"per_node": 2})
    async def charge():
        starts.append(second(cluster))
        await asyncio.sleep(600)

    with LocalCluster(charge) as cluster:
        charge.enqueue_sync(), charge.enqueue_sync()
        cluster.advance("1h")
    assert starts == [0, 60]


def test_the_priorities_of_a_job_and_of_a_call_add_up():
    seen, pool = [], Pool("api", 1)

    @job(pool=pool, concurrency={"per_node": 8})
    async def bulk():
        seen.append("bulk")
        await asyncio.sleep(10)

    @job(pool=pool, priority=5)
    async def urgent(name: str):
        seen.append(name)

    with LocalCluster(bulk, urgent) as cluster:
        bulk.enqueue_sync(), bulk.enqueue_sync()
        cluster.advance("1s")
        urgent.using(priority=-4).enqueue_sync("one"), urgent.using(priority=-6).enqueue_sync("minus one")
        cluster.advance("1m")
    assert seen == ["bulk", "one", "bulk", "minus one"]


def test_an_urgent_call_passes_all_calls_that_wait_for_the_rate_and_these_can_be_cancelled():
    seen = []

    @job(pool=Pool("api", 1, rate="1/m"), concurrency={"per_node": 8})
    async def send(number: int):
        seen.append(number)

    with LocalCluster(send) as cluster:
        calls = [send.enqueue_sync(number) for number in range(4)]
        cluster.advance("1s")
        send.using(priority=1).enqueue_sync(9)
        assert send.cancel_sync(calls[1])
        cluster.advance("1h")
    assert seen == [0, 9, 2, 3]


def test_runs_wait_only_for_the_lock_of_their_value_which_may_be_the_functions_default():
    @job(lock="deploy", lock_per="site", overlap="allow", concurrency={"per_node": 4})
    async def deploy(site: str = "test"):
        await asyncio.sleep(10)

    with LocalCluster(deploy) as cluster:
        runs = [cluster.start("deploy", **params) for params in ({}, {"site": "test"}, {"site": "Zoë / 1"})]
        assert [run.state for run in runs] == ["running", "queued", "running"]
        assert "deploy.test" in runs[1].reason
        cluster.advance("21s")
        assert {run.state for run in cluster.runs("deploy")} == {"succeeded"}
        with pytest.raises(TypeError, match="would not take the lock of its site"):
            deploy.enqueue_sync("live")


def test_lock_per_without_a_default_says_what_to_write():
    @job(lock="deploy", lock_per="site")
    def deploy(site: str): ...

    with pytest.raises(ConfigError, match="declared_params="):
        LocalCluster(deploy)


@dataclass
class File:
    size: int


@pytest.mark.parametrize(("sizes", "starts"), [([], []), ([7, 7, 3], [0, 7, 0])])
def test_each_part_gets_its_typed_element_and_its_lock_and_the_next_step_gets_all_results(sizes, starts):
    @job
    def listing():
        return {"files": [{"size": size} for size in sizes]}

    @job(after="listing", for_each=EACH, lock="file", lock_per="file", concurrency={"per_node": 4})
    async def convert(file: File):
        start = second(cluster)
        await asyncio.sleep(file.size)
        return {"start": start}

    @job(after="convert")
    def publish(ctx):
        return {"starts": [part["start"] for part in ctx.results["convert"]["parts"]]}

    with LocalCluster(listing, convert, publish) as cluster:
        assert cluster.flow("listing").steps["publish"].result == {"starts": starts}
        assert cluster.run("convert", file=File(1)).state == "succeeded"


def test_an_element_reaches_a_bare_parameter_beside_the_params_of_the_flow():
    @job
    def listing(day: str = "mon"):
        return {"files": ["a.csv"]}

    @job(after="listing", for_each=EACH)
    def convert(file):
        return {"file": str(file)}

    with LocalCluster(listing, convert) as cluster:
        assert cluster.flow("listing", day="tue").steps["convert"].result == {"parts": [{"file": "a.csv"}]}


def test_an_element_wins_over_defaults_of_the_same_name():
    @job
    def listing(file: str = "index"):
        return {"files": ["a.csv"]}

    @job(after="listing", for_each=EACH)
    def convert(file: str = "sample"):
        return {"file": file}

    with LocalCluster(listing, convert) as cluster:
        assert cluster.flow("listing").steps["convert"].result == {"parts": [{"file": "a.csv"}]}


def test_jobs_that_disagree_about_a_pool_are_refused():
    @job(pool=Pool("api", 1))
    def fetch(): ...

    class Upload(Job):
        pool = Pool("api", 2)

        def run(self, ctx): ...

    with pytest.raises(ConfigError, match="make one Pool"):
        LocalCluster(fetch, Upload)


def test_a_missing_pool_is_refused():
    @job(pool="db")
    def fetch(): ...

    with pytest.raises(ConfigError, match=r'pools=\[peercron.Pool\("db", 1\)'):
        LocalCluster(fetch)


def test_inline_calls_wait_for_no_rate_but_refuse_an_invalid_one():
    @job(pool=Pool("api", 1, rate="1/d"), priority=3)
    def fetch(): ...

    @job(pool=Pool("api", 1, rate="fast"))
    def wrong(): ...

    with InlineCalls():
        assert [fetch.enqueue_sync().status_sync() for _ in range(2)] == ["succeeded"] * 2
        with pytest.raises(ConfigError, match=r"pool\.rate"):
            wrong.enqueue_sync()
