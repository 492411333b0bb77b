"""A data directory keeps the identity of one node. Only one process at a time can use a data directory."""

from __future__ import annotations

import errno
import fcntl
import json
import shutil
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from peercron.errors import ConfigError, DataDirError, TooOld
from peercron.node.data_dir.data_dir import (
    OWN_SECRET,
    RETIRED,
    SESSION_STEP,
    DataDir,
    IdentityDamaged,
    cluster_id,
    cluster_name,
    is_of_copy,
    retirement_notes,
)
from peercron.system.host import locked_directory
from peercron.system.host.atomic_files import overwrite_text
from peercron.system.service_steps import JOIN_ANEW, Action, ServiceStep, advised, steps_of

PEERS = ("a:1", "b:1", "c:1")


def random_ids(*texts: str) -> Iterator[str]:
    return iter(texts or ("cafe", "babe", "face"))


@pytest.fixture
def data(tmp_path: Path) -> Iterator[DataDir]:
    data = DataDir(tmp_path)
    yield data
    data.close()


def test_the_order_of_the_peers_does_not_change_the_cluster_id() -> None:
    assert cluster_id("x", PEERS) == cluster_id("x", tuple(reversed(PEERS)))
    assert cluster_id("x", PEERS) != cluster_id("y", PEERS)
    assert cluster_id("x", PEERS) != cluster_id("x", PEERS[:2])
    assert cluster_name(cluster_id("x-y", PEERS)) == "x-y"


def test_a_founders_id_is_its_first_address(data: DataDir) -> None:
    ids = random_ids()
    identity = data.identify("x", "a:1", PEERS, ids.__next__)
    assert (identity.member, identity.incarnation, identity.founders) == ("a:1", "cafe", PEERS)
    assert identity.founded
    again = data.identify("x", "a:1", PEERS, ids.__next__)
    assert again == identity


