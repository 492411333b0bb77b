"""Under each server, the examples of the pages run each slot once, and other programs take no runs from the server."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.e2e.applications import App, free_addresses, until
from tests.reserved_ports import free_ports
from tests.style.docs_pages import code_blocks

UVICORN = "-m uvicorn shop:app --port {port} --timeout-worker-healthcheck 120"
SERVERS = {
    "runserver": ("django", "manage.py runserver 127.0.0.1:{port}"),
    "gunicorn": ("django", "-m gunicorn mysite.wsgi --workers 2 --bind 127.0.0.1:{port}"),
    "gunicorn-preload": ("django", "-m gunicorn mysite.wsgi --workers 2 --bind 127.0.0.1:{port} --preload"),
    "uvicorn-reload": ("fastapi", f"{UVICORN} --reload"),
    "uvicorn-workers": ("fastapi", f"{UVICORN} --workers 2"),
}
#: Page -> the file with its jobs, and the module that a server imports.
PAGES = {"django": ("shop/jobs.py", "mysite.wsgi"), "fastapi": ("shop.py", "shop")}
TICK = """
@peercron.every("1s")
def tick(ctx):
    import os
    with open("peercron-data/calls", "a") as file:
        file.write(f"{ctx.slot.timestamp()} {os.getpid()}\\n")
"""
WAIT = "import {}, os, time; open(f'{{os.getpid()}}.imported', 'w').close(); time.sleep(300)"


def write_project(app: App, folder: Path, page: str) -> None:
    if page == "django":
        for command in ("startproject mysite .", "startapp shop"):
            assert app.start(sys.executable, "-m", "django", *command.split(), cwd=folder).wait() == 0
    jobs, _ = PAGES[page]
    for block in code_blocks(f"docs/{page}.md"):
        if block.file_name in (jobs, "mysite/wsgi.py"):
            # The example of FastAPI fails on purpose, and the tasks of Django have their own test.
            text = re.sub(r'raise RuntimeError.*|, "peercron.contrib.django.jobs"', "", block.text)
            text = text.replace("refresh_prices():", "refresh_prices(): ...")
            (folder / block.file_name).write_text(text + TICK * (block.file_name == jobs), encoding="utf-8")
    (folder / "script.py").write_text(WAIT.format(PAGES[page][1]), encoding="utf-8")


@pytest.mark.timeout(300)
@pytest.mark.parametrize("server", SERVERS)
def test_each_slot_runs_once_in_the_server_beside_a_command_and_a_script(tmp_path: Path, server: str) -> None:
    page, command = SERVERS[server]
    with App(tmp_path / "peercron-data", PEERCRON_PEERS=free_addresses(1)[0], HOME=str(tmp_path)) as app:
        write_project(app, tmp_path, page)
        app.start(sys.executable, *command.format(port=free_ports(1)[0]).split(), cwd=tmp_path)
        until(lambda: app.calls, "the first slot")
        commands = [["script.py"], ["manage.py", "shell", "-c", WAIT.format("mysite.wsgi")]][: 1 + (page == "django")]
        others = {app.start(sys.executable, *words, cwd=tmp_path, FROM_SHELL="1").pid for words in commands}
        until(lambda: all((tmp_path / f"{pid}.imported").exists() for pid in others), "the other programs")
        wanted = len(app.calls) + 3
        until(lambda: len(app.calls) >= wanted, "further slots")
        slots, pids = zip(*map(str.split, app.calls), strict=True)
        assert len(set(slots)) == len(slots)
        assert not others & set(map(int, pids))
        assert "Traceback" not in app.log


def test_a_call_that_is_due_at_the_first_start_after_a_rename_is_not_refused(tmp_path: Path) -> None:
    # The node looks the new module up in a class process, which is slower than the start of the first run.
    slow = "import sys, time\nif 'class_process' in str(sys.orig_argv): time.sleep(1)\n"
    (tmp_path / "jobs.py").write_text(
        f"{slow}import peercron\n@peercron.job\ndef work(): print('done', flush=True)\n", "utf-8"
    )
    start = "import peercron, time; peercron.start_in_thread(jobs=[{!r}], in_process=True); time.sleep(300)"
    with App(tmp_path / "peercron-data", PEERCRON_PEERS=free_addresses(1)[0], HOME=str(tmp_path)) as app:
        old = app.start(sys.executable, "-c", start.format("jobs"), cwd=tmp_path)
        until(lambda: app.get("/v1/jobs/work"), "the job")
        old.kill()
        until(lambda: not app.has_node, "the end of the node")
        assert app.start(sys.executable, "-c", "import jobs; jobs.work.enqueue_sync()", cwd=tmp_path).wait(90) == 0
        (tmp_path / "jobs.py").rename(tmp_path / "tasks.py")
        app.start(sys.executable, "-c", start.format("tasks"), cwd=tmp_path)
        until(lambda: "done\n" in app.log, "the call")
        assert "refused" not in app.log
