"""UUIDs, Decimals, enums and pydantic models reach a job, and come back from it, as the types that it names."""

from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum, Flag, IntEnum, StrEnum
from typing import Generic, Literal, NamedTuple, TypedDict, TypeVar
from uuid import UUID

import pytest
from pydantic import BaseModel, ConfigDict, Field, RootModel, SecretStr, computed_field

import peercron
from peercron.client.request_encoding import as_json
from peercron.errors import ResultDropped
from peercron.system.serialization.json_conversion import from_json, to_json, to_param
from peercron.testing import LocalCluster

T = TypeVar("T")
ID = UUID(int=7)
Size = Enum("Size", {"SMALL": "s", "ODD": "[x"})
Rate = Enum("Rate", {"HALF": 0.5, "PAIR": (1, 2), "WORD": "0.5x"})
Level = IntEnum("Level", "LOW HIGH")
Colour = StrEnum("Colour", "RED")
Right = Flag("Right", "READ WRITE")


class Order(BaseModel):
    model_config = ConfigDict(strict=True, extra="forbid")

    order_id: UUID = Field(alias="orderId")
    total: Decimal = Field(serialization_alias="sum")
    wait: timedelta = timedelta(minutes=90)

    @computed_field
    def double(self) -> Decimal:
        return 2 * self.total


class Mail(BaseModel):
    to: str


class Reply(Mail):
    thread: int


class Login(BaseModel):
    passwords: list[SecretStr]


@dataclass
class Batch:
    orders: list[Order]
    mail: Mail | Reply
    wait: timedelta


@dataclass
class Payment:
    total: Decimal


@dataclass
class Refund(Payment):
    reason: str = ""


class Pause(NamedTuple):
    after: UUID
    wait: timedelta


class Limits(TypedDict):
    wait: timedelta


ORDER = Order(orderId=ID, total=Decimal("19.90"))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (UUID, ID),
        (UUID | None, None),
        (UUID | date, ID),
        (Decimal, Decimal("0.1000000000000000000000000000000000010")),
        (Decimal | None, Decimal("1E+3")),
        (float | Decimal, Decimal("0.10")),
        (list[int | float | Decimal], [Decimal(5), 5, 0.1]),
        (list[Payment | Refund], [Refund(Decimal(1), "late"), Payment(Decimal(1))]),
        (list[Refund | Payment], [Refund(Decimal(1), "late"), Payment(Decimal(1))]),
        (Pause, Pause(ID, timedelta(days=1))),
        (Limits, {"wait": timedelta(days=1)}),
        (Literal[Size.SMALL, Size.ODD], Size.ODD),
        (list[Literal[Size.SMALL, "all"]], [Size.SMALL, "all"]),
        (Size, Size.ODD),
        (Rate, Rate.HALF),
        (Rate, Rate.PAIR),
        (Level, Level.HIGH),
        (Colour, Colour.RED),
        (Right, Right.READ | Right.WRITE),
        (dict[UUID, Decimal], {ID: Decimal("1.50")}),
        (dict[Level, set[Size]], {Level.LOW: {Size.SMALL}}),
        (dict[Size, list[Rate]], {Size.SMALL: [Rate.WORD]}),
        (Order, ORDER),
        (Order | None, ORDER),
        (RootModel[list[UUID]], RootModel[list[UUID]]([ID])),
        (list[Mail | Reply | None], [Reply(to="a", thread=1), Mail(to="**********"), None]),
        (Batch, Batch([ORDER], Reply(to="a", thread=1), timedelta(hours=1))),
    ],
)
def test_a_value_comes_back_from_json_and_from_a_param(kind, value):
    for sent in (json.loads(as_json(value)), json.loads(json.dumps(to_json(value))), to_param(value)):
        assert repr(from_json(sent, kind, "value")) == repr(value)


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (UUID, "7", "Invalid UUID"),
        (Decimal, "much", "Invalid decimal"),
        (int | Decimal, "much", "Invalid decimal"),
        (Literal[Size.SMALL], "[x", "'.x' is not a value of"),
        (Rate, 0.7, "0.7 is not a value of Rate"),
        (Reply, {"to": "a"}, "thread: Field required$"),
        (Mail | Reply, 5, "Mail: Input should be an object; Reply: Input should be an object$"),
    ],
)
def test_a_value_that_does_not_fit_is_refused_in_one_line(kind, value, message):
    with pytest.raises(TypeError, match=f"^value: {message}"):
        from_json(value, kind, "value")


def test_other_programs_may_send_the_aliases_of_a_model():
    assert from_json({"orderId": str(ID), "total": "19.90"}, Order, "order") == ORDER


