"""When the cluster has no leader, one of the running nodes sends an alert."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from peercron.alerts.mail import MailSettings
from peercron.alerts.senders import Outbox
from peercron.background.alerts.outage_alerts import NEXT_NODE_S, RETRY_S, TOLD_AFTER_S, OutageAlerts
from peercron.core.commands.alerts import RouteAlerts, SetChannel
from peercron.core.commands.members import OpenSession
from peercron.core.model.alerts import ChannelKind
from peercron.http_api.interfaces import BACKGROUND
from peercron.views.problems.problem import PlanningStop
from tests.core.builders import info
from tests.http_api.conftest import Site

pytestmark = pytest.mark.processes


class Outage:
    """A cluster without a leader, and the titles of the messages that its channel has received."""

    def __init__(self, site: Site, folder: Path) -> None:
        self.site, self.sent = site, folder / "sent"
        self.alerts = OutageAlerts(site.node, site.clock, Outbox(site.session, MailSettings("", "")))

    async def pass_time(self, seconds: float) -> list[str]:
        """Let the node check for an outage, wait, and check again. Return the titles of all messages so far."""
        await self.alerts.look()
        self.site.clock.advance(seconds)
        await self.alerts.look()
        return self.sent.read_text().splitlines() if self.sent.exists() else []


@pytest.fixture
async def outage(site: Site, tmp_path: Path) -> Outage:
    command = f'echo "$PEERCRON_ALERT_TITLE" >> {tmp_path}/sent; [ ! -e {tmp_path}/broken ]'
    await site.node.do(SetChannel("ops", ChannelKind.COMMAND, command))
    await site.node.do(RouteAlerts(("ops",)))
    site.node.has_leader = False
    return Outage(site, tmp_path)


async def test_an_outage_and_its_end_are_reported_once_each(site: Site, outage: Outage) -> None:
    assert await outage.pass_time(TOLD_AFTER_S - 1) == []
    assert await outage.pass_time(1) == ["[peercron] cluster peercron has no leader"]
    assert len(await outage.pass_time(3_600)) == 1
    site.node.has_leader = True
    assert (await outage.pass_time(1))[1:] == ["[peercron] cluster peercron has a leader again"]


async def test_a_leader_that_plans_nothing_is_reported_although_nothing_can_be_written(site: Site, outage: Outage):
    site.node.has_leader, site.node.stop = True, PlanningStop("its planner fails; restart it", 0)
    index = site.node.state.index
    assert await outage.pass_time(15) == ["[peercron] cluster peercron plans no slots"]
    site.node.has_leader = False
    assert len(await outage.pass_time(3_600)) == 1
    site.node.has_leader, site.node.stop = True, None
    assert (await outage.pass_time(1))[1:] == ["[peercron] cluster peercron plans slots again"]
    assert site.node.state.index == index


async def test_a_time_ahead_is_reported_also_after_another_outage(site: Site, outage: Outage) -> None:
    assert len(await outage.pass_time(TOLD_AFTER_S)) == 1
    site.node.has_leader, site.node.time_ahead_ms = True, 7_200_000
    assert (await outage.pass_time(15))[1:] == ["[peercron] cluster peercron plans no slots: its time is ahead"]
    assert len(await outage.pass_time(3_600)) == 2
    site.node.time_ahead_ms = 0
    ends = [title.removeprefix("[peercron] cluster peercron ") for title in (await outage.pass_time(1))[2:]]
    assert ends == ["has a leader again", "has the time of its clocks again"]


async def test_a_short_outage_is_not_reported(site: Site, outage: Outage) -> None:
    await outage.pass_time(TOLD_AFTER_S - 1)
    site.node.has_leader = True
    await outage.pass_time(1)
    site.node.has_leader = False
    assert await outage.pass_time(TOLD_AFTER_S - 1) == []


async def test_a_message_that_no_channel_accepts_is_sent_again(outage: Outage, tmp_path: Path) -> None:
    (tmp_path / "broken").touch()
    assert len(await outage.pass_time(TOLD_AFTER_S)) == 1
    assert len(await outage.pass_time(RETRY_S - 1)) == 1
    (tmp_path / "broken").unlink()
    assert len(await outage.pass_time(1)) == 2
    assert len(await outage.pass_time(RETRY_S)) == 2


async def test_the_end_of_an_outage_is_reported_until_the_channel_accepts_it(
    site: Site, outage: Outage, tmp_path: Path
) -> None:
    """Otherwise an incident stays open in services like PagerDuty."""
    assert len(await outage.pass_time(TOLD_AFTER_S)) == 1
    site.node.has_leader = True
    (tmp_path / "broken").touch()
    assert len(await outage.pass_time(RETRY_S - 1)) == 2
    (tmp_path / "broken").unlink()
    assert (await outage.pass_time(1))[1:] == ["[peercron] cluster peercron has a leader again"] * 2
    assert len(await outage.pass_time(RETRY_S)) == 3


@pytest.mark.parametrize("first_has_told", [True, False])
async def test_the_next_node_reports_an_outage_only_if_the_first_has_not(
    site: Site, outage: Outage, monkeypatch: pytest.MonkeyPatch, *, first_has_told: bool
) -> None:
    """Node `a` must report the outage first. Node `n1` reports it later, and only if `a` says that it has not.

    In this test, `a` has the HTTP address of `n1`, so the server of `n1` answers for `a`.
    """
    await site.node.do(OpenSession(info("a", http=site.node.settings.http), 1))
    before = site.node.status()

    def status() -> dict[str, Any]:
        rows = [
            {"name": "a", "state": "connected"},
            {"name": "n1", "state": "up"},
            {"name": "0", "state": "unreachable"},
        ]
        return before | {"members": rows}

    monkeypatch.setattr(site.node, "status", status)
    site.app[BACKGROUND].outage_alerts.told = ("ops",) if first_has_told else ()
    assert await outage.pass_time(TOLD_AFTER_S + NEXT_NODE_S - 1) == []
    assert len(await outage.pass_time(1)) == (0 if first_has_told else 1)