def test_each_start_has_its_own_session_number(tmp_path: Path) -> None:
    sessions = []
    for _ in range(3):
        data = DataDir(tmp_path / "d")
        identity = data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
        sessions += [identity.session, data.next_session(identity).session]
        data.close()
    assert [session // SESSION_STEP for session in sessions] == [1, 2, 3, 4, 5, 6]


def test_copies_of_a_data_directory_have_different_session_numbers(data: DataDir) -> None:
    before = data.identify("x", "a:1", PEERS, random_ids().__next__)
    one, other = data.next_session(before).session, data.next_session(before).session
    assert one != other
    assert is_of_copy(one, other)
    assert is_of_copy(other, one)
    assert not is_of_copy(one, one)
    later = data.next_session(replace(before, session=one)).session
    assert is_of_copy(later, one)
    assert not is_of_copy(one, later), "`one` is the number of an earlier start, not of a copy"


def test_a_directory_knows_that_it_was_copied(data: DataDir, tmp_path: Path) -> None:
    data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
    assert not data.was_moved()
    shutil.copytree(tmp_path, tmp_path / "copy")
    copy = DataDir(tmp_path / "copy")
    assert copy.was_moved()
    copy.next_session(copy.identify("x", "a:1", PEERS, random_ids().__next__))
    assert not copy.was_moved()
    copy.close()


def test_a_directory_knows_that_its_machine_has_restarted(
    data: DataDir, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
    (tmp_path / "boot_id").write_text("another\n")
    monkeypatch.setattr(locked_directory, "BOOT_ID", tmp_path / "boot_id")
    assert data.was_moved()


def test_a_session_number_of_an_older_release_is_followed_by_a_larger_one(data: DataDir) -> None:
    before = replace(data.identify("x", "a:1", PEERS, random_ids().__next__), session=41)
    after = data.next_session(before).session
    assert after > 41
    assert not is_of_copy(41, after)


def test_a_retired_directory_is_refused(data: DataDir) -> None:
    data.identify("x", "a:1", PEERS, random_ids().__next__)
    data.write_note(RETIRED, "it was copied")
    with pytest.raises(DataDirError, match="cannot be used any more: it was copied"):
        data.identify("x", "a:1", PEERS, random_ids().__next__)


JOIN_B = ServiceStep(Action.JOIN_ANEW, ("--join", "b:1"))


@pytest.mark.parametrize(
    ("reason", "damage", "step"),
    [
        (advised("in other words", JOIN_B), None, JOIN_B),
        (advised("in other words", JOIN_B), "[{", JOIN_ANEW),
    ],
)
def test_each_start_on_a_retired_directory_says_where_to_join(data, reason, damage, step):
    for name, text in retirement_notes(reason):
        data.write_note(name, text if name == RETIRED else damage or text)
    with pytest.raises(DataDirError) as refusal:
        data.identify("x", "a:1", PEERS, random_ids().__next__)
    assert steps_of(refusal.value) == (step,)


def test_a_node_starts_although_an_application_tests_its_lock(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    lock = (tmp_path / "lock").open("w")
    fcntl.flock(lock, fcntl.LOCK_EX)

    class Pause:
        def wait(self, _: float) -> None:
            lock.close()

    monkeypatch.setattr(locked_directory.threading, "Event", Pause)  # type: ignore[attr-defined]
    DataDir(tmp_path).close()
    assert lock.closed


def test_only_one_process_can_use_a_data_directory(data: DataDir, tmp_path: Path) -> None:
    with pytest.raises(DataDirError, match="is in use by another peercron node"):
        DataDir(tmp_path)


def test_an_existing_identity_ignores_the_peers_setting(data: DataDir) -> None:
    before = data.identify("x", "a:1", PEERS, random_ids().__next__)
    after = data.identify("x", "z:9", ("y:1",), random_ids("other").__next__)
    assert after == replace(before, address="z:9")
    assert data.read() == before, "`identify` does not store the new address, `next_session` does"
    assert data.next_session(after).address == "z:9"


def test_a_founder_must_be_one_of_the_peers(data: DataDir) -> None:
    with pytest.raises(ConfigError, match="z:9 must be one of the peers a:1, b:1, c:1"):
        data.identify("x", "z:9", PEERS, random_ids().__next__)
    assert data.read() is None


def test_a_data_directory_belongs_to_one_cluster(data: DataDir, tmp_path: Path) -> None:
    data.identify("x", "a:1", PEERS, random_ids().__next__)
    before = (tmp_path / "identity.json").read_bytes()
    with pytest.raises(DataDirError, match="belongs to the cluster x, but --cluster is y"):
        data.identify("y", "a:1", PEERS, random_ids().__next__)
    assert (tmp_path / "identity.json").read_bytes() == before


def test_a_joining_node_keeps_its_id_over_restarts(data: DataDir) -> None:
    ids = random_ids()
    first = data.newcomer("d:1", ids.__next__)
    assert (first.member, first.incarnation, first.cluster) == ("cafe", "cafe", "")
    assert data.newcomer("d:2", ids.__next__) == replace(first, address="d:2")
    with pytest.raises(DataDirError, match="start it with --join"):
        data.identify("x", "d:1", PEERS, ids.__next__)


def test_a_node_that_has_joined_keeps_its_identity(data: DataDir) -> None:
    taken = replace(data.newcomer("d:1", random_ids().__next__), cluster=cluster_id("x", PEERS), founders=PEERS)
    data.write(taken)
    assert data.newcomer("d:1", random_ids("other").__next__) == taken
    assert data.identify("x", "d:1", (), random_ids("other").__next__) == taken
    assert not taken.founded


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{",
        "[]",
        '{"format": 2, "cluster": "x"}',
        '{"format": 2, "cluster":"x","member":"a","incarnation":"","address":"a","founders":[],"session":"?"}',
    ],
)
def test_an_unreadable_identity_is_never_replaced(data: DataDir, tmp_path: Path, text: str) -> None:
    (tmp_path / "identity.json").write_text(text)
    for use in (lambda: data.identify("x", "a:1", PEERS, random_ids().__next__), lambda: data.newcomer("a:1", str)):
        with pytest.raises(IdentityDamaged, match="is unreadable: "):
            use()
    assert (tmp_path / "identity.json").read_text() == text


@pytest.mark.parametrize(
    ("found", "error", "message"),
    [
        (1, DataDirError, "has format 1, but this version reads format 2"),
        (3, TooOld, "is of format 3, but this version reads format 2; .* upgrade it"),
    ],
)
def test_an_unknown_format_is_named(
    data: DataDir, tmp_path: Path, found: int, error: type[Exception], message: str
) -> None:
    (tmp_path / "identity.json").write_text(f'{{"format": {found}, "cluster": "x"}}')
    with pytest.raises(error, match=message):
        data.read()


def test_an_unfinished_identity_file_is_ignored(data: DataDir, tmp_path: Path) -> None:
    identity = data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
    (tmp_path / "identity.json.new").write_text("{")
    following = data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
    assert following.session // SESSION_STEP == identity.session // SESSION_STEP + 1 == 2
    assert json.loads((tmp_path / "identity.json").read_text())["session"] == following.session


def test_a_file_is_refused_as_a_data_directory(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(DataDirError, match="cannot be used"):
        DataDir(tmp_path / "file")


def test_only_the_owner_can_access_a_data_directory(tmp_path: Path) -> None:
    DataDir(tmp_path / "d").close()
    assert (tmp_path / "d").stat().st_mode & 0o077 == 0
    assert (tmp_path / "d" / "lock").stat().st_mode & 0o077 == 0


def test_only_the_owner_can_read_the_secret_of_a_data_directory(tmp_path: Path) -> None:
    first = DataDir(tmp_path / "one")
    secret = first.own_secret()
    assert len(secret) == 64
    assert first.own_secret() == secret
    assert (first.path / OWN_SECRET).stat().st_mode & 0o777 == 0o600
    second = DataDir(tmp_path / "two")
    assert second.own_secret() != secret
    first.close()
    second.close()


def test_an_unreadable_secret_raises_an_error(tmp_path: Path) -> None:
    data_dir = DataDir(tmp_path)
    (tmp_path / OWN_SECRET).mkdir()
    with pytest.raises(DataDirError, match=r"root\.secret is unreadable"):
        data_dir.own_secret()
    data_dir.close()


def test_a_reboot_changes_the_place_and_a_copy_also_the_machine(tmp_path: Path, monkeypatch) -> None:
    boot_id = tmp_path / "boot_id"
    monkeypatch.setattr("peercron.system.host.locked_directory.BOOT_ID", boot_id)
    monkeypatch.setattr("peercron.system.host.locked_directory.machine_identity", lambda: "cafe 00:0a")
    original, copy = DataDir(tmp_path / "a"), DataDir(tmp_path / "b")
    assert original.place() == "", "without the id of the boot, a clone would have the same place"
    boot_id.write_text("1")
    place, machine = original.place(), original.machine()
    assert (copy.place() == place, copy.machine() == machine, "cafe" in machine) == (False, False, False)
    boot_id.write_text("2")
    assert (original.place() == place, original.machine() == machine) == (False, True)
    monkeypatch.setattr("peercron.system.host.locked_directory.machine_identity", lambda: "")
    assert original.machine() == ""
    original.close()
    copy.close()


def test_the_copy_of_the_identity_serves_after_any_damage_to_the_file(data: DataDir, tmp_path: Path) -> None:
    identity = data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__))
    file = tmp_path / "identity.json"
    whole = file.read_bytes()
    flipped = [(int.from_bytes(whole) ^ 1 << bit).to_bytes(len(whole)) for bit in range(8 * len(whole))]
    for damaged in (b"", bytes(len(whole)), *flipped):
        file.write_bytes(damaged)
        assert data.read() == identity, damaged
        data.was_moved()


def test_a_forgotten_identity_does_not_come_back_from_its_copy(data: DataDir, tmp_path: Path) -> None:
    data.identify("x", "a:1", PEERS, random_ids().__next__)
    (tmp_path / "identity.json").unlink()
    assert data.read() is None


@pytest.mark.parametrize("content", [b"", bytes(65)])
def test_small_files_without_content_stop_nothing(data: DataDir, tmp_path: Path, content: bytes) -> None:
    for name in (OWN_SECRET, RETIRED):
        (tmp_path / name).write_bytes(content)
    data.identify("x", "a:1", PEERS, random_ids().__next__)
    assert len(bytes.fromhex(data.own_secret().decode())) == 32


@pytest.mark.parametrize("damaged", [None, "identity.json", "identity.copy"])
@pytest.mark.parametrize("torn", [1, 2, None])
def test_on_a_full_disk_no_crash_loses_the_identity(data, tmp_path, monkeypatch, damaged, torn):
    def no_room(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    def overwrite(path, text):
        written.append(path)
        if len(written) == torn:
            overwrite_text(path, text[:100] + bytes(100))
            raise KeyboardInterrupt
        overwrite_text(path, text)

    identity, written = data.next_session(data.identify("x", "a:1", PEERS, random_ids().__next__)), []
    if damaged:
        (tmp_path / damaged).write_bytes(bytes(900))
    monkeypatch.setattr("peercron.system.host.locked_directory.write_atomically", no_room)
    monkeypatch.setattr("peercron.system.host.locked_directory.overwrite_text", overwrite)
    with pytest.raises(KeyboardInterrupt) if torn else nullcontext():
        identity = data.next_session(identity)
    assert data.read().session >= identity.session
    assert len(written) == (torn or 2)
