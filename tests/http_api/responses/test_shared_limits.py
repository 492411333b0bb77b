"""A limit that teams share blames no team that does not use it. An administrator is shown who does."""

from __future__ import annotations

import pytest

from peercron.core.apply.jobs import jobs
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.tokens import CreateToken
from peercron.core.limits import SILENCES_MAX
from peercron.core.model.tokens import Scope
from peercron.formats.api.credentials import digest_of, fresh_token
from tests.core.builders import done
from tests.core.two_teams import define, two_teams
from tests.http_api.auth.test_visible_node import reader


@pytest.fixture
def state(site):
    state = two_teams(site.node.state)
    for n in range(SILENCES_MAX):
        done(state, SilenceAlerts(f"shop/{n}", 1 << 41))
    return state


@pytest.fixture
def bank(state):
    token = fresh_token()
    done(state, CreateToken("bank-ci", digest_of(token), (), confined=((Scope.JOBS, "bank"),)))
    return {"Authorization": f"Bearer {token}"}


async def silence(site, headers) -> str:
    answer = await site.ask("POST", "/v1/alerts:silence", {"pattern": "bank/*", "duration": "1h"}, headers=headers)
    assert (answer.status, answer.json["code"]) == (409, "limit")
    return answer.json["detail"]


async def test_a_team_is_told_to_end_a_silence_only_if_it_has_one(site, state, bank):
    detail = await silence(site, bank)
    assert ("--for 0s" in detail, "others use it" in detail, "shop" in detail) == (False, True, False), detail
    done(state, SilenceAlerts("shop/0", 0))
    done(state, SilenceAlerts("bank/a", 1 << 41))
    detail = await silence(site, bank)
    assert ("--for 0s" in detail, "others use it" in detail, "99" in detail) == (True, True, False), detail


async def test_an_administrator_is_shown_who_uses_the_limit(site, state):
    assert "shop (100)" in await silence(site, reader(state))


async def test_doctor_shows_who_uses_the_limit(site, state):
    findings = (await site.get("/v1/doctor", headers=reader(state))).json["findings"]
    assert ["shop (100)" in each["what"] for each in findings if each["check"] == "shared_limit"] == [True]


@pytest.mark.parametrize("path", ["/v1/plan", "/v1/apply"])
async def test_a_file_is_refused_in_the_same_words(site, state, bank, monkeypatch, path):
    define(state, "shop/a")
    monkeypatch.setattr(jobs, "JOBS_MAX", 1)
    file = {"jobs": [{"namespace": "bank", "name": "a", "shell": "true", "workers": ["bank-web"]}]}
    assert "others use it;" in (await site.ask("POST", path, file, headers=bank)).json["detail"]
