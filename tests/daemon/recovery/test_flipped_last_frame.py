"""A flipped bit in the last frame of the log stops a member only if it is the only voter now."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from peercron.consensus.configurations import encode
from peercron.consensus.journal import JournalDamaged
from peercron.core.model.members import Configuration
from peercron.node.data_dir.data_dir import stored_identity
from peercron.node.data_dir.open_data_dir import open_replica
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.replication.state_machine import StateMachine
from tests.daemon.recovery.test_damaged_data import A, B, C, Member, offers, settings_of


def is_incomplete_after_start(path: Path) -> bool:
    identity = stored_identity(path)
    assert identity is not None
    with closing(open_replica(NodeDependencies(settings_of(path)), identity, StateMachine(A)).journal) as journal:
        return journal.incomplete


@pytest.mark.parametrize("is_compacted", [False, True])
def test_the_only_founder_of_a_grown_cluster_starts(tmp_path: Path, is_compacted: bool) -> None:
    member = Member(tmp_path / "a")
    member.admit(B, C)
    if is_compacted:
        member.snapshot()
    member.put("k1").flip("log/wal-*", b"k1")
    assert is_incomplete_after_start(member.path)


def test_the_last_voter_of_a_shrunk_cluster_drops_no_write_in_silence(tmp_path: Path) -> None:
    member = Member(tmp_path / "a", (A, B, C))
    member.journal.add(encode(Configuration(member.configuration.seats[:1])), member.journal.last[0] + 1, 1)
    member.put("k1", "k2").flip("log/wal-*", b"k2")
    with pytest.raises(JournalDamaged):
        is_incomplete_after_start(member.path)
    assert offers(member.path)["from_log"]["keys"] == 1
