"""Each method of `Client.state` sends the right request and reads its answer. There is no node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from peercron.client.blocking_connection import Answer
from peercron.client.shared_state import Entry, State
from peercron.errors import PeercronError, Refused


class Node:
    """Takes the place of an `AsyncConnection`. Gives the same answer to all requests, which it keeps in `asked`."""

    def __init__(self, answer: Answer | PeercronError) -> None:
        self.answer = answer
        self.asked: list[tuple[Any, ...]] = []

    async def request(
        self, method: str, path: str, body: object = None, *, params: Any = None, headers: Any = None
    ) -> Answer:
        self.asked.append((method, path, body, params or {}, headers or {}))
        if isinstance(self.answer, PeercronError):
            raise self.answer
        return self.answer

    def call(self, call: Callable[[State], Awaitable[Any]]) -> Any:
        async def run() -> Any:
            return await call(State(self))  # type: ignore[arg-type]

        return asyncio.run(run())


def found(body: bytes, kind: str = "application/json; charset=utf-8") -> Answer:
    return Answer(200, {"content-type": kind, "etag": '"7"', "peercron-index": "9"}, body)


@pytest.mark.parametrize(
    ("method", "asked", "result"),
    [
        (lambda state: state.put("ops:a/b", [1]), ("PUT", "ops/a%2Fb", b"[1]", {}, {}), 7),
        (lambda state: state.put("k", b"x", ttl="1s"), ("PUT", "default/k", b"x", {"ttl": "1000ms"}, {}), 7),
        (lambda state: state.put("k", b"x", if_revision=0), ("PUT", "default/k", b"x", {}, {"If-None-Match": "*"}), 7),
        (lambda state: state.cas("k", b"x", 3), ("PUT", "default/k", b"x", {}, {"If-Match": '"3"'}), 7),
        (lambda state: state.cas("k", b"x", 3, ttl=2),
         ("PUT", "default/k", b"x", {"ttl": "2000ms"}, {"If-Match": '"3"'}), 7),
        (lambda state: state.incr("k"), ("POST", "default/k:incr", {}, {}, {}), 5),
        (lambda state: state.incr("k", -2, ttl="1s"),
         ("POST", "default/k:incr", {"by": -2, "ttl": "1000ms"}, {}, {}), 5),
        (lambda state: state.delete("k"), ("DELETE", "default/k", None, {}, {}), True),
        (lambda state: state.delete("k", if_revision=3), ("DELETE", "default/k", None, {}, {"If-Match": '"3"'}), True),
    ],
)  # fmt: skip
def test_a_write_has_only_the_conditions_that_were_given(method: Any, asked: tuple[Any, ...], result: object) -> None:
    node = Node(found(b'{"revision": 7, "value": 5}'))
    assert node.call(method) == result
    verb, path, *rest = asked
    assert node.asked == [(verb, f"/v1/state/{path}", *rest)]


def test_a_value_has_its_type_and_its_revision() -> None:
    assert Node(found(b'{"a": 1}')).call(lambda state: state.entry("k")) == Entry("k", {"a": 1}, 7)
    assert Node(found(b"{}", "application/octet-stream")).call(lambda state: state.get("k")) == b"{}"
    assert Node(found(b'{"a": 1}')).call(lambda state: state.get_as("k", dict[str, int])) == {"a": 1}
    with pytest.raises(TypeError, match="k"):
        Node(found(b'{"a": 1}')).call(lambda state: state.get_as("k", int))


def test_only_a_missing_key_has_no_value() -> None:
    missing, refused = Node(Refused("not_found", "why")), Node(Refused("forbidden", "why"))
    assert missing.call(lambda state: state.entry("k")) is None
    assert missing.call(lambda state: state.get_as("k", int)) is None
    assert missing.call(lambda state: state.get("k", 3)) == 3
    assert missing.call(lambda state: state.delete("k")) is False
    for call in (lambda state: state.get("k"), lambda state: state.delete("k")):
        with pytest.raises(Refused, match="why"):
            refused.call(call)


def test_old_data_is_read_only_if_allowed() -> None:
    node = Node(found(b"1"))
    for stale in (False, True):
        node.call(lambda state, stale=stale: state.get("k", stale=stale))
        node.call(lambda state, stale=stale: state.get_as("k", int, stale=stale))
    assert [params for _, _, _, params, _ in node.asked] == [{}, {}, *[{"consistency": "stale"}] * 2]
