"""The commands of `peercron state`."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator

import pytest

from peercron.cli import resumed_streams
from peercron.cli.coordination import shared_state
from peercron.client import Connection
from peercron.errors import Compacted
from tests.cli.conftest import Shell


def test_cas_writes_only_over_the_given_revision(shell: Shell) -> None:
    result = shell("state", "set", "ops:a/b", "1", "-o", "json")
    revision = json.loads(result.stdout)["revision"]
    assert shell("state", "get", "ops:a/b").stdout == "1"
    assert shell("state", "cas", "ops:a/b", "0", "2").exit_code == 6
    assert shell("state", "cas", "ops:a/b", str(revision), stdin=b"2").exit_code == 0
    assert shell("state", "get", "ops:a/b").stdout == "2"
    assert shell("state", "rm", "ops:a/b").exit_code == 0
    assert shell("state", "get", "ops:a/b").exit_code == 3


def test_a_key_in_the_default_namespace_may_have_colons(shell: Shell) -> None:
    shell("state", "set", "default:a:b", "1")
    assert list(shell.node.state.keys["default"]) == ["a:b"]


def test_a_prefix_with_a_colon_finds_the_keys_that_were_written_with_it(shell: Shell) -> None:
    for key in ("users:1", "user:42:cart", "default:user:5"):
        shell("state", "set", key, "1")
    for words in (("user:",), ("--prefix", "user:")):
        assert shell("state", "list", *words, "-o", "name").stdout.split() == ["user:5", "user:42:cart"]
    assert shell("state", "list", "default", "--prefix", "user:", "-o", "name").stdout.split() == ["user:5"]
    assert shell("state", "list", "shop:", "-o", "json").stdout.split() == ["[]"]


def test_a_watch_of_a_prefix_with_a_colon_reads_both_namespaces(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def watch_keys(_: Connection, namespace: str, prefix: str, after: int) -> Iterator[dict[str, object]]:
        yield {"key": f"{prefix}-in-{namespace}", "revision": after + 1}  # it ends, so that no thread outlives the test

    monkeypatch.setattr(shared_state, "watch_keys", watch_keys)
    result = shell("state", "watch", "--prefix", "user:4", "--after", "1", "--count", "2", "-o", "name")
    assert sorted(result.stdout.split()) == ["user:4-in-default", "user:4-in-user"]


def test_incr_adds_and_prints_the_sum(shell: Shell) -> None:
    assert [shell("state", "incr", "n", *by).stdout for by in ([], ["41"], ["-2"])] == ["1\n", "42\n", "40\n"]
    assert json.loads(shell("state", "incr", "n", "-o", "json").stdout)["value"] == 41
    assert shell("state", "incr", "n", "--ttl", "5").exit_code == 0


def test_a_key_has_a_ttl(shell: Shell) -> None:
    shell("state", "set", "k", "1", "--ttl", "1m")
    assert [lease.ttl_ms for lease in shell.node.state.leases.values()] == [60_000]


def test_watch_prints_every_change(shell: Shell) -> None:
    start = shell.node.state.index
    shell("state", "set", "a", '{"n": 1}')
    shell("state", "set", "b", stdin=b"\xff")
    shell("state", "rm", "a")
    lines = shell("state", "watch", "--after", str(start), "--count", "3").stdout.splitlines()
    assert [line.split(maxsplit=1)[1] for line in lines] == ['a  {"n": 1}', "b  base64:/w==", "a  (deleted)"]
    rows = shell("state", "watch", "--after", str(start), "--prefix", "b", "--count", "1", "-o", "json").stdout
    assert json.loads(rows)["base64"] == "/w=="


def test_a_watch_without_an_index_waits_for_the_next_change(shell: Shell) -> None:
    watched = resumed_streams.watch_keys(Connection([shell.url]), "default", "", None)
    keys: list[object] = []
    reader = threading.Thread(target=lambda: keys.append(next(watched)["key"]))
    reader.start()
    while reader.is_alive():
        shell("state", "set", "k", "1")
        reader.join(0.05)
    assert keys == ["k"]


def test_a_watch_from_a_dropped_index_fails(shell: Shell) -> None:
    shell.node.state.changes_floor = shell.node.state.index + 10
    with pytest.raises(Compacted):
        next(resumed_streams.watch_keys(Connection([shell.url]), "default", "", 1))
    result = shell("state", "watch", "--after", "1")
    assert (result.exit_code, "list the keys" in result.stderr) == (1, True)


def test_values_are_stored_byte_for_byte(shell: Shell) -> None:
    assert shell.ok("state", "set", "stock", "10").startswith("stock is at revision")
    assert shell.ok("state", "get", "stock") == "10"
    shell.ok("state", "put", "ns:a/b", stdin=b"\x00\xff")
    assert shell("state", "get", "ns:a/b").stdout_bytes == b"\x00\xff"
    assert shell.ok("state", "list", "ns", "-o", "name") == "a/b\n"
    revision = shell.json("state", "list")[0]["revision"]
    assert shell("state", "set", "stock", "11", "--if-revision", "0").exit_code == 6
    shell.ok("state", "set", "stock", "11", "--if-revision", str(revision))
    shell.ok("state", "rm", "stock")
    assert shell("state", "get", "stock").exit_code == 3
