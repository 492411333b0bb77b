"""The applications in docs/django.md and docs/fastapi.md work as written, with their jobs and tests."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest

from benchmarks.support.cluster import free_peers
from peercron.client import SyncClient
from peercron.errors import PeercronError
from tests.reserved_ports import free_ports
from tests.style.docs_pages import code_blocks
from tests.system.processes import wait_for

START_S = 60.0
STOP_S = 30.0
pytestmark = [pytest.mark.slow, pytest.mark.timeout(300), pytest.mark.xdist_group("nodes")]


class Application:
    """An application from a page of docs/, in its own folder and with free addresses."""

    def __init__(self, folder: Path, page: str) -> None:
        self.folder, self.page, self.port = folder, page, free_ports(1)[0]
        peers = free_peers()
        urls = [f"http://127.0.0.1:{int(peer.rpartition(':')[2]) + 1_000}" for peer in peers]
        self.environ = os.environ | {"PEERCRON_PEERS": ",".join(peers), "PEERCRON_ADDR": ",".join(urls)}
        self.cluster = SyncClient(urls)

    def write_files(self) -> None:
        for block in code_blocks(self.page):
            if block.file_name:
                (self.folder / block.file_name).write_text(block.text, encoding="utf-8")

    def run(self, *command: str) -> str:
        """Run a Python module with `python -m` to its end, and return its output."""
        words = [sys.executable, "-m", *command]
        done = subprocess.run(words, cwd=self.folder, env=self.environ, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    @contextlib.contextmanager
    def server(self, program: str, *more: str) -> Iterator[None]:
        """During the `with` block, run the server with the command that the page shows."""
        lines = [line for block in code_blocks(self.page, "sh") for line in block.text.splitlines()]
        (command,) = [line.split() for line in lines if line.startswith(f"{program} ")]
        process = subprocess.Popen([sys.executable, "-m", *command, *more], cwd=self.folder, env=self.environ)
        try:
            yield
        finally:
            process.terminate()
            process.wait(STOP_S)
            self.cluster.close()

    def request(self, path: str, method: str = "GET") -> int:
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", method=method)
        with urllib.request.urlopen(request) as answer:
            status: int = answer.status
        return status

    def get(self, path: str) -> dict[str, str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}") as answer:
            return dict(json.load(answer))

    def jobs(self) -> set[str]:
        with contextlib.suppress(PeercronError):
            return {job["name"] for job in self.cluster.jobs.list()}
        return set()


def test_the_django_project_runs_its_jobs_and_tests(tmp_path: Path) -> None:
    project = Application(tmp_path, "docs/django.md")
    project.run("django", "startproject", "mysite", ".")
    project.run("django", "startapp", "shop")
    project.write_files()
    with (tmp_path / "mysite" / "settings.py").open("a") as settings:
        settings.write(
            "EMAIL_BACKEND, EMAIL_FILE_PATH = 'django.core.mail.backends.filebased.EmailBackend', BASE_DIR / 'mails'\n"
        )
        settings.write("globals().pop('MAILERS', None)\n")  # Django 6.1 refuses both kinds of settings together
        settings.writelines(block.text for block in code_blocks(project.page) if block.text.startswith("TASKS"))
    if find_spec("django.tasks") is None:
        tasks = tmp_path / "shop" / "tasks.py"
        tasks.write_text(tasks.read_text().replace("django.tasks", "django_tasks"))
    (tmp_path / "mysite" / "urls.py").write_text(
        "from django.urls import path\nfrom shop.views import progress, register\n"
        "urlpatterns = [path('register', register), path('progress', progress)]\n"
    )
    project.environ["DJANGO_SETTINGS_MODULE"] = "mysite.settings"
    project.run("django", "migrate")
    assert "Ran 1 test" in project.run("django", "test", "--pythonpath", ".")
    with project.server("gunicorn", "--preload", "--bind", f"127.0.0.1:{project.port}"):
        wait_for(lambda: project.jobs() == {"delete-expired-sessions", "django-default"}, "the jobs", START_S)
        task = project.get("/register?name=ann&email=ann@shop.example")["task"]
        sent_to = wait_for(lambda: project.get(f"/progress?task={task}")["sent_to"], "the task's result", START_S)
        assert sent_to == "ann@shop.example"
    (mail,) = tmp_path.glob("mails/*")
    assert "To: ann@shop.example" in mail.read_text()


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_the_fastapi_application_runs_its_jobs_and_tests(tmp_path: Path, loop: str) -> None:
    shop = Application(tmp_path, "docs/fastapi.md")
    shop.write_files()
    assert "2 passed" in shop.run("pytest", "-q", "-p", "no:cacheprovider")
    with shop.server("uvicorn", "--port", str(shop.port), "--loop", loop):
        wait_for(lambda: shop.jobs() == {"refresh-prices", "send-receipt"}, "the jobs", START_S)
        assert shop.request("/orders/7", "POST") == 200
        wait_for(lambda: shop.cluster.jobs.runs("send-receipt"), "the run", START_S)
        (run,) = shop.cluster.jobs.runs("send-receipt")
        wait_for(lambda: shop.cluster.jobs.find_run(run["id"])["output_tail"], "the receipt", START_S)
        assert shop.cluster.jobs.find_run(run["id"])["output_tail"] == "1 receipts for order 7\n"
