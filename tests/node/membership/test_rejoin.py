"""With --rejoin, a node whose membership has ended starts as a new member."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from peercron.errors import DiskFull
from peercron.node import Node
from peercron.node.data_dir.data_dir import DataDir
from peercron.node.history.forks import Author
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership.rejoin import RECOVERED_ELSEWHERE, prepare_rejoin, record_end
from peercron.system.config.settings import Settings, load
from tests.node.history.rows import MONDAY, row
from tests.reserved_ports import free_port


def prepared(settings: Settings) -> Settings:
    return prepare_rejoin(settings, NodeDependencies(settings))


async def test_a_founder_that_was_removed_joins_the_others(tmp_path: Path) -> None:
    own, other = f"127.0.0.1:{free_port()}", "127.0.0.1:1"
    settings = load({"peers": f"{own},{other}", "self": own, "data_dir": str(tmp_path), "rejoin": True}, {})
    assert prepared(settings) is settings, "a new node founds its cluster"
    await Node(settings).stop()
    assert prepared(settings) is settings, "the membership of the node has not ended"
    dependencies = NodeDependencies(settings)
    data_dir = dependencies.data_dir()
    founder = data_dir.read()
    record_end(data_dir, "removed")
    (tmp_path / "history").mkdir()
    data_dir.close()
    for _ in range(2):  # the second start comes before a member has admitted the node
        after = prepared(settings)
        assert (after.peers, after.join) == ((), (other,))
    data_dir = dependencies.data_dir()
    member = data_dir.read()
    data_dir.close()
    assert founder is not None
    assert member is not None
    assert (founder.member, member.cluster) == (own, "")
    assert member.member != own, "the cluster would reject the old id"
    assert not [name for name in dependencies.disk().names() if name.startswith("wal-")]
    assert (tmp_path / "history").exists()


async def test_a_replica_brings_its_history_to_a_recovered_cluster(tmp_path: Path) -> None:
    own = f"127.0.0.1:{free_port()}"
    settings = load({"peers": f"{own},127.0.0.1:1", "self": own, "data_dir": str(tmp_path), "rejoin": True}, {})
    node, dependencies = Node(settings), NodeDependencies(settings)
    node.membership.own.give_up(RECOVERED_ELSEWHERE)
    await node.stop()
    with closing(DataDir(tmp_path)) as data_dir:
        founder = data_dir.read()
    with closing(dependencies.history_file(founder)) as file:
        file.open()
        file.add([row(MONDAY)])
    prepared(settings)
    with closing(DataDir(tmp_path)) as data_dir:
        member = data_dir.read()
    assert (member.cluster, member.member == own) == ("", False)
    with closing(dependencies.history_file(member)) as file:
        file.open()
        assert file.first_ms() == row(MONDAY).ended_ms
        assert file.old_author == Author(founder.cluster, own)


async def test_a_removed_node_closes_its_data_also_on_a_full_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = f"127.0.0.1:{free_port()}"
    node = Node(load({"peers": own, "self": own, "data_dir": str(tmp_path)}, {}))
    node.membership.own.refused("b", "removed", "removed from this cluster")

    def write_note(*_: object) -> None:
        raise DiskFull

    monkeypatch.setattr(DataDir, "write_note", write_note)
    await node.stop()
    DataDir(tmp_path).close()


@pytest.mark.parametrize("flags", [{"peers": "app:7400", "expect": "3", "insecure": True}, {"join": "127.0.0.1:1"}])
def test_a_removed_node_looks_for_its_cluster_where_its_settings_say(tmp_path: Path, flags: dict[str, Any]) -> None:
    own = f"127.0.0.1:{free_port()}"
    settings = load({"self": own, "data_dir": str(tmp_path)} | flags, {})
    data_dir = DataDir(tmp_path)
    data_dir.newcomer(own, lambda: "cafe")
    record_end(data_dir, "removed")
    data_dir.close()
    assert prepared(settings) is settings
