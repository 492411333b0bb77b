"""The tests of an application do not reach the server that runs in their directory."""

from __future__ import annotations

import sys

from tests.e2e.applications import ROOT, App, free_addresses, until

SHOP = """
import time, peercron

@peercron.job
def note(text: str):
    with open("peercron-data/calls", "a") as file:
        print(text, file=file)

if __name__ == "__main__":
    peercron.start_in_thread(jobs=[note], in_process=True)
    note.enqueue_sync("server")
    time.sleep(300)
"""
TESTS = """
import peercron, pytest
from peercron.errors import ConfigError
from shop import note

def test_a_call_is_refused():
    with pytest.raises(ConfigError, match="InlineCalls"):
        note.enqueue_sync("refused")

def test_a_call_reaches_the_server_on_request(monkeypatch):
    monkeypatch.setenv("PEERCRON_EMBEDDED", "1")
    note.enqueue_sync("chosen").result_sync()

def test_a_call_reaches_the_node_of_the_test():
    peercron.start_in_thread(jobs=[note], in_process=True, enabled=True)
    peercron.Node()  # as the application does when the test loads it
    note.enqueue_sync("own").result_sync()
"""


def test_a_call_from_pytest_does_not_run_in_the_live_server(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP, encoding="utf-8")
    (tmp_path / "test_shop.py").write_text(TESTS, encoding="utf-8")
    with App(tmp_path / "peercron-data", PYTHONPATH=str(ROOT), PEERCRON_PEERS=free_addresses(1)[0]) as app:
        app.start(sys.executable, "shop.py", cwd=tmp_path)
        until(lambda: app.calls, "the call of the server")
        status = app.start(sys.executable, "-m", "pytest", "-q", "test_shop.py", cwd=tmp_path, PYTEST_ADDOPTS="").wait(
            90
        )
        assert (app.calls, status) == (["server", "chosen", "own"], 0)
