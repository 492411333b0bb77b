"""The commands of `peercron queue`."""

from __future__ import annotations

import json
from typing import Any

import pytest

from peercron.cli.coordination import queues
from peercron.cli.errors import NOT_FOUND
from peercron.client import Answer, Connection
from peercron.core.commands.message_queues import AckItems, PutItem
from peercron.errors import OutcomeUnknown
from tests.cli.conftest import Shell


def test_nan_is_stored_as_text(shell: Shell) -> None:
    shell.ok("queue", "put", "mail", "[NaN]")
    assert shell.json("queue", "get", "mail")["items"][0]["payload"] == "[NaN]"


def test_an_acknowledged_item_is_gone(shell: Shell) -> None:
    item = shell.ok("queue", "put", "mail", '{"to": "a"}', "--key", "k", "--group", "g", "-o", "name").strip()
    assert shell.ok("queue", "put", "mail", "again", "--key", "k", "-o", "name").strip() == item
    got = shell.json("queue", "get", "mail")
    assert [(str(row["id"]), row["payload"], row["group"]) for row in got["items"]] == [(item, {"to": "a"}, "g")]
    assert shell.node.state.deliveries[got["token"]].owner.endswith("/cli")
    assert shell.ok("queue", "ack", "mail", str(got["token"])) == "acknowledged\n"
    late = shell("queue", "ack", "mail", str(got["token"]))
    assert (late.exit_code, "no longer has this item" in late.stderr) == (6, True)


def test_get_prints_the_command_that_acknowledges(shell: Shell) -> None:
    shell.ok("queue", "put", "mail", "plain text")
    output = shell.ok("queue", "get", "mail", "--visibility", "9")
    token = next(iter(shell.node.state.deliveries))
    assert "plain text" in output
    assert f"When done:  peercron queue ack mail {token}  (after 9 s others can receive the items)" in output


def test_an_empty_queue_has_exit_codes_of_its_own(shell: Shell) -> None:
    assert shell("queue", "get", "mail").exit_code == 3
    waited = shell("queue", "get", "mail", "--wait", "20ms")
    assert (waited.exit_code, waited.stderr) == (124, "peercron: queue mail has no item that is ready\n")
    assert shell("queue", "peek", "mail").exit_code == 3


def test_standard_input_may_be_text_json_or_bytes(shell: Shell) -> None:
    for content in ("[1]", "a b", b"\x00\xff"):
        shell.ok("queue", "put", "ops/mail", stdin=content)
    rows = shell.json("queue", "get", "ops/mail", "-n", "9", "--ack")["items"]
    assert [row.get("payload", row.get("payload_base64")) for row in rows] == [[1], "a b", "AP8="]
    assert shell.node.state.deliveries == {}


def test_list_and_peek_show_the_states_of_items(shell: Shell) -> None:
    shell.ok("queue", "put", "mail", "one", "--priority", "-1")
    shell.ok("queue", "put", "mail", "two", "--delay", "1h")
    shell.ok("queue", "put", "mail", "three")
    shell.ok("queue", "get", "mail")
    head, row = shell.ok("queue", "list").splitlines()
    assert head.split() == ["QUEUE", "ITEMS", "READY", "DELAYED", "IN", "FLIGHT", "DEAD"]
    assert row.split() == ["mail", "3", "1", "1", "1", "0"]
    peeked = [json.loads(line) for line in shell.ok("queue", "peek", "mail", "-o", "jsonl").splitlines()]
    assert [(row["payload"], row["state"]) for row in peeked] == [
        ("one", "ready"), ("two", "delayed"), ("three", "in_flight")
    ]  # fmt: skip
    assert "delayed" in shell.ok("queue", "peek", "mail", "-o", "wide")


def test_dead_letters_can_be_replayed(shell: Shell) -> None:
    row = shell.json("queue", "set", "mail", "--max-attempts", "1", "--visibility", "1m")
    assert (row["max_attempts"], row["visibility"], row["dead_letters"]) == (1, "1m", "mail.dead")
    for _ in range(3):
        shell.ok("queue", "put", "mail", "x")
    token = shell.json("queue", "get", "mail", "-n", "3")["token"]
    first = next(iter(shell.node.state.items["default/mail"]))
    assert shell.ok("queue", "nack", "mail", str(token), str(first), "--reason", "why") == (
        "given back, 2 still in flight under this token\n"
    )
    shell.ok("queue", "nack", "mail", str(token))
    assert shell.json("queue", "list")[0]["dead"] == 3
    assert shell.ok("queue", "replay", "mail", "-n", "1") == "1 item moved back\n"
    assert shell.ok("queue", "replay", "mail") == "2 items moved back\n"


def test_only_an_empty_queue_can_be_deleted(shell: Shell) -> None:
    shell.ok("queue", "put", "mail", "x")
    assert shell("queue", "rm", "mail").exit_code == 6
    assert shell.ok("queue", "purge", "mail") == "1 item deleted\n"
    assert shell.ok("queue", "rm", "mail") == "queue mail deleted\n"
    assert shell("queue", "rm", "mail").exit_code == 3


def test_a_job_can_process_a_queue(shell: Shell) -> None:
    shell.ok("job", "add", "mailer", "--queue", "mail", "--", "sendmail")
    row = shell.json("job", "show", "mailer")
    assert (row["queue"], row["concurrency"]) == ("mail", {"per_node": 1})
    assert "queue mail" in shell.ok("job", "list")


def test_a_wait_that_is_longer_than_a_node_accepts_is_repeated(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queues, "WAIT_S_MAX", 0.01)
    waited_s: list[float] = []
    request = Connection.request

    def note(self: Connection, *args: Any, answer_s: float = 0.0, **more: Any) -> Answer:
        waited_s.append(answer_s)
        if len(waited_s) == 3:
            shell.node_does(shell.node.do(PutItem("default", "mail", b"1", False)))
        return request(self, *args, answer_s=answer_s, **more)

    monkeypatch.setattr(Connection, "request", note)
    assert shell.json("queue", "get", "mail", "--wait", "1h")["items"][0]["payload"] == 1
    assert waited_s == [0.01] * 3


def test_items_are_printed_even_if_it_is_unknown_whether_they_were_acknowledged(shell: Shell) -> None:
    shell.ok("queue", "put", "mail", "precious")
    propose = shell.node.propose

    async def lose_answer(command: Any, *more: Any) -> Any:
        done = await propose(command, *more)
        if isinstance(command, AckItems):
            raise OutcomeUnknown
        return done

    shell.node.propose = lose_answer  # type: ignore[method-assign]
    got = shell("queue", "get", "mail", "--ack")
    assert (got.exit_code, "precious" in got.stdout, "When done" in got.stdout) == (7, True, True)


def test_a_waiting_item_is_moved_and_cancelled_by_its_id_or_its_key(shell: Shell) -> None:
    item = shell.ok("queue", "put", "mail", "1", "--key", "k", "-o", "name").strip()
    assert shell.ok("queue", "reschedule", "mail", item, "--delay", "1h") == f"item {item} rescheduled\n"
    assert shell.node.state.items["default/mail"][int(item)].not_before_ms > shell.node.state.now_ms
    assert shell.ok("queue", "cancel", "mail", "--key", "k") == f"item {item} cancelled\n"
    assert shell("queue", "cancel", "mail", item).exit_code == NOT_FOUND
    assert shell("queue", "cancel", "mail").exit_code == 2
