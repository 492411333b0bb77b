"""A job that names no channel alerts those of its team, or else those of the cluster."""

from __future__ import annotations

import pytest

from peercron.core.commands.alerts import RouteAlerts, SetChannel
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.older_levels import command_for_level
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.namespaces import Namespace
from peercron.core.model.policies import Notify
from peercron.core.model.triggers import ManualTrigger
from peercron.formats.jobspec.parse import read_job
from peercron.formats.jobspec.render import render_job
from tests.core.apply.alerts.watched_cluster import FAILED, MINUTE, WatchedCluster

JOB = {"name": "job", "shell": "true"}


@pytest.fixture
def shop() -> WatchedCluster:
    shop = WatchedCluster()
    shop.do(SetChannel("dev", ChannelKind.MAIL, "dev@example.org"))
    shop.do(RouteAlerts(("ops",)))
    return shop


def notify(written) -> Notify:
    return read_job(JOB | {"notify": written}).definition.notify


def test_a_job_without_notify_tells_the_channels_of_the_cluster(shop) -> None:
    shop.put(notify=Notify())
    shop.slot(FAILED)
    assert (shop.told(), shop.told("dev")) == (["opened failed job"], [])
    shop.slot()
    assert shop.told() == ["recovered failed job"]


@pytest.mark.parametrize(("channels", "told"), [(("dev",), "dev"), ((), "ops"), (("gone",), "ops")])
def test_the_job_of_a_team_tells_its_channels_instead_if_it_has_some(shop, channels, told) -> None:
    shop.state.namespaces["default"] = Namespace("default", channels=channels)
    shop.put(notify=Notify())
    shop.slot(FAILED)
    assert list(shop.state.notices) == [told]


@pytest.mark.parametrize(("written", "told"), [(["dev"], "dev"), (["dev", "gone"], "dev"), (["gone"], "ops")])
def test_the_channels_of_a_job_replace_the_default_if_one_exists(shop, written, told) -> None:
    shop.put(notify=notify(written))
    shop.slot(FAILED)
    assert list(shop.state.notices) == [told]


@pytest.mark.parametrize("written", [[], {"to": []}])
def test_an_empty_list_is_quiet_also_after_an_export(shop, written) -> None:
    exported = render_job(read_job(JOB | {"notify": written}).definition)
    shop.put(notify=read_job(exported).definition.notify)
    shop.slot(FAILED)
    shop.look()
    assert (shop.open(), shop.state.notices) == (["failed job"], {})


def test_after_and_remind_apply_to_the_default_channels(shop) -> None:
    shop.put(notify=notify({"after": 2, "remind": "1h"}))
    shop.slot(FAILED)
    assert shop.told() == []
    shop.slot(FAILED)
    assert shop.told() == ["opened failed job"]
    shop.wait(60, MINUTE, each=lambda: shop.end(FAILED))
    assert shop.told() == ["reminder failed job"]


@pytest.mark.parametrize(("first", "last"), [({}, "opened failed job"), ([], "opened stalled load")])
def test_the_default_channels_hear_once_of_a_flow_whose_first_job_keeps_failing(shop, first, last) -> None:
    shop.put(every_ms=60 * MINUTE, notify=notify(first))
    shop.put("load", trigger=ManualTrigger(), after=("default/job",), notify=Notify())
    shop.wait(4, 60 * MINUTE, each=lambda: shop.end(FAILED))
    assert shop.told() == [last]


def test_a_job_without_notify_stays_quiet_until_all_members_are_upgraded(shop) -> None:
    shop.state.level = 7
    shop.put(notify=Notify())
    shop.slot(FAILED)
    assert shop.told() == []
    shop.state.level = 8
    shop.look()
    assert shop.told() == ["opened failed job"]


@pytest.mark.parametrize(("level", "is_quiet"), [(7, False), (8, True)])
def test_a_quiet_job_can_be_stored_during_an_upgrade(shop, level, is_quiet) -> None:
    shop.state.level = level
    shop.do(command_for_level(PutJob(read_job(JOB | {"notify": []}).definition), level))
    assert [job.definition.notify.is_quiet for job in shop.state.jobs.values()] == [is_quiet]
