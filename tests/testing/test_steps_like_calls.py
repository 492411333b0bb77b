"""A step and a part bind their arguments, and leave their results, as a call does."""

import json
import time
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from uuid import UUID

import pytest

from peercron import Job, job
from peercron.core.commands.runs import RetryFlow
from peercron.errors import ResultDropped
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


READS = {
    "item": lambda ctx: ctx.results["ship"],
    "get": lambda ctx: ctx.results.get("ship", {}),
    "in": lambda ctx: "ship" in ctx.results,
    "values": lambda ctx: list(ctx.results.values()),
    "items": lambda ctx: list(ctx.results.items()),
    "names": lambda ctx: list(ctx.results),
    "copy": lambda ctx: {**ctx.results},
    "json": lambda ctx: json.dumps(ctx.results),
    "truth": lambda ctx: bool(ctx.results),
}


def test_the_results_of_300_parts_are_not_read_as_none():
    step = last_step(READS["get"], lambda x: "x" * 1_000, parts=300)
    assert (step.state, step.reason[:46]) == ("failed", "ResultDropped: the result of ship was dropped:")


@pytest.mark.parametrize("read", READS)
def test_reading_a_dropped_result_raises(read):
    step = last_step(READS[read], lambda: {"text": "x" * 20_000})
    assert step.reason.startswith("ResultDropped: the result of ship was dropped: as JSON, it is longer than")


@pytest.mark.parametrize("read", [list, reversed, json.dumps, lambda parts: parts[1], lambda parts: parts[1:]])
def test_reading_the_dropped_result_of_a_part_raises(read):
    step = last_step(lambda ctx: read(ctx.results["ship"]["parts"]), lambda x: "x" * 20_000 * x, parts=2)
    assert step.reason.startswith("ResultDropped: the result of ship lacks that of 1 part")


def test_the_other_parts_can_be_read():
    def bill(ctx):
        parts = ctx.results["ship"]["parts"]
        return {"got": [len(parts), parts[0], *parts[:1]]}

    assert last_step(bill, lambda x: "x" * 20_000 * x, parts=2).result == {"got": [2, "", ""]}


def checks_first(ctx):
    return {"got": [bool(ctx.results_missing), ctx.results.get("ship"), "ship" in ctx.results, list(ctx.results)]}


def checks_afterwards(ctx):
    got = [ctx.results.get("ship"), "ship" in ctx.results, list(ctx.results)]
    return {"got": [bool(ctx.results_missing), *got]}


def catches(ctx):
    with pytest.raises(KeyError):
        ctx.results["ship"]
    with pytest.raises(ResultDropped):
        ctx.results["ship"]
    return {"got": "caught"}


@pytest.mark.parametrize(
    ("read", "got"),
    [
        (checks_first, [True, None, False, ["split"]]),
        (checks_afterwards, [True, None, False, ["split"]]),
        (lambda ctx: dict(checks_afterwards(ctx)), [True, None, False, ["split"]]),
        (lambda ctx, check=checks_first: check(ctx), [True, None, False, ["split"]]),
        (catches, "caught"),
        (lambda ctx: {"got": [ctx.results["split"], ctx.results.get("other")]}, [{"xs": []}, None]),
    ],
)
def test_a_step_that_expects_a_dropped_result_or_never_reads_it_goes_on(read, got):
    assert last_step(read, lambda: {"text": "x" * 20_000}).result == {"got": got}


def test_a_job_class_may_check_in_another_method():
    class Bill(Job):
        after = ("ship",)

        def run(self, ctx):
            return {"got": ctx.results.get("ship") or self.why(ctx)[:10]}

        def why(self, ctx):
            return ctx.results_missing

    with LocalCluster(job(name="ship")(lambda: {"at": time}), Bill) as cluster:
        assert cluster.flow("ship").steps["bill"].result == {"got": "the result"}


@pytest.mark.parametrize("returned", [lambda: 5, lambda: time])
def test_a_step_that_goes_through_all_results_gets_only_dicts_as_before(returned):
    step = last_step(lambda ctx: {"got": [each.get("xs") for each in ctx.results.values()]}, returned)
    assert (step.state, step.result) == ("succeeded", {"got": [[]]})


def test_a_value_that_is_left_out_of_all_results_is_named(caplog):
    last_step(READS["values"], lambda: 5)
    assert 'read it as ctx.results["ship"]' in caplog.text


def test_a_dropped_value_that_is_no_dict_fails_only_the_step_that_asks_for_it():
    assert last_step(lambda ctx: {"why": ctx.results_missing}, lambda: time).result == {"why": ""}
    step = last_step(lambda ctx: ctx.results.get("ship"), lambda: time)
    assert step.reason.startswith("ResultDropped: the result of ship was dropped")


@pytest.mark.parametrize("returned", [lambda: True, lambda: [1], lambda: time])
def test_a_step_whose_default_is_a_dict_gets_only_dicts_as_before(returned, caplog):
    step = last_step(lambda ctx: {"got": ctx.results.get("ship", {}).get("rows", 0)}, returned)
    assert (step.state, step.result) == ("succeeded", {"got": 0})
    assert "ship has returned no dict" in caplog.text


def test_a_copy_does_not_hide_that_the_only_result_was_dropped():
    later = job(name="later", after="first")(lambda ctx: ctx.results.copy().get("first"))
    with LocalCluster(job(name="first")(lambda: {"at": time}), later) as cluster:
        assert cluster.flow("first").steps["later"].reason.startswith("ResultDropped")


def test_a_step_that_returns_none_leaves_no_result():
    assert last_step(lambda ctx: {"got": ctx.results.get("ship", "none")}, lambda: None).result == {"got": "none"}


def test_a_step_that_is_run_by_hand_has_lost_no_result():
    later = job(name="later", after="split")(lambda ctx: ctx.results.get("split"))
    with LocalCluster(split_into([]), later) as cluster:
        cluster.flow("split")
        assert cluster.run("later").state == "succeeded"


def test_a_join_cannot_read_a_result_that_was_dropped_in_a_flow_before_it():
    first = job(name="first", every="1h")(lambda: {"at": time})
    jobs = [job(name="second", after="first")(lambda: None), job(name="other", every="1h")(lambda: None)]
    join = job(name="join", after=["second", "other"])(lambda ctx: ctx.results.get("first"))
    with LocalCluster(first, *jobs, join) as cluster:
        cluster.advance("61m")
        assert cluster.runs("join")[-1].reason.startswith("ResultDropped: the result of first was dropped")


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
