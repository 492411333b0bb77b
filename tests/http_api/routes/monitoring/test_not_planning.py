"""A leader that plans no slots is a critical problem in every view."""

from __future__ import annotations

import pytest

from peercron.core.commands.members import ExpireSession
from peercron.http_api.routes.monitoring import doctor
from peercron.views.problems.problem import PlanningStop
from tests.http_api.conftest import Site


async def test_problems_doctor_and_metrics_say_that_no_slots_are_planned(site: Site) -> None:
    site.node.stop = PlanningStop("its planner fails; restart it", 5_000)
    problems = (await site.ask("GET", "/v1/problems")).json
    assert (problems["verdict"], [each["kind"] for each in problems["problems"]]) == ("not_planning", ["not_planning"])
    findings = (await site.ask("GET", "/v1/doctor")).json["findings"]
    found = [(each["severity"], each["advice"]) for each in findings if each["check"] == "not_planning"]
    assert found == [("critical", "restart it")]
    assert "\npeercron_planning 0" in (await site.ask("GET", "/metrics")).text


async def test_nobody_is_told_to_start_a_member_that_runs_without_a_session(site: Site) -> None:
    (member,) = (each for each in site.node.state.members.values() if each.info.name == site.node.name)
    await site.node.propose(ExpireSession(member.info.id, member.session), 1)
    (problem,) = (await site.ask("GET", "/v1/problems")).json["problems"]
    assert (problem["kind"], problem["repair"]["command"]) == ("node_lost", "peercron doctor")
    assert problem["reason"] == "the node runs, but has no session"
    findings = (await site.ask("GET", "/v1/doctor")).json["findings"]
    assert [each["advice"] for each in findings if each["check"] == "member_unreachable"] == ["see the log of the node"]


async def test_the_doctor_of_the_service_adds_only_stated_steps(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "own_unit", lambda: "peercron")
    (member,) = (each for each in site.node.state.members.values() if each.info.name == site.node.name)
    await site.node.propose(ExpireSession(member.info.id, member.session), 1)
    site.node.stop = PlanningStop("its planner fails; restart it", 5_000)
    findings = (await site.ask("GET", "/v1/doctor")).json["findings"]
    lines = {each["check"]: each["advice"].split("\n")[1:] for each in findings}
    see_log = "under the service, to see its log, on its host: sudo journalctl -u peercron"
    assert (lines["member_unreachable"], lines["not_planning"]) == ([see_log], [])
