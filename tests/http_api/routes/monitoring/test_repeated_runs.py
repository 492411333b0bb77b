"""Runs that began more than once, in the report, the digest, the problems, the metrics and the alerts."""

from dataclasses import replace

from peercron.alerts.message import _digest_lines
from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.core.commands.message_queues import PutItem, TakeItem
from peercron.core.model.event_statistics import Statistics
from peercron.core.model.runs import AttemptState
from tests.background.alerts.test_problem_watcher import look
from tests.core.builders import finished, job
from tests.http_api.conftest import Site


async def repeat(site: Site, run_id="", *, has_start=True, ends=True):
    run_id = run_id or (await site.run_job("bill"))["id"]
    if has_start:
        await site.node.start_attempt(run_id)
    site.clock.advance(60)
    site.node.state.now_ms = site.clock.wall_ms()  # as if the leader had stamped the next command
    await site.node.do(finished(site.node.state.runs[run_id], AttemptState.LOST, reason="the node's lease ended"))
    await site.node.start_attempt(run_id)
    if ends:
        await site.node.finish_attempt(run_id)
    return run_id


async def test_runs_and_calls_are_counted_and_an_unknown_start_is_not_called_fine(site: Site) -> None:
    site.node.state.statistics = Statistics()
    await site.put_job("bill")
    await site.ask("POST", "/v1/jobs", {"name": "mail", "queue": "mails", "shell": "true"})
    assert (await site.get("/v1/report")).json["repeated"] == {"certain": 0, "possible": 0}
    await site.node.do(PutItem("default", "mails", b"{}"))
    call = await repeat(site, (await site.node.do(TakeItem(job(site.node.state, "mail").uid))).value)
    _, unknown, live = await repeat(site), await repeat(site, has_start=False), await repeat(site, ends=False)
    report = (await site.get("/v1/report")).json
    assert report["repeated"] == (await site.get("/v1/problems")).json["repeated"] == {"certain": 3, "possible": 1}
    lines = [(row["run"], row["count"], row["wrong"]) for row in report["troubles"] if row["what"] == "repeated"]
    assert lines == [(live, 2, False), (call, 1, False), (unknown, 1, False)]
    assert "3 runs began more than once, and 1 more may have." in _digest_lines(report, "")[1][0]
    metrics = (await site.get("/metrics")).text
    assert 'peercron_runs_repeated_total{certainty="certain"} 2.0' in metrics
    assert 'peercron_runs_repeated_total{certainty="possible"} 1.0' in metrics


async def test_the_alert_of_a_node_opens_and_ends_by_itself(site: Site, tmp_path) -> None:
    site.node.settings = replace(site.node.settings, data_dir=tmp_path)
    watcher = ProblemWatcher(site.node, site.clock, None)
    await site.put_job("bill")
    for _ in range(3):
        await repeat(site)
    assert await look(watcher, site) == ["repeats n1"]
    found = (await site.get("/v1/problems")).json
    assert (found["verdict"], [each["kind"] for each in found["problems"]]) == ("degraded", ["repeats"])
    (finding,) = (each for each in (await site.get("/v1/doctor")).json["findings"] if each["check"] == "runs_repeated")
    assert "longer lost_after" in finding["advice"]
    assert (await site.get("/v1/report")).json["wrong"]
    site.clock.advance(3_600)
    assert await look(watcher, site) == []
    assert (await site.get("/v1/problems")).json["verdict"] == "healthy"
