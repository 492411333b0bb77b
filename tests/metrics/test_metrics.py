"""The metrics of a node and its cluster."""

from __future__ import annotations

from typing import Any

from prometheus_client.openmetrics.parser import text_string_to_metric_families as openmetrics
from prometheus_client.parser import text_string_to_metric_families as prometheus

from peercron.core.command_result import Done
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.message_queues import PutItem
from peercron.core.model.event_statistics import Statistics
from peercron.metrics import cluster
from peercron.system.telemetry.counters import Gauges
from tests.http_api.conftest import NOW_MS, Site, StartSite


async def scraped(site: Site) -> dict[str, Any]:
    """Return the metrics: name -> family."""
    answer = await site.get("/metrics")
    assert answer.status == 200, answer.text
    return {family.name: family for family in prometheus(answer.text)}


async def value(site: Site, name: str, **labels: str) -> float:
    """Return the sum of the samples with this name and these labels."""
    families = (await scraped(site)).values()
    samples = [sample for family in families for sample in family.samples if sample.name == name]
    return sum(sample.value for sample in samples if labels.items() <= sample.labels.items())


async def test_every_metric_has_a_description_and_a_conventional_name(site: Site) -> None:
    await site.put_job()
    families = await scraped(site)
    own = {name: family for name, family in families.items() if name.startswith("peercron_")}
    assert len(own) > 50
    assert {family.type for family in own.values()} == {"gauge", "counter", "histogram"}
    for name, family in own.items():
        assert family.documentation.endswith("."), name
        assert not name.endswith(("_total", "_count", "_ms")), name
        assert all(sample.name == f"{name}_total" for sample in family.samples if family.type == "counter"), name
        if family.type == "histogram":
            assert name.endswith("_seconds"), name


async def test_openmetrics_is_served_on_request(site: Site) -> None:
    answer = await site.get(
        "/metrics", headers={"Accept": "application/openmetrics-text;version=1.0.0,text/plain;q=0.5"}
    )
    assert answer.headers["Content-Type"].startswith("application/openmetrics-text")
    assert "peercron_jobs" in {family.name for family in openmetrics(answer.text)}


async def test_metrics_need_no_quorum(site: Site) -> None:
    site.node.has_leader = False
    assert await value(site, "peercron_has_leader") == 0
    assert site.node.barriers == 0


async def test_jobs_and_runs_are_counted(site: Site) -> None:
    await site.put_job("a")
    await site.put_job("b")
    await site.ask("POST", "/v1/jobs/b:pause")
    assert await value(site, "peercron_jobs", state="active") == 1
    assert await value(site, "peercron_jobs", state="paused") == 1
    run = await site.run_job("a")
    assert await value(site, "peercron_attempts_running", member="n1") == 1
    assert await value(site, "peercron_runs_created_total", by="hand") == 1
    await site.node.start_attempt(run["id"])
    await site.node.finish_attempt(run["id"], exit_code=3)
    ended = {"namespace": "default", "job_name": "a", "outcome": "failed"}
    assert await value(site, "peercron_runs_finished_total", **ended) == 1
    assert await value(site, "peercron_attempts_finished_total", outcome="failed") == 1
    assert await value(site, "peercron_attempt_duration_seconds_count") == 1
    assert await value(site, "peercron_runs_alive") == 0
    again = await site.run_job("a")
    await site.node.finish_attempt(again["id"])
    last = {"namespace": "default", "job_name": "a"}
    assert await value(site, "peercron_job_last_success_timestamp_seconds", **last) == NOW_MS / 1_000


async def last_successes(site: Site) -> dict[str, float]:
    samples = (await scraped(site))["peercron_job_last_success_timestamp_seconds"].samples
    return {sample.labels["job_name"]: sample.value for sample in samples}


async def test_the_last_success_outlasts_a_restart_and_is_0_if_no_run_has_succeeded(site: Site) -> None:
    for name, exit_codes in (("good", [0]), ("broken", [0, 1]), ("bad", [1]), ("new", [])):
        await site.put_job(name)
        for exit_code in exit_codes:
            await site.node.finish_attempt((await site.run_job(name))["id"], exit_code=exit_code)
    site.node.state.statistics = Statistics()
    assert await last_successes(site) == {"good": NOW_MS / 1_000, "broken": NOW_MS / 1_000, "bad": 0}


