"""A call that raises RetryLater has not failed, as long as it runs again."""

from peercron.alerts import message
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.model.runs import AttemptState
from tests.core.builders import finished, job, only_run


async def run_call(site, outcome=AttemptState.FAILED, **changes):
    site.clock.advance(1)
    site.node.state.now_ms = site.clock.wall_ms()
    await site.node.do(TakeItem(job(site.node.state, "sync").uid))
    await site.node.do(finished(only_run(site.node.state, "sync"), outcome, **changes))
    return (await site.get("/v1/report")).json


async def with_call(site):
    answer = await site.ask("PUT", "/v1/jobs/sync", {"class": "shop:sync", "queue": "sync", "retry": {"max": 2}})
    assert answer.status == 201, answer.json
    await site.node.do(PutItem("default", "sync", b"{}"))
    await site.get("/v1/report")  # from now on, the history gets the rows that `apply` makes


async def test_the_report_lists_no_failure_for_a_call_that_has_asked_for_a_retry(site):
    await with_call(site)
    await run_call(site, retry_after_ms=1)
    await run_call(site, retry_after_ms=1)
    report = await run_call(site, AttemptState.SUCCEEDED)
    assert report["troubles"] == []
    assert (report["counts"]["failed"], report["retries_asked"]) == (2, 2)
    assert message._digest_lines(report, "")[1][0].endswith("\n1 succeeded, 2 asked for a retry")
    problems = (await site.get("/v1/problems")).json
    assert (problems["ended"], problems["retries_asked"]) == ([], 2)


async def test_a_call_that_asks_for_a_retry_and_has_none_left_has_failed(site):
    await with_call(site)
    for _ in range(3):
        report = await run_call(site, retry_after_ms=1)
    assert (report["wrong"], report["retries_asked"]) == (True, 2)
    assert [(row["what"], row["count"]) for row in report["troubles"]] == [("failed", 1)]
