"""Commands find the node that runs in their folder, and no node that another user has put there."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from peercron.client.node_directory import NodeRecord, write_record
from peercron.client.node_in_folder import node_in_folder


@pytest.fixture
def run_node(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:

        def run(name, url, *, serves=True):
            (folder := Path("peercron-data", name)).mkdir(parents=True)
            stack.callback(os.close, write_record(folder, NodeRecord(urls=(url,)), serves=serves))
            return folder

        yield run


def test_only_a_running_node_is_found(run_node):
    run_node("old", "http://127.0.0.1:8400", serves=False)
    assert node_in_folder() is None
    folder = run_node("n1", "https://127.0.0.1:8500")
    assert (node_in_folder().folder, node_in_folder().is_own) == (folder, True)


def test_of_several_nodes_only_that_at_the_default_port_of_this_host_counts(run_node):
    run_node("a", "http://127.0.0.1:8401")
    run_node("b", "http://192.0.2.1:8400")
    assert node_in_folder() is None
    folder = run_node("c", "http://127.0.0.1:8400")
    assert node_in_folder().folder == folder


def test_the_variable_of_the_data_directory_chooses_the_node(run_node, monkeypatch):
    run_node("a", "http://127.0.0.1:8400")
    monkeypatch.setenv("PEERCRON_DATA_DIR", str(folder := run_node("b", "http://127.0.0.1:8401")))
    assert node_in_folder().folder == folder


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to give files to another user")
def test_the_node_of_another_user_counts_only_in_that_users_folder_and_gives_no_credential(run_node):
    os.chown(run_node("planted", "http://127.0.0.1:1") / "node.json", 65_534, -1)
    assert node_in_folder() is None
    os.chown(".", 65_534, -1)
    assert not node_in_folder().is_own
