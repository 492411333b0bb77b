"""The programs on the pages for Python, Django and FastAPI work as written."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest

from peercron.client import SyncClient
from peercron.errors import PeercronError
from tests.e2e.applications import App, free_addresses
from tests.e2e.processes import wait_for
from tests.reserved_ports import free_ports
from tests.style.docs_pages import code_blocks
from tests.style.shown_output import is_shown

START_S = 120.0
STOP_S = 60.0
#: On a busy machine, Uvicorn would kill workers that start slowly.
PATIENT = ("--timeout-worker-healthcheck", "120")
pytestmark = pytest.mark.timeout(300)


class Application:
    """An application from a page of docs/, in its own folder and with free addresses."""

    def __init__(self, folder: Path, page: str) -> None:
        self.folder, self.page, self.port = folder, page, free_ports(1)[0]
        peers = free_addresses()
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
    def process(self, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        """During the `with` block, run Python with these arguments. Its output goes to `log`."""
        with App(self.folder / "peercron-data") as app:  # it ends the node, which would outlive a server
            process = app.start(sys.executable, *arguments, cwd=self.folder, **self.environ)
            try:
                yield process
            finally:
                process.terminate()
                process.wait(STOP_S)

    def server(self, start: str, *more: str) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
        """Return a `process` for the command on the page that begins with `start`."""
        lines = [line for block in code_blocks(self.page, "sh") for line in block.text.splitlines()]
        commands = [line.partition("#")[0].rpartition("&&")[2].strip() for line in lines]
        (command,) = [each.split() for each in commands if each.startswith(f"{start} ")]
        return self.process("-m", *command, *more)

    @property
    def log(self) -> str:
        return App(self.folder / "peercron-data").log

    def wait_for_port(self) -> None:
        def is_open() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_for(is_open, "the server", START_S)

    def output(self, job: str) -> str:
        """Wait until the only run of a job has succeeded, and return its output."""
        wait_for(lambda: [run["state"] for run in self.cluster.jobs.runs(job)] == ["succeeded"], "the run", START_S)
        return self.cluster.jobs.find_run(self.cluster.jobs.runs(job)[0]["id"])["output_tail"]

    def request(self, path: str, method: str = "GET") -> int:
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", method=method)
        with urllib.request.urlopen(request) as answer:
            status: int = answer.status
        return status

    def json(self, path: str, method: str = "GET") -> dict[str, str]:
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}{path}", method=method)
        with urllib.request.urlopen(request) as answer:
            return dict(json.load(answer))

    def jobs(self) -> set[str]:
        with contextlib.suppress(PeercronError):
            return {job["name"] for job in self.cluster.jobs.list()}
        return set()


@pytest.fixture
def application(tmp_path: Path) -> Iterator[Callable[[str], Application]]:
    """Return a function that creates the application of a page."""
    with contextlib.ExitStack() as stack:

        def create(page: str) -> Application:
            created = Application(tmp_path, page)
            stack.callback(created.cluster.close)
            if page.endswith("django.md"):
                start_django_project(created)
            else:
                created.write_files()
            return created

        yield create


def start_django_project(project: Application) -> None:
    project.run("django", "startproject", "mysite", ".")
    project.run("django", "startapp", "shop")
    project.write_files()
    with (project.folder / "mysite" / "settings.py").open("a") as settings:
        settings.write(
            "EMAIL_BACKEND, EMAIL_FILE_PATH = 'django.core.mail.backends.filebased.EmailBackend', BASE_DIR / 'mails'\n"
        )
        settings.write("globals().pop('MAILERS', None)\n")  # Django 6.1 refuses both kinds of settings together
        settings.writelines(block.text for block in code_blocks(project.page) if block.text.startswith("TASKS"))
    project.environ["DJANGO_SETTINGS_MODULE"] = "mysite.settings"


def test_the_django_project_runs_its_jobs_and_tests(application, tmp_path: Path) -> None:
    project = application("docs/django.md")
    if find_spec("django.tasks") is None:
        tasks = tmp_path / "shop" / "tasks.py"
        tasks.write_text(tasks.read_text().replace("django.tasks", "django_tasks"))
    (tmp_path / "mysite" / "urls.py").write_text(
        "from django.urls import path\nfrom shop.views import progress, register\n"
        "urlpatterns = [path('register', register), path('progress', progress)]\n"
    )
    project.run("django", "migrate")
    assert "Ran 2 tests" in project.run("django", "test", "--pythonpath", ".")
    with project.server("gunicorn", "--preload", "--bind", f"127.0.0.1:{project.port}"):
        wait_for(lambda: project.jobs() == {"delete-expired-sessions", "django-default"}, "the jobs", START_S)
        (shown,) = code_blocks(project.page, "text")
        assert is_shown(listed := project.run("peercron", "job", "list"), shown.text), listed
        task = project.json("/register?name=ann&email=ann@shop.example")["task"]
        sent_to = wait_for(lambda: project.json(f"/progress?task={task}")["sent_to"], "the task's result", START_S)
        assert sent_to == "ann@shop.example"
    (mail,) = tmp_path.glob("mails/*")
    assert "To: ann@shop.example" in mail.read_text()


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_the_fastapi_application_runs_its_jobs_and_tests(application, loop: str) -> None:
    shop = application("docs/fastapi.md")
    assert "2 passed" in shop.run("pytest", "-q", "-p", "no:cacheprovider")
    with shop.server("uvicorn", "--port", str(shop.port), "--loop", loop, *PATIENT):
        wait_for(lambda: shop.jobs() == {"refresh-prices", "send-receipt"}, "the jobs", START_S)
        assert shop.request("/orders/7", "POST") == 200
        assert shop.output("send-receipt") == "1 receipts for order 7\n"
        wait_for(lambda: "in refresh_prices\n    raise RuntimeError(" in shop.log, "the traceback", START_S)
        (shown,) = code_blocks(shop.page, "text")
        assert is_shown(shop.log, f"...\n{shown.text}...\n"), shop.log


def test_ten_lines_lead_from_pip_install_to_a_traceback_in_the_log(application) -> None:
    program, commands, shown = code_blocks("docs/python.md")[:3]
    lines = [line for line in (program.text + commands.text).splitlines() if line and not line.startswith("#")]
    assert len(lines) <= 10
    app = application("docs/python.md")
    first, *traceback = shown.text.replace("/srv/shop", str(app.folder)).splitlines(keepends=True)
    with app.process("app.py") as process:
        wait_for(lambda: first.partition(", attempt")[2] + "".join(traceback) in app.log, "the traceback", START_S)
        assert first.partition("(")[0] in app.log
        assert "check-stock" in app.run("peercron", "job", "list")
        process.send_signal(signal.SIGINT)
        process.wait(STOP_S)
        assert not App(app.folder / "peercron-data").has_node


def test_a_call_right_after_the_start_returns_its_result(application) -> None:
    app = application("docs/calls.md")
    with app.process("mail.py") as process:
        assert process.wait(START_S) == 0
    assert app.log.endswith("to ann@shop.example: Hello\n5 characters sent\n")


def test_the_clients_of_the_python_pages_use_jobs_on_a_plain_node(application) -> None:
    pages, classes, functions = ("docs/python-tests.md", "docs/python.md"), "search_jobs", "report_jobs"
    *_, app = [application(page) for page in pages]
    assert "2 passed" in app.run("pytest", "-q", "-p", "no:cacheprovider", "test_shop_jobs.py")
    app.environ["PEERCRON_PEERS"] = app.environ["PEERCRON_PEERS"].partition(",")[0]
    with app.process("-m", "peercron", "--import", classes, "--import", functions, "--data-dir", "shop-node"):
        wait_for(lambda: {"thumbnails", "daily-report"} <= app.jobs(), "the jobs", START_S)
        app.run("peercron", "job", "run", "daily-report", "--param", "day=tue", "--param", "copies=2")
        assert app.output("daily-report") == "2 reports of tue\n"
        app.run("peercron", "job", "add", "reindex-shop", "--every", "30d", "--class", f"{classes}:Reindex")
        with app.server("uvicorn shop_api:app", "--port", str(app.port)):
            app.wait_for_port()
            assert app.request("/uploads/cat.png", "POST") == 200
            assert "thumbnail of cat.png" in app.output("thumbnails")
            assert app.json("/reindex", "POST")["state"] == "succeeded"
        with app.server("flask", "--port", str(app.port)):
            app.wait_for_port()
            assert app.json("/reindex", "POST")["state"] == "succeeded"
