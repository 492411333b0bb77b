"""A program that becomes a daemon after `start_in_thread` is told why it runs no jobs. Other forks are quiet."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import multiprocessing, os, threading, time
from peercron.embedded import node_for_threads

class Node:
    enabled, _shutdown_s = True, 0
    async def __aenter__(self): ...
    async def __aexit__(self, *_): ...

def start():
    node_for_threads.NodeInThread(Node).start()

def child():
    for each in threading.enumerate():
        if each.name == "peercron-parent":
            each.join(30)
    os._exit(0)

start()
{}
os._exit(0)
"""


@pytest.mark.parametrize(
    ("code", "warnings"),
    [
        ("os.fork() or child()", 1),
        ("os.fork() or os.fork() or child()", 1),
        ("os.fork() or start() or child()", 0),
        ("multiprocessing.get_context('fork').Process(target=child).start()", 0),
        ("(job := threading.Thread(target=lambda: os.fork() or child())).start(); job.join()", 0),
    ],
    ids=["fork", "double-fork", "remedy", "multiprocessing", "job"],
)
def test_only_a_daemon_is_told_that_it_runs_no_jobs(code: str, warnings: int) -> None:
    with subprocess.Popen([sys.executable, "-c", PROGRAM.format(code)], stderr=subprocess.PIPE, text=True) as parent:
        assert parent.wait(60) == 0
        said = parent.communicate(timeout=60)[1]
    assert said.count("call peercron.start_in_thread after the fork") == warnings
    assert "Traceback" not in said
