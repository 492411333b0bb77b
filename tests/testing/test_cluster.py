"""`peercron.testing`: jobs run by the rules of a real cluster, and without waiting."""

from __future__ import annotations

import asyncio
import socket
import sys
import threading
from asyncio.subprocess import PIPE
from datetime import UTC, datetime
from typing import Any, ClassVar

import pytest

from peercron import Job, every
from peercron.core.commands.runs import RunJob
from peercron.errors import ConfigError, JobNotFound, LeaseLost, Refused
from peercron.node.coordination.shared_state_feed import is_json
from peercron.testing import LocalCluster, Stuck
from peercron.testing.cluster import START


class Report(Job):
    name = "nightly-report"
    schedule = "0 2 * * *"
    timeout = "15m"

    async def run(self, ctx: Any) -> None:
        await asyncio.sleep(600)


class Pages(Job):
    """Continues from its last checkpoint."""

    indexed: list[tuple[int, int]]

    async def run(self, ctx: Any) -> None:
        for page in range(ctx.last_checkpoint or 0, 5):
            self.indexed.append((ctx.attempt, page))
            await ctx.checkpoint(page + 1)


class Mails(Job):
    """Each slot becomes an item of a queue. Each item fails once and is delivered again."""

    every = "10s"
    mode = "queue"
    queue = "mail"
    overlap = "allow"
    received: list[tuple[int, Any]]

    async def run(self, ctx: Any) -> None:
        self.received.append((ctx.attempt, ctx.item))
        if ctx.attempt == 1 and ctx.item["run"] == ctx.run_id:
            raise RuntimeError("deliver it again")


class Slow(Job):
    every = "10s"
    overlap = "queue_one"
    timeout = "25s"

    async def run(self, ctx: Any) -> None:
        await ctx.cancelled.wait()


class Flaky(Job):
    retry = {"max": 2, "base": "30s", "jitter": False}  # noqa: RUF012 - a plain dict, as in jobs.toml

    def run(self, ctx: Any) -> None:
        if ctx.attempt < int(ctx.params.get("succeeds_at", 3)):
            raise ConnectionError(f"attempt {ctx.attempt}")


class Plain(Job):
    def run(self, ctx: Any) -> None:
        assert threading.current_thread() is not threading.main_thread()
        ctx.checkpoint({"page": (ctx.last_checkpoint or {"page": 0})["page"] + 1})


@every("1m")
async def poll(ctx: Any) -> None:
    ctx.log.info("polled at %s", ctx.slot)


def test_a_job_is_tested_in_three_lines() -> None:
    with LocalCluster(Report) as cluster:
        assert cluster.run("nightly-report").state == "succeeded"


def test_time_passes_only_when_the_test_advances_it() -> None:
    with LocalCluster(Report, start=datetime(2026, 12, 1, tzinfo=UTC)) as cluster:
        assert cluster.runs("nightly-report") == []
        cluster.advance("2h")
        assert [run.state for run in cluster.runs("nightly-report")] == ["running"]
        cluster.advance("1d")
        assert [(run.slot.hour, run.state) for run in cluster.runs("nightly-report")] == [
            (2, "succeeded"),
            (2, "running"),
        ]
        assert cluster.now == datetime(2026, 12, 2, 2, tzinfo=UTC)


