"""Annotations may name classes that are defined later, or imported only for type checkers."""

from __future__ import annotations

import sys
from collections.abc import Callable
from datetime import date, timedelta
from types import ModuleType

import pytest

from peercron.contrib.apscheduler import BackgroundScheduler
from peercron.system.serialization.json_conversion import from_json
from peercron.testing import LocalCluster

Load = Callable[[str], ModuleType]
IMPORTS = """
import xml
from dataclasses import dataclass, field
from datetime import date, timedelta
from typing import TYPE_CHECKING, NamedTuple, Optional
import peercron

if TYPE_CHECKING:
    import xml.absent
    from database import Session
    from peercron import RunContext

seen = []
"""
ORDER = """
@dataclass(frozen=True)
class Order:
    date: date
    wait: timedelta = timedelta(0)
    session: Session | None = None
    parser: xml.absent.Parser | None = None
    then: Order | None = None
    tries: int = field(default=0, init=False)
"""
DAY = date(2026, 12, 24)


# Since Python 3.14, annotations are lazy without the import.
@pytest.fixture(params=["text", "lazy"] if sys.version_info >= (3, 14) else ["text"])
def load(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Load:
    def load(source: str) -> ModuleType:
        module = ModuleType("annotated_jobs")
        monkeypatch.setitem(sys.modules, module.__name__, module)
        first = "from __future__ import annotations" if request.param == "text" else ""
        exec(compile(first + IMPORTS + source, "annotated_jobs.py", "exec", dont_inherit=True), vars(module))
        return module

    return load


@pytest.mark.parametrize("decorator", ["job", "cron('0 2 * * *')", "every('1h')", "once('2099-01-01T00:00:00Z')"])
def test_a_function_gets_a_class_that_is_defined_later_and_json_for_an_unknown_one(load: Load, decorator: str) -> None:
    module = load(f"""
@peercron.{decorator}
def ship(context: RunContext | None, order: Later, day: date, one: Session, many: list[Session], x: xml.absent.X):
    seen.append((context.job, order, day, one, many, x))

@dataclass
class Later:
    day: date
""")
    with LocalCluster(module.ship) as cluster:
        run = cluster.run("ship", order='{"day": "2026-12-24"}', day="2026-12-24", one="a", many="b", x="c")
    assert run.state == "succeeded", run.reason
    assert module.seen == [("default/ship", module.Later(DAY), DAY, "a", "b", "c")]


def test_a_call_has_arguments_and_a_result_of_such_types(load: Load) -> None:
    module = load(f"""
@peercron.job
def ship(orders: list["Order"], other: Optional["Order"] = None, session: Session = None) -> Order:
    seen.append(other)
    return orders[0]
{ORDER}""")
    order = module.Order(DAY, timedelta(minutes=90), "main", then=module.Order(DAY))
    with LocalCluster(module.ship) as cluster:
        call = module.ship.enqueue_sync([order], order, key="first")
        cluster.advance("1s")
        assert call.result_sync() == order
    assert module.seen == [order]


def test_a_job_class_may_have_such_annotations(load: Load) -> None:
    module = load("""
class Sweep(peercron.Job):
    session: Session | None = None

    def run(self, ctx: RunContext) -> Session:
        seen.append(ctx.job)
""")
    with LocalCluster(module.Sweep) as cluster:
        assert cluster.run("sweep").state == "succeeded"
    assert module.seen == ["default/sweep"]


def test_a_subclass_of_apscheduler_takes_a_function_with_such_annotations(load: Load) -> None:
    module = load("def sweep(session: Session) -> Session: ...")
    job = BackgroundScheduler(timezone="UTC").add_job(module.sweep, "interval", hours=1, args=["main"])
    assert job.modify(args=("other",)).args == ("other",)
    with pytest.raises(ValueError, match="have not been supplied: session"):
        job.modify(args=[])


def test_a_dataclass_with_a_field_of_an_unknown_type_is_converted_in_any_container(load: Load) -> None:
    kind = load(ORDER).Order
    given, order = {"date": "2026-12-24", "wait": "1m", "unknown": 1}, kind(DAY, timedelta(minutes=1))
    assert from_json(given, kind, "order") == order
    assert from_json(given | {"tries": "2"}, kind, "order").tries == 2
    assert from_json([given, None], list[kind | None], "order") == [order, None]
    assert from_json([given], frozenset[kind], "order") == frozenset([order])
    assert from_json([given], tuple[kind, ...], "order") == (order,)
    assert from_json(["1", given], tuple[int, kind], "order") == (1, order)
    assert from_json({"1": given}, dict[int, kind], "order") == {1: order}
    assert from_json(3, kind | int, "order") == 3


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        ([{"date": "soon"}], "date: Invalid"),
        ([{}], "missing 1 required .* 'date'"),
        ([3], "Expected `object`"),
        ([], "length 1"),
        (3, "Expected `array`"),
    ],
)
def test_the_known_fields_of_such_a_dataclass_are_checked(load: Load, given: object, problem: str) -> None:
    with pytest.raises(TypeError, match=f"^orders: .*{problem}"):
        from_json(given, tuple[load(ORDER).Order | None], "orders")


def test_another_class_with_a_field_of_an_unknown_type_is_refused_with_advice(load: Load) -> None:
    module = load("class Row(NamedTuple):\n    session: Session")
    with pytest.raises(TypeError, match=r"^row: .*'Session' is not defined; import that name at run time"):
        from_json(["main"], module.Row, "row")


@pytest.mark.skipif(sys.version_info < (3, 12), reason="the type statement needs Python 3.12")
def test_an_alias_of_the_type_statement_converts_like_its_value(load: Load) -> None:
    module = load("""
type Pause = timedelta
type Name = str
type Maybe[T] = T | None
type Unknown = Session
""")
    minute = timedelta(minutes=1)
    assert from_json("1m", module.Pause, "value") == minute
    assert from_json("[x]", module.Name, "value") == from_json("[x]", module.Name | None, "value") == "[x]"
    assert from_json("1m", module.Maybe[module.Pause], "value") == minute
    assert from_json("null", module.Maybe[int], "value") is None
    assert from_json({"a": 1}, module.Unknown, "value") == {"a": 1}
