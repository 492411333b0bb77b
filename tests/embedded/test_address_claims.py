"""A host has places: addresses for nodes. Each process takes a place, which is free again when the process ends."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import socket
from pathlib import Path

import pytest

from benchmarks.support.cluster import free_peers
from peercron.embedded.address_claims import Place, Places


def taken(places: Places) -> Place:
    place = places.take()
    assert place is not None
    return place


def make_member(places: Places, address: str, cluster: str = "peercron-1") -> None:
    """Write the identity of a node, as the node itself does."""
    places.data_dir(address).mkdir()
    (places.data_dir(address) / "identity.json").write_text(json.dumps({"cluster": cluster}), encoding="ascii")


def test_the_places_after_the_voting_ones_are_at_the_next_ports_and_do_not_vote(tmp_path: Path) -> None:
    *voting, third, fourth = free_peers(4)
    places = Places(tmp_path, voting, count_max=4)
    found = [taken(places) for _ in range(4)]
    assert [(place.address, place.votes) for place in found] == [
        *((address, True) for address in voting),
        (third, False),
        (fourth, False),
    ]
    assert places.take() is None, "count_max is reached"
    found[1].release()
    found[2].release()
    assert taken(places).address == voting[1], "a free voting place is taken first"


def test_a_folder_that_cannot_be_written_is_named_with_advice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(FileExistsError, match=r"node in .*/file: File exists; .* data_dir"):
        Places(tmp_path / "file", ["127.0.0.1:7400"])
    monkeypatch.setattr(os, "access", lambda path, _: path != tmp_path)  # the tests may run as root
    with pytest.raises(PermissionError, match="Permission denied"):
        Places(tmp_path, ["127.0.0.1:7400"])


def test_a_file_system_without_locks_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the process would wait for ever for an address that no other process has claimed."""

    def fail(*_: object) -> None:
        raise OSError(errno.ENOLCK, "No locks available")

    places = Places(tmp_path, free_peers(1))
    monkeypatch.setattr(fcntl, "flock", fail)
    with pytest.raises(OSError, match="No locks available"):
        places.take()


def test_a_port_of_another_program_is_skipped(tmp_path: Path) -> None:
    own, busy, free = free_peers(3)
    places = Places(tmp_path, [own])
    first = taken(places)
    with socket.create_server(("127.0.0.1", int(busy.rpartition(":")[2]) + 1_000)):
        assert taken(places).address == free
    # Here a node uses the port. Its application has ended, so a new process can claim the node's address.
    places.data_dir(busy).mkdir()
    with (
        socket.create_server(("127.0.0.1", int(busy.rpartition(":")[2]))),
        (places.data_dir(busy) / "lock").open("w") as lock,
    ):
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert taken(places).address == busy
    first.release()


def test_a_node_starts_when_its_port_is_free_and_there_is_a_cluster(tmp_path: Path) -> None:
    voting = free_peers(3)
    places = Places(tmp_path, voting, grows=True)
    assert places.obstacle(voting[0]) == ""
    with socket.create_server(("127.0.0.1", int(voting[0].rpartition(":")[2]))):
        assert "another program uses the port" in places.obstacle(voting[0])
        # A program at the first port does not prove that the first node runs. So the cluster may not exist yet.
        assert places.obstacle(voting[1]) == f"{voting[0]} must found the cluster first"
    make_member(places, voting[0])
    assert places.obstacle(voting[1]) == ""
    assert Places(tmp_path / "static", voting).obstacle(voting[1]) == ""


def test_a_forked_process_does_not_keep_the_place(tmp_path: Path) -> None:
    places = Places(tmp_path, ["127.0.0.1:7400"])
    place = taken(places)
    (child_reads, parent_writes), (parent_reads, child_writes) = os.pipe(), os.pipe()
    child = os.fork()
    if child == 0:
        os.write(child_writes, b"x")
        os.read(child_reads, 1)  # the child lives until the parent has taken the place
        os._exit(0)
    os.read(parent_reads, 1)
    place.release()
    try:
        assert taken(places).address == "127.0.0.1:7400"
    finally:
        os.write(parent_writes, b"x")
        os.waitpid(child, 0)


def test_untaken_voting_places_need_a_stand_in_and_only_one(tmp_path: Path) -> None:
    voting = ["127.0.0.1:7400", "127.0.0.1:7401"]
    places = Places(tmp_path, voting)
    place = taken(places)
    assert places.untaken() == voting[1:]
    stand_in = places.lock_node(voting[1])
    assert stand_in is not None
    assert places.lock_node(voting[1]) is None
    second = taken(places)
    assert second.address == voting[1], "a place can be taken while another process still runs its node"
    assert places.untaken() == []
    for lock in (place, second, stand_in):
        lock.release()


def test_a_growing_cluster_needs_only_the_places_that_have_joined(tmp_path: Path) -> None:
    voting = ["127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"]
    places = Places(tmp_path, voting, grows=True)
    place = taken(places)
    assert places.untaken() == []
    make_member(places, voting[1])
    make_member(places, voting[2], cluster="")
    assert places.untaken() == [voting[1]], "the third node has asked to join, and no member has admitted it"
    place.release()


def test_the_node_that_founds_the_cluster_must_run(tmp_path: Path) -> None:
    """If the process of the first node ends before the cluster exists, another process must run the first node."""
    places = Places(tmp_path, ["127.0.0.1:7400", "127.0.0.1:7401"], grows=True)
    founder, other = taken(places), taken(places)
    assert places.untaken() == []
    founder.release()
    assert places.untaken() == ["127.0.0.1:7400"]
    assert not places.has_majority()
    other.release()


def test_a_new_process_claims_the_voter_that_does_not_run(tmp_path: Path) -> None:
    """In a rolling restart, the old processes may have to wait for this voter before they can end."""
    places = Places(tmp_path, ["127.0.0.1:7400", "127.0.0.1:7401"], grows=True)
    make_member(places, "127.0.0.1:7400")
    with (places.data_dir("127.0.0.1:7400") / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        first = taken(places)
        assert first.address == "127.0.0.1:7400", "a voter that has never joined is not missing"
        first.release()
        make_member(places, "127.0.0.1:7401")
        place = taken(places)
        assert place.address == "127.0.0.1:7401"
        place.release()


def test_a_replica_with_a_new_address_finds_its_data(tmp_path: Path) -> None:
    before = Places(tmp_path, ["10.0.0.1:7400"], keeps_address=False)
    after = Places(tmp_path, ["10.0.0.2:7400"], keeps_address=False)
    assert before.data_dir("10.0.0.1:7400") == after.data_dir("10.0.0.2:7400")
