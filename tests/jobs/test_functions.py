"""Functions as jobs: their arguments come from the params of the run or from an item of their queue."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from enum import Enum
from typing import Any

import pytest

import peercron
from peercron import Job, RunContext, cron, every, job, once
from peercron.jobs import Facts, class_keys, class_loader, perform
from peercron.jobs.tracebacks import format_traceback
from peercron.testing import LocalCluster
from peercron.testing.cluster import START


@cron("0 2 * * *", tz="Europe/Berlin")
async def report(day: date, copies: int = 1, *, dry: bool = False, pause: timedelta = timedelta(0)) -> dict[str, Any]:
    return {"day": day.isoformat(), "copies": copies, "dry": dry, "pause": pause.total_seconds()}


@every("30s")
def greet(name: str = "world") -> dict[str, str]:
    return {"text": f"hello {name}"}


@job
async def send_mail(to: str, ctx: RunContext, tags: list[str] | None = None) -> dict[str, Any]:
    return {"to": to, "tags": tags, "attempt": ctx.attempt}


@every("1m")
def anything(whatever) -> dict[str, str]:  # type: ignore[no-untyped-def]
    return {"job": whatever.job}


async def result_of(kind: Any, **facts: Any) -> Any:
    slot = datetime(2026, 1, 1, tzinfo=UTC)
    known = Facts(job="default/test", run_id="u/1", slot=slot, attempt=1, token=7, node="a", **facts)
    return await perform(kind, RunContext(known, None))  # type: ignore[arg-type]


async def test_params_become_arguments_of_the_annotated_types() -> None:
    params = {"day": "2026-12-24", "copies": "3", "dry": "true", "pause": "5m", "unknown": "x"}
    assert await result_of(report, params=params) == {"day": "2026-12-24", "copies": 3, "dry": True, "pause": 300.0}
    assert await result_of(greet) == {"text": "hello world"}
    assert await result_of(greet, params={"name": "you"}) == {"text": "hello you"}


async def test_a_missing_or_wrong_param_is_named() -> None:
    with pytest.raises(TypeError, match="report needs the param day"):
        await result_of(report)
    with pytest.raises(TypeError, match="report: copies: ") as wrong:
        await result_of(report, params={"day": "2026-12-24", "copies": "many"})
    assert format_traceback(wrong.value) == f"{wrong.value}\n"


async def test_a_single_parameter_without_default_and_annotation_gets_the_context() -> None:
    assert await result_of(anything) == {"job": "default/test"}


class Paper(Enum):
    A4 = "a4"


@job
def feed(paper: Paper) -> dict[str, Any]:
    return {"paper": paper.name}


async def test_a_single_annotated_parameter_gets_a_value_of_any_type() -> None:
    assert await result_of(feed, item={"paper": "a4"}) == {"paper": "A4"}


def make_coroutine(function: Any) -> Any:
    @functools.wraps(function)
    async def run(*args: Any, **keys: Any) -> Any:
        return function(*args, **keys)

    return run


async def page(number: int = 1) -> dict[str, Any]:
    return {"page": number}


def call_page(number: int = 1) -> object:
    return page(number)


def pages(number: int = 1) -> Iterator[int]:
    yield number


async def test_no_run_succeeds_without_its_work() -> None:
    """A coroutine does its work only if it is awaited, and a generator only if it is iterated."""
    decorate: Any = peercron.job
    assert await result_of(decorate(make_coroutine(greet._function))) == {"text": "hello world"}  # type: ignore[attr-defined]
    assert await result_of(decorate(call_page), params={"number": "2"}) == {"page": 2}
    with pytest.raises(TypeError, match="pages has a `yield`"):
        await result_of(decorate(pages))


def test_a_decorator_in_a_wrong_place_is_refused() -> None:
    every_: Any = every
    with pytest.raises(TypeError, match=r'write @every\("30s"\)'):
        every_(pages)
    for wrong in (greet, functools.partial(pages, 1)):
        with pytest.raises(TypeError, match="is not a function"):
            every_("30s")(wrong)


async def test_the_item_of_a_queue_has_the_arguments() -> None:
    item = {"to": "ops@example.org", "tags": ["a", "b"]}
    assert await result_of(send_mail, item=item) == item | {"attempt": 1}
    assert class_loader.job_table(send_mail)["queue"] == "send-mail"


async def test_a_function_does_not_run_without_a_param_that_a_person_has_given() -> None:
    with pytest.raises(TypeError, match="greet has no param nmae, only name"):
        await result_of(greet, params={"nmae": "Ann"}, unchecked_params=("nmae",))


async def test_a_job_can_be_called_like_its_function() -> None:
    assert (await report(date(2026, 12, 24), 2))["copies"] == 2
    assert greet() == {"text": "hello world"}
    assert isinstance(anything(), Job), "a call without arguments returns an instance"
    assert issubclass(report, Job)
    assert class_loader.job_table(report)["timezone"] == "Europe/Berlin"


async def test_only_known_arguments_can_be_put_into_the_queue() -> None:
    with pytest.raises(TypeError, match="send_mail has no parameter form"):
        await send_mail.enqueue(form="x")  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="missing a required argument: 'to'"):
        await send_mail.enqueue(tags=["a"])  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="report has no queue"):
        await report.enqueue(day="x")  # type: ignore[attr-defined]


@job
async def refresh(key: str = "all", delay: int = 0) -> None: ...


async def test_a_parameter_with_the_name_of_an_option_of_enqueue_is_not_lost() -> None:
    with pytest.raises(TypeError, match="key=… belongs to `enqueue` itself: pass the parameter key of refresh by its"):
        await refresh.enqueue(key="prices")
    with pytest.raises(TypeError, match="delay=… belongs to `enqueue`"):
        await refresh.enqueue("prices", delay=3)


async def test_arguments_that_would_not_reach_the_function_are_refused() -> None:
    with pytest.raises(ValueError, match="refresh: 200011 bytes of arguments; at most 102400"):
        await refresh.enqueue("x" * 200_000)


async def test_a_type_for_type_checkers_only_leaves_the_other_parameters_alone() -> None:
    def work(day: date, session: Any = None) -> dict[str, Any]:
        return {"month": day.month}

    work.__annotations__ = {"day": "date", "session": "Session"}
    made: Callable[..., Any] = peercron.job
    assert await result_of(made(work), params={"day": "2026-12-24"}) == {"month": 12}


def test_the_decorator_has_keys_of_jobs_toml() -> None:
    made: Callable[..., Any] = peercron.job(timeout="5m", queue="mail")
    assert class_keys.job_keys(made(greet_again)) == {"name": "greet-again", "timeout": "5m", "queue": "mail"}


def greet_again() -> None: ...


def test_a_local_cluster_runs_functions() -> None:
    with LocalCluster(greet, report) as cluster:
        cluster.advance("30s")
        assert [run.state for run in cluster.runs("greet")] == ["succeeded"]
        reason = cluster.run("report").reason
        assert reason.endswith("the param day: give it a default, or use peercron job run report --param day=VALUE")
        assert cluster.run("report", day="2026-12-24").state == "succeeded"


@dataclass
class Page:
    number: int
    delay: timedelta


def print_page(page: Page, at: datetime | None = None) -> dict[str, Any]:
    return {"page": page.number, "delay": page.delay.total_seconds(), "at": at and at.isoformat()}


def test_decorators_accept_python_values_where_they_accept_text() -> None:
    at = datetime(2026, 12, 24, 18, tzinfo=UTC)
    for decorate, keys in (
        (every(timedelta(hours=1.5), timeout=timedelta(minutes=5)), {"every": "1h30m", "timeout": "5m"}),
        (every(90), {"every": "1m30s"}),
        (once(at), {"at": "2026-12-24T18:00:00+00:00"}),
        (once(at.replace(tzinfo=None), tz="Asia/Tokyo"), {"at": "2026-12-24T18:00:00", "timezone": "Asia/Tokyo"}),
        (job(schedule=timedelta(days=1)), {"every": "1d"}),
    ):
        found: dict[str, Any] = class_keys.job_keys(decorate(print_page))  # type: ignore[arg-type]
        assert found == {"name": "print-page", **keys}


def test_dataclasses_reach_functions_as_params() -> None:
    printed = every(timedelta(days=1))(print_page)
    with LocalCluster(printed) as cluster:
        assert cluster.run("print-page", page=Page(3, timedelta(seconds=90)), at=START).error is None
        cluster.advance(timedelta(days=1))
        assert "needs the param page" in cluster.runs("print-page")[-1].reason
