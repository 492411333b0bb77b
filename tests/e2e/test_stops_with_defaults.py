"""With default settings, a stop lets runs finish. A call without retries that a stop ends does not start again."""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from tests.e2e.applications import PATIENCE_S, until
from tests.e2e.processes import cluster_in, wait_for
from tests.e2e.test_jobs_in_applications import HEAD, MAIN, Shop
from tests.e2e.test_stop_and_confirm_down import attempts, start_run

MAILS = """
@peercron.job(retry={retry})
{kind} send_mails():
    note("begin")
    {wait}
    note("end")

JOBS = [send_mails]
if sys.argv[1:] == ["call"]:
    peercron.Node(jobs=JOBS, data_dir=os.environ["APP_DATA"])
    {call}
    sys.exit()
"""
PLAIN = {"kind": "def", "wait": 'wait_for("go")', "call": "send_mails.enqueue()"}
COROUTINE = {"kind": "async def", "wait": "await asyncio.Event().wait()", "call": "asyncio.run(send_mails.enqueue())"}
WSGI = """
peercron.start_in_thread(jobs=JOBS, data_dir=os.environ["APP_DATA"])
def application(environ, start_response): ...
"""


@pytest.fixture
def shop(tmp_path: Path):
    with Shop(tmp_path) as shop:
        yield shop


def begin_mails(shop: Shop) -> None:
    until(lambda: "send-mails" in shop.jobs(), "the job")
    assert shop.start(sys.executable, "-B", "shop.py", "call", cwd=shop.code).wait(PATIENCE_S) == 0
    until(lambda: shop.calls == ["begin"], "the call")


def wait_for_fate(shop: Shop) -> None:
    def is_dead_letter() -> bool:
        return any(each["name"].endswith(".dead") for each in (shop.get("/v1/queues") or {"queues": []})["queues"])

    until(lambda: len(shop.calls) > 1 or is_dead_letter(), "the fate of the call")


def test_a_stopping_node_waits_for_its_run_and_says_so(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=1) as cluster:
        (node,) = cluster.nodes
        node.stop()
        node.environ = {}
        node.spawn()
        cluster.wait_ready()
        start_run(cluster)
        node.signal(signal.SIGTERM)
        wait_for(lambda: "waiting_for_runs" in node.log_text() or not node.alive, "the line in the log")
        assert "at most 60 s for long" in node.log_text()
        (cluster.folder / "go").touch()
        wait_for(lambda: not node.alive, "the end of the node")
        node.spawn()
        cluster.wait_ready()
        assert [each["state"] for each in attempts(cluster)] == ["succeeded"]


@pytest.mark.parametrize("in_process", [True, False])
def test_a_stopping_application_waits_for_its_run_and_says_so(shop: Shop, in_process: bool) -> None:
    process = shop.deploy(MAILS.format(retry=False, **PLAIN), in_process=in_process)
    begin_mails(shop)
    process.terminate()
    until(lambda: "25 s for send-mails" in shop.log or process.poll() is not None, "the line in the log")
    assert process.poll() is None
    (shop.folder / "go").touch()
    assert process.wait(PATIENCE_S) == 0
    assert shop.calls == ["begin", "end"]


def test_a_server_waits_for_the_runs_of_its_node(shop: Shop) -> None:
    (shop.code / "shop.py").write_text(HEAD + MAILS.format(retry=False, **PLAIN) + WSGI)
    command = (sys.executable, "-B", "-m", "gunicorn", "shop", "--workers", "2", "--bind", f"unix:{shop.code}/web")
    server = shop.start(*command, cwd=shop.code)
    begin_mails(shop)
    server.terminate()
    until(lambda: "25 s for send-mails" in shop.log or server.poll() is not None, "the line in the log")
    assert server.poll() is None, "a container would now kill the node and its run"
    (shop.folder / "go").touch()
    assert server.wait(PATIENCE_S) == 0
    assert shop.calls == ["begin", "end"]


