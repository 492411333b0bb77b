"""Results of calls on real nodes, also after the leader has died."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from peercron.errors import CallFailed, ConfigError, ResultDropped, ResultExpired
from tests.e2e import called_jobs as jobs
from tests.e2e.applications import ROOT
from tests.e2e.processes import cluster_in
from tests.jobs import test_calls as other_module
from tests.style.docs_pages import code_blocks

pytestmark = pytest.mark.timeout(300)
WAIT = "2m"


def test_result_returns_raises_or_has_expired_also_after_a_failover(tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_PASSWORD", 'open"sesame')
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    with cluster_in(tmp_path, flags=("--import", jobs.__name__), forked=False) as cluster:
        leader = cluster.leader()
        nodes = [leader, *cluster.others(leader)]
        monkeypatch.setenv("PEERCRON_ADDR", ",".join(f"http://{node.host}:{node.http_port}" for node in nodes))
        nested, failed = jobs.add_through_another_job.enqueue_sync(1, 2), jobs.log_in.enqueue_sync()
        expired, dropped = jobs.forgotten.enqueue_sync(), jobs.not_json.enqueue_sync()

        def check():
            assert nested.result_sync(WAIT) == [3]
            with pytest.raises(CallFailed, match="PermissionError: wrong password") as raised:
                failed.result_sync(WAIT)
            assert raised.value.exception == "builtins.PermissionError"
            assert "in log_in" in raised.value.traceback
            assert "sesame" not in f"{raised.value} {raised.value.traceback}"
            with pytest.raises(ResultDropped, match="object has no form in JSON"):
                dropped.result_sync(WAIT)

        check()
        with pytest.raises(ConfigError, match="called_jobs:add would get its calls"):
            other_module.add.enqueue_sync(1)
        assert other_module.add_twice.enqueue_sync(1).added, "a call may come before its job"
        delayed = jobs.add.using(delay="3s").enqueue_sync(20, 22)
        leader.kill()
        assert delayed.result_sync(WAIT) == 42
        check()
        with pytest.raises(ResultExpired):
            expired.result_sync(WAIT)


def test_the_example_for_celery_gets_its_results_right_after_the_start_without_aiohttp(tmp_path):
    for block in code_blocks("docs/from-celery-beat.md"):
        if block.file_name:
            (tmp_path / block.file_name).write_text(block.text, encoding="utf-8")
    with (tmp_path / "signup.py").open("a") as program:
        program.write("import sys\nassert 'aiohttp' not in sys.modules\n")
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
    command = [sys.executable, "signup.py"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    assert [line for line in done.stdout.splitlines() if line != "polled"] == [
        "sent to ann@shop.example",
        "sent to bob@shop.example",
    ]


def test_opentelemetry_follows_each_call_and_sentry_gets_the_user_of_no_other(tmp_path):
    (hooks,) = [block for block in code_blocks("docs/calls.md") if block.file_name == "tracing.py"]
    (tmp_path / "tracing.py").write_text(hooks.text, encoding="utf-8")
    shutil.copy(ROOT / "tests/e2e/observed_app.py", tmp_path)
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
    command = [sys.executable, "observed_app.py"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    seen = json.loads(done.stdout.splitlines()[-1])
    assert seen["traces"] == [seen["request"]] * 3
    assert seen["attempts"] == [[1, 2, True]] * 3, "each has asked for a retry once, and has kept its run_id"
    assert seen["interrupts"] == ["builtins.KeyboardInterrupt"] * 2
    assert seen["events"] == [["KeyboardInterrupt", None]] * 2 + [["ValueError", "ann"], ["ValueError", None]] * 2
    assert done.stderr.count("asks for a retry") == 3


TRACKED_APP = """
import json, logging, os, threading
import peercron, sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

def keep(event, _):
    errors = event.get("exception", {}).get("values", ())
    with open("events", "a") as file:
        print(json.dumps([each["stacktrace"]["frames"][-1]["function"] for each in errors]), file=file)

class InMemory(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        pass  # `keep` has seen the event, and nothing leaves the process

integrations = [LoggingIntegration(event_level=logging.ERROR)]
sentry_sdk.init("http://key@sentry.invalid/1", transport=InMemory, before_send=keep, integrations=integrations)

@peercron.job(timeout="1m", retry=0)
def fails(crashes: bool):
    if crashes:
        os._exit(1)
    raise ValueError

class Counter(logging.Filter):
    logged = threading.Semaphore(0)

    def filter(self, record):
        self.logged.release()
        return True

if __name__ == "__main__":
    logging.getLogger("peercron.job.default/fails").addFilter(Counter())
    peercron.start_in_thread(jobs=[fails], in_process=True)
    for crashes in (False, False, True):
        fails.enqueue_sync(crashes)
        assert Counter.logged.acquire(timeout=60)
"""


def test_sentry_gets_a_failure_in_a_process_of_an_application_once(tmp_path):
    (tmp_path / "tracked_app.py").write_text(TRACKED_APP, encoding="utf-8")
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
    command = [sys.executable, "tracked_app.py"]
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "events").read_text().splitlines() == ['["fails"]', '["fails"]', "[]"]
