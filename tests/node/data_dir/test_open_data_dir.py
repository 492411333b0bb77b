"""How a node uses its data directory and its settings when it starts."""

from __future__ import annotations

import itertools
from dataclasses import replace
from pathlib import Path

import pytest

from peercron.consensus.configurations import founding
from peercron.consensus.journal import Journal
from peercron.consensus.log_entry import BLANK
from peercron.daemon.recovery.replicas import prepare_data_dir
from peercron.errors import DataDirError
from peercron.node.data_dir.data_dir import DataDir, Identity, cluster_id
from peercron.node.data_dir.open_data_dir import founders, identify, open_replica
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.settings import Settings, load
from tests.node.test_node import open_files

WRONG = "127.0.0.1:1,127.0.0.1:2,127.0.0.1:33"
RIGHT = "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"


class Dependencies(NodeDependencies):
    ids = itertools.count()

    def fresh_id(self) -> str:
        return f"id{next(self.ids)}"


def start(folder: Path, peers: str, **flags: str) -> Identity:
    """Do what a node does with its identity and its log when it starts."""
    settings: Settings = load(
        ({"peers": peers} if peers else {}) | {"self": "127.0.0.1:1", "data_dir": str(folder)} | flags, {}
    )
    dependencies, data_dir = Dependencies(settings), DataDir(folder)
    try:
        identity = identify(settings, dependencies, data_dir)
        journal(folder, identity).close()
        return identity
    finally:
        data_dir.close()


def journal(folder: Path, identity: Identity) -> Journal:
    settings = load({"peers": RIGHT, "self": "127.0.0.1:1", "data_dir": str(folder)}, {})
    return Journal(Dependencies(settings).disk(), founding(founders(identity.founders)))


def test_corrected_peers_are_used_if_the_cluster_never_had_a_leader(tmp_path: Path) -> None:
    wrong = start(tmp_path, WRONG)
    right = start(tmp_path, RIGHT)
    assert right.cluster == cluster_id("peercron", RIGHT.split(",")) != wrong.cluster
    assert right.founders == tuple(RIGHT.split(","))
    assert right.incarnation != wrong.incarnation
    assert start(tmp_path, RIGHT) == right
    assert open_files(tmp_path) == []


def test_a_corrected_self_or_cluster_is_used_too(tmp_path: Path) -> None:
    start(tmp_path, RIGHT, self="127.0.0.1:2")
    assert start(tmp_path, RIGHT).member == "127.0.0.1:1"
    assert start(tmp_path, RIGHT, cluster="payroll").cluster == cluster_id("payroll", RIGHT.split(","))


def test_a_founder_that_names_only_members_to_join_keeps_its_founders(tmp_path: Path) -> None:
    before = start(tmp_path, RIGHT)
    assert start(tmp_path, "", join="127.0.0.1:2") == before


@pytest.mark.parametrize("vote", ["127.0.0.1:2", None])
def test_a_member_that_voted_or_has_entries_keeps_its_founders(tmp_path: Path, vote: str | None) -> None:
    before = start(tmp_path, WRONG)
    log = journal(tmp_path, before)
    log.setCurrentTerm(1, vote)
    if vote is None:
        log.add(BLANK[0], 2, 1)
    log.flush()
    log.close()
    assert start(tmp_path, RIGHT) == before


def test_a_member_whose_log_was_deleted_keeps_its_founders(tmp_path: Path) -> None:
    before = start(tmp_path, WRONG)
    for file in (tmp_path / "log").iterdir():
        file.unlink()
    assert start(tmp_path, RIGHT) == before


def test_a_member_with_a_log_cannot_change_its_cluster(tmp_path: Path) -> None:
    log = journal(tmp_path, start(tmp_path, RIGHT))
    log.setCurrentTerm(1, "127.0.0.1:2")
    log.flush()
    log.close()
    with pytest.raises(DataDirError, match="belongs to the cluster peercron, but --cluster is payroll"):
        start(tmp_path, RIGHT, cluster="payroll")


def test_a_node_with_the_address_of_another_member_does_not_start(tmp_path: Path) -> None:
    identity = start(tmp_path, RIGHT)
    settings = load({"peers": RIGHT, "self": "127.0.0.1:1", "data_dir": str(tmp_path)}, {})
    for address in ("127.0.0.1:1", "127.0.0.1:9"):
        open_replica(Dependencies(settings), replace(identity, address=address), StateMachine("a"))
    said = "belongs to 127.0.0.1:1, but this node is 127.0.0.1:2, which is the address of member 127.0.0.1-2"
    with pytest.raises(DataDirError, match=said):
        open_replica(Dependencies(settings), replace(identity, address="127.0.0.1:2"), StateMachine("a"))


def test_peers_that_have_no_effect_any_more_are_named_in_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    log = journal(tmp_path, start(tmp_path, RIGHT))
    log.add(BLANK[0], 2, 1)
    log.flush()
    log.close()
    start(tmp_path, ",".join(reversed(RIGHT.split(","))))
    assert caplog.records == []
    start(tmp_path, WRONG)
    assert [record.message for record in caplog.records] == ["peers_not_needed"]


def test_a_founder_that_crashes_while_it_discards_its_log_founds_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = start(tmp_path, WRONG)
    monkeypatch.setattr(DataDir, "forget", lambda _: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        start(tmp_path, RIGHT)
    monkeypatch.undo()
    settings = load({"peers": ",".join(before.founders), "self": before.address, "data_dir": str(tmp_path)}, {})
    prepare_data_dir(settings, NodeDependencies(settings))
    assert start(tmp_path, RIGHT).founders != before.founders
