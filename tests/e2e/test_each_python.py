"""The README's first steps, and the features that depend on the version and the build of Python.

These tests run on the oldest and on the newest Python, so they need no library but peercron and pytest.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

import pytest

from peercron.client.node_directory import START_LOCK, try_lock
from tests.e2e.http_client import Json
from tests.e2e.processes import LOOPBACK, Cluster, cluster_in, wait_for
from tests.reserved_ports import free_ports

README = (Path(__file__).parents[2] / "README.md").read_text(encoding="utf-8")
#: The README's example stands between these two parts of a program.
BEFORE_EXAMPLE = """
import os, sys, threading
import peercron

has_run = threading.Event()
files = [open(os.devnull) for _ in range(int(os.environ["OPEN_FILES"]))]
"""
AFTER_EXAMPLE = """
sys.exit(0 if has_run.wait(60) else "the job has not run")
"""


def replaced(text: str, pattern: str, replacement: str) -> str:
    changed, count = re.subn(pattern, replacement, text)
    assert count == 1, f"the README must have {pattern} once in {text}"
    return changed


@pytest.mark.timeout(300)  # on a busy machine, the demo must have time for its own verdict
def test_the_demo_of_the_readme_has_every_slot_once(tmp_path: Path) -> None:
    command = re.findall(r"\.venv/bin/python (-m peercron demo .*)", README)[0]
    command = replaced(replaced(command, r"--for \S+", "--for 6s"), r"--kill-leader-at \S+", "--kill-leader-at 2s")
    demo = subprocess.run(
        [sys.executable, *shlex.split(command)],
        cwd=tmp_path,
        env=os.environ | {"TMPDIR": str(tmp_path)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert demo.returncode == 0, demo.stdout
    assert "(kill -9)" in demo.stdout
    assert "hello from n" in demo.stdout
    assert "every slot is in the ledger exactly once" in demo.stdout


def has_no_node(data_dir: Path) -> bool:
    lock = try_lock(data_dir / START_LOCK)
    if lock is not None:
        os.close(lock)
    return lock is not None


@pytest.mark.parametrize("open_files", range(6))
def test_the_python_example_of_the_readme_runs_its_job(open_files: int, tmp_path: Path) -> None:
    (example,) = (
        block for block in re.findall(r"```python\n(.*?)```", README, re.DOTALL) if "start_in_thread" in block
    )
    example = replaced(example, r'cron\("[^"]+"', 'cron("* * * * * *"')
    example = replaced(example, r"\(\): \.\.\.", "(): has_run.set()")
    (tmp_path / "app.py").write_text(BEFORE_EXAMPLE + example + AFTER_EXAMPLE, encoding="utf-8")
    peer, http = (f"{LOOPBACK}:{port}" for port in free_ports(2))
    # The test runner must not switch the node off, and the default ports may belong to another test.
    own = {"PEERCRON_EMBEDDED": "1", "PEERCRON_PEERS": peer, "PEERCRON_HTTP": http, "OPEN_FILES": str(open_files)}
    program = subprocess.run(
        [sys.executable, "app.py"], cwd=tmp_path, env=os.environ | own, capture_output=True, text=True, check=False
    )
    assert program.returncode == 0, program.stderr
    assert "Traceback" not in program.stderr
    assert "has ended" not in program.stderr, "the first node must not fail"
    wait_for(lambda: has_no_node(tmp_path / "peercron-data"), "the node to end with its program")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster_in(tmp_path_factory.mktemp("cluster"), size=1, forked=False) as started:
        yield started


def ended_run(cluster: Cluster, job: str) -> Json:
    (run,) = wait_for(lambda: [run for run in cluster.runs(job) if run["finished_at"]], f"the end of {job}")
    return run


def test_the_body_of_a_webhook_is_the_input_of_the_command(cluster: Cluster, tmp_path: Path) -> None:
    cluster.add_job({"name": "pushed", "webhook": True, "shell": "cat /dev/stdin > body", "cwd": str(tmp_path)})
    cluster.request("POST", "/v1/hooks/pushed", {"ref": "main"})
    assert ended_run(cluster, "pushed")["state"] == "succeeded"
    assert (tmp_path / "body").read_text() == '{"ref": "main"}'


def test_a_command_that_times_out_gets_term_and_after_its_grace_kill(cluster: Cluster, tmp_path: Path) -> None:
    shell = "trap 'echo TERM >> signals' TERM; echo $$ > pid; for _ in 1 2 3; do sleep 60 & wait; done"
    cluster.add_job({"name": "stubborn", "shell": shell, "cwd": str(tmp_path), "timeout": "2s", "kill_grace": "1s"})
    cluster.request("POST", "/v1/jobs/stubborn:run", {})
    run = ended_run(cluster, "stubborn")
    assert run["state"] == "timed_out"
    assert (tmp_path / "signals").read_text() == "TERM\n"
    assert not Path("/proc", (tmp_path / "pid").read_text().strip()).exists()
    created, finished = (datetime.fromisoformat(run[key]) for key in ("created_at", "finished_at"))
    assert (finished - created).total_seconds() >= 2 + 1, "KILL must wait for the end of the grace"
