"""Python values become JSON and come back as they were. Values without a form in JSON are refused."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from enum import Enum

import pytest

from peercron.system.serialization.json_conversion import from_json, to_json, to_param


class Size(Enum):
    SMALL = "s"


@dataclass
class Line:
    article: str
    pause: timedelta | None = None


@dataclass
class Order:
    placed: datetime
    lines: list[Line]
    size: Size = Size.SMALL
    waits: dict[str, timedelta] = field(default_factory=dict)


ORDER = Order(datetime(2026, 12, 24, 18, tzinfo=UTC), [Line("5m", timedelta(minutes=5))], waits={"5m": timedelta(1)})


def test_a_dataclass_comes_back_as_it_was() -> None:
    text = json.dumps(ORDER, default=to_json)
    assert from_json(json.loads(text), Order, "order") == ORDER
    assert from_json(to_param(ORDER), Order, "order") == ORDER, "a param of a run is text"


@pytest.mark.parametrize("value", [timedelta(hours=1.5), date(2026, 12, 24), ORDER.placed, [1, 2], True, 1.5, "5m"])
def test_a_param_comes_back_as_it_was(value: object) -> None:
    assert from_json(to_param(value), type(value), "x") == value


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        ({"surname": "null"}, dict[str, str | None]),
        (("5m", timedelta(minutes=5)), tuple[str, timedelta]),
        ((timedelta(minutes=5), "5m"), tuple[timedelta, str]),
        ((timedelta(1), timedelta(2)), tuple[timedelta, ...]),
    ],
)
def test_the_parts_of_a_value_come_back_as_they_were(value: object, kind: type[object]) -> None:
    assert from_json(to_param(value), kind, "x") == value


def test_text_stays_text_where_the_type_allows_text() -> None:
    for text in ("[urgent] stock is low", "{x", "[1, 2]", "null"):
        assert from_json(text, str | None, "subject") == text  # type: ignore[arg-type]
    assert from_json("[1, 2]", list[int] | None, "pages") == [1, 2]  # type: ignore[arg-type]
    assert from_json(to_param(None), timedelta | None, "pause") is None  # type: ignore[arg-type]


def test_what_would_differ_between_hosts_is_refused() -> None:
    with pytest.raises(ValueError, match=r"has no time zone.*datetime.now\(UTC\)"):
        to_json({"at": datetime(2026, 12, 24)})  # noqa: DTZ001
    assert to_json(datetime(2026, 12, 24), naive=True) == "2026-12-24T00:00:00"  # noqa: DTZ001
    assert to_json({"b", "a", "c"}) == ["a", "b", "c"]


def test_what_json_does_not_have_is_refused() -> None:
    with pytest.raises(TypeError, match="object has no form in JSON"):
        to_json([object()])
    with pytest.raises(ValueError, match="must be at least 0"):
        to_json(timedelta(-1))
    with pytest.raises(TypeError, match="order: "):
        from_json({"placed": "tomorrow"}, Order, "order")
