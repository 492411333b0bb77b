"""A running node of release 0.3.0 can still start guardians and workers after its files were upgraded."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import peercron
from peercron.execution.guardian.protocol import LineBuffer, decode, encode
from peercron.execution.leftover_processes import claim_guardian_lock

pytestmark = pytest.mark.processes

ROOT = str(Path(__file__).resolve().parents[2])
INSTALLED_IN = str(Path(peercron.__file__).parents[1])
#: A node of release 0.3.0 starts its guardian and its workers with these programs. The node may still run after its
#: files were upgraded, so the programs must work with the new files.
GUARDIAN = (
    "import sys; sys.path.append(sys.argv[1]); from peercron.execution.guardian.main import main;"
    " main(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), int(sys.argv[5]))"
)
WORKER = (
    "import json, sys; sys.path[:] = json.loads(sys.argv[1]);"
    " from peercron.execution.worker import main; main(json.loads(sys.argv[2]))"
)
MODULE = "tests.execution.job_classes"


@pytest.fixture
def guardian(tmp_path: Path) -> Iterator[socket.socket]:
    """The node's end of the socket to a guardian. The fixture starts the guardian in the same way as release 0.3.0."""
    for name in ("attempts", "output"):
        (tmp_path / name).mkdir()
    own, guardians = socket.socketpair()
    own.settimeout(20)
    lock = claim_guardian_lock(tmp_path)
    arguments = [INSTALLED_IN, str(tmp_path), str(guardians.fileno()), str(lock), "0", "guardian-of-test"]
    process = subprocess.Popen(
        [sys.executable, "-I", "-S", "-X", "utf8", "-c", GUARDIAN, *arguments],
        stdin=subprocess.DEVNULL,
        pass_fds=(guardians.fileno(), lock),
        start_new_session=True,
    )
    guardians.close()
    os.close(lock)
    yield own
    own.close()
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(5)
    process.kill()
    process.wait()


def messages(guardian: socket.socket) -> Iterator[dict[str, Any]]:
    lines = LineBuffer()
    while data := guardian.recv(65_536):
        yield from map(decode, lines.feed(data))


def test_an_old_node_can_start_a_guardian_and_run_a_job_class(guardian: socket.socket) -> None:
    work = {
        "target": f"{MODULE}:PrintsPid",
        "memory_max": 0,
        "deadline_ms": 0,
        "params": [],
        "checkpoint": "",
        "ca": "",
    }
    variables = {
        "PEERCRON_JOB": "default/job",
        "PEERCRON_RUN_ID": "uid/1",
        "PEERCRON_ATTEMPT": "1",
        "PEERCRON_SLOT": "2026-12-01T10:00:00.000Z",
        "PEERCRON_NODE": "a",
        "PEERCRON_FENCING_TOKEN": "7",
        "PEERCRON_URL": "http://127.0.0.1:1",
        "PEERCRON_TOKEN": "secret",
    }
    launch = {
        "key": "7-uid%2F1",
        "argv": [sys.executable, "-X", "utf8", "-c", WORKER, json.dumps([ROOT, *sys.path]), json.dumps([MODULE])],
        "shell": "",
        "env": [],
        "cwd": "",
        "user": "",
        "variables": variables,
        "timeout_s": 0,
        "grace_s": 10,
        "keep": False,
        "until": [],
        "held": False,
        "worker": True,
        "work": json.dumps(work),
        "processes": 1024,
    }
    received = messages(guardian)
    assert next(received)["is"] == "ready"
    guardian.sendall(encode({"do": "lease", "stop_at": float("inf"), "kill_at": float("inf")}))
    guardian.sendall(encode({"do": "assign", "worker": "", "launch": launch}))
    assert next(received).keys() == {"is", "key", "started_ms"}
    ended = next(received)
    assert (ended["is"], ended["outcome"], ended["exit_code"], ended["reason"]) == ("ended", "succeeded", 0, "")
    assert ended["output_tail"].strip().isdigit()
