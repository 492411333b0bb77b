"""`enqueue`, `Call` and its result, as a program sees them."""

import asyncio
import copy
import json
import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest

import peercron
from peercron.core.limits import RESULT_BYTES_MAX
from peercron.errors import CallFailed, Refused, ResultDropped, ResultExpired
from peercron.formats.jobspec.schema import JOB_KEYS
from peercron.jobs.keys import NOT_ATTRIBUTES, JobKeys
from peercron.system.serialization.exception_json import exception_json
from peercron.testing import LocalCluster


@dataclass
class Receipt:
    order: int
    sent: datetime


@peercron.job
def add(a: int, b: int = 1) -> int:
    return a + b


@peercron.job(namespace="shop", keep_result="10s")
async def receipt(order: int) -> Receipt:
    return Receipt(order, datetime(2026, 1, 1, tzinfo=UTC))


@peercron.job
async def broken(page: int):
    raise KeyError(page)


@peercron.job
async def odd(kind: str):
    loop = []
    loop.append(loop)
    return {"object": object(), "long": "x" * 20_000, "nan": float("nan"), "loop": loop, "text": "\ud800"}[kind]


@peercron.job
def add_twice(a: int) -> int:
    return add.enqueue_sync(add.using(delay="1m").enqueue_sync(a).result_sync()).result_sync()


@peercron.job
async def add_all(numbers: list[int]) -> list[int]:
    return [await call.result() for call in [await add.enqueue(each) for each in numbers]]


@peercron.job
async def echo(key: str, delay: int = 0, cls: str = ""):
    return [key, delay, cls]


@peercron.job
async def extract(value: object):
    return value


class Load(peercron.Job):
    after = ("extract",)

    async def run(self, ctx):
        await ctx.state.put("loaded", dict(ctx.results))


@pytest.mark.parametrize("value", [{"rows": 5}, [5]])
def test_a_call_that_begins_a_flow_passes_on_its_result(value):
    with LocalCluster(extract, Load) as cluster:
        assert extract.enqueue_sync(value).result_sync() == value
        cluster.advance("1s")
        assert cluster.value("loaded") == {"extract": value}


def test_a_call_is_the_id_of_its_item_and_has_the_result():
    with LocalCluster(add) as cluster:
        call = add.enqueue_sync(2, b=3)
        assert isinstance(call, peercron.Call)
        assert (f"{call}", json.dumps(call)) == (str(*cluster.state.items["default/add"]),) * 2
        assert call.status_sync() == "queued"
        assert call.result_sync() == 5
        assert add.get_call(int(call)).result_sync(timeout=0) == copy.deepcopy(call).result_sync() == 5
        assert asyncio.run(call.status()) == "succeeded"


def test_the_result_has_the_annotated_type_and_expires():
    async def use():
        call = await receipt.enqueue(7)
        return call, await call.result()

    with LocalCluster(receipt) as cluster:
        call, value = asyncio.run(use())
        assert value == Receipt(7, datetime(2026, 1, 1, tzinfo=UTC))
        cluster.advance("10s")
        with pytest.raises(ResultExpired, match=f"call {call} of shop/receipt has expired"):
            call.result_sync()


def test_a_call_that_never_starts_names_the_likely_causes():
    with LocalCluster(broken), pytest.raises(TimeoutError, match=r"is still queued; .* in Node\(jobs="):
        broken.using(delay="1h").enqueue_sync(4).result_sync(timeout="1s")


def test_result_waits_for_the_retries_and_raises_the_failure():
    with LocalCluster(broken):
        call = broken.enqueue_sync(4)
        with pytest.raises(TimeoutError, match="is still queued; its last attempt failed: KeyError: 4"):
            call.result_sync(timeout="1s")
        with pytest.raises(CallFailed, match="has failed: KeyError: 4") as raised:
            call.result_sync()
        assert raised.value.exception == "builtins.KeyError"
        assert "raise KeyError(page)" in raised.value.traceback


