"""The processes of an application share the node of their host, under real servers too."""

from __future__ import annotations

import os
import signal
import socket
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest

from peercron.client import Connection
from peercron.client.node_directory import read_record
from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses, until

pytestmark = pytest.mark.timeout(300)
STOP_S = 40.0
BIN = Path(sys.executable).parent
WSGI = "tests.e2e.embedded_wsgi"
UWSGI = f"{BIN}/uwsgi --http-socket {{address}} --module {WSGI} --virtualenv {sys.prefix} --processes 2 --die-on-term"
SERVERS = {
    "uvicorn": f"{BIN}/uvicorn tests.e2e.embedded_app:asgi --port {{port}} --workers 2 --lifespan on",
    "gunicorn": f"{BIN}/gunicorn {WSGI} --bind {{address}} --workers 2",
    "gunicorn-preload": f"{BIN}/gunicorn {WSGI} --bind {{address}} --workers 2 --preload",
    "uwsgi": f"{UWSGI} --master",
    "uwsgi-lazy": f"{UWSGI} --master --lazy-apps",
}


@pytest.fixture
def app(tmp_path):
    with App(tmp_path / "shop", APP_PORTS=",".join(free_addresses())) as app:
        yield app


def stop(*processes) -> None:
    for process in processes:
        process.terminate()
    assert [process.wait(STOP_S) for process in processes] == [0] * len(processes)


def test_32_processes_share_one_node_which_ends_with_the_last(app) -> None:
    processes = [app.start() for _ in range(32)]
    until(lambda: len(app.reports) == 32, "all processes to attach")
    app.wait_for_slots()
    (node,) = app.nodes()
    assert not any(report["aiohttp"] for report in app.reports.values())
    assert len(app.get("/v1/status")["members"]) == 1
    stop(*processes[:-1])
    os.kill(node, signal.SIGHUP)
    app.wait_for_slots()
    assert app.nodes() == [node]
    processes[-1].kill()
    until(lambda: not app.nodes(), "the end of the node")
    assert "ERROR" not in app.log


def test_a_killed_node_starts_again_and_no_slot_is_missing(app) -> None:
    processes = [app.attached(), app.attached()]
    app.wait_for_slots()
    (node,) = app.nodes()
    os.kill(node, signal.SIGKILL)
    assert app.call("meanwhile") == 0
    app.wait_for_slots()
    until(lambda: is_complete(app.slots()), "each slot to be there once")
    until(lambda: "meanwhile in shop" in app.calls, "the call")
    stop(*processes)
    assert not app.has_node, "the last process waits for the node"
    assert "ended with status -9; it starts again" in app.log


def is_complete(found: list[int]) -> bool:
    """Return whether there are slots, without a gap or a repetition. They may be in any order."""
    return found != [] and sorted(found) == list(range(min(found), max(found) + 1, 1_000))


def test_two_applications_never_run_each_others_calls_whichever_ports_they_get(tmp_path) -> None:
    ports = ",".join(free_addresses())
    with App(tmp_path / "staging", APP_PORTS=ports) as staging, App(tmp_path / "live", APP_PORTS=ports) as live:
        both = [staging.start(), live.start()]
        until(lambda: staging.reports and live.reports, "both to attach")
        assert (staging.call("test"), live.call("order")) == (0, 0)
        until(lambda: staging.calls and live.calls, "both calls")
        record = read_record(staging.folder)[0]
        Connection(record.urls).request("PUT", "/v1/state/default/kept", 7)
        stop(both[0])

        with App(tmp_path / "third", APP_PEERS=record.address) as third:  # takes the ports of staging
            third.attached()
            third.wait_for_slots(0)
            assert staging.call("while down") == 0
            staging.attached()
            assert staging.call("moved") == 0
            assert read_record(staging.folder)[0].address != record.address
            assert staging.get("/v1/state/default/kept") == 7
            until(lambda: len(staging.calls) == 3, "the calls")
            assert third.calls == []
        assert sorted(staging.calls) == ["moved in staging", "test in staging", "while down in staging"]
        assert live.calls == ["order in live"]


