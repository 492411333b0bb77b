"""The import gives its jobs the channels of --notify."""

from __future__ import annotations

from peercron.core.model.policies import Notify
from tests.cli.conftest import Shell

LINES = "0 2 * * * backup\n0 3 * * * tidy\n"


def test_each_job_gets_the_channels(shell: Shell):
    for name in ("ops", "pager"):
        shell.ok("channel", "set", name, "mail", "ops@example.org")
    result = shell("crontab", "import", "-", "--apply", "--notify", "ops", "--notify", "pager", stdin=LINES)
    assert [job.definition.notify.to for job in shell.node.state.jobs.values()] == [("ops", "pager")] * 2
    assert "no channel" not in result.output


def test_without_the_option_the_jobs_alert_the_default_channels(shell: Shell):
    shell.ok("crontab", "import", "-", "--apply", stdin=LINES)
    assert {job.definition.notify for job in shell.node.state.jobs.values()} == {Notify()}


def test_a_channel_that_does_not_exist_is_named_once(shell: Shell):
    result = shell("crontab", "import", "-", "--apply", "--notify", "opps", stdin=LINES)
    assert result.output.count("there is no channel opps") == 1


def test_a_wrong_name_changes_nothing(shell: Shell):
    assert shell("crontab", "import", "-", "--apply", "--notify", "ann@example.org", stdin=LINES).exit_code == 2
    assert not shell.node.state.jobs
