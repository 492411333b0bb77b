"""peercron status: one screen, and exit codes for the health of the cluster."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from peercron.core.commands.health_results import ReportHealth
from peercron.core.model.health_checks import HealthReport
from tests.cli.conftest import Shell


@pytest.fixture(autouse=True)
def _status(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    member = {
        "name": "n1", "id": "id-n1", "address": "127.0.0.1:1", "role": "voter", "state": "leader", "rtt_ms": 0.4,
        "clock_ms": -3,
    }  # fmt: skip

    def status() -> dict[str, object]:
        return {
            "cluster": "peercron", "node": "n1", "healthy": shell.node.lives, "leader": shell.node.leader(), "term": 7,
            "voters": 1, "quorum": 1, "survives": 0, "members": [member],
            "notes": ["one node is no cluster"], "tzdata": "2026f",
        }  # fmt: skip

    monkeypatch.setattr(shell.node, "status", status)


def test_the_status_fits_on_one_screen(shell: Shell) -> None:
    lines = shell.ok("status").splitlines()
    assert lines[0] == "cluster  peercron   healthy   1/1 voter   quorum 1   survives 0 more failures"
    assert lines[1] == "leader   n1   term 7   time zone data 2026f"
    titles = ["NODE", "ADDRESS", "DC", "ROLE", "STATE", "APPLIED", "BEHIND", "RTT", "CLOCK", "RUNNING", "VERSION"]
    assert lines[3].split() == titles
    assert " ".join(lines[4].split()) == "n1 127.0.0.1:1 – voter leader – – 0.4 ms -3 ms – –"
    assert lines[6] == "note: one node is no cluster"
    assert json.loads(shell.ok("status", "-o", "json"))["term"] == 7


def test_the_exit_code_of_status_shows_the_health_of_the_cluster(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    shell.node.lives = False
    assert shell("status").exit_code == 5
    shell.node.has_leader = False
    result = shell("status")
    assert result.exit_code == 4
    summary = "cluster  peercron   no leader   this node reaches 1 of 1 voter, itself included   quorum 1"
    assert result.stdout.splitlines()[:2] == [summary, "leader   –   term 7"]
    learner = dict(shell.node.status(), node="n2")
    monkeypatch.setattr(shell.node, "status", lambda: learner)
    assert "this node reaches 1 of 1 voter   quorum 1" in shell("status").stdout


def test_health_is_shown_with_the_job_and_with_the_nodes(shell: Shell, tmp_path: Path) -> None:
    file = tmp_path / "jobs.toml"
    file.write_text(
        "[[jobs]]\nname = 'a'\nshell = 'true'\n"
        "checks = [{name = 'port', endpoint = ':80'}, {name = 'x', endpoint = ':1'}]"
    )
    assert "–" in shell("status", "-o", "wide").stdout
    shell.ok("apply", "-f", str(file))
    uid = shell.json("job", "show", "a")["uid"]
    shown = " ".join(shell.ok("job", "show", "a").split())
    assert "health of n1 port unknown: no result from node n1 yet, x unknown" in shown
    reports = [HealthReport(uid, name, "id-n1", well, "refused") for name, well in (("port", False), ("x", True))]
    shell.node_does(shell.node.do(ReportHealth("id-n1", 1, tuple(reports))))
    assert "health of n1 port failed: refused" in " ".join(shell.ok("job", "show", "a").split())
    wide = shell("status", "-o", "wide").stdout
    assert "CHECKS" in wide
    assert "a/port failed: refused" in wide
