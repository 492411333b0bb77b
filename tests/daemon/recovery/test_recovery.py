"""Disaster recovery: a surviving member becomes a new cluster with all entries of its log.

Its new fencing tokens are larger than all fencing tokens of the old cluster.
"""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from peercron.cli.root import cli
from peercron.consensus.configurations import founding
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore
from peercron.core.commands import Proposal
from peercron.core.commands.members import OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Configuration, MemberInfo, Recovery, Seat
from peercron.daemon.recovery.recovery import SurvivingMember
from peercron.errors import DataDirError
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.data_dir.data_dir import DataDir, cluster_name
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.timeouts import PROFILES
from tests.open_resources import AFTER_TEST

PEERS = ("a:1", "b:1", "c:1")
SEATS = tuple(Seat(peer, peer[0], peer) for peer in PEERS)
LAN = PROFILES["lan"]


def log_entry(*commands: object) -> bytes:
    """Return a log entry with proposals of member a."""
    proposals = (pack_proposal(Proposal("a:1", 1, seq, 1, c)) for seq, c in enumerate(commands, 1))  # type: ignore[arg-type]
    return b"\x00" + pack((1, 1_000, tuple(proposals)))


@pytest.fixture
def survivor(tmp_path: Path) -> Path:
    """Return the data directory of `a`, one of three members. The last entry of the log may be uncommitted."""
    path = tmp_path / "a"
    data = DataDir(path)
    data.identify("payroll", "a:1", PEERS, lambda: "cafe")
    data.close()
    journal = Journal(FolderDisk(path / "log"), founding(Configuration(SEATS)))
    journal.setCurrentTerm(4, "b:1")
    opened = OpenSession(MemberInfo("a:1", "a", "a:1", "a:2"), 1)
    journal.add(log_entry(opened, PutKey("default", "paid", b"yes")), 2, 4)
    journal.flush()
    journal.close()
    return path


def restarted(path: Path, machine: StateMachine | None = None) -> tuple[Replica, StateMachine]:
    """Start the member, and let 20 s pass without any other member."""
    machine = machine or StateMachine("a:1")
    disk = FolderDisk(path / "log")
    AFTER_TEST.callback(disk.close)
    replica = Replica("a:1", LogStorage(Journal(disk), SnapshotStore(disk)), machine, LAN, random.Random(1), 100.0)
    for turn in range(20):
        replica.step(101.0 + turn, 1_000)
        replica.journal.flush()
    return replica, machine


def test_the_new_cluster_has_one_leader_and_all_entries_of_its_log(survivor: Path) -> None:
    found = SurvivingMember(survivor)
    assert (found.findings.members, found.findings.term, found.findings.index) == (("a", "b", "c"), 4, 2)
    found.force_new_cluster()
    found.close()
    replica, machine = restarted(survivor)
    assert replica.kernel.is_leader
    assert replica.configuration.voters == ("a:1",)
    assert machine.state.keys["default"]["paid"].value == b"yes"


def test_the_lost_members_leave_at_the_time_of_the_recovery(survivor: Path) -> None:
    found = SurvivingMember(survivor)
    found.force_new_cluster(now_ms=9_000)
    found.close()
    events = restarted(survivor)[1].state.event_log
    assert events is not None
    assert [event.at_ms for event in events.last(9) if event.what in ("recovered", "left")] == [9_000] * 3


def test_the_histories_may_differ_from_the_first_entry_that_may_be_uncommitted(survivor: Path) -> None:
    found = SurvivingMember(survivor)
    found._machine.state.level = 6
    found.force_new_cluster(now_ms=9_000)
    found.close()
    machine = StateMachine("a:1")
    machine.state.level = 6
    assert restarted(survivor, machine)[1].state.last_recoveries == (Recovery(2, 1 << GENERATION_SHIFT, 0),)


def test_a_member_alone_does_not_lead_without_recovery(survivor: Path) -> None:
    replica, machine = restarted(survivor)
    assert not replica.kernel.is_leader
    assert not machine.state.keys


