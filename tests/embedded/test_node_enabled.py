"""The servers of an application get a node. Its management commands, tests and reloaders do not."""

from __future__ import annotations

import pytest

from peercron.embedded import node_enabled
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
    assert node_enabled.serves_requests(command.split(), {})


@pytest.mark.parametrize(
    "command",
    [
        *("manage.py migrate", "manage.py test", "manage.py shell", "manage.py", "django-admin collectstatic"),
        *("django check", "flask shell", "flask --app shop db upgrade"),
    ],
)
def test_management_commands_get_no_node(command: str) -> None:
    assert not node_enabled.serves_requests(command.split(), {})


def test_unittest_gets_no_node() -> None:
    assert not node_enabled.serves_requests(["python -m unittest", "discover"], {})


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
    assert not node_enabled.serves_requests(command.split(), environ)
    assert node_enabled.serves_requests(command.split(), environ | {mark: "true"})


def test_the_variable_overrides_the_guess_and_the_argument_overrides_both(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(node_enabled.VARIABLE, raising=False)
    assert not node_enabled.is_enabled(None), "tests get no node by default"
    assert node_enabled.is_enabled(True)
    monkeypatch.setenv(node_enabled.VARIABLE, "1")
    assert node_enabled.is_enabled(None)
    assert not node_enabled.is_enabled(False)
    monkeypatch.setenv(node_enabled.VARIABLE, "yes")
    with pytest.raises(ConfigError, match="PEERCRON_EMBEDDED: must be 0 or 1; got yes"):
        node_enabled.is_enabled(None)


def test_a_node_and_its_workers_start_no_node_when_they_import_the_application(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["/usr/lib/python3/peercron/__main__.py", "--import", "shop"])
    assert not node_enabled.is_enabled(True)
    monkeypatch.setattr("sys.argv", ["-c"])
    assert node_enabled.is_enabled(True)
    monkeypatch.setattr("sys.orig_argv", ["python3", "-c", class_process_pool._PROGRAM])
    assert not node_enabled.is_enabled(True)
    monkeypatch.setattr("sys.orig_argv", ["python3", "-c", "from peercron.execution.worker import main"])
    assert not node_enabled.is_enabled(True), "a node of release 0.3.0 starts this module"