def test_a_command_enqueues_while_the_application_is_down_and_runs_nothing(app) -> None:
    process = app.attached(APP_OPTIONS="--log-level info", APP_TICKS_IN_NODE="1")  # the node could run this job
    app.wait_for_slots(1)
    stop(process)
    assert app.call("while down") == 0
    slots, (storing,) = app.slots(), app.nodes()
    assert app.call("again") == 0
    assert (app.slots(), app.nodes(), app.calls) == (slots, [storing], [])
    app.attached(APP_TICKS_IN_NODE="1")
    until(lambda: sorted(app.calls) == ["again in shop", "while down in shop"], "the calls")
    until(lambda: len(found := app.slots()) > len(slots) and is_complete(found), "each slot to be there once")
    assert "ERROR" not in app.log


def test_new_options_replace_the_node_once_and_wrong_ones_are_refused(app) -> None:
    oldest = app.attached()
    app.wait_for_slots(0)
    (first,) = app.nodes()
    app.attached(APP_OPTIONS="--log-level info")
    until(lambda: "peercron.node INFO 127.0.0.1 node_started" in app.log, "the log of the new node")
    (second,) = app.nodes()
    app.wait_for_slots()
    assert app.nodes() == [second] != [first]
    assert app.log.count("node_replaced") == 1
    stop(oldest)  # it might start the next node first, which the second process would rightly replace
    wrong = app.start(APP_OPTIONS="--log-levle info")
    assert wrong.wait(PATIENCE_S) == 1
    assert "ConfigError: options: No such option" in app.log
    until(lambda: app.log.count("INFO 127.0.0.1 node_started") == 2, "a node with the newest valid options")
    app.wait_for_slots()
    assert app.log.count(f"node_replaced pid={wrong.pid} ") == 1
    assert app.log.count("node_replaced") == 2
    assert f"node_replaced pid={oldest.pid} " not in app.log


def test_the_application_goes_on_when_its_cluster_gets_tokens(app) -> None:
    app.attached()
    app.wait_for_slots(0)
    create = ("token", "create", "ops", "--scope", "admin")
    assert (
        app.start(sys.executable, "-m", "peercron", "--addr", app.reports.popitem()[1]["urls"][0], *create).wait() == 0
    )
    assert app.get("/v1/jobs") is None
    assert app.call("with tokens") == 0


def test_the_children_of_multiprocessing_do_not_attach(app, tmp_path) -> None:
    (tmp_path / "pool.py").write_text(f"""
import multiprocessing, peercron
node = peercron.start_in_thread({free_addresses(1)[0]!r}, data_dir={str(app.folder)!r})
def address(_): return node.address
if __name__ == "__main__":
    for method in ("fork", "spawn", "forkserver"):
        with multiprocessing.get_context(method).Pool(1) as pool:
            assert pool.map(address, [0]) == [None], method
    assert node.address
""")
    assert app.start(sys.executable, str(tmp_path / "pool.py")).wait(PATIENCE_S) == 0
    assert not app.has_node


def get(address: str) -> bytes:
    with suppress(OSError), urllib.request.urlopen(f"http://{address}/", timeout=PATIENCE_S) as answer:
        return answer.read()
    return b""


# uWSGI needs a C compiler, so only `.ci/release` installs it.
@pytest.mark.parametrize(
    "server", [pytest.param(name, marks=[pytest.mark.exhaustive] * name.startswith("uwsgi")) for name in SERVERS]
)
def test_the_node_survives_a_reload_of_its_server_and_no_server_hangs(server, app) -> None:
    (address,) = free_addresses(1)
    command = SERVERS[server].format(address=address, port=address.rpartition(":")[2]).split()
    if not os.path.exists(command[0]):
        pytest.skip(f"{server} is not installed")
    calls_at_import = server != "uvicorn"
    master = app.start(*command, APP_CALLS_AT_IMPORT="1" if calls_at_import else "")

    def has_reports(count: int) -> bool:
        if server != "uvicorn":
            get(address)
        return sum(report["address"] is not None for report in app.reports.values()) >= count

    until(lambda: has_reports(2), "both workers")
    until(lambda: "imported in shop" in app.calls if calls_at_import else app.calls, "the first call")
    (node,) = app.nodes()
    master.send_signal(signal.SIGHUP)
    until(lambda: has_reports(4), "the new workers")
    app.wait_for_slots()
    assert app.nodes() == [node]
    master.terminate()
    master.wait(20)  # a server would kill a worker that hangs only after 30 s or more
    socket.create_server(("127.0.0.1", int(address.rpartition(":")[2]))).close()
    assert app.has_node, "it waits for a successor"
    until(lambda: not app.has_node, "the end of the node")
    assert "Traceback" not in app.log


