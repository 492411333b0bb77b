"""The cases in which `enqueue` starts the node of an application that is down. `tests/e2e` has the whole way."""

from __future__ import annotations

import os
import sys
from unittest.mock import Mock

import pytest

from peercron.client import application
from peercron.client.launcher import node_for_calls
from peercron.client.launcher.node_spec import node_spec
from peercron.client.node_directory import NodeRecord, write_record
from peercron.embedded.peers import read_peers
from peercron.errors import ConfigError


def remember(folder, peers=None):
    node_for_calls.remember(folder, node_spec(read_peers(peers, None, {}), ["--profile", "lan"], leaves=False))


@pytest.fixture
def starter(tmp_path, monkeypatch):
    """Return the class that starts nodes, in a management command of an application whose node has ended."""
    for name in ("PEERCRON_ADDR", "PEERCRON_URL", "PEERCRON_EMBEDDED", "PYTEST_VERSION"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.delitem(sys.modules, "pytest")
    monkeypatch.setattr(sys, "argv", ["manage.py", "send_reminders"])
    monkeypatch.setattr(application, "_current", application.Application(tmp_path))
    monkeypatch.setattr(node_for_calls, "NodeStarter", starter := Mock())
    os.close(write_record(tmp_path, NodeRecord(directory="own"), serves=False))
    (tmp_path / "own").mkdir()
    (tmp_path / "own/identity.json").touch()
    remember(tmp_path)
    return starter


def test_the_node_has_the_options_of_the_last_one_and_only_stores(starter) -> None:
    node_for_calls.start_if_down()
    spec = starter.call_args.args[1]
    assert (spec["options"], spec["only_stores"]) == (["--profile", "lan"], True)
    starter.return_value.try_start.assert_called_once()


CASES = {
    "a test": lambda patch, _: patch.setattr(sys, "argv", ["manage.py", "test"]),
    "switched off": lambda patch, _: patch.setenv("PEERCRON_EMBEDDED", "0"),
    "another cluster": lambda patch, _: patch.setenv("PEERCRON_ADDR", "http://127.0.0.1:1"),
    "another user": lambda patch, folder: patch.setattr(os, "geteuid", lambda: folder.stat().st_uid + 1),
    "attached": lambda patch, _: patch.setattr(application._current, "is_attached", True),
    "no data": lambda _, folder: (folder / "own/identity.json").unlink(),
    "several hosts": lambda _, folder: remember(folder, "a:7400,b:7400,c:7400"),
}


@pytest.mark.parametrize("case", CASES)
def test_no_node_starts_where_it_would_do_harm(starter, monkeypatch, tmp_path, case) -> None:
    CASES[case](monkeypatch, tmp_path)
    node_for_calls.start_if_down()
    starter.assert_not_called()


def test_a_command_must_have_the_settings_of_the_application(starter, monkeypatch, tmp_path) -> None:
    monkeypatch.setenv("PEERCRON_SECRET", "do not store me")
    remember(tmp_path)
    monkeypatch.delenv("PEERCRON_SECRET")
    with pytest.raises(ConfigError, match="set PEERCRON_SECRET"):
        node_for_calls.start_if_down()
    assert b"do not store me" not in (tmp_path / node_for_calls.LAST_SPEC).read_bytes()
