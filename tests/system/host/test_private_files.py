"""The messages about files with a secret or a token fit the owner of the file, and the user of the process."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from peercron.client import Client
from peercron.errors import ConfigError
from peercron.system.config.settings import load
from peercron.system.config.worker_settings import load_worker

OTHER = 54321
DENIED = PermissionError(errno.EACCES, "Permission denied")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "private"
    path.write_text("s" * 32)
    path.chmod(0o600)
    return path


def become(monkeypatch: pytest.MonkeyPatch, user: int, *groups: int) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: user)
    monkeypatch.setattr(os, "getegid", lambda: OTHER)
    monkeypatch.setattr(os, "getgroups", lambda: list(groups))


def advice(file: Path) -> list[str]:
    warnings = load({"peers": "127.0.0.1:7400", "secret_file": str(file)}, {}).warnings
    return [each.partition("; ")[2] for each in warnings if each.startswith("every user")]


def test_the_advice_for_a_readable_secret_leaves_the_node_its_access(file, monkeypatch):
    assert advice(file) == []
    file.chmod(0o644)
    assert advice(file) == [f"run: chmod o= {file}"]
    become(monkeypatch, OTHER)
    assert advice(file) == [f"run as root: chown {OTHER} {file} && chmod o= {file}"]
    become(monkeypatch, OTHER, file.stat().st_gid)
    assert advice(file) == [f"run as root: chmod o= {file}"]
    file.chmod(0o604)
    assert advice(file) == [f"run as root: chown {OTHER} {file} && chmod o= {file}"]


def test_a_token_file_of_another_user_is_reported_with_its_owner_and_not_as_missing_tls(file, monkeypatch):
    def refuse(path):
        raise DENIED

    become(monkeypatch, OTHER)
    monkeypatch.setattr(Path, "read_bytes", refuse)
    with pytest.raises(ConfigError) as raised:
        load_worker({"addr": "a:8400,b:8400", "token_file": str(file), "ephemeral": True}, {})
    (problem,) = raised.value.problems
    assert problem.message.startswith(f"cannot read {file}: Permission denied; it belongs to uid {file.stat().st_uid}")
    assert f"mode 600, and this process runs as uid {OTHER}" in problem.message


@pytest.mark.parametrize(("name", "reason"), [("missing", "No such file"), (".", "a directory"), ("empty", "is empty")])
def test_a_token_file_without_a_token_is_not_reported_as_missing_tls(tmp_path, name, reason):
    (tmp_path / "empty").touch()
    flags = {"addr": "a:8400", "token_file": str(tmp_path / name), "ephemeral": True}
    with pytest.raises(ConfigError, match=reason) as raised:
        load_worker(flags, {})
    assert [each.path for each in raised.value.problems] == ["--token-file"]
    # A worker that has joined needs its token no longer.
    for more in ({"insecure": True}, {"addr": "https://a:8400"}, {"addr": "127.0.0.1:8400"}):
        assert load_worker(flags | more, {}).addresses


def test_a_client_reports_a_token_file_that_it_cannot_read(tmp_path, monkeypatch):
    monkeypatch.delenv("PEERCRON_TOKEN", raising=False)
    monkeypatch.setenv("PEERCRON_TOKEN_FILE", str(tmp_path))
    with pytest.raises(ConfigError, match=r"PEERCRON_TOKEN_FILE: cannot read .* Is a directory"):
        Client("a:8400")
