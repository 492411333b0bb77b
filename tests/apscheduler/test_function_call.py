"""The jobs that the adapter of releases up to 0.7.0 has stored still call their functions."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta

import pytest

from peercron.jobs import Facts, RunContext, class_loader, perform

STORED_CLASS = "peercron.apscheduler.function_call:FunctionCall"
received: list[object] = []


@dataclass
class Order:
    number: int


async def receive(*values: object, **named: object) -> None:
    received.extend([*values, named])


async def run(slot: datetime, args: list[object], **params: str) -> list[object]:
    params["call"] = json.dumps({"function": f"{__name__}:receive", "args": args, "kwargs": {"key": 1}})
    facts = Facts(job="default/x", run_id="u/1", slot=slot, attempt=1, token=7, node="a", params=params)
    received.clear()
    await perform(class_loader.load(STORED_CLASS), RunContext(facts, None))  # type: ignore[arg-type]
    return received


async def test_arguments_arrive_with_their_types() -> None:
    slot = datetime(2026, 12, 24, 18, tzinfo=UTC)
    stored = {
        "datetime": "2026-12-24T18:00:00+00:00",
        "date": "2026-12-24",
        "timedelta": 90.0,
        "dict": [[[3, "b"], None]],
        f"{__name__}:Order": {"number": 7},
    }
    found = await run(slot, [{"a": [1]}, *({"$type": kind, "value": value} for kind, value in stored.items())])
    assert found == [
        {"a": [1]},
        slot,
        date(2026, 12, 24),
        timedelta(seconds=90),
        {(3, "b"): None},
        Order(7),
        {"key": 1},
    ]


@pytest.mark.parametrize(("day", "is_called"), [(1, False), (2, True), (8, True), (9, False)])
async def test_no_function_is_called_before_the_start_or_after_the_end(day: int, is_called: bool) -> None:
    bounds = {"start": "2027-03-02T00:00:00+00:00", "end": "2027-03-08T00:00:00+00:00"}
    assert bool(await run(datetime(2027, 3, day, tzinfo=UTC), [], **bounds)) == is_called
