"""No run is refused because its function has moved to another module, or back."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.applications import App, free_addresses, until
from tests.e2e.worker_processes import fleet_in

#: The node looks modules up in a class process, which is slower than the start of the first run.
HEAD = "import peercron, sys, time\nif 'class_process' in str(sys.orig_argv): time.sleep(0.5)\n"
OTHER = f"{HEAD}@peercron.job\ndef other(): ...\n"
WORK = f"{HEAD}@peercron.job\ndef work(): print('done in', __name__, flush=True)\n"
#: Makes one call when its file `PID.call` appears.
PROGRAM = """
import os, pathlib, peercron, sys, time
peercron.start_in_thread(jobs=sys.argv[1:], in_process=True).ready(90)
call = pathlib.Path(f"{os.getpid()}.call")
while not call.exists():
    time.sleep(0.05)
sys.modules[sys.argv[1]].work.enqueue_sync()
call.unlink()
time.sleep(300)
"""


def write(folder: Path, **modules: str) -> list[str]:
    for path in folder.glob("*.py"):
        path.unlink()
    for name, text in modules.items():
        (folder / f"{name}.py").write_text(text, encoding="utf-8")
    return [sys.executable, "-B", "-c", PROGRAM, *modules]


def call(folder: Path, pid: int) -> None:
    (path := folder / f"{pid}.call").touch()
    until(lambda: not path.exists(), "a call")


@pytest.mark.parametrize(
    ("role", "stays"), [("worker", False), ("worker", True), ("voter", True)], ids=["worker", "worker-both", "both"]
)
def test_a_call_that_is_due_at_the_first_start_after_a_move_runs(tmp_path: Path, role: str, stays: bool) -> None:
    with ExitStack() as stack:
        environ = {"PEERCRON_PEERS": free_addresses(1)[0]}
        if role == "worker":
            fleet = stack.enter_context(fleet_in(tmp_path))
            voter, body = fleet.cluster.nodes[0], {"name": "a", "scopes": ["worker"], "group": "a"}
            environ = {"PEERCRON_ROLE": role, "PEERCRON_ADDR": f"http://{voter.host}:{voter.http_port}"}
            environ["PEERCRON_TOKEN"] = fleet.request("POST", "/v1/tokens", body | {"namespace": "default"})["token"]
        folder = tmp_path / "app"
        app = stack.enter_context(App(folder / "peercron-data", HOME=str(folder), **environ))
        old = app.start(*write(folder, jobs=WORK), cwd=folder)
        call(folder, old.pid)
        until(lambda: "done in jobs" in app.log, "the first call")
        old.terminate()
        until(lambda: not app.has_node, "the end of the node")
        assert app.start(sys.executable, "-Bc", "import jobs; jobs.work.enqueue_sync()", cwd=folder).wait(90) == 0
        app.start(*write(folder, **({"jobs": OTHER} if stays else {}), tasks=WORK), cwd=folder)
        until(lambda: "done in tasks" in app.log or "refused" in app.log, "the second call")
        assert "refused" not in app.log


def test_a_rename_is_rolled_back_although_the_files_return_late(tmp_path: Path) -> None:
    def target() -> str:
        return str(app.get("/v1/jobs/work"))

    with App(tmp_path / "peercron-data", PEERCRON_PEERS=free_addresses(1)[0], HOME=str(tmp_path)) as app:
        old = app.start(*write(tmp_path, jobs=WORK), cwd=tmp_path)
        until(lambda: "jobs:work" in target(), "the job")
        new = app.start(*write(tmp_path, tasks=WORK), cwd=tmp_path)
        until(lambda: "tasks:work" in target(), "the move")
        # Each import looks the modules up twice.
        write(tmp_path, tasks=f"{WORK}open('look-ups', 'a').write('.')")
        (look_ups := tmp_path / "look-ups").touch()
        new.kill()
        until(lambda: look_ups.stat().st_size >= 2, "the import after the end of the new process")
        write(tmp_path, jobs=WORK)
        call(tmp_path, old.pid)
        until(lambda: "done in jobs" in app.log or "refused" in app.log, "the call")
        assert "refused" not in app.log
        assert "jobs:work" in target()
