"""peercron token: create, list and revoke. The secret of the nodes gives access too."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from peercron.client import Answer, Connection
from peercron.clock import SystemClock
from peercron.core.model.tokens import Scope
from peercron.errors import OutcomeUnknown
from peercron.formats.api.credentials import digest_of, is_token
from tests.cli.conftest import Shell
from tests.http_api.conftest import NOW_MS


@pytest.fixture
def ops(shell: Shell, tmp_path: Path) -> str:
    """A file with the token of an administrator."""
    path = tmp_path / "ops.token"
    path.write_text(shell.ok("token", "create", "ops", "--scope", "admin"))
    return str(path)


def test_a_new_token_is_alone_on_stdout(shell: Shell) -> None:
    result = shell("token", "create", "ops", "--scope", "admin")
    assert result.exit_code == 0
    token = result.stdout.removesuffix("\n")
    assert is_token(token)
    assert list(shell.node.state.tokens) == [digest_of(token)]
    assert result.stderr.splitlines() == [
        "token ops: admin; it cannot be shown again",
        "  pass it with --token-file FILE, PEERCRON_TOKEN_FILE or PEERCRON_TOKEN",
        "  this is the first token: from now on, this user and root need one too",
    ]
    listed = shell.ok("token", "list", PEERCRON_TOKEN=token)
    assert "ops    admin" in listed
    assert token not in listed


def test_a_new_token_is_printed_in_every_format(shell: Shell, ops: str) -> None:
    made = ("token", "create", "--token-file", ops, "--scope", "run", "--scope", "data", "--expires", "90d")
    row = json.loads(shell.ok(*made, "ci", "-o", "json"))
    assert (row["name"], row["scopes"], row["expires_at"]) == ("ci", ["data", "run"], "2027-04-15T08:00:00.000Z")
    assert is_token(row["token"])
    for form in ("-q", "-oname"):
        assert is_token(shell.ok(*made, f"x{form}", form).strip())
    assert "is the first token" not in shell(*made, "last").stderr


def test_only_the_owner_can_read_the_file_of_a_token(shell: Shell, tmp_path: Path) -> None:
    out = tmp_path / "own.token"
    result = shell("token", "create", "own", "--scope", "admin", "--out", str(out))
    assert result.stdout == ""
    assert is_token(out.read_text().strip())
    assert out.stat().st_mode & 0o777 == 0o600
    mine = ("--token-file", str(out), "--scope", "run", "--out")
    assert shell("token", "create", "ci", *mine, str(out)).exit_code == 2, "an existing file is not overwritten"
    assert len(shell.node.state.tokens) == 1
    assert shell("token", "create", "own", *mine, str(tmp_path / "other")).exit_code == 6
    assert not (tmp_path / "other").exists()
    row = json.loads(shell.ok("token", "create", "ci", *mine, str(tmp_path / "ci"), "-o", "json"))
    assert "token" not in row


def test_the_file_is_kept_if_the_token_may_have_been_created(shell: Shell, ops: str, tmp_path: Path) -> None:
    shell.node.fails = OutcomeUnknown()
    result = shell("token", "create", "ci", "--scope", "run", "--out", str(tmp_path / "ci"), "--token-file", ops)
    assert result.exit_code == 7
    assert is_token((tmp_path / "ci").read_text().strip())


def test_a_token_that_may_have_been_created_is_printed(shell: Shell) -> None:
    """Once there is a token, every request needs one. So the user must get the token even if the answer is lost."""
    propose = shell.node.propose

    async def lose_answer(*asked: Any) -> Any:
        await propose(*asked)
        raise OutcomeUnknown

    shell.node.propose = lose_answer  # type: ignore[method-assign]
    result = shell("token", "create", "own", "--scope", "admin")
    assert result.exit_code == 7
    assert shell.ok("token", "list", "-o", "name", PEERCRON_TOKEN=result.stdout.strip()) == "own\n"


def test_an_interrupt_keeps_the_file_of_a_token(
    shell: Shell, ops: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    request = Connection.request

    def interrupt(self: Connection, method: str, *args: Any, **more: Any) -> Answer:
        if method == "POST":
            raise KeyboardInterrupt
        return request(self, method, *args, **more)

    monkeypatch.setattr(Connection, "request", interrupt)
    out = tmp_path / "ci"
    assert shell("token", "create", "ci", "--scope", "run", "--out", str(out), "--token-file", ops).exit_code == 130
    assert is_token(out.read_text().strip())


def test_a_request_without_a_token_fails_with_advice(shell: Shell, ops: str) -> None:
    result = shell("status")
    assert result.exit_code == 1
    assert "access token required" in result.stderr
    assert "--token-file FILE, PEERCRON_TOKEN_FILE or PEERCRON_TOKEN" in result.stderr
    for way in ({"PEERCRON_TOKEN_FILE": ops}, {"PEERCRON_TOKEN": Path(ops).read_text().strip()}):
        assert shell("status", **way).exit_code == 0
    assert shell("--token-file", ops, "status").exit_code == 0


def test_a_missing_scope_is_named(shell: Shell, ops: str) -> None:
    mine = shell.ok("token", "create", "mine", "--scope", "run", "--token-file", ops).strip()
    result = shell("pause", PEERCRON_TOKEN=mine)
    assert result.exit_code == 1
    assert "this request needs scope admin; token mine has metrics, read, run" in result.stderr


def test_the_last_token_is_revoked_only_with_the_flag_open(shell: Shell, ops: str) -> None:
    shell.ok("token", "create", "ci", "--scope", "read", "--token-file", ops)
    assert shell.ok("token", "revoke", "ci", "--token-file", ops) == "token ci revoked\n"
    assert shell("token", "revoke", "ci", "--token-file", ops).exit_code == 3
    result = shell("token", "revoke", "ops", "--token-file", ops)
    assert result.exit_code == 6
    assert "if this is the only token, you can give --open instead" in result.stderr
    assert "only a node's own user and root have access now" in shell.ok(
        "token", "revoke", "ops", "--open", "--token-file", ops
    )
    assert shell("status").exit_code == 0


def test_invalid_tokens_are_usage_errors(shell: Shell, ops: str) -> None:
    for text in ("ci --scope root", "ci", "ci --scope run --expires soon", ".ci --scope run"):
        args = text.split()
        assert shell("token", "create", *args, "--token-file", ops).exit_code == 2, args


def test_help_lists_the_scopes(shell: Shell) -> None:
    lines = shell.ok("token", "create", "--help").partition("Scopes (")[2].splitlines()[1:]
    assert [line.split()[0] for line in lines[: len(Scope)]] == list(Scope)


def test_the_secret_of_the_nodes_gives_access(
    shell: Shell, ops: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(type(shell.node), "credential_key", b"the secret of the nodes")
    secret, wrong = tmp_path / "secret", tmp_path / "wrong"
    secret.write_bytes(b"the secret of the nodes\n")
    wrong.write_bytes(b"another\n")
    monkeypatch.setattr(SystemClock, "wall_ms", lambda self: NOW_MS)
    assert is_token(shell.ok("token", "create", "new", "--scope", "admin", "--secret-file", str(secret)).strip())
    assert "ops" in shell.ok("token", "list", "--secret-file", str(secret))
    shell.ok("token", "revoke", "ops", "--secret-file", str(secret))
    assert shell("token", "list", "--secret-file", str(wrong)).exit_code == 1
    assert shell("token", "list", "--secret-file", str(secret), "--cluster", "payroll").exit_code == 1


def test_an_unusable_secret_file_is_reported(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "empty").touch()
    for name, why in (("none", "No such file"), ("empty", "is empty")):
        result = shell("token", "list", "--secret-file", str(tmp_path / name))
        assert result.exit_code == 2
        assert why in result.stderr
