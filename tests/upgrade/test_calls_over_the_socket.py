"""An application, its commands and its node may be of this release or of the last one."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.applications import PATIENCE_S, ROOT, App, free_addresses, until
from tests.upgrade.releases import WITH_WHEEL

pytestmark = pytest.mark.processes

RELEASE = WITH_WHEEL[-1]
NEW = {"PYTHONPATH": str(ROOT)}


@pytest.fixture
def app(tmp_path):
    shutil.copy(ROOT / "tests/e2e/socket_app.py", tmp_path)
    with App(tmp_path / "data") as found:
        found.command = [sys.executable, "socket_app.py", str(found.folder), free_addresses(1)[0]]
        yield found


@contextmanager
def started(app, environ, *words):
    with open(app.folder / "log", "ab") as log:
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log, "text": True}
        where = {"cwd": app.folder.parent, "env": os.environ | environ, "start_new_session": True}
        process = subprocess.Popen([*app.command, *words], **streams, **where)
    app.processes.append(process)
    with process.stdin, process.stdout:
        yield process.stdout.readline().split()
    assert process.wait(PATIENCE_S) == 0


def has_http_server(app) -> bool:
    return "aiohttp" in Path(f"/proc/{app.nodes()[0]}/maps").read_text(encoding="utf-8")


def test_no_process_makes_the_node_load_its_http_server(app, environment_of):
    with started(app, NEW) as said, started(app, NEW, "command") as of_command:
        assert (said, of_command, has_http_server(app)) == (["True", "False"], ["True"], False)
        nodes = app.nodes()
        with started(app, environment_of(RELEASE)) as of_release:
            assert (of_release[0], app.nodes(), has_http_server(app)) == ("True", nodes, False)
    until(lambda: not app.nodes(), "the end of the node")


def test_a_command_calls_the_node_of_the_release_over_its_socket(app, environment_of):
    with started(app, environment_of(RELEASE)) as said, started(app, NEW, "command") as of_command:
        assert (said[0], of_command, has_http_server(app)) == ("True", ["True"], False)
    assert "process_disconnected" not in app.log
