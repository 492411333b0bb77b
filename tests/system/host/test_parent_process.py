"""If PEERCRON_PARENT is set, a node ends when its parent ends. A node can also wait until its parent lets it start."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from peercron.system.host.parent_process import VARIABLE, WAIT_VARIABLE

pytestmark = pytest.mark.processes

CHILD = """
import os, time
from peercron.system.host.parent_process import end_with_parent
end_with_parent(os.environ)
print("started", os.environ.get("PEERCRON_PARENT"), flush=True)
time.sleep(60)
"""
PARENT = f"""
import os, subprocess, sys
environ = os.environ | {{"{VARIABLE}": str(os.getpid())}}
child = subprocess.Popen([sys.executable, "-c", {CHILD!r}], stdout=subprocess.PIPE, env=environ)
print(child.stdout.readline().decode(), flush=True)
os._exit(0)
"""


def test_the_kernel_ends_a_process_with_its_parent() -> None:
    # The child inherits stderr, so `run` also waits for the child, and would time out if the kernel did not end it.
    command = [sys.executable, "-c", PARENT]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=30, check=True)
    assert done.stdout.split() == [b"started", b"None"], "jobs must not inherit the variable"


def test_a_process_whose_parent_is_gone_already_ends_at_once() -> None:
    environ = os.environ | {VARIABLE: "1"}
    done = subprocess.run([sys.executable, "-c", CHILD], capture_output=True, env=environ, timeout=30, check=True)
    assert done.stdout == b""


PREPARED_CHILD = """
import os
from peercron.system.host.parent_process import wait_for_parent
wait_for_parent(os.environ)
print("started", os.environ.get("PEERCRON_PARENT_STARTS"))
"""


@pytest.mark.parametrize(
    ("value", "sent", "output"),
    [("1", "\n", ["started", "None"]), ("1", "", []), ("", "", ["started", "None"])],
)
def test_a_prepared_node_starts_when_its_parent_says_so(value: str, sent: str, output: list[str]) -> None:
    environ = os.environ | ({WAIT_VARIABLE: value} if value else {})
    command = [sys.executable, "-c", PREPARED_CHILD]
    done = subprocess.run(command, input=sent, capture_output=True, text=True, env=environ, timeout=30, check=True)
    assert done.stdout.split() == output
