"""An application and its node understand each other, also if one of them is of another release."""

import json

import pytest

from peercron.execution.attached import messages

DECLARATION = {
    "python": "/bin/python",
    "path": ["/caf\udce9"],
    "directory": "/",
    "environment": {"\udcff": "\udcfe"},
    "modules": {"app": ""},
    "in_process": True,
    "jobs": {"app:a": {"insists": False, "is_plain": True}},
    "loaded_s": 1.5,
    "changed_s": -2.0,
}
IDENTITY = {"version": "0.4.0", "digest": "d", "began_s": 1.0}
ENDED = {"is": "ended", "key": "k", "outcome": "failed", "reason": "r", "output_tail": "t", "finished_ms": 2}
#: Each kind of message as release 0.4.0 sends and reads it.
OF_0_4 = [
    {"is": "hello", "is_server_worker": False, "identity": IDENTITY, "may_replace": True},
    {"is": "declare", "declaration": DECLARATION, "held": ["k"], "is_leaving": False},
    {"is": "described", "modules": [{"module": "app", "document": {"jobs": []}}]},
    {"is": "begun", "key": "k", "started_ms": 1},
    ENDED | {"never_started": True, "was_cancelled": False},
    ENDED | {"exit_code": True, "was_cancelled": False, "is_logged": True, "raised": "", "result": "", "started_ms": 1},
    {"is": "leaving"},
    {"is": "bye"},
    {"is": "node", "address": "a:1", "urls": ["http://a:2"], "serves": True},
    {"is": "log", "level": 20, "line": "l", "text": "t", "is_json": False},
    {"is": "replace", "by_you": True},
    {"is": "describe", "modules": ["app"], "keys": ["name"]},
    {"is": "run", "key": "k", "launch": {"env": []}, "work": {"target": "app:a"}, "record": "", "output": "/o"},
    {"is": "report", "key": "k"},
    {"is": "cancel", "key": "k", "outcome": "lost", "reason": "r"},
    {"is": "forget", "key": "k"},
    {"is": "failed", "job": "j", "run_id": "r", "attempt": 1, "outcome": "failed", "reason": "r", "details": ""},
]


@pytest.mark.parametrize("sent", OF_0_4, ids=lambda sent: sent["is"])
def test_a_message_keeps_the_keys_of_0_4_and_ignores_later_ones(sent):
    again = json.loads(messages.encode(messages.decode(json.dumps(sent | {"later": 1}).encode())))
    assert {key: again[key] for key in sent} == sent
    assert "later" not in again


def test_a_kind_of_a_later_release_is_ignored():
    assert messages.decode(b'{"is": "later"}') is None


@pytest.mark.parametrize("line", [b"[]", b"{", b'{"is": []}', b'{"is": "begun"}'])
def test_an_invalid_message_is_refused(line):
    with pytest.raises(ValueError, match=r"."):
        messages.decode(line)
