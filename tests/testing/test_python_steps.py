"""The inputs and results of Python steps, and the messages about mistakes in them."""

import asyncio
from datetime import date
from enum import IntEnum

import pytest

from peercron import job
from peercron.errors import ConfigError
from peercron.testing import InlineCalls, LocalCluster

EACH = {"after": "listing", "for_each": {"step": "listing", "result": "xs", "param": "x"}}
VALUES = [1, "1", 1.5, None, "null", False, "", {"id": 1}, '{"id":1}', ["é"]]


def step_for(values, function, **keys):
    @job
    def listing(day="mon"):
        return {"xs": values}

    with LocalCluster(listing, job(name="part", **EACH, **keys)(function)) as cluster:
        return cluster.flow("listing").steps["part"]


@pytest.mark.parametrize("function", [lambda x: x, lambda x=0: x, lambda x="": x, lambda **more: more["x"]])
def test_a_part_gets_and_leaves_any_json_value(function):
    assert repr(step_for(VALUES, function).result["parts"]) == repr(VALUES)


@pytest.mark.parametrize(
    ("kind", "values", "expected"),
    [
        (str | None, [None, "null"], [None, "null"]),
        (int | str, [1, "1"], [1, "1"]),
        (int, ["1"], [1]),
        (str, [17], ["17"]),
        (date, ["2026-12-01"], [date(2026, 12, 1)]),
    ],
)
def test_the_annotation_converts_an_element_in_each_attempt(kind, values, expected):
    def part(ctx, x: kind):
        assert ctx.attempt == 2
        return repr(x)

    assert step_for(values, part, retry=1).result["parts"] == list(map(repr, expected))


def test_none_is_no_text():
    def part(x: str): ...

    assert step_for([None], part).state == "failed"


def test_a_value_without_a_form_in_json_is_left_out_if_no_step_follows():
    step = step_for([0, 1], lambda x: date(2026, 12, 1) if x else object())
    assert step.result == {"parts": [None, "2026-12-01"]}
    assert (step.state, step.reason) == ("succeeded", "")


@pytest.mark.parametrize("function", [lambda: 0, lambda y=0: y, lambda y: y, lambda y, *x: (y, x)])
def test_a_function_that_cannot_get_its_element_is_refused(function):
    with pytest.raises(ConfigError, match="has no parameter x"):
        step_for([1], function)


def test_a_function_may_read_its_element_from_the_context():
    assert step_for([1], lambda ctx: [ctx.params["x"], ctx.typed_params["x"]]).result == {"parts": [["1", 1]]}


def test_a_step_that_returns_a_bare_list_is_told_what_to_return():
    with LocalCluster(job(name="listing")(lambda: [1]), job(name="part", **EACH)(lambda x: x)) as cluster:
        assert '{"xs": […]}' in cluster.flow("listing").steps["part"].reason


def test_a_step_gets_the_argument_of_a_call_in_place_of_the_default():
    seen = []

    @job
    def first(dry=False): ...

    @job(after="first")
    def later(ctx):
        seen.append(ctx.params)

    with LocalCluster(first, later) as cluster:
        cluster.flow("first")
        first.enqueue_sync(dry=True)
        cluster.advance("1s")
    assert seen == [{"dry": "false"}, {"dry": "true"}]


@pytest.mark.parametrize(
    ("keys", "advice"),
    [
        ({"rate_limit": "100/m"}, 'rate="100/m"'),
        ({"rate_limit": 5}, 'rate="5/s"'),
        ({"rate_limit": 0.5}, 'rate="1/2s"'),
        ({"rate_limit": "1.5/m"}, 'rate="3/2m"'),
        ({"rate_limit": None}, "peercron.Pool("),
        ({"rate": "100/15m"}, 'rate="100/15m"'),
        ({"group": "x"}, "using(group="),
        ({"priority_weight": 7}, "priority=7"),
    ],
)
def test_the_advice_for_a_foreign_key_keeps_its_value(keys, advice):
    with pytest.raises(ConfigError) as caught:
        job(**keys)(lambda: 0)
    assert advice in str(caught.value)


@pytest.mark.parametrize("cluster", [LocalCluster, lambda _: InlineCalls()])
def test_wrong_options_of_a_call_are_explained(cluster):
    @job
    def send(): ...

    with cluster(send):
        send.using(priority=IntEnum("Level", "HIGH").HIGH).enqueue_sync()
        with pytest.raises(ConfigError, match="priority"):
            send.using(priority="high").enqueue_sync()
        with pytest.raises(TypeError, match=r"send\.using\(group=…\)"):
            send.enqueue_sync(group=3)


def test_ten_calls_bill_ten_orders_unless_the_step_says_forbid():
    billed = []

    async def bill(ctx):
        await asyncio.sleep(60)
        billed.append(ctx.results["take"]["order"])

    for keys, expected in (({}, list(range(10))), ({"overlap": "forbid"}, [0])):
        billed.clear()
        take = job(name="take")(lambda order: {"order": order})
        with LocalCluster(take, job(name="bill", after=["take"], **keys)(bill)) as cluster:
            for order in range(10):
                take.enqueue_sync(order)
            cluster.advance("1h")
        assert billed == expected
