"""Problems that a node finds by itself, such as a full disk or a job without a success for too long."""

from __future__ import annotations

import os
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from peercron.background.alerts.problem_watcher import DEPLOYMENT_S, LOOK_EVERY_S, STEADY_S, ProblemWatcher
from peercron.core.apply.alerts.problems import note_node, open_problem
from peercron.core.commands.members import OpenSession, ReportCode
from peercron.core.commands.message_queues import AckItems, NackItems, PutItem, ReceiveItems
from peercron.core.feature_level import LEVEL
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.members import Member
from peercron.core.queries.nodes.late_founders import PLACEHOLDER_VERSION
from peercron.system.telemetry.counters import Gauges, LogRoom
from tests.core.builders import done, fired, info, job
from tests.http_api.conftest import Site


async def look(watcher: ProblemWatcher, site: Site, seconds: float = STEADY_S) -> list[str]:
    """Let the watcher check every LOOK_EVERY_S until `seconds` have passed. Return the open problems."""
    for _ in range(int(seconds / LOOK_EVERY_S) + 1):
        site.node.state.now_ms = site.clock.wall_ms()  # as if the leader had stamped the next command
        await watcher.look()
        site.clock.advance(LOOK_EVERY_S)
    return list(site.node.state.problems)


@pytest.fixture
def watcher(site: Site, tmp_path: Path) -> ProblemWatcher:
    site.node.settings = replace(site.node.settings, data_dir=tmp_path)
    return ProblemWatcher(site.node, site.clock, None)


