"""Calls that no job takes, and calls that keep losing their process, send alerts."""

from dataclasses import replace

import pytest

from peercron.background.alerts.problem_watcher import ProblemWatcher
from peercron.core.commands.message_queues import PurgeQueue, PutItem
from tests.background.alerts.test_problem_watcher import look


@pytest.fixture
async def watcher(site, tmp_path):
    site.node.settings = replace(site.node.settings, data_dir=tmp_path)
    await site.node.do(PutItem("default", "mail", b"{}", callee="shop:mail"))
    await site.node.do(PutItem("default", "plain", b"{}"))
    return ProblemWatcher(site.node, site.clock, None)


async def test_calls_without_a_job_are_an_alert_until_they_are_gone(site, watcher):
    assert await look(watcher, site) == [], "a call may come before its job"
    assert await look(watcher, site, 60) == ["orphaned_calls default/mail"]
    await site.node.do(PurgeQueue("default", "mail"))
    assert await look(watcher, site) == []
