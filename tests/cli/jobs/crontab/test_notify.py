"""The import gives its jobs the channels of --notify, and says when nobody would hear of a failure."""

from __future__ import annotations

import pytest

from tests.cli.conftest import Shell

LINES = "0 2 * * * backup\n0 3 * * * tidy\n"
NOBODY = "nobody is told when a job fails"


def test_each_job_gets_the_channels(shell: Shell):
    for name in ("ops", "pager"):
        shell.ok("channel", "set", name, "mail", "ops@example.org")
    result = shell("crontab", "import", "-", "--apply", "--notify", "ops", "--notify", "pager", stdin=LINES)
    assert [job.definition.notify.to for job in shell.node.state.jobs.values()] == [("ops", "pager")] * 2
    assert (NOBODY in result.output, "no channel" in result.output) == (False, False)


@pytest.mark.parametrize("flags", [(), ("--dry-run",), ("--apply",)])
@pytest.mark.parametrize("setting", ["", "MAILTO=ann\n"])
def test_an_import_without_a_channel_warns_once(shell: Shell, flags, setting):
    result = shell("crontab", "import", "-", *flags, stdin=setting + LINES)
    assert (result.exit_code, result.stderr.count(NOBODY), NOBODY in result.stdout) == (0, 1, False)


def test_a_channel_that_does_not_exist_is_named_once(shell: Shell):
    result = shell("crontab", "import", "-", "--apply", "--notify", "opps", stdin=LINES)
    assert result.output.count("there is no channel opps") == 1


def test_a_wrong_name_changes_nothing(shell: Shell):
    assert shell("crontab", "import", "-", "--apply", "--notify", "ann@example.org", stdin=LINES).exit_code == 2
    assert not shell.node.state.jobs
