"""The findings of the doctor, about a node and its cluster."""

from __future__ import annotations

import os
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.limits import CLOCK_BOUND_MS
from peercron.core.schedule.zones import TZDATA_VERSION
from peercron.doctor.cluster import stalled_runs
from peercron.doctor.node import host as disk_findings
from peercron.doctor.node import node as node_findings
from peercron.http_api.routes.monitoring import doctor
from peercron.http_api.routes.monitoring.doctor import FINDINGS_PER_CHECK
from peercron.system.telemetry.counters import Gauges
from tests.http_api.conftest import NOW_MS, Site


async def found(site: Site, scope: str = "node") -> dict[str, str]:
    """Return the findings: check -> severity."""
    answer = await site.get(f"/v1/doctor?scope={scope}")
    assert answer.status == 200, answer.text
    return {finding["check"]: finding["severity"] for finding in answer.json["findings"]}


@pytest.fixture(autouse=True)
def _room(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate a disk with enough free space."""
    disk = os.statvfs("/")
    room = os.statvfs_result([disk.f_bsize, 4096, 1 << 30, 1 << 29, 1 << 29, *list(disk)[5:]])
    monkeypatch.setattr(os, "statvfs", lambda _: room)


async def test_a_healthy_node_has_no_findings_and_needs_no_quorum(site: Site) -> None:
    assert await found(site) == {}
    assert site.node.barriers == 0


async def test_with_scope_node_the_doctor_does_not_check_the_cluster(site: Site) -> None:
    await site.put_job("lost", nodes=["nowhere"])
    assert await found(site) == {}
    assert await found(site, "all") == {"job_nowhere": "warning", "one_voter": "note"}
    answer = await site.get("/v1/doctor")
    head = {key: value for key, value in answer.json.items() if key != "findings"}
    position = {"node": "n1", "leader": "n1", "term": 7, "index": site.node.state.index}
    assert head.pop("settings")["profile"] == ["lan"]
    assert head == position | {"tzdata": TZDATA_VERSION, "verdict": "healthy"}
    assert [finding["severity"] for finding in answer.json["findings"]] == ["warning", "note"], "worst finding first"


async def test_the_number_of_findings_of_one_check_is_limited(site: Site) -> None:
    for n in range(FINDINGS_PER_CHECK + 2):
        await site.put_job(f"lost-{n}", nodes=["nowhere"])
    findings = (await site.get("/v1/doctor")).json["findings"]
    alike = [finding for finding in findings if finding["check"] == "job_nowhere"]
    assert len(alike) == FINDINGS_PER_CHECK + 1
    assert (alike[-1]["where"], alike[-1]["what"]) == ("others", "2 more like this")
    assert alike[-1]["advice"] == "they are listed when those above are solved"


async def test_the_error_names_an_unknown_scope(site: Site) -> None:
    answer = await site.get("/v1/doctor?scope=moon")
    assert (answer.status, answer.json["errors"][0]["path"]) == (400, "query.scope")


@pytest.mark.parametrize(
    ("at", "wanted"),
    [
        (Gauges(deviation_ms=CLOCK_BOUND_MS // 2, offsets_ms={"b": 1.0, "c": 1.0}), {}),
        (Gauges(deviation_ms=CLOCK_BOUND_MS // 2 + 1, offsets_ms={"b": 1.0, "c": 1.0}), {"clock_off": "warning"}),
        (Gauges(deviation_ms=-CLOCK_BOUND_MS - 1, offsets_ms={"b": 1.0, "c": 1.0}), {"clock_off": "critical"}),
        (Gauges(offsets_ms={"b": 700.0}), {"clock_off": "warning"}),
        (Gauges(leads=True, due_ms=NOW_MS - 10_000), {}),
        (Gauges(leads=True, due_ms=NOW_MS - 10_001), {"planner_overdue": "critical"}),
        (Gauges(leads=False, due_ms=NOW_MS - 10_001), {}),
    ],
)
async def test_clock_errors_and_a_late_planner_are_found(site: Site, at: Gauges, wanted: dict[str, str]) -> None:
    site.node.at = at
    assert await found(site) == wanted


@pytest.mark.parametrize(
    ("free", "wanted"),
    [
        (disk_findings.FREE_BYTES_MIN, {}),
        (disk_findings.FREE_BYTES_MIN - 4096, {"disk_full": "warning"}),
        (disk_findings.FREE_BYTES_CRITICAL - 4096, {"disk_full": "critical"}),
    ],
)
async def test_low_disk_space_is_found(
    site: Site, monkeypatch: pytest.MonkeyPatch, free: int, wanted: dict[str, str]
) -> None:
    blocks = free // 4096
    room = os.statvfs_result([4096, 4096, 1 << 30, blocks, blocks, 9, 9, 9, 0, 255])
    monkeypatch.setattr(os, "statvfs", lambda _: room)
    assert await found(site) == wanted


async def test_a_missing_data_directory_is_found(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def gone(_: Any) -> Any:
        raise FileNotFoundError(2, "No such file or directory")

    monkeypatch.setattr(os, "statvfs", gone)
    assert await found(site) == {"disk_unseen": "critical"}


async def test_more_than_one_slow_measurement_in_a_hundred_is_a_finding(site: Site) -> None:
    counters = site.node.counters
    for _ in range(node_findings.MEASUREMENTS_MIN - 1):
        counters.flush_s.observe(0.001)
        counters.lag_s.observe(0.001)
    counters.flush_s.observe(5.0)
    counters.lag_s.observe(5.0)
    assert await found(site) == {}
    counters.flush_s.observe(0.2)
    assert await found(site) == {"log_disk_slow": "warning"}
    counters.lag_s.observe(0.2)
    counters.snapshots["failed"] += 1
    assert await found(site) == {"log_disk_slow": "warning", "loop_late": "warning", "snapshot_failed": "note"}


async def test_too_few_measurements_give_no_finding(site: Site) -> None:
    site.node.counters.flush_s.observe(5.0)
    assert await found(site) == {}


async def test_a_failed_readiness_check_gives_one_finding(site: Site) -> None:
    site.node.checks = [("leader", True, "n1"), ("session", False, "number 3"), ("clock", False, "off")]
    assert await found(site) == {"node_not_ready": "critical"}
    site.node.has_leader = False
    assert await found(site) == {}, "a missing session is no finding while there is no leader"


async def test_insecure_settings_are_found(site: Site) -> None:
    site.node.settings = replace(site.node.settings, warnings=("no secret",), durability="memory")
    assert await found(site) == {"insecure": "warning", "not_durable": "warning"}


async def test_jobs_of_users_that_the_node_cannot_become_are_found(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, more in (
        ("a", {"user": "ann"}),
        ("b", {"user": "svc"}),
        ("c", {}),
        ("d", {"user": "joe", "nodes": ["n9"]}),
    ):
        await site.put_job(name, **more)
    assert await found(site) == {}, "root can become every user"
    status = site.node.status() | {"runs_as": "svc"}
    monkeypatch.setattr(site.node, "status", lambda: status)
    (finding,) = (await site.get("/v1/doctor?scope=node")).json["findings"]
    assert finding["check"] == "other_users"
    assert finding["what"] == "the node runs as svc, so it cannot run 1 job with `user` ann"
    status["job_users"] = ["ann"]
    assert await found(site) == {}, "the service names the user"
    monkeypatch.setattr("pwd.getpwuid", lambda _: SimpleNamespace(pw_name="ann"))
    status["job_users"] = ["1000"]
    assert await found(site) == {}, "by number"


async def test_a_node_that_cannot_send_the_mail_of_jobs_and_channels_is_found(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node_findings, "sendmail_program", lambda: None)
    await site.put_job("a", mailto="ops@example.org", nodes=["n9"])
    assert await found(site) == {}, "the job runs on another node"
    await site.put_job("b", mailto="ops@example.org")
    await site.ask("PUT", "/v1/channels/ops", {"kind": "mail", "target": "ops@example.org"})
    (finding,) = (await site.get("/v1/doctor?scope=node")).json["findings"]
    assert (finding["check"], finding["what"]) == (
        "no_sendmail",
        "this host has no sendmail program, so the node cannot send mail for: 1 job, channel ops",
    )
    site.node.settings = replace(site.node.settings, smtp="mail:25")
    assert await found(site) == {}


async def test_a_node_needs_no_user_and_no_mail_for_jobs_of_workers(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(node_findings, "sendmail_program", lambda: None)
    status = site.node.status() | {"runs_as": "svc"}
    monkeypatch.setattr(site.node, "status", lambda: status)
    await site.put_job("a", user="ann", mailto="ops@example.org", workers=["web"])
    assert [job.definition.workers for job in site.node.state.jobs.values()] == [("web",)]
    assert (await site.get("/v1/doctor?scope=node")).json["findings"] == []


async def test_a_run_that_waits_without_a_cause_is_reported(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "SECOND_LOOK_S", 0.0)
    await site.node.do(SetPool("db", 0))
    await site.put_job(pool="db")
    run_id = (await site.node.do(RunJob("default/hello"))).value
    await site.node.do(SetPool("db", 1))
    assert "run_stalled" not in await found(site, "all"), "the run has only begun to wait"
    monkeypatch.setattr(stalled_runs, "STALLED_MS", 0)
    assert (await found(site, "all"))["run_stalled"] == "warning"
    site.node.has_leader = False
    assert "run_stalled" not in await found(site, "all"), "the missing leader is the cause"
    site.node.has_leader = True
    monkeypatch.setattr(doctor, "asyncio", SimpleNamespace(sleep=lambda _: site.node.do(PlaceRun(run_id))))
    assert "run_stalled" not in await found(site, "all"), "the leader has started the run before the second look"
