"""A test's calls reach only a cluster that the test has chosen. `tests/e2e` has the whole way."""

from __future__ import annotations

import sys
from unittest.mock import Mock

import pytest

from peercron import Node, job
from peercron.client import application, own_cluster
from peercron.client.node_directory import DEFAULT_FOLDER, START_LOCK
from peercron.errors import ConfigError


@job
def remind() -> None: ...


@pytest.fixture(autouse=True)
def connect(monkeypatch, tmp_path):
    """Return the function that would connect to a node. All its answers say that no call was cancelled."""
    connect = Mock()
    connect.return_value.request_under.return_value.json = {"id": None}
    monkeypatch.setattr(own_cluster, "connect", connect)
    monkeypatch.chdir(tmp_path)
    return connect


@pytest.mark.parametrize("command", ["manage.py test", "pytest"])
@pytest.mark.parametrize("embedded", ["", "0"])
@pytest.mark.parametrize("has_directory", [False, True])
def test_a_test_reaches_no_cluster_that_it_only_finds(connect, monkeypatch, tmp_path, command, embedded, has_directory):
    monkeypatch.setattr(sys, "argv", command.split())
    monkeypatch.setenv("PEERCRON_EMBEDDED", embedded)
    if has_directory:
        (tmp_path / DEFAULT_FOLDER).mkdir()
        (tmp_path / DEFAULT_FOLDER / START_LOCK).touch()
    for use in (remind.enqueue_sync, lambda: remind.cancel_sync(1), remind.get_call(1).result_sync):
        with pytest.raises(ConfigError, match="InlineCalls"):
            use()
    connect.assert_not_called()


def as_attached(patch):
    patch.setattr(application.find_application(), "is_attached", True)
    patch.setattr(application, "locate", lambda: application.Location(()))


CHOICES = {
    "an address": lambda patch: patch.setenv("PEERCRON_ADDR", "http://127.0.0.1:1"),
    "switched on": lambda patch: patch.setenv("PEERCRON_EMBEDDED", "1"),
    "a node of its own": as_attached,
    "only a client of peers": lambda _: Node("127.0.0.1:1", enabled=False),
}


@pytest.mark.parametrize("choice", CHOICES)
def test_a_test_reaches_the_cluster_that_it_has_chosen(connect, monkeypatch, choice):
    Node("127.0.0.1:1")  # that of the application is no choice of the test
    with pytest.raises(ConfigError):
        remind.cancel_sync(1)
    CHOICES[choice](monkeypatch)
    assert remind.cancel_sync(1) is False
    connect.assert_called_once()