async def test_beyond_its_limit_the_last_success_is_only_for_counted_jobs(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(cluster, "SUCCESSES_SHOWN_MAX", 1)
    for name in "abc":
        await site.put_job(name)
        await site.node.finish_attempt((await site.run_job(name))["id"])
    site.node.state.statistics = Statistics()
    await site.node.finish_attempt((await site.run_job("c"))["id"])
    assert set(await last_successes(site)) == {"a", "c"}


async def test_queues_have_a_size_and_the_age_of_their_oldest_item(site: Site) -> None:
    for payload in (b"1", b"2"):
        await site.node.do(PutItem("default", "mail", payload))
    await site.ask("POST", "/v1/queues/default/mail:receive", {"max": 1})
    site.clock.advance(90)
    mail = {"namespace": "default", "queue": "mail"}
    assert await value(site, "peercron_queue_items", **mail) == 2
    assert await value(site, "peercron_queue_items_in_flight", **mail) == 1
    assert await value(site, "peercron_queue_oldest_item_age_seconds", **mail) == 90


async def test_the_age_of_a_delayed_item_does_not_count(site: Site) -> None:
    await site.node.do(PutItem("default", "mail", b"1", delay_ms=60_000))
    await site.node.do(PutItem("default", "mail", b"2"))
    site.clock.advance(1)
    assert await value(site, "peercron_queue_oldest_item_age_seconds", queue="mail") == 1


async def test_queues_beyond_the_limit_are_added_up(site: Site) -> None:
    for n in range(cluster.QUEUES_SHOWN_MAX + 3):
        await site.node.do(PutItem("default", f"q{n}", b"1"))
    items = (await scraped(site))["peercron_queue_items"].samples
    assert len(items) == cluster.QUEUES_SHOWN_MAX + 1
    assert items[-1].labels == {"namespace": "", "queue": "other"}
    assert items[-1].value == 3


async def test_locks_and_sessions_are_counted(site: Site) -> None:
    done = await site.node.do(OpenClient("c", 30_000))
    assert isinstance(done, Done)
    for owner in ("a", "b"):
        asked = {"owner": owner, "ttl": "30s", "wait": "0s"}
        await site.ask("POST", "/v1/locks/default/db:acquire", asked)
    assert await value(site, "peercron_locks_held") == 1
    assert await value(site, "peercron_leases", kind="client") == 1
    assert await value(site, "peercron_leases", kind="lock") == 1


async def test_the_consensus_has_metrics(site: Site) -> None:
    site.node.at = Gauges(
        leads=True,
        commit=9,
        applied=8,
        campaigns=2,
        leader_changes=3,
        offsets_ms={"n2": -12.5},
        due_ms=NOW_MS - 2_500,
    )
    site.node.counters.proposals["done"] += 1
    site.node.counters.flush_s.observe(0.003)
    assert await value(site, "peercron_is_leader") == 1
    assert await value(site, "peercron_term") == 7
    assert await value(site, "peercron_log_commit_index") == 9
    assert await value(site, "peercron_elections_total") == 2
    assert await value(site, "peercron_leader_changes_total") == 3
    assert await value(site, "peercron_proposals_total", outcome="done") == 1
    assert await value(site, "peercron_clock_offset_seconds", peer="n2") == -0.0125
    assert await value(site, "peercron_planner_overdue_seconds") == 2.5
    assert await value(site, "peercron_log_fsync_duration_seconds_bucket", le="0.0025") == 0
    assert await value(site, "peercron_log_fsync_duration_seconds_bucket", le="0.005") == 1


async def test_only_the_leader_exposes_the_leaders_metrics(site: Site) -> None:
    assert (await scraped(site))["peercron_member_behind_entries"].samples
    site.node.at = Gauges(leads=False)
    families = await scraped(site)
    assert not families["peercron_member_behind_entries"].samples
    assert not families["peercron_planner_overdue_seconds"].samples


async def test_requests_are_counted_by_route_and_class_of_status(site: Site) -> None:
    await site.put_job()
    await site.get("/v1/jobs/hello")
    await site.get("/v1/jobs/none")
    await site.get("/nowhere/at/all")
    route = {"method": "GET", "route": "/v1/jobs/{name}"}
    assert await value(site, "peercron_http_requests_total", status="2xx", **route) == 1
    assert await value(site, "peercron_http_requests_total", status="4xx", **route) == 1
    assert await value(site, "peercron_http_requests_total", route="unmatched", method="", status="4xx") == 1
    assert await value(site, "peercron_http_request_duration_seconds_count", **route) == 2


async def test_nodes_in_one_process_count_separately(start_site: StartSite) -> None:
    first, second = await start_site("n1"), await start_site("n2")
    await first.get("/v1/jobs")
    assert await value(first, "peercron_http_requests_total", route="/v1/jobs") == 1
    assert await value(second, "peercron_http_requests_total", route="/v1/jobs") == 0
