"""A failed command prints a message with advice, and its exit code shows the kind of error.

Without a leader, stale reads still work.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from peercron.cli.errors import print_error
from peercron.cli.options import Options
from peercron.client.errors import error_of
from peercron.errors import Busy, NoLeader, OutcomeUnknown, PeercronError, Refused, Unreachable
from peercron.http_api.server.port import tls_required_response
from tests.cli.conftest import Shell
from tests.client.refused_addresses import REFUSING, REFUSING_TOO


def test_an_unreachable_node_is_reported_with_advice(shell: Shell) -> None:
    result = shell("status", "--addr", REFUSING)
    assert result.exit_code == 4
    assert result.stderr.splitlines() == [
        f"peercron: cannot reach {REFUSING}: Connection refused",
        "  check that a node runs there, or name another node's HTTP address with --addr or PEERCRON_ADDR",
    ]
    error = json.loads(shell("status", "--addr", REFUSING, "-o", "json").stderr)
    assert (error["code"], error["retryable"]) == ("unreachable", True)


def test_an_empty_token_file_is_named_when_the_node_asks_for_a_token_or_for_tls(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file, needs_tls = tmp_path / "token", tls_required_response("https://a:8400").partition(b"\r\n\r\n")[2]
    for content in ("", "pcr_1"):
        file.write_text(content)
        for error in (Refused("unauthenticated", "token required"), error_of(400, needs_tls, "a:8400")):
            print_error(error, Options(("a:8400",), str(file)))
            assert ("is empty" in " ".join(capsys.readouterr().err.split())) == (not content)


def test_a_stopped_application_does_not_use_the_node_of_another_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "peercron-data").mkdir()
    (tmp_path / "peercron-data/node.json").write_text('{"urls": ["http://127.0.0.1:8401"]}')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("peercron.client.node_directory.is_reserved", lambda port, host: False)
    assert Options().addresses  # a plain node may serve this directory
    monkeypatch.setattr("peercron.client.node_directory.is_reserved", lambda port, host: True)
    with pytest.raises(Unreachable) as raised:
        _ = Options().addresses
    print_error(raised.value, Options())
    assert "start the application" in capsys.readouterr().err


def test_the_next_address_is_tried(shell: Shell) -> None:
    shell.ok("--addr", f"{REFUSING},{shell.url}", "status")
    shell.ok("status", "--addr", f"{REFUSING},{shell.url}", PEERCRON_ADDR=REFUSING_TOO)


@pytest.fixture
def no_second_round(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let commands ask each address only once: the pause before the second round is longer than any timeout."""
    monkeypatch.setattr("peercron.client.retry_loop.PAUSE_S", 3_600.0)


def test_without_a_leader_stale_reads_work(shell: Shell, no_second_round: None) -> None:
    shell.node.has_leader = False
    result = shell("job", "list")
    assert (result.exit_code, "--stale" in result.stderr) == (4, True)
    shell.ok("job", "list", "--stale")


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (NoLeader(), 4),
        (Busy(), 4),
        (OutcomeUnknown(), 7),
        (Refused("conflict", "no"), 6),
        (Refused("not_found", "no"), 3),
        (Refused("invalid", "no"), 2),
        (Refused("limit", "no"), 1),
        (Refused("internal", "no"), 1),
    ],
)
def test_each_error_has_its_exit_code(shell: Shell, no_second_round: None, error: PeercronError, code: int) -> None:
    shell.node.fails = error
    result = shell("job", "add", "x", "--shell", "true")
    assert result.exit_code == code
    assert result.stderr.startswith("peercron: ")


def test_only_a_wrong_revision_gets_the_advice_to_read_again(shell: Shell) -> None:
    """A retry of a live run is a conflict, too, and has the same exit code. Reading again would not help there."""
    advice = "read it again, and retry with its new revision"
    shell.ok("state", "set", "k", "1")
    for command in (("set", "k", "2", "--if-revision", "0"), ("cas", "k", "0", "2"), ("rm", "k", "--if-revision", "1")):
        conflict = shell("state", *command)
        assert (conflict.exit_code, advice in conflict.stderr) == (6, True)
    shell.ok("job", "add", "a", "--shell", "true")
    active = shell("run", "retry", shell.ok("job", "run", "a", "-o", "name").strip())
    assert (active.exit_code, advice in active.stderr) == (6, False)
