"""`peercron recover` finds the intact part of damaged data, and replaces them in one step."""

from __future__ import annotations

import json
import os
import random
import shutil
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

import pytest

from peercron.client.backup_files import backup_name, origin_of
from peercron.consensus.configurations import encode, founding
from peercron.consensus.file_operations import FolderDisk
from peercron.consensus.journal import Journal
from peercron.consensus.journal_frames import MAGIC
from peercron.consensus.log_storage import LogStorage
from peercron.consensus.replica import Replica
from peercron.consensus.snapshot_store import SnapshotStore, with_header
from peercron.core.commands import Proposal
from peercron.core.commands.members import DrainMember, OpenSession
from peercron.core.commands.shared_state import PutKey
from peercron.core.commands.snapshot_restore import AdoptSnapshot, RaiseGeneration
from peercron.core.limits import GENERATION_SHIFT
from peercron.core.model.members import Configuration, MemberInfo, Role, Seat
from peercron.daemon.recovery.damaged_data import SKIPPED_GENERATIONS, advice_for
from peercron.daemon.recovery.replicas import prepare_data_dir
from peercron.formats.wire.codec import pack_proposal
from peercron.formats.wire.snapshot_file import Header, SnapshotFileWriter
from peercron.formats.wire.untyped_msgpack import pack
from peercron.node.data_dir.data_dir import DataDir, stored_identity
from peercron.node.data_dir.open_data_dir import founders
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.replication.state_machine import StateMachine
from peercron.system.config.service_steps import Installation, step_lines
from peercron.system.config.settings import Settings, load
from peercron.system.config.timeouts import PROFILES
from peercron.system.service_steps import steps_of
from tests.daemon.recovery.test_recovery import content, recover
from tests.open_resources import AFTER_TEST
from tests.sim.simulated_disk import Crash

A, B, C = "127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"
CONFIRM = ("--confirm", "peercron")


class Member:
    """Writes the data of the member A. Each command gets a frame of its own."""

    def __init__(self, path: Path, peers: tuple[str, ...] = (A,)) -> None:
        self.path, self.machine, self.configuration = path, StateMachine(A), founders(peers)
        with closing(DataDir(path)) as data:
            data.next_session(data.identify("peercron", A, peers, lambda: "cafe"))
        self.disk = FolderDisk(path / "log")
        AFTER_TEST.callback(self.disk.close)
        self.journal = Journal(self.disk, founding(self.configuration))
        self.journal.setCurrentTerm(1, A)
        self.machine.configured(self.configuration)
        self.propose(OpenSession(MemberInfo(A, "a", A, "a:2", incarnation="cafe"), 1))

    def propose(self, command: object, member: str = A) -> None:
        index = self.journal.last[0] + 1
        payloads = (pack_proposal(Proposal(member, 1, index, 1, command)),)  # type: ignore[arg-type]
        self.journal.add(b"\x00" + pack((1, 1_000 * index, payloads)), index, 1)
        self.journal.flush()
        self.machine.apply(index, 1_000 * index, payloads)

    def put(self, *keys: str) -> Member:
        for key in keys:
            self.propose(PutKey("default", key, b"1"))
        return self

    def admit(self, *addresses: str, role: Role = Role.VOTER) -> None:
        seats = (*self.configuration.seats, *(Seat(each, f"new{each[-1]}", each, role) for each in addresses))
        self.configuration = Configuration(seats)
        self.journal.add(encode(self.configuration), self.journal.last[0] + 1, 1)
        self.journal.flush()
        self.machine.configured(self.configuration)

    def snapshot(self, *, keeps_entries: bool = False) -> Member:
        self.journal._tail_entries = 100 if keeps_entries else 0
        self.journal.begin_segment(*self.journal.last)
        writer = SnapshotStore(self.disk).writer(*self.journal.last)
        writer.write(with_header(encode(self.configuration)) + b"".join(self.machine.snapshot_blocks()))
        writer.finish()
        self.journal.drop_old_segments()
        return self

    def backup(self, incarnation: str = "cafe", generation: int = 1) -> Path:
        state, writer = self.machine.state, SnapshotFileWriter()
        head = writer.begin(Header("peercron", state.index, generation, 1, state.now_ms, "0", 0, 0, 0, 0, 1))
        body = [piece for block in self.machine.snapshot_blocks() for piece in writer.write(block)]
        file = self.path / "backups" / backup_name(state.now_ms, "a", origin_of(incarnation))
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(b"".join([head, *body, writer.end()]))
        return file

    def flip(self, pattern: str, at: bytes | int) -> None:
        file = max(self.path.glob(pattern))
        raw = bytearray(file.read_bytes())
        raw[at if isinstance(at, int) else raw.index(at)] ^= 1
        file.write_bytes(raw)


