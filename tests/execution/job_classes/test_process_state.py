"""Which changes of a run keep its process from serving another run."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.processes

#: Makes each change in a forked child, and prints those after which the child may serve another run.
PROGRAM = """
import ctypes, io, json, mmap, os, resource, signal, sys, threading, time
from peercron.execution.job_classes.process_state import ProcessState

libc, clean = ctypes.CDLL(None), []
for change in json.loads(sys.argv[1]):
    if not (pid := os.fork()):
        state = ProcessState()
        state.begin_run().run(exec, change, globals())
        os._exit(10 + state.restore())
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert code in (10, 11), change
    clean += [change] * (code - 10)
print(json.dumps(clean))
"""
HARMLESS = [
    "os.environ['A'] = 'b'; os.chdir('/')",
    "os.system('true')",
    "thread = threading.Thread(); thread.start(); thread.join()",
    "threading.Thread(target=time.sleep, args=(9,), name='sentry-sdk.BackgroundWorker').start()",
    "b'x' * (64 << 20)",
]
LASTING = [
    "threading.Thread(target=time.sleep, args=(9,)).start()",
    "libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)",
    "os.posix_spawn('/bin/true', ['true'], {})",
    "os.umask(0o123)",
    "resource.setrlimit(resource.RLIMIT_NOFILE, (99, 99))",
    "signal.signal(signal.SIGUSR1, print)",
    "signal.alarm(60)",
    "os.dup2(os.open(os.devnull, os.O_WRONLY), 1)",
    "sys.stdout = io.StringIO()",
    "sys.stderr.close()",
    "kept = b'x' * (260 << 20)",
    """os.system(f'{sys.executable} -S -c "bytes(1) * (64 << 20)"')""",
]


def test_a_process_is_not_used_again_after_a_change_that_cannot_be_undone() -> None:
    command = [sys.executable, "-c", PROGRAM, json.dumps(HARMLESS + LASTING)]
    assert json.loads(subprocess.check_output(command, timeout=120)) == HARMLESS


ISOLATION = """
import sys, threading
import django, sentry_sdk
from django.conf import settings
from django.db import connections

import peercron
from peercron.execution import class_process
from peercron.execution.job_classes.process_exit import ProcessExit
from peercron.execution.job_classes.process_state import ProcessState

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1]}})
django.setup()
events, used = [], []

class InMemory(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        pass

def keep(event, _):
    events.append(event)

sentry_sdk.init("http://a@sentry.invalid/1", transport=InMemory, before_send=keep, default_integrations=False)
sentry_sdk.set_tag("shop", "north")

@peercron.job(timeout="1m")
def visits(user: str = ""):
    if user:
        sentry_sdk.set_user({"id": user})
    sentry_sdk.capture_message("visit")
    connections["default"].ensure_connection()
    used.append(connections["default"])

class Shepherd:
    def send(self, **message):
        assert "failed" not in message, message

variables = dict.fromkeys(("JOB", "RUN_ID", "ATTEMPT", "NODE", "FENCING_TOKEN", "URL", "TOKEN"), "1")
environment = {f"PEERCRON_{name}": value for name, value in (variables | {"SLOT": "2026-12-01T10:00:00Z"}).items()}
state, own = ProcessState(), ProcessExit(Shepherd().send)
for params in ([["user", "ann"]], []):
    work = {"ca": "", "deadline_ms": 0, "checkpoint": "", "params": params}
    class_process._run_and_stay(visits, {"environment": environment, "cwd": "", "work": work}, Shepherd(), state, own)
print([(event.get("user"), event["tags"]) for event in events], [each.connection for each in used], len(set(used)))
"""


def test_a_run_has_the_sentry_scope_of_the_imports_and_a_django_connection_of_its_own(tmp_path: Path) -> None:
    pytest.importorskip("django")
    pytest.importorskip("sentry_sdk")
    output = subprocess.check_output([sys.executable, "-c", ISOLATION, f"{tmp_path}/db"], text=True, timeout=120)
    assert output == "[({'id': 'ann'}, {'shop': 'north'}), (None, {'shop': 'north'})] [None, None] 2\n"
