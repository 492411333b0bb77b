"""If a node does not send its problems, `status` and `top` say so, and do not call the cluster healthy."""

from __future__ import annotations

import pytest

from peercron.cli.monitoring.top.command import OverviewSource, _Poller
from peercron.cli.monitoring.top.job_list import View
from peercron.cli.monitoring.top.screen import draw_view
from peercron.cli.options import Options
from peercron.client import Connection
from peercron.errors import PeercronError, Unreachable
from tests.cli.conftest import Shell
from tests.cli.monitoring.test_top import drawn

TIMED_OUT = Unreachable("no response from a:8400: timed out")


def fail_problems(monkeypatch: pytest.MonkeyPatch, error: PeercronError) -> None:
    request = Connection.request

    def failing(self, method, path, *args, **more):
        if path == "/v1/problems":
            raise error
        return request(self, method, path, *args, **more)

    monkeypatch.setattr(Connection, "request", failing)


@pytest.mark.parametrize("command", [("status",), ("top", "--once")])
def test_a_command_says_why_it_lacks_the_problems(shell: Shell, monkeypatch, command) -> None:
    fail_problems(monkeypatch, TIMED_OUT)
    printed = shell.ok(*command)
    assert "healthy" not in printed
    assert "problems unknown" in printed.splitlines()[0]
    assert f"cannot list the problems: {TIMED_OUT.message}" in printed


@pytest.mark.parametrize("shows_jobs", [False, True])
def test_the_live_screen_does_not_keep_an_old_verdict(shell: Shell, monkeypatch, shows_jobs) -> None:
    poller, view = _Poller(OverviewSource(Options(given_addresses=(shell.url,))), 0), View()
    view.shows_overview = not shows_jobs
    shell.ok("job", "add", "report", "--shell", "true")
    monkeypatch.setattr(poller.updated, "set", poller.stopping.set)

    def screen_after_one_fetch() -> list[str]:
        poller.stopping.clear()
        poller._next_jobs_s = 0
        poller.run()
        view.jobs.rows = poller.jobs
        return drawn(draw_view(poller.latest, view, poller.error, 110, 40, poller.problems))

    assert "healthy" in screen_after_one_fetch()[0]
    fail_problems(monkeypatch, TIMED_OUT)
    lines = screen_after_one_fetch()
    assert "problems unknown" in lines[0]
    assert any(TIMED_OUT.message in line for line in lines)