@pytest.mark.parametrize("kind", ["object", "long", "nan", "loop", "text"])
def test_a_value_that_cannot_be_kept_fails_no_run(kind):
    with LocalCluster(odd) as cluster:
        with pytest.raises(ResultDropped, match="has succeeded, but its value was dropped: "):
            odd.enqueue_sync(kind).result_sync()
        assert [run.state for run in cluster.runs("odd")] == ["succeeded"]


def test_runs_can_call_other_jobs_and_wait_for_them():
    with LocalCluster(add, add_twice, add_all):
        assert add_twice.enqueue_sync(1).result_sync() == 3
        assert add_all.enqueue_sync([1, 2]).result_sync() == [2, 3]


def test_options_delay_order_and_deduplicate_calls():
    with LocalCluster(add) as cluster:
        start = cluster.now
        low, high = add.using(key="k").enqueue_sync(1), add.using(priority=5).enqueue_sync(2)
        assert add.enqueue_sync(a=9, key="k") == low
        assert asyncio.run(add.enqueue(a=3, delay="5m")).result_sync() == 4
        assert cluster.now - start == timedelta(minutes=5)
        assert list(cluster.state.call_results)[:2] == [high, low]


def test_after_using_all_keywords_are_arguments():
    with LocalCluster(echo):
        assert echo.using().enqueue_sync(key="a", delay=2, cls="c").result_sync() == ["a", 2, "c"]


def test_waiting_for_a_job_that_the_local_cluster_lacks_says_so():
    with LocalCluster(add), pytest.raises(Refused, match="no job of this LocalCluster consumes queue default/broken"):
        broken.enqueue_sync(1).result_sync()


@pytest.mark.parametrize("filler", ["x", '"', "😀", "\ud800"], ids=ascii)
def test_a_long_traceback_keeps_both_ends(filler):
    text = exception_json("builtins.ValueError", f"ValueError: first {filler * 50_000} last\n")
    trace = json.loads(text)["traceback"]
    assert len(text.encode()) <= RESULT_BYTES_MAX
    assert trace.startswith("ValueError: first")
    assert trace.endswith("last\n")


def test_the_typed_keys_are_those_of_the_schema():
    assert set(JobKeys.__annotations__) == set(JOB_KEYS) - NOT_ATTRIBUTES | {"in_process", "tz"}


TYPED = """
from datetime import timedelta
from typing import assert_type
import peercron
from peercron import job
from peercron.jobs import AnyJob, JobFunction

@job(retry={"max": 3}, timeout=timedelta(minutes=1))
async def mail(to: str, copies: int = 1) -> int: return copies

@job
def plain(ctx: peercron.PlainRunContext, page: int) -> str: return ""

@job
async def bare(ctx: peercron.RunContext, page: int) -> list[int]: return []

async def use() -> None:
    old: int = await mail.enqueue("x")
    assert_type(await (await mail.using(delay="5m").enqueue("x")).result(), int)
    assert_type(await (await mail.enqueue(to="x", delay="5m")).result(), int)
    assert_type(mail.enqueue_sync(to="x").result_sync(), int)
    assert_type(plain.enqueue_sync(1).result_sync(), str)
    assert_type(bare.get_call(old).result_sync(), list[int])
    assert_type(await mail("x"), int)
    jobs: list[AnyJob] = [mail, plain, bare]
    named: JobFunction[..., ..., object] = mail
    job(timout="1m")  # wrong
    job(retry="three")  # wrong
    peercron.cron("@daily", timout="1m")  # wrong
    await mail.using(delay="5m").enqueue(to=3)  # wrong
    mail.enqueue_sync("x", copis=2)  # wrong
    await mail.enqueue()  # wrong
    text: str = mail.enqueue_sync("x").result_sync()  # wrong
"""


@pytest.mark.lint
@pytest.mark.timeout(600)
def test_mypy_finds_the_wrong_lines_and_no_others(tmp_path):
    (tmp_path / "use.py").write_text(TYPED)
    command = [sys.executable, "-m", "mypy", "--strict", str(tmp_path / "use.py")]
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    found = {int(line.split(":")[1]) for line in output.splitlines() if ": error:" in line}
    assert found == {n for n, line in enumerate(TYPED.splitlines(), 1) if line.endswith("# wrong")}, output


