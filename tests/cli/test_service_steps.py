"""On a host with the service, commands print the steps that a node of this release or of an older one advises."""

from __future__ import annotations

import pytest

from peercron.cli import options
from peercron.cli.monitoring import problems
from peercron.cli.options import Options
from peercron.cli.service import plans
from peercron.cli.service_steps import print_steps_of_error
from peercron.core.commands.members import ExpireSession, OpenSession
from peercron.core.feature_level import LEVEL
from peercron.core.model.members import MemberInfo
from peercron.errors import PeercronError
from peercron.system.service_steps import advised, change_setting
from tests.cli.conftest import Shell

RESTART, SEE_LOG = "sudo systemctl restart peercron", "sudo journalctl -u peercron"


@pytest.fixture(autouse=True)
def _with_service(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(options, "INSTALLED_UNIT", __file__)
    monkeypatch.setattr(plans, "data_folder", lambda *_: "/srv/cron")
    monkeypatch.delenv("INVOCATION_ID", raising=False)


def commands(output: str) -> list[str]:
    return [line.partition(": ")[2] for line in output.splitlines() if line.startswith("  under the service")]


def set_status(shell: Shell, monkeypatch: pytest.MonkeyPatch, **more: object) -> None:
    status = {"cluster": "c", "node": "n1", "healthy": True, "leader": "n1", "term": 1, "voters": 1, "quorum": 1}
    monkeypatch.setattr(shell.node, "status", lambda: status | {"survives": 0, "members": []} | more)


@pytest.mark.parametrize(
    ("fields", "shown"),
    [({"note_steps": [[{"action": "see_log"}]]}, [SEE_LOG]), ({"note_steps": [[]]}, [])],
    ids=["stated", "none stated"],
)
def test_a_note_shows_only_the_steps_that_its_node_sends(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, fields: dict[str, object], shown: list[str]
) -> None:
    set_status(shell, monkeypatch, notes=["restart it"], **fields)
    assert commands(shell.ok("status")) == shown


def test_a_lost_member_gets_the_steps_that_the_node_states(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    shell.node_does(shell.node.do(OpenSession(MemberInfo("id-n2", "n2", "n2:7400", "n2:8400", "", level=LEVEL), 1)))
    shell.node_does(shell.node.do(ExpireSession("id-n2", 1)))
    set_status(shell, monkeypatch)
    answer = problems.fetch_problems(Options(given_addresses=(shell.url,)).connection())
    assert isinstance(answer, dict)
    (group,) = answer["problems"]
    monkeypatch.setattr(problems, "fetch_problems", lambda _: answer)
    assert (group["steps"], commands(shell.ok("status"))) == ([{"action": "restart"}], [RESTART])
    group["steps"] = []
    assert commands(shell.ok("status")) == []


def test_an_error_changes_a_setting_only_if_it_says_whose(capsys: pytest.CaptureFixture[str]) -> None:
    steps = change_setting("--cluster"), change_setting("--tls-name").of("member")
    print_steps_of_error(Options(), PeercronError(advised("restart it", *steps)))
    assert commands(capsys.readouterr().err) == ["sudo peercron service install --tls-name NAME"]
