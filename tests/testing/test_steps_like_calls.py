"""A step and a part bind their arguments, and leave their results, as a call does."""

import time
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from uuid import UUID

import pytest

from peercron import job
from peercron.core.commands.runs import RetryFlow
from peercron.testing import LocalCluster


def each(param):
    return {"after": "split", "for_each": {"step": "split", "result": "xs", "param": param}}


def split_into(values):
    return job(name="split")(lambda: {"xs": values})


def function_of(signature, seen):
    names = {"seen": seen, "__name__": "changing_jobs"}
    exec(f"def clean({signature}): seen.append([v for k, v in sorted(locals().items()) if k != 'ctx'])", names)
    return names["clean"]


def deployed(signature, keys, seen):
    """Return a cluster whose parts have the param `customer`, while its code is a function with this signature."""
    cluster = LocalCluster(split_into([1, 2]), job(**each("customer"))(function_of("customer=None", [])))
    cluster._classes["changing_jobs:clean"] = job(**keys)(function_of(signature, seen))
    return cluster


@pytest.mark.parametrize(
    ("signature", "keys"),
    [
        ("client=None", each("client")),
        ("client", each("client")),
        ("ctx, client=None", each("client")),
        ("ctx", each("client")),
        ("", {"after": "split"}),
        ("client=None", {}),  # a file has its `for_each`
    ],
)
def test_a_waiting_part_fails_if_a_deployment_has_taken_its_parameter(signature, keys):
    with deployed(signature, keys, seen := []) as cluster:
        step = cluster.flow("split").steps["clean"]
    assert (seen, step.state) == ([], "failed")
    assert "the part has the argument customer, and does not fit clean(" in step.reason


@pytest.mark.parametrize(
    ("signature", "keys", "expected"),
    [
        ("client=None, customer=None", each("client"), [[None, 1], [None, 2]]),
        ("**more", each("client"), [[{"customer": 1}], [{"customer": 2}]]),
        ("customer, more=5", each("customer"), [[1, 5], [2, 5]]),
        ("ctx", {}, [[], []]),
        ("", {}, [[], []]),  # it can read the variable of the param
    ],
)
def test_a_waiting_part_runs_with_code_that_still_takes_its_element(signature, keys, expected):
    with deployed(signature, keys, seen := []) as cluster:
        assert (cluster.flow("split").state, sorted(seen, key=repr)) == ("succeeded", expected)


def test_a_part_that_was_run_by_hand_fails_too():
    with deployed("client=None", each("client"), seen := []) as cluster:
        assert (cluster.run("clean", customer="ann").state, seen) == ("failed", [])


def test_the_retry_of_the_flow_gives_the_elements_to_the_new_parameter():
    seen = []
    with deployed("client=None", each("client"), seen) as cluster:
        flow = cluster.flow("split")
        cluster._add_job(cluster._classes.pop("changing_jobs:clean"))
        cluster._do(RetryFlow(flow.id))
        cluster.advance("1m")
        assert (sorted(seen), cluster.flows("split")[0].state) == ([[1], [2]], "succeeded")


@dataclass
class Receipt:
    total: Decimal


@pytest.mark.parametrize("is_called", [False, True])
@pytest.mark.parametrize(
    "value",
    [
        {"day": date(2026, 12, 1), "total": Decimal("9.50"), UUID(int=1): {1}},
        *(Receipt(Decimal(1)), [1, 2], 0, False, "", date(2026, 12, 1)),
    ],
    ids=repr,
)
def test_a_later_step_gets_each_value_that_a_caller_gets(value, is_called):
    first, seen = job(name="first")(lambda: value), []
    later = job(name="later", after="first")(lambda ctx: seen.append(ctx.results.get("first")))
    with LocalCluster(first, later) as cluster:
        if not is_called:
            cluster.flow("first")
        expected = first.enqueue_sync().result_sync()
        cluster.advance("1s")
    assert repr(seen[0]) == repr(expected)


def last_step(read, returned, *, parts=0):
    """Return how a step ends that calls `read(ctx)`. `returned` is the function of the step before it."""
    ship = job(name="ship", **each("x"))(returned) if parts else job(name="ship", after="split")(returned)
    with LocalCluster(split_into(list(range(parts))), ship, job(name="bill", after="ship")(read)) as cluster:
        return cluster.flow("split").steps["bill"]


@pytest.mark.parametrize(
    ("returned", "parts"),
    [
        (lambda x: "x" * 1_000, 300),
        (lambda x: "x" * 20_000 * x, 2),
        (lambda: {"text": "x" * 20_000}, 0),
        (lambda: time, 0),
    ],
)
def test_no_step_runs_without_a_result_that_cannot_reach_it(returned, parts):
    step = last_step(lambda: None, returned, parts=parts)
    assert (step.state, step.reason) == ("skipped", "ship failed (require = all_succeeded)")


@pytest.mark.parametrize("value", [5, [1]])
def test_a_loop_and_a_get_find_a_result_that_is_no_dict(value):
    step = last_step(lambda ctx: {"got": [dict(ctx.results)["ship"], ctx.results.get("ship", {})]}, lambda: value)
    assert step.result == {"got": [value, value]}


def test_a_step_that_returns_none_leaves_no_result():
    assert last_step(lambda ctx: {"got": ctx.results.get("ship", "none")}, lambda: None).result == {"got": "none"}


def test_a_step_that_is_run_by_hand_does_not_start_without_its_results():
    later = job(name="later", after="split")(lambda ctx: ctx.results.get("split"))
    with LocalCluster(split_into([]), later) as cluster:
        cluster.flow("split")
        assert cluster.run("later").reason.endswith("enter: peercron flow retry split --from later")


def test_an_element_that_looks_like_the_default_stays_text():
    with LocalCluster(split_into(["false"]), job(name="part", **each("dry"))(lambda dry=True: dry)) as cluster:
        assert cluster.flow("split").steps["part"].result == {"parts": ["false"]}


def test_a_call_leaves_a_number_for_its_flow():
    first, seen = job(name="first")(lambda: 5), []
    later = job(name="later", after="first")(lambda ctx: seen.append(ctx.results.get("first")))
    with LocalCluster(first, later) as cluster:
        call = first.using(delay="1s").enqueue_sync()
        cluster.advance("2s")
        assert (call.result_sync(), seen) == (5, [5])