def test_a_function_can_be_a_job(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    with LocalCluster(poll) as cluster:
        cluster.advance(180)
        assert [run.state for run in cluster.runs("poll")] == ["succeeded"] * 3
    assert "polled at 2026-01-01 00:01:00+00:00" in caplog.messages


def test_a_run_continues_from_its_checkpoint_after_a_crash() -> None:
    Pages.indexed = []
    with LocalCluster(Pages) as cluster:
        cluster.crash_after_checkpoints(3)
        run = cluster.run("pages")
    assert (run.state, run.attempts) == ("succeeded", 2)
    assert Pages.indexed == [(1, 0), (1, 1), (1, 2), (2, 3), (2, 4)]


def test_a_run_continues_after_a_crash_in_a_cluster_of_three_nodes() -> None:
    Pages.indexed = []
    with LocalCluster(Pages, nodes=("a", "b", "c")) as cluster:
        cluster.crash_after_checkpoints(1)
        assert cluster.run("pages").attempts == 2


class Shards(Job):
    every = "1h"
    mode = "parallel"
    count = 3
    started: list[tuple[int, int]]

    async def run(self, ctx: Any) -> None:
        Shards.started.append((ctx.shard_index, ctx.shard_count))


def test_a_parallel_run_knows_its_shard() -> None:
    Shards.started = []
    with LocalCluster(Shards, nodes=("a", "b", "c")) as cluster:
        cluster.advance("1h")
    assert sorted(Shards.started) == [(0, 3), (1, 3), (2, 3)]


class Contended(Job):
    every = "1h"
    mode = "contend"
    losers = "skip"
    started: list[tuple[str, str, object]]

    async def run(self, ctx: Any) -> None:
        Contended.started.append((ctx.node, ctx.run_id, ctx.last_checkpoint))
        async with ctx.lock("one", wait="1s"):
            if ctx.last_checkpoint is None:
                await ctx.checkpoint(7)


def test_in_mode_contend_another_node_continues_the_slot() -> None:
    Contended.started = []
    with LocalCluster(Contended, nodes=("a", "b")) as cluster:
        cluster.crash_after_checkpoints(1)
        cluster.advance("1h")
        (run,) = cluster.runs("contended")
    assert run.state == "succeeded"
    assert Contended.started == [("a", run.id, None), ("b", run.id, 7)]


class Writer(Job):
    async def run(self, ctx: Any) -> None:
        for n in range(3):
            await ctx.queue("mail").put({"n": n})


class Mailer(Job):
    queue = "mail"
    mailed: list[Any]

    async def run(self, ctx: Any) -> None:
        self.mailed.append(ctx.item)
        if ctx.item == {"n": 1} and len(self.mailed) == 2:
            raise ConnectionError("no route")


def test_a_job_processes_a_queue() -> None:
    Mailer.mailed = []
    with LocalCluster(Writer, Mailer) as cluster:
        cluster.run("writer")
        cluster.advance("1s")
        assert cluster.queued("mail") == [{"n": 1}]
        cluster.advance("5s")
        assert cluster.queued("mail") == []
        assert [run.state for run in cluster.runs("mailer")] == ["succeeded", "failed", "succeeded", "succeeded"]
    assert Mailer.mailed == [{"n": 0}, {"n": 1}, {"n": 2}, {"n": 1}]


class Sums(Job):
    """Counts in the shared state, under a lock."""

    overlap = "allow"

    async def run(self, ctx: Any) -> None:
        async with ctx.lock("sums", wait="1m") as lock:
            total = await ctx.state.get("total", 0)
            await asyncio.sleep(10)
            await ctx.state.put("total", total + 1)
            assert lock.token > 0
            assert await ctx.state.incr("runs") >= 1
            await ctx.queue("mail").put({"total": total}, key=ctx.run_id)


class PlainSums(Job):
    every = "1s"
    overlap = "allow"

    def run(self, ctx: Any) -> None:
        with ctx.lock("sums"):
            ctx.state.put("total", (ctx.state.get("total") or 0) + 1)
        entry = ctx.state.entry("total")
        ctx.state.put("mine", 1, ttl="5s")
        assert entry.revision > 0
        assert not ctx.state.delete("nothing")
        ctx.queue("ops/mail").put(b"bytes")


class Lists(Job):
    seen: ClassVar[list[tuple[str, Any]]] = []

    def run(self, ctx: Any) -> Any:
        ctx.state.put("stock/pears", 2)
        ctx.state.put("stock/apples", b"\xff")
        last = ctx.state.put("stocks", 0)
        ctx.state.put("other:stock/plums", 3)
        with ctx.lock("stock") as lock:
            lock.check()
        with pytest.raises(LeaseLost, match="lock stock is not held"):
            lock.check()
        listing = ctx.state.list("stock/")
        assert listing.index > last
        assert lock.lost == ""
        others = ctx.state.list(namespace="other")
        self.seen[:] = [(entry.key, entry.value) for entry in (*listing, *others)]


def test_a_job_can_list_shared_state_and_check_its_lock() -> None:
    with LocalCluster(Lists) as cluster:
        cluster.do(RunJob("default/lists"))
        cluster.advance("1s")
        run = cluster.runs("lists")[0]
        assert cluster.value("stock/apples") == b"\xff"
    assert (run.state, run.reason) == ("succeeded", "")
    assert Lists.seen == [("stock/apples", b"\xff"), ("stock/pears", 2), ("stock/plums", 3)]


@pytest.mark.parametrize(
    "content",
    [
        (49).to_bytes(4, "big"),  # also "1" in UTF-32
        (49).to_bytes(2, "little"),
        "1".encode("utf-16"),
        "1".encode("utf-8-sig"),
        b'"\xed\xa0\x80"',
        b"1e999",
        b"NaN",
        pytest.param(b"[" * 50_000, id="deep"),
    ],
)
def test_a_value_that_a_node_does_not_take_for_json_stays_bytes(content: bytes) -> None:
    seen = []

    class Stores(Job):
        async def run(self, ctx: Any) -> None:
            await ctx.state.put("raw", content)
            seen.extend([await ctx.state.get("raw"), (await ctx.state.entry("raw")).value])
            seen.extend(entry.value for entry in await ctx.state.list("raw"))

    assert not is_json(content)
    with LocalCluster(Stores) as cluster:
        cluster.run("stores")
        assert [cluster.value("raw"), *seen] == [content] * 4


def test_a_text_that_would_come_back_as_bytes_is_refused() -> None:
    seen = []

    class Stores(Job):
        async def run(self, ctx: Any) -> None:
            await ctx.state.put("name", ["🍐", "\\udc80"])
            with pytest.raises(ConfigError, match="value: must be valid Unicode"):
                await ctx.state.put("name", ["caf\udce9"])  # as `os.listdir` gives a name in Latin-1
            seen.append(await ctx.state.get("name"))

    with LocalCluster(Stores) as cluster:
        cluster.run("stores")
    assert seen == [["🍐", "\\udc80"]]


def test_runs_share_state_and_locks() -> None:
    with LocalCluster(Sums) as cluster:
        runs = [cluster.do(RunJob("default/sums")).value for _ in range(3)]
        cluster.advance("1m")
        assert [(run.state, run.reason) for run in cluster.runs("sums")] == [("succeeded", "")] * 3
        assert (cluster.value("total"), cluster.value("nothing")) == (3, None)
        assert cluster.queued("mail") == [{"total": n} for n in range(3)]
        assert not cluster.state.lock_grants
    assert len(runs) == 3


def test_a_failed_item_in_mode_queue_is_delivered_again() -> None:
    Mails.received = []
    with LocalCluster(Mails, nodes=("n1", "n2")) as cluster:
        cluster.advance("25s")
        first, second = cluster.runs("mails")
        assert cluster.queued("mail") == []
    assert (first.state, second.state, first.attempts) == ("succeeded", "succeeded", 2)
    assert [attempt for attempt, _ in Mails.received] == [1, 2, 1, 2]
    assert all(item["job"] == "default/mails" for _, item in Mails.received)


def test_waiting_too_long_for_a_lock_fails_the_run() -> None:
    with LocalCluster(Sums) as cluster:
        for _ in range(9):
            cluster.do(RunJob("default/sums"))
        cluster.advance("5m")
        states = [run.state for run in cluster.runs("sums")]
    assert states.count("succeeded") == 6
    assert states.count("failed") == 3


def test_jobs_in_threads_share_state() -> None:
    with LocalCluster(PlainSums) as cluster:
        cluster.advance("3s")
        assert {run.state for run in cluster.runs("plain-sums")} == {"succeeded"}
        assert cluster.value("mine") == 1
        assert set(cluster.queued("ops/mail")) == {b"bytes"}


def test_the_lock_of_a_crashed_run_is_released() -> None:
    class Holds(Job):
        async def run(self, ctx: Any) -> None:
            async with ctx.lock("one", wait="1s"):
                await ctx.checkpoint(1)

    with LocalCluster(Holds) as cluster:
        cluster.crash_after_checkpoints(1)
        assert cluster.run("holds").state == "succeeded"


def test_timeouts_and_overlap_apply() -> None:
    with LocalCluster(Slow) as cluster:
        cluster.advance("70s")
        found = [run.state for run in cluster.runs("slow")]
    assert found.count("timed_out") == 2
    assert "skipped" in found


def test_the_outcome_of_a_failed_run_has_its_exception() -> None:
    with LocalCluster(Flaky) as cluster:
        run = cluster.run("flaky", succeeds_at="9")
    assert (run.state, run.attempts, run.reason) == ("failed", 3, "ConnectionError: attempt 3")
    assert isinstance(run.error, ConnectionError)


def test_pauses_between_retries_take_no_real_time() -> None:
    with LocalCluster(Flaky) as cluster:
        before = cluster.now
        assert cluster.run("flaky").state == "succeeded"
        assert (cluster.now - before).total_seconds() >= 60


def test_a_plain_function_can_store_checkpoints() -> None:
    with LocalCluster(Plain) as cluster:
        cluster.crash_after_checkpoints(1)
        assert cluster.run("plain").state == "succeeded"


def test_a_run_can_be_cancelled() -> None:
    with LocalCluster(Report, start=datetime(2026, 12, 1, 1, 59, tzinfo=UTC)) as cluster:
        cluster.advance("90s")
        (run,) = cluster.runs("nightly-report")
        assert cluster.cancel(run.id).state == "cancelled"


@pytest.mark.parametrize(("code", "state", "reason"), [(None, "succeeded", ""), (3, "failed", "exit code 3")])
@pytest.mark.parametrize("in_thread", [False, True])
def test_a_job_can_call_sys_exit(*, code: int | None, state: str, reason: str, in_thread: bool) -> None:
    class Exits(Job):
        def run(self, ctx: Any) -> None:
            sys.exit(code)

    class ExitsInLoop(Job):
        name = "exits"

        async def run(self, ctx: Any) -> None:
            sys.exit(code)

    with LocalCluster(Exits if in_thread else ExitsInLoop) as cluster:
        outcome = cluster.run("exits")
        assert (outcome.state, outcome.reason) == (state, reason)


@pytest.mark.processes
def test_the_clock_waits_for_programs_and_servers() -> None:
    class Reader(Job):
        every = "1h"
        timeout = "1m"

        async def run(self, ctx: Any) -> dict[str, str]:
            program = await asyncio.create_subprocess_exec("sh", "-c", "sleep 0.05; echo a", stdout=PIPE)
            output, _ = await program.communicate()
            near, far = socket.socketpair()
            reader, writer = await asyncio.open_connection(sock=near)
            threading.Timer(0.05, far.sendall, [b"b\n"]).start()
            answer = await reader.readline()
            writer.close()
            far.close()
            await ctx.state.put("read", (output + answer).decode())
            return {}

    with LocalCluster(Reader) as cluster:
        assert cluster.run("reader").state == "succeeded"
        assert (cluster.value("read"), cluster.now) == ("a\nb\n", START)


def test_runs_are_in_the_order_of_their_slots() -> None:
    class Late(Job):
        schedule = "0 * * * *"

        async def run(self, ctx: Any) -> None:
            await asyncio.sleep(2.5 * 3_600)

    with LocalCluster(Late) as cluster:
        cluster.advance("5h")
        assert [run.slot.hour for run in cluster.runs("late")] == [1, 2, 3, 4, 5]


def test_a_job_that_waits_for_ever_raises_stuck() -> None:
    class Forever(Job):
        async def run(self, ctx: Any) -> None:
            await asyncio.Event().wait()

    with LocalCluster(Forever) as cluster, pytest.raises(Stuck):
        cluster.run("forever")


def test_an_invalid_class_raises_config_error() -> None:
    class Late(Job):
        timeout = "soon"

        async def run(self, ctx: Any) -> None: ...

    with pytest.raises(ConfigError, match="timeout: 'soon' is not a duration"):
        LocalCluster(Late)


def test_an_unknown_job_is_refused() -> None:
    with LocalCluster(Report) as cluster:
        with pytest.raises(Refused, match="there is no job default/report"):
            cluster.run("report")
        with pytest.raises(JobNotFound):
            cluster.runs("report")


@pytest.mark.parametrize(
    ("call", "reason"),
    [
        (lambda ctx: ctx.state.put("k", float("nan")), "value: must be a finite number, got nan"),
        (lambda ctx: ctx.queue("mail").put([float("inf")]), "payload[0]: must be a finite number, got inf"),
        (lambda ctx: ctx.state.get(""), "key: the name must not be empty"),
        (lambda ctx: ctx.queue("a/b/c").put(1), "with one slash"),
    ],
)
def test_invalid_arguments_are_refused_like_in_a_real_cluster(call: Any, reason: str) -> None:
    class Wrong(Job):
        async def run(self, ctx: Any) -> None:
            await call(ctx)

    with LocalCluster(Wrong) as cluster:
        outcome = cluster.run("wrong")
    assert (outcome.state, reason in outcome.reason) == ("failed", True)


def test_params_that_are_not_text_arrive_as_in_a_real_cluster() -> None:
    received: list[dict[str, str]] = []

    class Index(Job):
        async def run(self, ctx: Any) -> None:
            received.append(dict(ctx.params))

    with LocalCluster(Index) as cluster:
        assert cluster.run("index", pages=5, full=True).state == "succeeded"
    assert received == [{"pages": "5", "full": "true"}]


class Deploy(Job):
    webhook = True

    def run(self, ctx: Any) -> None:
        assert (ctx.event, ctx.params["ref"], ctx.payload["commits"]) == ("push", "main", [1, 2])


def test_a_webhook_runs_its_job_with_the_payload() -> None:
    with LocalCluster(Deploy) as cluster:
        assert cluster.call_webhook("deploy", {"ref": "main", "commits": [1, 2]}, event="push").state == "succeeded"
        assert cluster.call_webhook("deploy", {"ref": "other"}).state == "failed"
