"""The commands that change locks, queues and keys print their result in the formats for programs."""

from __future__ import annotations

from tests.cli.conftest import Shell


def test_changes_of_a_queue_print_json(shell: Shell) -> None:
    shell.ok("queue", "set", "mail", "--max-attempts", "1")
    for payload in "abc":
        shell.ok("queue", "put", "mail", payload)
    for action in ("ack", "nack"):
        token = shell.json("queue", "get", "mail")["token"]
        assert shell.json("queue", action, "mail", str(token)) == {"token": token, "left": 0}
    assert shell.json("queue", "replay", "mail") == {"queue": "default/mail", "replayed": 1}
    assert shell.json("queue", "purge", "mail", "--yes") == {"queue": "default/mail", "purged": 2}
    assert shell.json("queue", "rm", "mail") == {"deleted": "default/mail"}


def test_the_release_of_a_lock_prints_json(shell: Shell) -> None:
    token = shell.json("lock", "acquire", "db")["token"]
    assert shell.json("lock", "release", "db", str(token)) == {"lock": "default/db", "released": token}


def test_the_deletion_of_a_key_prints_json(shell: Shell) -> None:
    shell.ok("state", "put", "stock", "7")
    assert shell.json("state", "rm", "stock") == {"deleted": "default/stock"}
