"""If a file for the first token is set, the founders of a new cluster write the token there. Other nodes do not."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from peercron.consensus.log_entry import BATCH, NO_OP, Entry
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import KnownTokens, Scope, Token
from peercron.errors import ConfigError
from peercron.formats.api.credentials import digest_of, is_token
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.tokens.first_token import first_token

#: Written out instead of imported, so that these tests fail if the code changes this value.
CLOCKS_DIFFER_MS = 60_000

NOW_MS = 1_800_000_000_000
FOUNDER = Identity("peercron-1", "a:7400", "x", "a:7400", ("a:7400", "b:7400"), 0)


@pytest.fixture
def data_dir(tmp_path: Path) -> DataDir:
    return DataDir(tmp_path / "data")


def log(now_ms: int) -> list[Entry]:
    return [(NO_OP, 1, 0), (NO_OP, 2, 1), (BATCH + pack((1, now_ms, ())), 3, 1), (BATCH + pack((1, 1, ())), 4, 1)]


def test_all_founders_write_the_same_token(tmp_path: Path, data_dir: DataDir) -> None:
    path = tmp_path / "token"
    one = first_token(path, FOUNDER, data_dir, b"secret", NOW_MS)
    assert one is not None
    token = path.read_text().strip()
    assert is_token(token)
    assert path.stat().st_mode & 0o777 == 0o600
    assert one.known == KnownTokens({digest_of(token): Token("first", (Scope.ADMIN,), NOW_MS)}, required=True)
    assert one.command == CreateToken("first", digest_of(token), (Scope.ADMIN,))
    # The cluster id depends on --peers, but the token does not.
    corrected = replace(FOUNDER, member="b:7400", cluster="peercron-2")
    other = first_token(path, corrected, DataDir(tmp_path / "other"), b"secret", NOW_MS)
    assert other is not None
    assert other.command == one.command
    assert [entry.name for entry in tmp_path.iterdir() if entry.is_file()] == ["token"]
    for text, secret in ((path.read_bytes(), b"another secret"), (b"\xff", b"secret")):
        path.write_bytes(text)
        with pytest.raises(ConfigError, match="contains something other than the first token"):
            first_token(path, FOUNDER, DataDir(tmp_path / secret.decode()), secret, NOW_MS)


def test_a_waiting_founder_replaces_its_own_token_when_its_secret_is_corrected(tmp_path, data_dir) -> None:
    path, restarted = tmp_path / "token", replace(FOUNDER, session=1)
    first_token(path, FOUNDER, data_dir, b"made by mistake", NOW_MS, "A" * 43)
    corrected = first_token(path, restarted, data_dir, b"secret", NOW_MS)
    assert corrected.command.digest == digest_of(path.read_text().strip())
    path.write_text("pcr_" + "1" * 40)
    with pytest.raises(ConfigError, match="contains something other than the first token"):
        first_token(path, restarted, data_dir, b"secret", NOW_MS)


def test_only_a_founder_with_a_new_data_directory_writes_a_first_token(tmp_path: Path, data_dir: DataDir) -> None:
    path = tmp_path / "token"
    assert first_token(None, FOUNDER, data_dir, b"s", NOW_MS) is None
    assert first_token(path, replace(FOUNDER, member="c"), data_dir, b"s", NOW_MS) is None, "the node joins a cluster"
    assert first_token(path, replace(FOUNDER, session=1), data_dir, b"s", NOW_MS) is None, (
        "the node was upgraded, so its cluster exists"
    )
    assert not path.exists()
    first = first_token(path, FOUNDER, data_dir, b"s", NOW_MS)
    assert first is not None
    again = first_token(path, replace(FOUNDER, session=1), data_dir, b"s", NOW_MS + 9)
    assert again is not None, "the founder was restarted before its cluster had a token"
    assert again.founds(log(NOW_MS - CLOCKS_DIFFER_MS)), "the first start counts, not the restart"
    again.settle()
    assert first_token(path, replace(FOUNDER, session=2), data_dir, b"s", NOW_MS) is None


def test_a_founder_that_was_restarted_without_a_path_makes_no_token_later(tmp_path: Path, data_dir: DataDir) -> None:
    path = tmp_path / "token"
    assert first_token(path, FOUNDER, data_dir, b"s", NOW_MS) is not None
    assert first_token(None, replace(FOUNDER, session=1), data_dir, b"s", NOW_MS) is None
    assert first_token(path, replace(FOUNDER, session=2), data_dir, b"s", NOW_MS) is None


def test_a_cluster_that_is_older_than_the_node_is_not_new(tmp_path: Path, data_dir: DataDir) -> None:
    first = first_token(tmp_path / "token", FOUNDER, data_dir, b"s", NOW_MS)
    assert first is not None
    assert first.founds(log(NOW_MS + 5))
    assert not first.founds(log(NOW_MS - CLOCKS_DIFFER_MS - 1))
    assert not first.founds([(NO_OP, 900, 3)]), "the log begins with a snapshot of an older cluster"


def test_each_start_gives_the_file_the_current_pin(tmp_path: Path, data_dir: DataDir) -> None:
    path, restarted = tmp_path / "token", replace(FOUNDER, session=1)
    first = first_token(path, FOUNDER, data_dir, b"secret", NOW_MS)
    assert first is not None
    first.settle()
    token = path.read_text().strip()
    for pin, ending in (("A" * 43, ".pin_" + "A" * 43), ("B" * 43, ".pin_" + "B" * 43), ("", "")):
        assert first_token(path, restarted, data_dir, b"another secret", NOW_MS, pin) is None
        assert (path.read_text(), path.stat().st_mode & 0o777) == (f"{token}{ending}\n", 0o600)
    path.write_text("no token")
    first_token(path, restarted, data_dir, b"secret", NOW_MS, "A" * 43)
    assert path.read_text() == "no token"
    path.unlink()
    first_token(path, restarted, data_dir, b"secret", NOW_MS, "A" * 43)
    assert not path.exists()
