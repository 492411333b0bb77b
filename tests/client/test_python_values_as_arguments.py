"""Client methods accept a timedelta as a duration, and a dataclass as a JSON object.

The tests find the parameters for durations and JSON by their annotations.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import pytest

from peercron import Client
from peercron.client import Lock
from peercron.client.blocking_connection import Answer
from peercron.client.connection import AsyncConnection
from peercron.client.jobs import Jobs
from peercron.client.queues import Delivery, Item, Queue
from peercron.client.request_encoding import as_json, encode_body
from peercron.client.shared_state import State
from peercron.testing import LocalCluster


@dataclass
class Order:
    number: int
    placed: datetime
    expires: timedelta


ORDER: Final = Order(7, datetime(2026, 12, 24, 18, tzinfo=UTC), timedelta(days=2))
SAME_ORDER: Final = {"number": 7, "placed": "2026-12-24T18:00:00+00:00", "expires": "2d"}
#: Type of a parameter -> a Python value, and the JSON value that makes the same request.
VALUES: Final[Mapping[str, tuple[Any, Any]]] = {
    "Duration": (timedelta(seconds=90), "1m30s"),
    "object": (ORDER, SAME_ORDER),
    "Mapping[str, object]": ({"timeout": timedelta(minutes=5)}, {"timeout": "5m"}),
}
#: Arguments for the parameters that have no default.
REQUIRED: Final[Mapping[str, Any]] = {
    "key": "stock", "value": 1, "if_revision": 1, "kind": int, "name": "report", "run_id": "u/1", "flow_id": "u/1",
    "payload": 1, "wait": 90, "action": ":ack", "deed": ":ack", "backfill_id": "u/m1", "item": 7,
}  # fmt: skip
ITEM: Final = {"id": 1, "payload": 1, "key": "", "group": "", "attempts": 1}
#: The answer to every request. It has all fields that the client methods read.
ANSWER: Final = {
    "id": "1", "revision": 1, "value": 1, "token": 1, "client": 1, "expires_in": 900, "items": [ITEM],
    "finished_at": "x",
}  # fmt: skip
HEADERS: Final = {"peercron-index": "1", "etag": '"1"', "content-type": "application/json"}


def cases() -> Iterator[tuple[type, str, str, str]]:
    """Yield the class, method, name and type of each parameter that takes a duration or any JSON."""
    for owner in (Client, Jobs, State, Queue, Delivery, Item, Lock, LocalCluster):
        for name, method in inspect.getmembers(owner, inspect.isfunction):
            for parameter in inspect.signature(method).parameters.values():
                kind = str(parameter.annotation).removesuffix(" | None")
                if kind in VALUES and not name.startswith("_"):
                    yield owner, name, parameter.name, kind


def test_no_parameter_is_missed() -> None:
    found = {f"{owner.__name__}.{method}-{name}" for owner, method, name, _ in cases()}
    expected = {
        "Client.lock-ttl", "Client.lock-wait", "Jobs.put-definition", "Jobs.put-more", "Jobs.run-params",
        "Jobs.run-wait",
        "State.put-value", "State.put-ttl", "Queue.put-payload", "Queue.put-delay", "Item.nack-delay",
        "LocalCluster.advance-duration", "LocalCluster.call_webhook-payload",
    }  # fmt: skip
    assert expected <= found, "`cases` must find these parameters by their annotations"


@pytest.mark.parametrize(
    ("owner", "method", "name", "kind"),
    [
        pytest.param(*case, id=f"{case[0].__name__}.{case[1]}-{case[2]}")
        for case in cases()
        if case[0] is not LocalCluster
    ],
)
async def test_a_python_value_makes_the_same_request_as_json(
    owner: type, method: str, name: str, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests: list[str] = []

    async def record(_: AsyncConnection, method: str, path: str, body: object = None, **options: Any) -> Answer:
        content = (encode_body(body)[0] or b"").decode()
        text = f"{method} {path} {content} {options.get('params')}"
        text = re.sub(r'"(owner|request|label)": "[^"]*"', "", text)
        requests.append(re.sub(r"\d+ms", lambda found: f"{round(int(found[0][:-2]), -3)}ms", text))
        return Answer(200, HEADERS, as_json(ANSWER))

    monkeypatch.setattr(AsyncConnection, "request", record)
    python, json = VALUES[kind]
    made = []
    for value in (python, json):
        requests.clear()
        async with Client("http://127.0.0.1:1") as client:
            await call(await target_of(owner, client), method, name, value)
            made.append(list(requests))
    assert made[0] == made[1] != []


async def target_of(owner: type, client: Client) -> Any:
    delivery = await client.queue("mail").receive()
    found = (client, client.jobs, client.state, client.queue("mail"), client.lock("db"), delivery, *delivery)
    return next(each for each in found if type(each) is owner)


async def call(target: Any, method: str, name: str, value: object) -> None:
    function: Callable[..., Any] = getattr(target, method)
    parameters = inspect.signature(function).parameters
    given = {each.name: REQUIRED[each.name] for each in parameters.values() if is_required(each)} | {name: value}
    if parameters[name].kind is inspect.Parameter.VAR_KEYWORD:
        given[name] = {"params": value} if isinstance(value, dict) else {"params": vars(value)}
        given |= given.pop(name)
    positional = [
        given.pop(each.name) for each in parameters.values() if each.kind is each.POSITIONAL_ONLY if each.name in given
    ]
    made = function(*positional, **given)
    if isinstance(made, Lock):
        await made.acquire()
    elif inspect.isasyncgen(made):
        await anext(made)
        await made.aclose()
    else:
        await made


def is_required(parameter: inspect.Parameter) -> bool:
    return parameter.default is parameter.empty and parameter.kind is not parameter.VAR_KEYWORD