def test_a_probe_gets_the_environment_of_the_newest_process(app) -> None:
    old = app.attached(GONE="old")
    seen = app.folder / "seen"
    check = f'echo "$APP_NAME ${{GONE:-unset}}" >> {seen}'
    probe = f"every = '1s'\nchecks = [{{ name = 'seen', service = {{ command = {['sh', '-c', check]} }} }}]"
    jobs = f"version = 1\n[[jobs]]\nname = 'watch'\nshell = 'true'\n{probe}\n"
    (app.folder / "jobs.toml").write_text(jobs, encoding="utf-8")
    app.wait_for_slots(1)
    apply = (sys.executable, "-m", "peercron", "apply", "-f", str(app.folder / "jobs.toml"))
    assert app.start(*apply, PEERCRON_ADDR=app.reports[old.pid]["urls"][0]).wait(PATIENCE_S) == 0
    until(lambda: seen.exists() and "shop old" in seen.read_text(encoding="utf-8"), "a check")
    new = app.attached(APP_NAME="new")
    stop(old)
    count = len(seen.read_text(encoding="utf-8").splitlines())
    until(lambda: len(seen.read_text(encoding="utf-8").splitlines()) >= count + 2, "further checks")
    assert seen.read_text(encoding="utf-8").splitlines()[-1] == "new unset"
    stop(new)


WITH_SCHEDULER = """
import sys, peercron
from peercron.contrib.apscheduler import BackgroundScheduler
from tests.e2e.embedded_app import arguments, note

node, scheduler = peercron.start_in_thread(**arguments()), BackgroundScheduler()
node.ready(60)
scheduler.start()
note.enqueue_sync("beside a scheduler").result_sync(timeout="20s")
"""


def test_a_scheduler_shares_the_node_that_its_program_has(app, tmp_path) -> None:
    environ = {"PYTHONPATH": str(ROOT), "APP_OPTIONS": "--log-level warning"}
    assert app.start(sys.executable, "-c", WITH_SCHEDULER, cwd=tmp_path, **environ).wait(PATIENCE_S) == 0
    assert app.calls == ["beside a scheduler in shop"]
    assert not (tmp_path / "peercron-data").exists()
    assert "node_replaced" not in app.log
    assert "another Node" not in app.log


def test_a_second_node_with_other_arguments_is_refused(app) -> None:
    program = "import peercron; from tests.e2e.embedded_app import arguments as a; peercron.start_in_thread(**a())"
    program += "; peercron.start_in_thread(**a() | {'options': ['--log-level', 'error']}).ready(60)"
    assert app.start(sys.executable, "-c", program).wait(PATIENCE_S) == 1
    assert app.log.count("this process has another Node with other arguments") == 1


STARTS_NODE = """
import os, peercron
in_process = bool(os.environ["IN_PROCESS"])
node = peercron.start_in_thread(jobs=["slow"], in_process=in_process, enabled=True, data_dir=os.environ["APP_DATA"])
node.ready(60)
"""
SLOW_JOB = "import time, peercron\ntime.sleep(2)\n\n@peercron.job\ndef report(): ...\n"


@pytest.mark.parametrize("in_process", ["1", ""])
def test_a_program_can_run_its_job_as_soon_as_its_node_is_ready(app, tmp_path, in_process) -> None:
    (tmp_path / "slow.py").write_text(SLOW_JOB)
    environ = {"PYTHONPATH": str(ROOT), "PEERCRON_PEERS": free_addresses(1)[0], "IN_PROCESS": in_process}
    program = app.start(sys.executable, "-c", f"{STARTS_NODE}node.client.jobs.run('report')", cwd=tmp_path, **environ)
    assert program.wait(PATIENCE_S) == 0


def test_ready_does_not_wait_for_a_module_that_waits_for_its_caller(app, tmp_path) -> None:
    (tmp_path / "slow.py").write_text(f"import site_of_shop\n{SLOW_JOB}")
    (tmp_path / "site_of_shop.py").write_text(STARTS_NODE)
    environ = {"PYTHONPATH": str(ROOT), "PEERCRON_PEERS": free_addresses(1)[0], "IN_PROCESS": "1"}
    program = app.start(sys.executable, "-c", "import site_of_shop", cwd=tmp_path, **environ)
    assert program.wait(PATIENCE_S) == 0