@pytest.fixture
def member(tmp_path: Path) -> Member:
    return Member(tmp_path / "a")


def settings_of(path: Path, peers: str = A) -> Settings:
    return load({"peers": peers, "self": A, "data_dir": str(path)}, {})


def started(path: Path) -> StateMachine:
    """Start the member alone, and return its state once it leads."""
    prepare_data_dir(settings := settings_of(path), NodeDependencies(settings))
    machine = StateMachine(A)
    with closing(FolderDisk(path / "log")) as disk:
        replica = Replica(
            A, LogStorage(Journal(disk), SnapshotStore(disk)), machine, PROFILES["lan"], random.Random(1), 0
        )
        for turn in range(9):
            replica.step(1.0 + turn, 1_000)
            replica.journal.flush()
    assert replica.kernel.is_leader
    return machine


def keys(path: Path) -> list[str]:
    return sorted(started(path).state.keys.get("default", ()))


def offers(path: Path) -> dict:
    result = recover(path, "-o", "json")
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)


def test_a_flipped_bit_in_any_frame_loses_only_the_entries_from_there_on(member: Member, tmp_path: Path) -> None:
    names = ["k1", "k2", "k3"]
    raw = max(member.put(*names).path.glob("log/wal-*")).read_bytes()
    starts = [offset for offset in range(len(raw)) if raw.startswith(MAGIC, offset)]
    assert len(starts) == 5
    for frame, kept in ((0, names), (2, []), (3, names[:1]), (4, names[:2])):
        for within in (0, 7, 9, 20):  # the magic, the length, the checksum, the payload
            shutil.rmtree(path := tmp_path / "copy", ignore_errors=True)
            shutil.copytree(member.path, path)
            damaged = bytearray(raw)
            damaged[starts[frame] + within] ^= 4
            max(path.glob("log/wal-*")).write_bytes(damaged)
            lost = offers(path)["from_log"]
            assert (lost["lost_entries"] + lost["may_lose_more"], lost["may_lose_more"]) == (3 - len(kept), frame == 4)
            assert recover(path, "--from-log", *CONFIRM).exit_code == 0
            assert keys(path) == kept


def test_a_terminal_also_shows_the_exact_time_after_which_changes_are_lost(member: Member) -> None:
    member.put("k1", "k2", "k3").flip("log/wal-*", b"k2")
    shown = recover(member.path, "--color", "always").stdout
    assert ("loses all changes after 1970-01-01 " in shown, " ago" in shown) == (True, False)


def test_backups_in_another_folder_are_not_overlooked(member: Member, tmp_path: Path) -> None:
    member.put("k1", "k2", "k3").flip("log/wal-*", b"k2")
    assert "give --backup-dir" in recover(member.path).stdout
    assert "give --backup-dir" not in recover(member.path, "--backup-dir", str(tmp_path)).stdout


@pytest.mark.parametrize("peers", [(A,), (A, B, C)])
def test_an_unreadable_folder_of_backups_blocks_no_other_way_out(tmp_path: Path, peers: tuple[str, ...]) -> None:
    member = Member(tmp_path / "a", peers)
    member.put("k1", "k2", "k3").flip("log/wal-*", b"k2")
    (tmp_path / "share").touch()
    backups, why = ("--backup-dir", str(tmp_path / "share")), "share cannot be read: Not a directory"
    shown = recover(member.path, *backups)
    assert (shown.exit_code, why in shown.stdout, "To lose the least" in shown.output) == (0, True, False)
    refused = recover(member.path, "--from-backup", "--force-new-cluster", *backups, *CONFIRM)
    assert (refused.exit_code != 0, why in refused.output) == (True, True)
    assert recover(member.path, "--from-peers" if peers[1:] else "--from-log", *backups, *CONFIRM).exit_code == 0


def test_no_empty_cluster_is_advised_while_the_backups_are_unreadable(member: Member) -> None:
    shutil.rmtree(member.path / "log")
    (member.path / "backups").touch()
    shown = recover(member.path)
    assert (shown.exit_code, "cannot be read" in shown.stdout, "empty cluster" in shown.output) == (1, True, False)