def test_tokens_of_the_new_cluster_are_larger_than_all_old_ones(survivor: Path) -> None:
    before = SurvivingMember(survivor)
    before.force_new_cluster()
    before.close()
    _, machine = restarted(survivor)
    assert machine.state.generation == 2
    assert machine.state.index >= 1 << GENERATION_SHIFT


def test_each_recovery_gives_the_cluster_another_id(survivor: Path) -> None:
    ids = []
    for _ in range(3):
        found = SurvivingMember(survivor)
        ids.append(found._identity.cluster)
        found.force_new_cluster()
        found.close()
    assert len(set(ids)) == 3
    assert {cluster_name(each) for each in ids} == {"payroll"}


def test_only_the_directory_of_a_stopped_member_can_be_recovered(survivor: Path, tmp_path: Path) -> None:
    with pytest.raises(DataDirError, match="no identity"):
        SurvivingMember(tmp_path / "elsewhere")
    running = DataDir(survivor)
    with pytest.raises(DataDirError, match="in use"):
        SurvivingMember(survivor)
    running.close()


def test_a_damaged_log_cannot_become_a_cluster(survivor: Path) -> None:
    (wal,) = (survivor / "log").glob("wal-*.log")
    raw = bytearray(wal.read_bytes())
    raw[30] ^= 0xFF
    wal.write_bytes(raw)
    with pytest.raises(DataDirError, match="unreadable"):
        SurvivingMember(survivor)
    DataDir(survivor).close()  # this would fail if the directory were still locked


# The command `peercron recover`.


def recover(path: Path, *more: str, stdin: str = "") -> Result:
    return CliRunner().invoke(cli, ["recover", "--data-dir", str(path), *more], input=stdin)


def content(path: Path) -> dict[str, bytes]:
    return {str(p): p.read_bytes() for p in sorted(path.rglob("*")) if p.is_file()}


def test_recovery_creates_no_log(survivor: Path) -> None:
    for segment in (survivor / "log").iterdir():
        segment.unlink()
    before = content(survivor)
    result = recover(survivor)
    assert result.exit_code != 0
    assert content(survivor) == before, "recovery must not create a log: it would have no members, so nobody could lead"


def test_recovery_without_the_flag_changes_nothing(survivor: Path) -> None:
    before = content(survivor)
    answer = recover(survivor)
    assert answer.exit_code == 0
    assert "a, b, c" in answer.stdout
    assert "2 of term 4" in answer.stdout
    assert content(survivor) == before


@pytest.mark.parametrize(("given", "code"), [((), 2), (("--confirm", "payrol"), 1)])
def test_recovery_with_a_wrong_name_changes_nothing(survivor: Path, given: tuple[str, ...], code: int) -> None:
    before = content(survivor)
    answer = recover(survivor, "--force-new-cluster", *given)
    assert answer.exit_code == code
    assert content(survivor) == before


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to change the owner of files")
def test_a_recovery_by_root_leaves_all_files_to_the_user_of_the_node(survivor: Path) -> None:
    for path in (survivor, *survivor.rglob("*")):
        os.chown(path, 65_534, 65_534)
    assert recover(survivor, "--force-new-cluster", "--confirm", "payroll").exit_code == 0
    assert {path.stat().st_uid for path in survivor.rglob("*")} == {65_534}


def test_the_confirmed_name_founds_the_new_cluster(survivor: Path) -> None:
    answer = recover(survivor, "--force-new-cluster", "--confirm", "payroll")
    assert answer.exit_code == 0, answer.output
    assert "a is now the only member of a new cluster payroll" in answer.stderr
    assert "each other host that still has its disk, stop the node and use --from-peers" in answer.stderr
    found = SurvivingMember(survivor)
    assert found.findings.recoveries == 1
    found.close()


def test_a_closed_survivor_has_no_file_of_its_log_open(survivor: Path) -> None:
    found = SurvivingMember(survivor)
    found.force_new_cluster()
    found.close()
    assert [each for each in Path("/proc/self/fd").iterdir() if each.resolve().is_relative_to(survivor)] == []
