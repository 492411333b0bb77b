"""Commands find the node that runs in their folder, and no node that another user has put there."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest

from peercron.client.application import locate
from peercron.client.node_directory import NodeRecord, write_record
from peercron.client.node_in_folder import node_in_folder
from peercron.errors import Unreachable


@pytest.fixture
def run_node(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("secret").write_text("s" * 32)
    with ExitStack() as stack:

        def run(name, address, *, serves=True):
            (folder := Path("peercron-data", name)).mkdir(parents=True)
            record = NodeRecord(address, (f"http://{address}",), secret_file="secret")
            stack.callback(os.close, write_record(folder, record, serves=serves))
            return folder

        yield run


def test_a_running_node_is_found_with_a_credential(run_node):
    run_node("old", "127.0.0.1:8400", serves=False)
    run_node("n1", "127.0.0.1:8500")
    assert (locate().addresses, locate().credential[:9]) == (("http://127.0.0.1:8500",), "pcr_root_")


@pytest.mark.parametrize("address", ["127.0.0.1:8500", "127.0.0.2:8400", "127.0.0.1:8400"])
def test_a_stopped_node_does_not_lead_to_whichever_cluster_has_the_default_port(run_node, address):
    run_node("n1", address, serves=False)
    with pytest.raises(Unreachable, match=f"does not run: http://{address}"):
        locate()


def test_of_several_nodes_only_that_at_the_default_port_of_this_host_counts(run_node):
    run_node("a", "127.0.0.1:8401")
    run_node("b", "127.0.0.1:8402")
    with pytest.raises(Unreachable, match="several nodes"):
        locate()
    run_node("c", "192.0.2.1:8400")
    run_node("d", "127.0.0.2:8400")
    assert locate().addresses == ("http://127.0.0.2:8400",)


def test_the_variable_of_the_data_directory_chooses_the_node(run_node, monkeypatch):
    run_node("a", "127.0.0.1:8400")
    monkeypatch.setenv("PEERCRON_DATA_DIR", str(run_node("b", "127.0.0.1:8401")))
    assert locate().addresses == ("http://127.0.0.1:8401",)


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to give files to another user")
def test_the_node_of_another_user_counts_only_in_that_users_folder_and_gives_no_credential(run_node):
    os.chown(run_node("planted", "127.0.0.1:1") / "node.json", 65_534, -1)
    assert node_in_folder() is None
    os.chown(".", 65_534, -1)
    assert (locate().addresses, locate().credential) == (("http://127.0.0.1:1",), "")