async def test_a_full_disk_and_a_wrong_clock_are_problems_until_they_are_over(
    site: Site, watcher: ProblemWatcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_disk(monkeypatch, free_blocks=100_000)
    site.node.at = Gauges(leads=True, deviation_ms=9_999)
    assert await look(watcher, site, 0) == [], "a problem that has just begun is not reported yet"
    assert await look(watcher, site) == ["clock n1", "disk n1"]
    set_disk(monkeypatch)
    site.node.at = Gauges(leads=True)
    assert await look(watcher, site, 0) == ["clock n1", "disk n1"]
    assert await look(watcher, site) == []


def set_disk(monkeypatch, *, free_blocks=1 << 20, free_inodes=50_000, blocks=1 << 21):
    disk = os.statvfs_result([4096, 4096, blocks, free_blocks, free_blocks, 500_000, free_inodes, free_inodes, 0, 255])
    monkeypatch.setattr(os, "statvfs", lambda _: disk)


async def test_a_full_disk_has_a_problem_of_its_own(site, watcher, monkeypatch):
    set_disk(monkeypatch, free_blocks=0)
    assert await look(watcher, site) == ["disk_full n1", "disk n1"]
    set_disk(monkeypatch)
    assert await look(watcher, site) == []


async def test_a_full_disk_is_one_critical_problem_with_the_time_that_is_left(site, watcher, monkeypatch):
    async def told(reserve_bytes):
        site.node.at = Gauges(leads=True, log_room=LogRoom(reserve_bytes, False, 1 << 30, 100.0))
        await look(watcher, site)
        answer = (await site.get("/v1/problems")).json
        (problem,) = answer["problems"]
        assert (problem["kind"], answer["verdict"]) == ("disk_full", "degraded")
        assert problem["repair"]["note"] == "make space on this disk"
        return problem["reason"].partition("; ")[2], site.node.state.index

    set_disk(monkeypatch, free_blocks=0)
    text, index = await told(100 * 20 * 3_600)
    assert text == "the log has room for about 20 h, and then the node halts"
    assert await told(100 * 18 * 3_600) == (text, index), "a small change is not worth an entry of the log"
    assert (await told(100 * 600))[0] == "the log has room for about 10 min, and then the node halts"
    assert (await told(0))[0] == "the log has no reserve, so the node can halt at any moment"


@pytest.mark.parametrize(
    ("free_inodes", "found"),
    [(10_000, []), (9_999, ["warning"]), (100, ["warning"]), (99, ["critical"]), (0, ["critical"])],
)
async def test_the_doctor_and_the_alerts_warn_of_inodes(site, watcher, monkeypatch, free_inodes, found):
    set_disk(monkeypatch, free_inodes=free_inodes)
    assert ("disk n1" in await look(watcher, site)) == bool(found)
    findings = (await site.get("/v1/doctor")).json["findings"]
    assert [row["severity"] for row in findings if row["check"] == "disk_full" and "inodes" in row["what"]] == found


async def test_a_disk_that_has_a_little_room_again_is_no_longer_called_full(site, watcher, monkeypatch):
    set_disk(monkeypatch, free_blocks=0)
    await look(watcher, site)
    set_disk(monkeypatch, free_blocks=100_000)
    assert await look(watcher, site) == ["disk n1"]
    assert site.node.state.problems["disk n1"].reason.startswith("390 of 8192 MiB are free")


@pytest.mark.parametrize(("free_mib", "problems"), [(75, []), (74, ["disk n1"]), (15, ["disk_full n1", "disk n1"])])
async def test_the_limits_of_a_small_disk_are_shares_of_its_size(site, watcher, monkeypatch, free_mib, problems):
    set_disk(monkeypatch, free_blocks=free_mib << 8, blocks=300 << 8)
    assert await look(watcher, site) == problems


async def test_a_used_up_quota_is_a_full_disk(site, watcher, monkeypatch):
    set_disk(monkeypatch)
    site.node.at = Gauges(leads=True, log_room=LogRoom(1 << 20, True, 1 << 30, 0.0))
    assert await look(watcher, site) == ["disk_full n1", "disk n1"]
    assert "is used up; the log has room for more than 30 days" in site.node.state.problems["disk_full n1"].reason


async def test_a_job_without_a_success_is_a_problem_which_the_report_and_the_doctor_name(
    site: Site, watcher: ProblemWatcher
) -> None:
    await site.put_job("backup", expect={"success": "26h"})
    assert await look(watcher, site) == []
    site.clock.advance(timedelta(hours=26).total_seconds())
    assert await look(watcher, site) == ["no_success default/backup"]
    checks = {row["check"]: row["what"] for row in (await site.get("/v1/doctor")).json["findings"]}
    assert checks["job_without_success"].startswith("no run has succeeded within `expect.success`")
    troubles = (await site.get("/v1/report")).json["troubles"]
    assert [(row["what"], row["name"]) for row in troubles] == [("no_success", "default/backup")]
    metrics = (await site.get("/metrics")).text
    assert 'peercron_problems{problem="no_success"} 1.0' in metrics
    assert 'peercron_problems{problem="failed"} 0.0' in metrics


async def test_dead_letters_are_a_problem_until_they_are_removed(site: Site, watcher: ProblemWatcher) -> None:
    await site.ask("PUT", "/v1/queues/default/mail", {"max_attempts": 1})
    await site.node.do(PutItem("default", "mail", b"x"))
    token = (await site.node.do(ReceiveItems("default", "mail", 1, 5_000, "me"))).value
    await site.node.do(NackItems(token))
    assert await look(watcher, site) == ["dead_letters default/mail"]
    token = (await site.node.do(ReceiveItems("default", "mail.dead", 1, 5_000, "me"))).value
    await site.node.do(AckItems(token))
    assert await look(watcher, site) == []


@pytest.mark.parametrize(("version", "told"), [(PLACEHOLDER_VERSION, ()), ("0.5.0", ("ops",))])
async def test_a_founder_that_has_not_joined_causes_no_alert(
    site: Site, watcher: ProblemWatcher, version, told
) -> None:
    state, late = site.node.state, info("late", level=LEVEL, version=version)
    state.members[late.id] = Member(late, 1, False, state.now_ms, state.now_ms)
    note_node(state, "late", lost=True)
    await site.ask("PUT", "/v1/channels/ops", {"kind": "mail", "target": "ops@example.org"})
    state.cluster_alerts = ("ops",)
    await look(watcher, site)
    assert [problem.told for problem in state.problems.values()] == [told]


async def test_a_problem_causes_an_alert_when_its_silence_is_over(site: Site, watcher: ProblemWatcher) -> None:
    await site.ask("PUT", "/v1/channels/ops", {"kind": "mail", "target": "ops@example.org"})
    answer = await site.ask("POST", "/v1/alerts:silence", {"pattern": "back*", "duration": "1h", "why": "new disks"})
    assert answer.json["until"] is not None
    await site.put_job("backup", notify={"to": ["ops"]})
    run = await site.run_job("backup")
    await site.node.start_attempt(run["id"])
    await site.node.finish_attempt(run["id"], exit_code=1)
    await look(watcher, site)
    body = (await site.get("/v1/alerts")).json
    assert (body["alerts"][0]["told"], body["alerts"][0]["waiting"]) == ([], [])
    assert [(row["pattern"], row["why"]) for row in body["silences"]] == [("back*", "new disks")]
    ended = await site.ask("POST", "/v1/alerts:silence", {"pattern": "back*", "duration": "0s"})
    assert ended.json["until"] is None
    await look(watcher, site, 0)
    assert (await site.get("/v1/alerts")).json["alerts"][0]["waiting"] == ["ops"]


async def test_a_node_that_does_not_lead_reports_only_about_itself(
    site: Site, watcher: ProblemWatcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put_job("backup", expect={"success": "1h"})
    site.clock.advance(7_200)
    set_disk(monkeypatch, free_blocks=100_000)
    monkeypatch.setattr(site.node, "leader", lambda: "n2")
    assert await look(watcher, site) == ["disk n1"]


async def test_a_job_whose_run_hangs_is_a_problem_without_any_key(site: Site, watcher: ProblemWatcher) -> None:
    await site.put_job("job")
    state = site.node.state
    fired(state, site.clock.wall_ms() + 1)
    for nth in range(2, 6):
        fired(state, state.cursors[job(state).uid].after_ms + nth)
    assert await look(watcher, site) == []
    assert await look(watcher, site, 60) == ["stalled default/job"]
    assert "job_stalled" in [row["check"] for row in (await site.get("/v1/doctor")).json["findings"]]
    assert ("stalled", True) in [(row["what"], row["wrong"]) for row in (await site.get("/v1/report")).json["troubles"]]


async def test_expect_takes_a_year(site: Site) -> None:
    await site.put_job("job", expect={"success": "370d"})
    assert job(site.node.state).definition.expect.success_ms == 370 * 86_400_000


async def test_only_a_comparison_ends_a_difference_of_states(site: Site, watcher: ProblemWatcher) -> None:
    open_problem(site.node.state, ProblemKind.DIVERGED, "n1")
    open_problem(site.node.state, ProblemKind.STATES_DIFFER, "peercron")
    assert await look(watcher, site) == ["diverged n1", "states_differ peercron"]


async def test_old_code_sends_an_alert_only_if_it_outlasts_a_deployment(site: Site, watcher: ProblemWatcher) -> None:
    state = site.node.state
    (own,) = state.members
    done(state, OpenSession(info("other"), 1), state.now_ms)
    for node, digest in ((own, "1"), ("id-other", "2")):
        done(state, ReportCode(node, (("import:shop", digest),), ("import:shop",)), state.now_ms)
    assert "old_code" in [row["check"] for row in (await site.get("/v1/doctor")).json["findings"]]
    assert "old_code n1" not in await look(watcher, site, DEPLOYMENT_S / 2)
    assert "old_code n1" in await look(watcher, site, DEPLOYMENT_S / 2)
    done(state, ReportCode(own, (("import:shop", "2"),), ()), state.now_ms)
    assert "old_code n1" not in await look(watcher, site)


@pytest.mark.parametrize(("level", "alerts"), [(7, False), (8, True)])
async def test_a_failed_import_is_one_finding_and_sends_an_alert(
    site: Site, watcher: ProblemWatcher, level: int, alerts: bool
) -> None:
    site.node.state.level = level
    site.node.counters.import_problem = "cannot import the jobs of shop: ValueError"
    site.node.counters.backup_problem = "the folder is missing"  # level 7 would refuse it with a newer problem
    assert set(await look(watcher, site)) & {"import_failed n1", "backup n1"} == {
        "backup n1",
        *["import_failed n1"] * alerts,
    }
    findings = (await site.get("/v1/doctor")).json["findings"]
    assert [row["what"] for row in findings if "import" in row["check"]] == [site.node.counters.import_problem]
    site.node.counters.import_problem = ""
    assert "import_failed n1" not in await look(watcher, site)
