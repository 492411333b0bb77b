"""Ending a tree of processes: one TERM, then several KILLs with growing pauses between them."""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import contextmanager
from subprocess import PIPE

import pytest

from peercron.execution import termination
from peercron.execution.constants import SWEEP_S_MIN
from peercron.execution.host_processes import descendants, kill_descendants
from peercron.execution.termination import Termination


def test_term_is_sent_once_and_kill_again_and_again(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[object] = []
    monkeypatch.setattr(termination, "descendants", lambda root: [root + 1])
    monkeypatch.setattr(termination, "send_signal_to_all", lambda pids, number: sent.append((pids, number)))
    monkeypatch.setattr(termination, "catches", lambda *_: False)
    monkeypatch.setattr(termination, "is_running", lambda _: True)
    monkeypatch.setattr(termination, "kill_descendants", sent.append)
    ending = Termination(7)
    for now in (10.0, 11.0):
        ending.advance(now, kill_at=12.0)
        assert ending.wake_at == 12.0, "nothing is done until the time of KILL"
    assert sent == [([8], signal.SIGTERM)]
    ending.advance(12.0, kill_at=12.0)
    ending.advance(12.0, kill_at=12.0)
    assert sent[1:] == [7]
    assert ending.wake_at == 12.0 + SWEEP_S_MIN
    ending.advance(ending.wake_at, kill_at=12.0)
    assert sent[1:] == [7, 7]


@contextmanager
def shell_below_root(script):
    """Yield a process that adopts orphans, as a shepherd does. It prints the exit status of each of its children."""
    code = f"""
import os
from peercron.system import linux
linux.become_subreaper()
os.posix_spawn("/bin/sh", ["sh", "-c", {script!r}], os.environ)
for _ in range(2):
    print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
"""
    with subprocess.Popen([sys.executable, "-c", code], stdin=PIPE, stdout=PIPE, text=True, bufsize=1) as root:
        try:
            assert root.stdout.readline() == "ready\n"
            yield root
        finally:
            kill_descendants(root.pid)
            root.kill()


@pytest.mark.processes
def test_a_child_that_is_forked_between_the_search_and_the_signal_gets_term_too(monkeypatch):
    with shell_below_root("echo ready; read _; sh -c 'echo forked; read _'; true") as root:

        def search_and_let_fork(pid):
            found = descendants(pid)
            print(file=root.stdin)
            assert root.stdout.readline() == "forked\n"
            monkeypatch.setattr(termination, "descendants", descendants)
            return found

        monkeypatch.setattr(termination, "descendants", search_and_let_fork)
        ending = Termination(root.pid)
        ending.advance(0, kill_at=60)
        assert int(root.stdout.readline()) == -signal.SIGTERM
        ending.advance(1, kill_at=60)
        assert int(root.communicate("\n")[0]) == -signal.SIGTERM


@pytest.mark.processes
def test_a_cleanup_that_outlives_its_shell_gets_no_term():
    with shell_below_root("exec 3<&0; trap 'read _ <&3 & exit 1' TERM; echo ready; while :; do :; done") as root:
        ending = Termination(root.pid)
        ending.advance(0, kill_at=60)
        assert int(root.stdout.readline()) == 1
        ending.advance(1, kill_at=60)
        assert int(root.communicate("\n")[0]) == 0
