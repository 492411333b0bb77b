"""`crontab import` of release 0.5.0 does to a node of this version what it did to its own."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.cli.conftest import shell
from tests.upgrade.releases import WITH_WHEEL

__all__ = ["shell"]

pytestmark = pytest.mark.processes

LINE = "0 2 * * * /bin/backup\n"


@pytest.fixture
def older(shell, environment_of):
    """Return a function that runs the command line of 0.5.0."""
    release = next(each for each in WITH_WHEEL if each.level == 5)
    variables = {**os.environ, **environment_of(release), "PEERCRON_ADDR": shell.url}

    def run(*args, stdin=""):
        command = [sys.executable, "-m", "peercron", *map(str, args)]
        return subprocess.run(
            command, env=variables, input=stdin, capture_output=True, text=True, timeout=60, check=False
        )

    return run


def test_a_repeated_import_keeps_pauses_and_takes_over_what_was_confirmed(shell, older, tmp_path):
    crontab = tmp_path / "crontab"
    for owner, text in (("ops", LINE), ("ops", LINE * 2), ("shop", f"LANG=C\n{LINE * 2}")):
        crontab.write_text(text)
        result = older("crontab", "import", crontab, "--apply", "--paused", "--yes", "--owner", owner)
        assert result.returncode == 0, result.stderr
        assert {(job.definition.owner, job.paused) for job in shell.node.state.jobs.values()} == {(owner, True)}


def test_a_converted_crontab_is_a_file_like_any_other(shell, older, tmp_path):
    (tmp_path / "crontab").write_text(LINE)
    text = shell.ok("crontab", "import", str(tmp_path / "crontab"), "--owner", "ops")
    theirs, apply = text.replace('"ops"', '"shop"').replace("/bin/", "/opt/"), ("apply", "-f", "-")
    shell.ok(*apply, "--prune", stdin=f"{text}paused = true\n")
    shell.ok(*apply, "--prune", stdin=text)
    assert [job.paused for job in shell.node.state.jobs.values()] == [False]
    assert "belongs to the owner ops" in shell(*apply, "--prune", stdin=theirs).stderr
    assert "belongs to the owner ops" in older(*apply, stdin=theirs).stderr
    assert "belongs to the owner ops" in older(*apply, "--prune", stdin=f'{theirs}timeout = "1h"\n').stderr