@pytest.mark.parametrize(
    ("job", "in_process", "is_last", "retry"),
    [
        (COROUTINE, False, True, False),
        (COROUTINE, True, False, False),
        (PLAIN, True, True, False),
        (COROUTINE, True, False, None),
    ],
    ids=["own process", "beside another process", "thread that goes on", "with retries"],
)
def test_only_a_call_with_retries_starts_again_after_a_stop(
    shop: Shop, job: dict[str, str], in_process: bool, is_last: bool, retry: bool | None
) -> None:
    main = MAIN.format(more=f', shutdown_timeout="0s", in_process={in_process}')
    (shop.code / "shop.py").write_text(HEAD + MAILS.format(retry=retry, **job) + main)
    process = shop.another()
    begin_mails(shop)
    if not is_last:
        shop.another()
    process.terminate()
    process.wait(PATIENCE_S)
    if is_last:
        shop.another()
    wait_for_fate(shop)
    assert shop.calls == ["begin"] * (1 if retry is False else 2)
    if retry is False:
        assert "the call does not start again" in json.dumps(until(lambda: shop.get("/v1/problems"), "the problems"))


def test_a_call_without_retries_does_not_start_again_after_its_adoption(shop: Shop) -> None:
    main = MAIN.format(more=', shutdown_timeout="0s", in_process=True')
    (shop.code / "shop.py").write_text(HEAD + MAILS.format(retry=False, **COROUTINE) + main)
    process = shop.another()
    begin_mails(shop)
    (first,) = shop.nodes()
    os.kill(first, signal.SIGKILL)
    until(lambda: set(shop.nodes()) - {first} and shop.jobs(), "the next node")
    shop.another()
    process.terminate()
    process.wait(PATIENCE_S)
    wait_for_fate(shop)
    assert shop.calls == ["begin"]


@pytest.mark.parametrize(
    "main",
    [
        'peercron.start_in_thread(jobs=JOBS, data_dir=os.environ["APP_DATA"], in_process=True)\ntime.sleep(600)',
        'async def main():\n async with peercron.Node(jobs=JOBS, data_dir=os.environ["APP_DATA"], in_process=True):\n'
        "  await asyncio.sleep(600)\nasyncio.run(main())",
    ],
    ids=["threads", "asyncio"],
)
@pytest.mark.parametrize("signals", [1, 2])
def test_a_program_without_a_handler_dies_of_sigterm_only_after_its_run(shop: Shop, main: str, signals: int) -> None:
    (shop.code / "shop.py").write_text(HEAD + MAILS.format(retry=False, **PLAIN) + main)
    process = shop.start(sys.executable, "-B", "shop.py", cwd=shop.code)
    begin_mails(shop)
    process.terminate()
    until(lambda: "25 s for send-mails" in shop.log or process.poll() is not None, "the line in the log")
    assert process.poll() is None
    process.terminate() if signals == 2 else (shop.folder / "go").touch()
    assert process.wait(PATIENCE_S) == -signal.SIGTERM
    assert shop.calls == ["begin", "end"][: 3 - signals]


def test_the_stop_of_all_nodes_keeps_a_majority_for_the_result_of_the_last_run(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--stop-wait", "1m")) as cluster:
        busy = start_run(cluster)
        for node in (busy, *cluster.others(busy)):
            node.signal(signal.SIGTERM)
        wait_for(lambda: all("waiting_for_runs" in node.log_text() for node in cluster.alive_nodes), "the waits")
        assert len(cluster.alive_nodes) >= 2
        (cluster.folder / "go").touch()
        wait_for(lambda: not cluster.alive_nodes, "the end of the nodes")
        for node in cluster.nodes:
            node.spawn()
        cluster.wait_ready()
        assert [each["state"] for each in attempts(cluster)] == ["succeeded"]


def test_a_voter_does_not_wait_for_the_run_of_a_node_that_stays(tmp_path: Path) -> None:
    with cluster_in(tmp_path, flags=("--stop-wait", "5m")) as cluster:
        assert [node.stop() for node in cluster.others(start_run(cluster))] == [0, 0]
        (cluster.folder / "go").touch()