@pytest.mark.parametrize("retry", [False, 0])
def test_without_retries_the_first_exception_of_a_call_is_final(retry):
    @peercron.job(retry=retry)
    def charge(order: int):
        raise KeyError(order)

    with LocalCluster(charge) as cluster:
        with pytest.raises(CallFailed):
            charge.enqueue_sync(1).result_sync()
        assert [(run.state, run.attempts) for run in cluster.runs("charge")] == [("failed", 1)]


def test_a_call_is_planned_moved_and_cancelled_by_its_id_or_its_key():
    with LocalCluster(add) as cluster:
        noon = cluster.now + timedelta(hours=12)
        first, second = (add.using(at=noon, key="k").enqueue_sync(n) for n in (1, 2))
        assert (first.added, second.added, second) == (True, False, first)
        assert asyncio.run(add.cancel("k"))
        assert (first.status_sync(), add.cancel_sync(first)) == ("cancelled", False)
        with pytest.raises(CallFailed, match="was cancelled"):
            first.result_sync()
        third = add.using(at=noon, key="k").enqueue_sync(3)
        assert asyncio.run(add.reschedule("k", delay="1m"))
        assert add.reschedule_sync(int(third), at=noon + timedelta(hours=1))
        assert (third.result_sync(), cluster.now - noon, len(cluster.runs("add"))) == (4, timedelta(hours=1), 1)
        assert not add.reschedule_sync("k", delay="1m")
        with pytest.raises(TypeError, match="time zone"):
            add.using(at=noon.replace(tzinfo=None))


def test_an_instant_too_far_ahead_names_at_and_the_limit_in_days():
    with LocalCluster(add) as cluster:
        call = add.using(at=cluster.now + timedelta(days=366)).enqueue_sync(1)
        with pytest.raises(Refused, match=r"\bat\b.* 366 days"):
            add.using(at=cluster.now + timedelta(days=367)).enqueue_sync(1)
        with pytest.raises(Refused, match=r"\bat\b.* 366 days"):
            add.reschedule_sync(call, at=cluster.now + timedelta(days=400))


@pytest.mark.parametrize("name", ["delay", "apply_async"])
def test_the_methods_of_celery_point_to_enqueue(name):
    with pytest.raises(AttributeError, match=rf"add has no {name}.*add\.enqueue\("):
        getattr(add, name)(1)
    with pytest.raises(AttributeError, match=r"^type object 'add' has no attribute 'other'$"):
        add.other(1)


def test_a_uuid_is_a_key_and_never_an_id():
    with LocalCluster(add):
        other = add.using(delay="1h").enqueue_sync(1)
        order = UUID(int=int(other))
        assert not add.cancel_sync(order)
        call = add.using(delay="1h", key=order).enqueue_sync(2)
        assert add.enqueue_sync(2, key=order) == add.using(key=str(order)).enqueue_sync(2) == call
        assert add.reschedule_sync(order, delay="2h")
        assert asyncio.run(add.reschedule(order, delay="3h"))
        assert asyncio.run(add.cancel(order))
        assert (call.status_sync(), other.status_sync()) == ("cancelled", "queued")


@pytest.mark.parametrize("keys", [{"retry": False}, {"guarantee": "at_most_once"}])
def test_without_retries_a_timeout_is_final(keys):
    @peercron.job(timeout="1s", **keys)
    async def charge():
        await asyncio.sleep(60)

    with LocalCluster(charge) as cluster:
        with pytest.raises(CallFailed):
            charge.enqueue_sync().result_sync()
        assert [(run.state, run.attempts) for run in cluster.runs("charge")] == [("timed_out", 1)]


@pytest.mark.parametrize(("keys", "starts"), [({"retry": False}, 2), ({"guarantee": "at_most_once"}, 1)])
def test_the_guarantee_decides_about_a_call_whose_node_is_lost(keys, starts):
    seen = []

    @peercron.job(**keys)
    async def charge(ctx):
        seen.append(ctx.attempt)
        await ctx.checkpoint(1)

    with LocalCluster(charge) as cluster:
        cluster.crash_after_checkpoints(1)
        charge.enqueue_sync()
        cluster.advance("1h")
    assert len(seen) == starts
