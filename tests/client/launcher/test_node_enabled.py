"""The servers of an application get a node. Its management commands, tests and reloaders do not."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

import peercron
from peercron.client.launcher import node_enabled, server_processes
from peercron.client.launcher.node_enabled import Reason, reason_of_command, why_not_attached
from peercron.errors import ConfigError
from peercron.execution.job_classes import process_pool as class_process_pool


@pytest.mark.parametrize(
    "command",
    [
        "gunicorn mysite.wsgi",
        "uvicorn app:app --reload",
        "python",
        "app.py",
        "manage.py runserver --noreload",
        "flask run",
    ],
)
def test_servers_and_programs_get_a_node(command: str) -> None:
    assert not reason_of_command(command.split(), {})


@pytest.mark.parametrize(
    "command",
    [
        "manage.py migrate",
        "manage.py test",
        "manage.py shell",
        "manage.py",
        "django-admin collectstatic",
        "django check",
        "flask shell",
        "flask --app shop db upgrade",
    ],
)
def test_management_commands_get_no_node(command: str) -> None:
    assert reason_of_command(command.split(), {}) is Reason.COMMAND


def test_unittest_gets_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["python -m unittest", "discover"])
    monkeypatch.delitem(sys.modules, "pytest")
    assert why_not_attached(None) is Reason.TEST


@pytest.mark.processes
@pytest.mark.parametrize(
    ("program", "text", "expected"),
    [
        ("test_shop.py", "import unittest, shop", "TEST True"),
        ("runtests.py", "import unittest; unittest.defaultTestLoader.loadTestsFromName('shop')", "TEST False"),
        ("serve.py", "import unittest, server; server.main()", "None False"),
        ("migrate.py", "import alembic; alembic.main()", "None True"),
        ("shell.py", "import IPython; IPython.main()", "None True"),
    ],
)
def test_tests_and_tools_that_import_the_application_are_no_servers(tmp_path, program, text, expected):
    for name in ("server", "alembic", "IPython"):
        (tmp_path / f"{name}.py").write_text("def main(): import shop", encoding="utf-8")
    (tmp_path / "shop.py").write_text(
        "from peercron.client.launcher import node_enabled, server_processes\n"
        "reason = node_enabled.why_not_attached(None)\n"
        "print(reason and reason.name, server_processes.is_imported_by_script())",
        encoding="utf-8",
    )
    (tmp_path / program).write_text(text, encoding="utf-8")
    environ = os.environ | {node_enabled.VARIABLE: ""}
    printed = subprocess.check_output([sys.executable, tmp_path / program], env=environ, text=True, timeout=60)
    assert printed.strip() == expected


@pytest.mark.parametrize(
    ("command", "environ", "mark"),
    [
        ("manage.py runserver 8001", {}, "RUN_MAIN"),
        ("manage.py runserver_plus", {}, "WERKZEUG_RUN_MAIN"),
        ("flask --app shop run --debug", {}, "WERKZEUG_RUN_MAIN"),
        ("flask run", {"FLASK_DEBUG": "1"}, "WERKZEUG_RUN_MAIN"),
        ("flask run --reload", {}, "WERKZEUG_RUN_MAIN"),
    ],
)
def test_only_the_process_that_a_reloader_starts_gets_a_node(command: str, environ: dict[str, str], mark: str) -> None:
    assert reason_of_command(command.split(), environ) is Reason.RELOADER
    assert not reason_of_command(command.split(), environ | {mark: "true"})


def test_the_variable_overrides_the_guess_and_the_argument_overrides_both(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(node_enabled.VARIABLE, raising=False)
    assert why_not_attached(None), "tests get no node by default"
    assert not why_not_attached(True)
    monkeypatch.setenv(node_enabled.VARIABLE, "1")
    assert not why_not_attached(None)
    assert why_not_attached(False)
    monkeypatch.setenv(node_enabled.VARIABLE, "yes")
    with pytest.raises(ConfigError, match="PEERCRON_EMBEDDED: must be 0 or 1; got yes"):
        why_not_attached(None)


def test_a_node_and_its_workers_start_no_node_when_they_import_the_application(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/lib/python3/peercron/__main__.py", "--import", "shop"])
    assert why_not_attached(True)
    monkeypatch.setattr("sys.argv", ["-c"])
    assert not why_not_attached(True)
    monkeypatch.setattr("sys.orig_argv", ["python3", "-c", class_process_pool._PROGRAM])
    assert why_not_attached(True)


@pytest.fixture
def program(monkeypatch: pytest.MonkeyPatch, tmp_path) -> None:
    """Make this process look like a program that has only imported pytest."""
    for name in ("PYTEST_VERSION", "PYTEST_CURRENT_TEST", node_enabled.VARIABLE):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr("sys.argv", ["app.py"])
    monkeypatch.setattr("peercron.client.application._current", None)
    monkeypatch.setattr(node_enabled, "_logged", set(), raising=False)
    monkeypatch.chdir(tmp_path)


@pytest.mark.usefixtures("program")
def test_only_a_run_of_pytest_counts_as_a_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTEST_CURRENT_TEST")  # pytest has set it again after the fixtures
    assert peercron.Node().enabled, "a library has imported pytest"
    monkeypatch.setenv("PYTEST_VERSION", "9")
    assert not peercron.Node().enabled
    monkeypatch.delitem(sys.modules, "pytest")
    assert peercron.Node().enabled, "a test has started this server"


@pytest.mark.usefixtures("program")
@pytest.mark.parametrize("starts_in_thread", [False, True])
async def test_a_process_that_does_not_attach_says_so_once(monkeypatch, caplog, starts_in_thread: bool) -> None:
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    monkeypatch.setattr("sys.argv", ["manage.py", "migrate"])
    for _ in range(2):
        if starts_in_thread:
            peercron.start_in_thread()
        else:
            async with peercron.Node():
                pass
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    assert "management command: to attach it, set PEERCRON_EMBEDDED=1" in caplog.text


def test_a_library_that_imports_gunicorn_makes_no_master(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "gunicorn.arbiter", object())
    monkeypatch.setattr(signal, "getsignal", lambda _: signal.SIG_DFL)
    assert not server_processes.is_master()
    base = type("BaseApplication", (), {"__module__": "gunicorn.app.base"})
    monkeypatch.setattr(sys.modules["__main__"], "Server", type("Server", (base,), {}), raising=False)
    assert server_processes.is_master(), "the program is about to start Gunicorn"