def test_the_snapshot_makes_up_for_the_first_frame_of_its_segment(member: Member) -> None:
    member.put("k1").snapshot(keeps_entries=True).put("k2").flip("log/wal-*", b"k1")
    assert "loses nothing" in recover(member.path, "--from-log", *CONFIRM).stdout
    assert keys(member.path) == ["k1", "k2"]


@pytest.mark.parametrize("at", [8, 14, 20, 30, 45, -100, -1])
def test_the_older_snapshot_is_the_intact_part_if_the_newer_one_is_damaged(member: Member, at: int) -> None:
    member.put("k1").snapshot().put("k2", "k3").snapshot().put("k4").flip("log/snapshot-*", at)
    assert "--from-peers" not in advice_for(settings_of(member.path))
    assert offers(member.path)["from_log"] | {"index": 0} == {
        "file": None,
        "index": 0,
        "through": "1970-01-01T00:00:03Z",
        "jobs": 0,
        "keys": 1,
        "tokens": 0,
        "lost_entries": 3,
        "may_lose_more": False,
    }
    assert recover(member.path, "--from-log", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1"]


def test_the_newest_intact_backup_of_this_node_is_offered_if_it_is_newer(member: Member) -> None:
    good = member.put("k1", "k2").backup()
    member.put("k3").backup()
    member.flip("backups/*", -50)
    member.put("k4").backup(incarnation="another cluster")
    member.flip("log/wal-*", b"k1")
    before = content(member.path)
    assert offers(member.path)["from_backup"]["file"] == str(good)
    assert "run: peercron recover --from-backup" in recover(member.path).stderr
    for unconfirmed in ((), ("--confirm", "other")):
        assert recover(member.path, "--from-backup", *unconfirmed).exit_code != 0
    assert content(member.path) == before
    assert recover(member.path, "--from-backup", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1", "k2"]


def test_a_lone_node_whose_log_is_gone_gets_its_backup(member: Member) -> None:
    member.put("k1").backup()
    shutil.rmtree(member.path / "log")
    assert recover(member.path, "--from-backup", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1"]


def test_a_recovered_log_does_not_continue_the_founding_entry(member: Member) -> None:
    member.put("k1").backup()
    shutil.rmtree(member.path / "log")
    assert recover(member.path, "--from-backup", *CONFIRM).exit_code == 0
    member.flip("log/snapshot-*", -1)
    assert offers(member.path)["from_log"] is None


def test_the_generation_exceeds_that_of_each_backup_and_of_each_lost_restore(member: Member) -> None:
    member.put("k1", "k2").backup(generation=7)
    for _ in range(3):
        member.propose(AdoptSnapshot("x", 1, b"", False))
    member.flip("log/wal-*", b"k2")
    assert recover(member.path, "--from-log", *CONFIRM).exit_code == 0
    assert started(member.path).state.index >> GENERATION_SHIFT == 7 + 3 + SKIPPED_GENERATIONS


def test_the_generation_exceeds_one_that_a_lost_entry_has_raised(member: Member) -> None:
    member.put("k1", "k2").propose(RaiseGeneration(8))
    member.flip("log/wal-*", b"k2")
    assert recover(member.path, "--from-log", *CONFIRM).exit_code == 0
    assert started(member.path).state.index >> GENERATION_SHIFT == 9 + SKIPPED_GENERATIONS


def test_a_lost_identity_is_made_again(member: Member) -> None:
    member.put("k1")
    (member.path / "identity.copy").unlink()
    (member.path / "identity.json").write_bytes(bytes(300))
    assert "loses nothing" in recover(member.path, "--from-log", "--confirm", "payroll").stdout
    identity = stored_identity(member.path)
    assert identity is not None
    assert (identity.member, identity.cluster.partition("-")[0], keys(member.path)) == (A, "payroll", ["k1"])


@pytest.mark.parametrize("flag", ["--from-log", "--from-backup", "--from-peers"])
def test_intact_data_of_a_lone_node_are_not_replaced(member: Member, flag: str) -> None:
    member.put("k1").backup()
    before = content(member.path)
    assert recover(member.path, flag, *CONFIRM).exit_code != 0
    assert content(member.path) == before


def test_the_folder_of_an_application_stands_for_that_of_its_node(member: Member) -> None:
    member.put("k1", "k2", "k3").flip("log/wal-*", b"k2")
    assert recover(member.path.parent, "--from-log", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1"]


@pytest.mark.parametrize("flag", ["--from-log", "--from-peers"])
def test_a_crash_at_any_step_leaves_the_old_data_or_the_new(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flag: str
) -> None:
    peers = (A, B, C) if flag == "--from-peers" else (A,)
    original = Member(tmp_path / "original", peers).put("k1", "k2", "k3")
    original.flip("log/wal-*", b"k2")
    damaged, rename = max(original.path.glob("log/wal-*")).read_bytes(), os.rename
    for steps in range(30):
        shutil.copytree(original.path, path := tmp_path / str(steps))
        calls = count()

        def crashing(*names: Path, calls: count = calls, steps: int = steps) -> None:
            if next(calls) == steps:
                raise Crash
            rename(*names)

        with monkeypatch.context() as patched, suppress(Crash):
            patched.setattr(os, "rename", crashing)
            assert recover(path, flag, *CONFIRM).exit_code == 0
            break
        settings = settings_of(path, ",".join(peers))
        prepare_data_dir(settings, NodeDependencies(settings))
        if stored_identity(path) == stored_identity(original.path):
            assert recover(path, flag, *CONFIRM).exit_code == 0
        assert [file.read_bytes() for file in path.glob("damaged-*/log/wal-*")] == [damaged]
        if flag == "--from-peers":
            assert prepare_data_dir(settings, NodeDependencies(settings)).join == (B, C)
            assert not list(path.glob("log/*"))
        else:
            assert keys(path) == ["k1"]
    assert 5 < steps < 29


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to change the owner of files")
@pytest.mark.parametrize("flags", [("--from-peers",), ("--from-log", "--force-new-cluster")])
def test_root_leaves_all_files_to_the_user_of_the_node(tmp_path: Path, flags: tuple[str, ...]) -> None:
    member = Member(tmp_path / "a", (A, B, C)).put("k1", "k2")
    member.flip("log/wal-*", b"k1")
    for path in (member.path, *member.path.rglob("*")):
        os.chown(path, 65_534, 65_534)
    assert recover(member.path, *flags, *CONFIRM).exit_code == 0
    assert {path.stat().st_uid for path in member.path.rglob("*")} == {65_534}


# Members of a larger cluster.


def test_a_member_with_peers_founds_a_cluster_only_by_force(tmp_path: Path) -> None:
    member = Member(tmp_path / "a", (A, B, C)).put("k1", "k2", "k3")
    member.flip("log/wal-*", b"k2")
    before = content(member.path)
    for flags in (("--from-log",), ("--force-new-cluster",)):
        assert recover(member.path, *flags, *CONFIRM).exit_code != 0
    assert content(member.path) == before
    assert recover(member.path, "--from-log", "--force-new-cluster", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1"]


@pytest.mark.parametrize("damaged", ["change", "snapshot"])
def test_a_lone_founder_whose_new_members_are_unreadable_is_not_alone(member: Member, damaged: str) -> None:
    member.admit(B, C)
    if damaged == "snapshot":
        member.snapshot()
    member.propose(OpenSession(MemberInfo(B, "new2", B, "b:2"), 1), B)
    member.flip("log/wal-*" if damaged == "change" else "log/snapshot-*", b"new2")
    assert "--from-peers" in advice_for(settings_of(member.path))
    assert recover(member.path, "--from-log", *CONFIRM).exit_code != 0


def test_entries_that_an_unreadable_frame_may_have_replaced_are_not_joined_with_later_ones(tmp_path: Path) -> None:
    member = Member(tmp_path / "a", (A, B, C)).put("old")
    member.journal.deleteEntriesFrom(len(member.journal) - 1)
    member.put("new", "later").flip("log/wal-*", b"new")
    assert recover(member.path, "--from-log", "--force-new-cluster", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["old"]


def test_a_successor_has_a_new_id_but_the_name_and_the_history_of_the_old_member(member: Member) -> None:
    member.admit(B, C)
    name = member.put("k1", "k2").configuration.seats[0].name
    member.flip("log/wal-*", b"k1")
    for _ in range(2):
        assert recover(member.path, "--from-peers").exit_code == 0
    settings = prepare_data_dir(given := settings_of(member.path), NodeDependencies(given))
    assert (settings.peers, settings.join, settings.name, settings.rejoin) == ((), (B, C), name, True)
    identity = stored_identity(member.path)
    assert identity is not None
    assert (identity.member != A, identity.cluster, identity.incarnation) == (True, "", "cafe")


def test_intact_data_are_given_up_only_with_a_confirmation(tmp_path: Path) -> None:
    path = Member(tmp_path / "a", (A, B, C)).path
    assert [recover(path, "--from-peers", *more).exit_code for more in ((), CONFIRM)] == [2, 0]


def test_a_member_that_has_given_up_its_data_can_still_found_a_cluster_from_them(tmp_path: Path) -> None:
    member = Member(tmp_path / "a", (A, B, C)).put("k1", "k2", "k3")
    member.flip("log/wal-*", b"k2")
    assert recover(member.path, "--from-peers").exit_code == 0
    assert offers(member.path)["from_log"]["keys"] == 1
    assert recover(member.path, "--from-log", *CONFIRM).exit_code != 0
    assert recover(member.path, "--from-log", "--force-new-cluster", *CONFIRM).exit_code == 0
    assert keys(member.path) == ["k1"]
    settings = settings_of(member.path)
    assert not prepare_data_dir(settings, NodeDependencies(settings)).join


# Members without which the others have no majority.


def with_others(member: Member, *roles: Role) -> Member:
    for address, role in zip((B, C), roles, strict=False):
        member.admit(address, role=role)
    return member


@pytest.mark.parametrize(
    ("roles", "named"),
    [
        ((Role.LEARNER,), "the learner new2"),
        ((Role.WITNESS,), "the witness new2"),
        ((Role.VOTER,), "the voter new2"),
        ((Role.LEARNER, Role.WITNESS), "the witness new3"),
        ((Role.LEARNER, Role.LEARNER), "the learner with the newest log (new2 or new3)"),
    ],
)
def test_each_advice_names_the_member_that_must_first_become_a_cluster(
    member: Member, roles: tuple[Role, ...], named: str
) -> None:
    with_others(member, *roles).put("k1", "k2").flip("log/wal-*", b"k1")
    assert recover(member.path, "--from-log", *CONFIRM).exit_code != 0
    at_start = advice_for(settings_of(member.path))
    results = [recover(member.path, *flags) for flags in ((), ("--from-peers",), ("--from-peers",), ())]
    assert [result.exit_code for result in results] == [0] * 4
    for advice in (at_start, *(result.stderr for result in results)):
        assert f"stop {named}, run `peercron recover --force-new-cluster --data-dir DIR`" in advice
        assert "To lose the least" not in advice
    there, here = step_lines(steps_of(at_start), Installation(is_own=True))
    assert (named in there, "--force-new-cluster" in there, "--from-peers" in here) == (True, True, True)


@pytest.mark.parametrize("role", [Role.VOTER, Role.LEARNER])
def test_no_new_cluster_is_advised_if_the_others_have_a_majority(member: Member, role: Role) -> None:
    member.configuration = Configuration((Seat(A, "a", A, role),))
    member.admit(B, C)
    member.put("k1", "k2").flip("log/wal-*", b"k1")
    assert "--force" not in advice_for(settings_of(member.path)) + recover(member.path, "--from-peers").output


def test_the_only_voter_prefers_its_log_to_a_learner_if_the_log_loses_nothing(member: Member) -> None:
    with_others(member, Role.LEARNER).put("k1").snapshot(keeps_entries=True).put("k2").flip("log/wal-*", b"k1")
    assert "--from-peers" not in advice_for(settings_of(member.path))
    assert "To lose the least, run: peercron recover --from-log" in recover(member.path).stderr
    assert recover(member.path, "--from-log", *CONFIRM).exit_code == 0


@pytest.mark.parametrize(("before", "after"), [(True, None), (False, None), (True, False), (False, True)])
def test_a_successor_remembers_the_last_readable_drain(member: Member, before: bool, after: bool | None) -> None:
    with_others(member, Role.VOTER).propose(DrainMember(A, before))
    member.snapshot().put("k1", "k2").propose(DrainMember(B) if after is None else DrainMember(A, after))
    member.flip("log/wal-*", b"k1")
    assert recover(member.path, "--from-peers").exit_code == 0
    assert json.loads((member.path / "predecessor.json").read_text())["drained"] == (before if after is None else after)


def test_the_new_snapshot_lies_after_all_that_other_members_may_have_recorded(tmp_path: Path) -> None:
    member = Member(tmp_path / "a", (A, B))
    member.put("k1", "k2", "k3").flip("log/wal-*", b"k2")
    assert recover(member.path, "--from-log", "--force-new-cluster", *CONFIRM).exit_code == 0
    event_log = started(member.path).state.event_log
    assert event_log is not None
    assert event_log.audit.floor[0] == SKIPPED_GENERATIONS << GENERATION_SHIFT
