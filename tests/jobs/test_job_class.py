"""Job classes, and how they become jobs."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import types
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

import peercron
from peercron import Job, PlainRunContext, RunContext, cron, every, once
from peercron.core.limits import CHECKPOINT_BYTES_MAX
from peercron.errors import ConfigError
from peercron.formats.jobspec.parse import read_document, read_job
from peercron.jobs import Facts, class_keys, class_loader, registry
from peercron.jobs.context import payload_value
from peercron.jobs.job_class import describe_error, name_of, perform


class Reindex(Job):
    name = "reindex"
    schedule = "*/10 * * * *"
    timeout = timedelta(minutes=15)
    nodes = ("a", "b")
    env = {"DSN": {"file": "/run/secrets/dsn"}}  # noqa: RUF012 - a plain dict, as in jobs.toml

    async def run(self, ctx: RunContext) -> None: ...


class NightlyReport(Job):
    at = datetime(2026, 12, 1, 10, tzinfo=UTC)

    def run(self, ctx: PlainRunContext) -> None: ...


class Common(Job):
    abstract = True
    timeout = "5s"

    async def run(self, ctx: RunContext) -> None: ...


class Inherits(Common):
    every = "30s"


@every("30s", overlap="allow")
async def poll_prices(ctx: RunContext) -> None: ...


HERE = sys.modules[__name__]


def problems(kind: type[Job]) -> list[str]:
    with pytest.raises(ConfigError) as caught:
        class_loader.job_table(kind)
    return [str(problem) for problem in caught.value.problems]


def test_the_attributes_of_a_class_define_its_job() -> None:
    table = class_loader.job_table(Reindex)
    assert table == {
        "name": "reindex",
        "class": f"{__name__}:Reindex",
        "schedule": "*/10 * * * *",
        "timeout": "15m",
        "nodes": ["a", "b"],
        "env": {"DSN": {"file": "/run/secrets/dsn"}},
    }
    assert read_job(table).definition.timeout_ms == 900_000


def test_a_job_without_a_name_has_the_name_of_its_class() -> None:
    assert class_loader.job_table(NightlyReport)["name"] == "nightly-report"
    assert [name_of(kind) for kind in (Reindex, poll_prices)] == ["reindex", "poll-prices"]


def test_at_may_be_a_datetime() -> None:
    assert read_job(class_loader.job_table(NightlyReport)).definition.trigger.at_ms == 1_796_119_200_000  # type: ignore[union-attr]


def test_functions_become_jobs() -> None:
    assert class_loader.job_table(poll_prices) == {
        "name": "poll-prices",
        "class": f"{__name__}:poll_prices",
        "every": "30s",
        "overlap": "allow",
    }
    assert class_keys.job_keys(cron("0 2 * * *", name="x")(lambda ctx: None))["schedule"] == "0 2 * * *"
    assert class_keys.job_keys(once("2026-12-01T10:00:00Z", name="x")(lambda ctx: None))["at"] == "2026-12-01T10:00:00Z"


def test_a_module_has_only_the_jobs_that_it_defines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "_tables", {})  # other tests have decorated functions here
    assert class_loader.job_classes(HERE) == [Reindex, NightlyReport, Inherits, poll_prices]
    document = class_loader.document(__name__)
    assert document["owner"] == f"import:{__name__}"
    assert len(read_document(document).definitions) == 4


def test_a_job_in_the_process_of_an_application_has_a_time_limit() -> None:
    limits = [
        class_keys.job_keys(every("10s", in_process=True, **more)(lambda ctx: None)).get("timeout")  # type: ignore[arg-type]
        for more in ({}, {"timeout": "5s"})
    ]
    assert limits == ["1m", "5s"]


def test_attributes_are_inherited_except_abstract() -> None:
    assert class_loader.job_table(Inherits)["timeout"] == "5s"


def test_a_package_has_the_jobs_that_it_imports_from_its_modules() -> None:
    package = types.ModuleType(__name__.rpartition(".")[0])
    package.Reindex = Reindex  # type: ignore[attr-defined]
    package.Job = Job  # type: ignore[attr-defined]
    assert class_loader.job_classes(package) == [Reindex]


def test_a_class_that_cannot_be_imported_or_has_no_run_is_an_error() -> None:
    class Local(Job):
        """Cannot be imported, because it is defined in a function."""

    found = problems(Local)
    assert any("define it at the top level of its module" in problem for problem in found)
    assert any("has no run(self, ctx)" in problem for problem in found)


def test_a_class_is_loaded_by_module_and_name() -> None:
    assert class_loader.load(f"{__name__}:Reindex") is Reindex
    for target in (f"{__name__}:Nobody", "no_such_module:X", "peercron.no_such_part:X"):
        with pytest.raises(class_loader.JobClassNotFound, match="this node"):
            class_loader.load(target)
    with pytest.raises(TypeError, match="does not inherit"):
        class_loader.load(f"{__name__}:HERE")


def test_an_import_error_inside_a_module_is_raised(tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "needs_more.py").write_text("import no_such_library\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ModuleNotFoundError, match="no_such_library"):
        class_loader.load("needs_more:X")


class FakeCluster:
    """Records the checkpoints of a run."""

    def __init__(self) -> None:
        self.checkpoints: list[str] = []
        self.received = asyncio.Event()

    async def checkpoint(self, data: str) -> None:
        self.checkpoints.append(data)
        self.received.set()

    client: Any = None
    plain_client: Any = None


def context(reach: FakeCluster) -> RunContext:
    facts = Facts(job="default/x", run_id="u/1", slot=datetime(2026, 1, 1, tzinfo=UTC), attempt=1, token=7, node="a")
    return RunContext(facts, reach)


async def test_the_facts_are_attributes_of_the_context() -> None:
    ctx = context(FakeCluster())
    assert (ctx.job, ctx.token, ctx.last_checkpoint, ctx.shard_count) == ("default/x", 7, None, 1)
    with pytest.raises(AttributeError, match="no 'tokn'"):
        _ = ctx.tokn  # type: ignore[attr-defined]


def test_a_payload_that_is_not_json_in_utf_8_stays_as_it_is() -> None:
    for body, value in ((b'{"by":"J\xc3\xb6rg"}', {"by": "Jörg"}), (b'{"by":"J\xf6rg"}', b'{"by":"J\xf6rg"}')):
        assert payload_value(body, "application/json") == value
    nested = b"[" * 100_000
    assert payload_value(nested, "application/json") == nested


async def test_a_checkpoint_must_be_json_of_limited_size() -> None:
    reach = FakeCluster()
    await context(reach).checkpoint({"done": [1, None, "ü"]})
    assert reach.checkpoints == ['{"done":[1,null,"\\u00fc"]}']
    for value in ("x" * CHECKPOINT_BYTES_MAX, float("nan"), object()):
        with pytest.raises((ValueError, TypeError)):
            await context(reach).checkpoint(value)
    assert len(reach.checkpoints) == 1


async def test_cancelling_a_run_in_a_thread_sets_cancelled_and_waits() -> None:
    cancelled = []

    class Waits(Job):
        def run(self, ctx: PlainRunContext) -> None:
            ctx.checkpoint("begun")
            cancelled.append(ctx.cancelled.wait(10))

    reach = FakeCluster()
    work = asyncio.ensure_future(perform(Waits, context(reach)))
    await reach.received.wait()
    work.cancel()
    with pytest.raises(asyncio.CancelledError):
        await work
    assert cancelled == [True]


async def test_a_plain_function_that_raises_stop_iteration_fails() -> None:
    class Empty(Job):
        def run(self, ctx: PlainRunContext) -> None:
            next(iter(()))

    with pytest.raises(RuntimeError, match="run raised StopIteration"):
        await perform(Empty, context(FakeCluster()))


@pytest.mark.processes
def test_importing_peercron_imports_no_heavy_module() -> None:
    program = "import peercron, sys; print(sorted({m.partition('.')[0] for m in sys.modules} & {'asyncio', 'aiohttp'}))"
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert result.stdout == "[]\n"


def test_all_public_names_exist() -> None:
    assert all(hasattr(peercron, name) for name in peercron.__all__)
    with pytest.raises(AttributeError, match="no attribute 'Jobb'"):
        _ = peercron.Jobb


def test_an_error_without_a_readable_message_still_has_its_type() -> None:
    class Unreadable(Exception):
        def __str__(self) -> str:
            raise ZeroDivisionError

    assert describe_error(Unreadable()) == "Unreadable: its message cannot be shown"
