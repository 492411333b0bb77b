"""A node that has given up its data joins in the place of its old member."""

from __future__ import annotations

from contextlib import closing

from peercron.node.data_dir.data_dir import DataDir, Identity
from peercron.node.membership.successor import PREDECESSOR, Predecessor, as_successor, predecessor_text
from peercron.system.config.settings import load

A, B, C = (f"127.0.0.{n}:7400" for n in (1, 2, 3))


def test_join_is_asked_before_the_old_peers_which_may_be_another_cluster(tmp_path) -> None:
    with closing(DataDir(tmp_path)) as data_dir:
        data_dir.write(Identity("", "new", "cafe", B, (), 0))
        data_dir.write_note(PREDECESSOR, predecessor_text(Predecessor(peers=(C, A))))
        assert as_successor(load({"join": A, "self": B}, {}), data_dir).join == (A, C)
