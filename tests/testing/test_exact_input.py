"""A run starts with the input that its sender has given, or somebody fails."""

from dataclasses import dataclass
from datetime import date

import pytest

from peercron import job
from peercron.errors import CallFailed, ConfigError, ResultDropped
from peercron.testing import LocalCluster

LONG = "x" * 20_000


def after_call(first, step, *args, **named):
    """Call the first job, and return the step after it."""
    first.__name__, step.__name__ = "due", "charge"
    first, step = job(name="due")(first), job(name="charge", after="due")(step)
    with LocalCluster(first, step) as cluster:
        first.enqueue_sync(*args, **named)
        cluster.advance("1s")
        return cluster.flows("due")[-1].steps["charge"]


def test_the_next_step_gets_the_argument_of_a_call():
    assert after_call(lambda dry=False: None, lambda dry=False: {"dry": dry}, dry=True).result == {"dry": True}


@pytest.mark.parametrize("value", [False, None, 0, 1.5, "5", "", [1], {"a": None}, LONG, [LONG], "a\0b", "\udc80"])
def test_an_argument_reaches_the_next_step_as_it_is(value):
    seen = []
    after_call(lambda v, other=1: None, lambda v: seen.extend([v]), value, other=2)
    after_call(lambda v=1: None, lambda v=None: seen.append(v), value)
    assert seen == [value, value]


def test_an_argument_arrives_as_the_type_of_the_steps_annotation():
    def charge(day: date, größe: int = 0, password: str = ""):
        return {"got": [day.day, größe, password]}

    step = after_call(lambda day, größe, password: None, charge, date(2026, 3, 4), 7, "tiger")
    assert step.result == {"got": [4, 7, "tiger"]}


@pytest.mark.parametrize("first", [lambda dry, /: None, lambda dry, *more, other=0: None])
def test_an_argument_without_a_keyword_reaches_the_next_step(first):
    args = (True, 5)[: 1 + bool(first.__kwdefaults__)]
    step = after_call(first, lambda dry=False, other=-1: {"got": [dry, other]}, *args)
    assert step.result == {"got": [True, -1]}


def test_a_call_passes_on_the_defaults_of_its_function_but_no_secret():
    step = after_call(lambda n, db="prod", token="tiger": None, lambda ctx: dict(ctx.params), 1)
    assert step.result == {"n": "1", "db": "prod"}


def test_a_step_with_a_result_that_is_too_long_fails_once_and_the_next_does_not_run():
    tries = []

    @job
    def due():
        tries.append(1)
        return {"dir": "a", "more": LONG}

    with LocalCluster(due, job(name="charge", after="due")(lambda: tries.append(2))) as cluster:
        call = due.enqueue_sync()
        cluster.advance("30m")
        with pytest.raises(CallFailed, match="its result cannot reach the later steps"):
            call.result_sync(0)
    assert tries == [1]


@pytest.mark.parametrize("value", [LONG, object()])
def test_a_value_that_no_step_needs_fails_only_the_caller_who_asks_for_it(value):
    due = job(name="due")(lambda: value)
    with LocalCluster(due) as cluster:
        call = due.enqueue_sync()
        cluster.advance("1s")
        assert [(run.state, run.reason) for run in cluster.runs("due")] == [("succeeded", "")]
        with pytest.raises(ResultDropped, match="JSON"):
            call.result_sync(0)
    last = after_call(lambda: None, lambda: {"v": value})
    assert (last.state, last.reason) == ("succeeded", "")


@dataclass
class Order:
    id: int


@dataclass
class Refund(Order):
    amount: int = 0


def test_text_for_a_flag_and_a_subclass_with_more_fields_are_refused():
    @job
    def clean(delete=False, order: Order | None = None):
        pass

    with LocalCluster(clean):
        with pytest.raises(TypeError, match="delete"):
            clean.enqueue_sync("false")
        with pytest.raises(TypeError, match="Refund would arrive as its base class Order"):
            clean.enqueue_sync(order=Refund(1, 5))
        clean.enqueue_sync(True, Order(1))


@pytest.mark.parametrize("name", ["dryrun", "DRY_RUN"])
def test_a_function_refuses_a_param_from_a_person_that_no_step_has(name):
    @job
    def clean(dry_run=False):
        pass

    with LocalCluster(clean, job(name="tell", after="clean")(lambda to="ops": None)) as cluster:
        with pytest.raises(ConfigError, match="did you mean dry_run"):
            cluster.run("clean", **{name: "yes"})
        assert cluster.flow("clean", dry_run=True, to="ann").state == "succeeded"


def test_a_function_with_keywords_of_any_name_takes_any_param():
    with LocalCluster(job(name="clean")(lambda dry_run=False, **more: None)) as cluster:
        assert cluster.run("clean", other="yes").state == "succeeded"


def test_an_inherited_false_does_not_arrive_as_text_that_counts_as_true():
    @job(after="clean")
    def typed(delete: bool):
        return {"delete": delete}

    untyped = job(name="untyped", after="clean")(lambda delete: {"delete": delete})
    with LocalCluster(job(name="clean")(lambda delete=False: None), typed, untyped) as cluster:
        steps = cluster.flow("clean").steps
    assert (steps["typed"].result, steps["untyped"].state) == ({"delete": False}, "failed")
    assert "annotate" in steps["untyped"].reason
