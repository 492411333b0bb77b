"""In the retry of a call, `ctx.run_id` finds the running run."""

import pytest

from tests.e2e.applications import free_addresses, until
from tests.e2e.test_jobs_in_applications import Shop

PROGRAM = """
from concurrent.futures import ThreadPoolExecutor
from peercron.client.node_directory import read_record

@peercron.job(retry={"max": 1, "base": "10ms"})
def charge(ctx):
    if ctx.attempt == 1:
        raise ValueError("declined")
    urls = read_record(pathlib.Path(os.environ["APP_DATA"]))[0].urls
    with ThreadPoolExecutor() as threads, peercron.SyncClient(urls) as own:
        find = lambda: ctx.client.jobs.find_run(ctx.run_id)
        found = [threads.submit(find).result(), find(), own.jobs.find_run(ctx.run_id)]
    note(ctx.run_id, *[run["state"] for run in found])

@peercron.job(retry={"max": 1, "base": "10ms"})
async def refund(ctx):
    if ctx.attempt == 1:
        raise ValueError("declined")
    note(ctx.run_id, (await ctx.client.jobs.find_run(ctx.run_id))["state"])

JOBS = [charge, refund]
"""


@pytest.mark.parametrize("in_process", [True, False])
def test_a_retry_finds_its_running_run_and_others_find_the_first_one(tmp_path, in_process):
    with Shop(tmp_path) as shop:
        shop.deploy(PROGRAM, in_process=in_process, PEERCRON_PEERS=free_addresses(1)[0])
        until(lambda: shop.jobs() == {"charge", "refund"}, "the jobs")
        for count, (name, lookups) in enumerate({"charge": 3, "refund": 1}.items(), 1):
            shop.post(f"/v1/queues/default/{name}/items", {"payload": {}})
            until(lambda count=count: len(shop.calls) == count, "the retry")
            run_id, *states = shop.calls[-1].split()
            assert states == ["running"] * lookups
            assert shop.ended(run_id)["attempts"][0]["state"] == "failed"