@pytest.mark.parametrize(
    ("value", "message"), [(Login(passwords=["x"]), "Login has a secret"), ({(1, 2): 3}, "tuple cannot be a key")]
)
def test_a_value_that_would_not_come_back_is_refused(value, message):
    with pytest.raises(TypeError, match=message):
        as_json(value)


@peercron.job
def discount(order: Order, by: dict[UUID, Decimal], level: Level) -> Order:
    assert level is Level.HIGH
    return Order(orderId=order.order_id, total=order.total - by[order.order_id])


@peercron.job
async def total_of(order: Order) -> tuple[UUID, Decimal, Size]:
    return order.order_id, order.total, Size.SMALL


Word = Enum("Word", {"NULL": "null"})


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        (Word.NULL, Word | None),
        (None, Size | None),
        ("null", Literal["null"] | None),
        (RootModel[str]("[1]"), RootModel[str]),
        (RootModel[list[int]]([1]), RootModel[list[int]]),
    ],
)
def test_text_that_looks_like_json_stays_text_where_the_type_allows_it(value, kind):
    assert from_json(to_json(value), kind, "x") == from_json(to_param(value), kind, "x") == value


def test_calls_take_and_return_the_annotated_types():
    with LocalCluster(discount, total_of):
        cheaper = discount.enqueue_sync(ORDER, {ID: Decimal("0.90")}, Level.HIGH).result_sync()
        assert total_of.enqueue_sync(cheaper).result_sync() == (ID, Decimal("19.00"), Size.SMALL)


@peercron.job
def add_up(start: int, **prices: Decimal) -> Decimal:
    return sum(prices.values(), Decimal(start))


def test_the_annotation_of_further_keywords_applies_to_each():
    with LocalCluster(add_up):
        assert add_up.enqueue_sync(1, tea=Decimal("0.10"), milk=Decimal("0.20")).result_sync() == Decimal("1.30")


@pytest.mark.processes
def test_pydantic_is_not_imported_for_other_values():
    code = (
        "import decimal, sys, uuid; from peercron.system.serialization.json_conversion import from_json, to_json; "
        "from_json(to_json(decimal.Decimal(1)), uuid.UUID | decimal.Decimal, 'x'); assert 'pydantic' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", code], check=True, timeout=60)


class Letter(BaseModel):
    mail: Mail


class Box(BaseModel, Generic[T]):
    content: T


@peercron.job
def send(
    mail: Mail | None = None, by_day: dict[date, list[Mail]] | None = None, letter: Letter | None = None, **more: Mail
):
    pass


@peercron.job
def names_of(mail: Mail | Reply, box: Box, anything: object) -> list[str]:
    return [type(each).__name__ for each in (mail, box, anything)]


@peercron.job
def pay(payment: Payment) -> Decimal:
    return payment.total


REPLY = Reply(to="a", thread=1)


@pytest.mark.parametrize(
    "arguments",
    [{"mail": REPLY}, {"by_day": {date.min: [Mail(to="a"), REPLY]}}, {"letter": Letter(mail=REPLY)}, {"copy": REPLY}],
)
def test_a_model_that_would_arrive_as_its_base_class_is_refused(arguments):
    (name,) = arguments
    with (
        LocalCluster(send),
        pytest.raises(TypeError, match=f"^send: {name}: Reply would arrive as its base class Mail"),
    ):
        send.enqueue_sync(**arguments)


def test_a_default_param_that_would_arrive_as_its_base_class_is_refused():
    def remind(mail: Mail):
        pass

    with pytest.raises(TypeError, match=r"^remind: mail: Reply would arrive as its base class Mail"):
        peercron.every("1h", params={"mail": REPLY})(remind)


def test_a_subclass_that_arrives_whole_is_accepted():
    with LocalCluster(names_of):
        assert names_of.enqueue_sync(REPLY, Box[int](content=1), REPLY).result_sync() == ["Reply", "Box", "dict"]


def test_a_dataclass_that_would_arrive_as_its_base_class_is_refused():
    with LocalCluster(pay), pytest.raises(TypeError, match="payment: Refund would arrive as its base class Payment"):
        pay.enqueue_sync(Refund(Decimal(1), "late"))


@peercron.job
def answer() -> list[Mail]:
    return [REPLY]


@peercron.job
async def answer_later(ctx) -> Mail:
    return REPLY


@pytest.mark.parametrize("function", [answer, answer_later])
def test_the_caller_hears_of_a_result_that_would_arrive_as_its_base_class(function):
    with LocalCluster(function):
        call = function.enqueue_sync()
        with pytest.raises(ResultDropped, match="Reply would arrive as its base class Mail"):
            call.result_sync()
        assert call.status_sync() == "succeeded"
