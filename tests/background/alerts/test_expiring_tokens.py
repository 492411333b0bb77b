"""A team and the administrators hear once of a token that expires within a week, and see it until then."""

import pytest

from peercron.core.commands.shared_state import PutKey
from tests.alerts.conftest import receiver
from tests.background.alerts.two_teams import teams

__all__ = ["receiver", "teams"]

DAY_S = 86_400
WARNING = "token shop/ci expires soon"


@pytest.fixture
async def ci(teams):
    return (await teams.ask("POST", "/v1/tokens", {"name": "ci", "scopes": ["jobs@shop"], "expires": "90d"}))["token"]


async def titles_after(teams, days):
    teams.site.clock.advance(days * DAY_S)
    await teams.node.do(PutKey("default", "time", b"1"))
    heard = await teams.heard(30)
    return {name: [each["title"] for one in heard[name] for each in one["notices"]] for name in heard}


async def test_the_channels_hear_of_it_once(teams, ci):
    assert await titles_after(teams, 82) == {}
    assert await titles_after(teams, 2) == {"ops": [WARNING], "shop-chat": [WARNING]}
    assert await titles_after(teams, 5) == {}
    await teams.ask("DELETE", "/v1/tokens/ci")
    assert (await titles_after(teams, 0))["shop-chat"] == ["token shop/ci was replaced or revoked, or has expired"]


async def test_the_team_sees_it_and_the_doctor_warns(teams, ci):
    await titles_after(teams, 84)
    problems = await teams.ask("GET", "/v1/problems", token=ci)
    assert [(each["kind"], each["subject"]) for each in problems["problems"]] == [("token_expires", "shop/ci")]
    assert problems["verdict"] == "attention"
    assert "administrator" in problems["problems"][0]["repair"]["note"]
    report = await teams.ask("GET", "/v1/report", token=ci)
    assert ([each["name"] for each in report["troubles"]], bool(report["wrong"])) == (["shop/ci"], False)
    assert [(each["severity"], each["where"]) for each in await teams.findings("token_expires")] == [
        ("note", "token shop/ci")
    ]


async def test_other_teams_see_neither_it_nor_a_token_of_the_cluster_with_their_name(teams, ci):
    await teams.ask("POST", "/v1/tokens", {"name": "billing", "scopes": ["jobs"], "expires": "90d"})
    assert sorted(await titles_after(teams, 84)) == ["ops", "shop-chat"]
    assert len(await teams.findings("token_expires")) == 2
    assert (await teams.ask("GET", "/v1/problems", token=await teams.token("read@billing")))["problems"] == []


async def test_a_token_for_a_week_makes_no_noise(teams):
    await teams.ask("POST", "/v1/tokens", {"name": "trial", "scopes": ["jobs@shop"], "expires": "7d"})
    assert await titles_after(teams, 6) == {}
