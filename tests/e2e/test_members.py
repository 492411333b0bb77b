"""Nodes join, leave, move to another address and lose their disk while the cluster runs."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.acknowledged_writes import Writers
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for
from tests.e2e.soak import recorder_command
from tests.reserved_ports import free_ports


def rows(node: Node) -> dict[str, dict[str, Any]]:
    """Return member name -> the member's row in the status of this node, or {} if the node does not respond."""
    return {row["name"]: row for row in node.status().get("members", ())}


def has_members(cluster: Cluster, **roles: str) -> bool:
    """Return whether every running node sees exactly these members, in these roles and without problems."""
    views = [rows(node) for node in cluster.alive_nodes]
    well = {"leader", "follower"}
    return all(
        {name: row["role"] for name, row in each.items()} == roles and all(r["state"] in well for r in each.values())
        for each in views
    )


def wait_for_members(cluster: Cluster, **roles: str) -> None:
    wait_for(lambda: has_members(cluster, **roles), f"the members {roles}")


def wait_until_ended(node: Node) -> tuple[int, str]:
    """Wait until the process ends by itself. Returns its exit code and the last line of its output."""
    assert node.process is not None
    code = node.process.wait(20)
    return code, node.log_text().splitlines()[-1]


def cli(cluster: Cluster, *args: str) -> subprocess.CompletedProcess[str]:
    addresses = ",".join(f"127.0.0.1:{node.http_port}" for node in cluster.alive_nodes)
    command = [sys.executable, "-m", "peercron", *args, "--addr", addresses]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, stdin=subprocess.DEVNULL)


def remove(cluster: Cluster, name: str) -> None:
    result = cli(cluster, "member", "remove", name, "--yes")
    assert result.returncode == 0, result.stderr


V3 = {"n1": "voter", "n2": "voter", "n3": "voter"}


def test_a_node_joins_a_cluster_under_load(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        with Writers(cluster.nodes) as writers:
            wait_for(lambda: len(writers.acknowledged) > 100, "writes")
            new_node = cluster.add_node(via=cluster.others(cluster.leader())[0])
            new_node.spawn()
            wait_for_members(cluster, **V3, n4="voter")
            before = len(writers.acknowledged)
            wait_for(lambda: len(writers.acknowledged) > before + 100, "more writes")
        assert writers.missing(cluster) == []
        assert new_node.status()["voters"] == 4
        hello = {"name": "hello", "every": "500ms", "command": recorder_command(tmp_path, 0.05), "nodes": ["n4"]}
        cluster.add_job(hello | {"overlap": "allow"})  # a skipped slot would have no node
        wait_for(lambda: {row["node"] for row in cluster.ledger("hello")} == {"n4"}, "a run on the new node")
        assert len(set(cluster.digests().values())) == 1


def test_a_node_joins_in_the_role_of_its_invitation(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        (port,) = free_ports(1)
        result = cli(cluster, "member", "add", f"127.0.0.1:{port}", "--role", "witness")
        assert (result.returncode, f"--self 127.0.0.1:{port} --role witness" in result.stdout) == (0, True)
        listed = cli(cluster, "member", "list").stdout
        assert f"127.0.0.1:{port}" in next(line for line in listed.splitlines() if "invited" in line)
        cluster.add_node(peer_port=port).spawn()
        wait_for_members(cluster, **V3, n4="witness")
        assert "invited" not in cli(cluster, "member", "list").stdout


def test_a_node_that_is_killed_while_it_joins_becomes_one_member(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        new_node = cluster.add_node()
        for _ in range(5):
            new_node.spawn()
            wait_for(lambda: "joining" in new_node.log_text(), "the node to ask for admission")
            new_node.kill()
        new_node.spawn()
        wait_for_members(cluster, **V3, n4="voter")


def test_a_node_joins_through_another_member_when_the_first_one_dies(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        first, second = cluster.others(leader)
        for node in (leader, first):
            node.kill()
        new_node = cluster.add_node(via=second)  # there is no leader, so `second` can only postpone the request
        new_node.spawn()
        wait_for(lambda: "not_joined_yet" in new_node.log_text(), "the request to be postponed")
        second.kill()
        leader.spawn()
        first.spawn()
        running_nodes = [leader, first, new_node]
        wait_for(lambda: all(len(rows(node)) == 4 for node in running_nodes), "four members")
        second.spawn()
        wait_for_members(cluster, **V3, n4="voter")


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("by", ["itself", "another"])
def test_a_removed_member_stops(tmp_path: Path, role: str, by: str) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        removed = leader if role == "leader" else cluster.others(leader)[0]
        cluster.add_job({"name": "hello", "every": "500ms", "command": recorder_command(tmp_path, 0.3)})
        wait_for(lambda: len(cluster.ledger("hello")) > 2, "runs")
        recipient = removed if by == "itself" else cluster.others(removed)[0]
        status, body = recipient.request("DELETE", f"/v1/members/{removed.name}")
        assert (status, body["removed"]) == (200, removed.name)
        code, last = wait_until_ended(removed)
        assert code == 2
        assert f"node {removed.name}: removed from this cluster" in last
        assert "--join" in last
        cluster.remove_node(removed)
        wait_for_members(cluster, **{node.name: "voter" for node in cluster.nodes})
        before = len(cluster.ledger("hello"))
        wait_for(lambda: len(cluster.ledger("hello")) > before + 2, "runs without the removed node")
        # The data directory remembers the removal, so the node also ends when it is started again.
        removed.spawn()
        assert wait_until_ended(removed)[0] == 2


def test_a_member_that_was_removed_while_it_was_down_ends_when_it_is_started(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        removed = cluster.others(cluster.leader())[0]
        removed.kill()
        remove(cluster, removed.name)
        assert cli(cluster, "member", "remove", removed.name).returncode == 3
        removed.spawn()
        code, last = wait_until_ended(removed)
        assert (code, f"node {removed.name}: removed from this cluster" in last) == (2, True)


def test_with_rejoin_a_removed_member_comes_back_as_a_new_one(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        removed = cluster.others(cluster.leader())[0]
        removed.stop()
        removed.command.append("--rejoin")
        removed.spawn()
        removed.wait_ready()
        remove(cluster, removed.name)
        code, last = wait_until_ended(removed)
        assert (code, "joins as a new member at its next start" in last) == (1, True), "systemd must start it again"
        removed.spawn()
        wait_for_members(cluster, **{node.name: "voter" for node in cluster.nodes})


def test_a_member_that_is_needed_for_the_quorum_cannot_be_removed(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        dead, alive = cluster.others(leader)
        dead.kill()
        result = cli(cluster, "member", "remove", alive.name)
        assert (result.returncode, f"bring back or remove {dead.name} first" in result.stderr) == (1, True)
        remove(cluster, dead.name)
        cluster.remove_node(dead)
        remove(cluster, alive.name)
        assert wait_until_ended(alive)[0] == 2
        cluster.remove_node(alive)
        wait_for_members(cluster, **{leader.name: "voter"})
        result = cli(cluster, "member", "remove", leader.name)
        assert (result.returncode, "no voter left" in result.stderr) == (1, True)


def test_a_founder_with_an_empty_disk_must_be_removed_before_it_joins_again(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        wiped = cluster.others(cluster.leader())[0]
        wiped.kill()
        shutil.rmtree(wiped.data_dir)
        wiped.spawn()
        code, last = wait_until_ended(wiped)
        assert (code, f"`peercron member remove {wiped.name}`" in last) == (2, True)
        cluster.remove_node(wiped)
        shutil.rmtree(wiped.data_dir)
        # The wiped node is still a member, so it cannot join with --join either.
        again = cluster.add_node(name=wiped.name, peer_port=wiped.peer_port)
        again.spawn()
        code, last = wait_until_ended(again)
        assert (code, f"is the address of member {wiped.name}" in last) == (2, True)
        remove(cluster, wiped.name)
        again.spawn()
        wait_for_members(cluster, **V3)


def add_copy(cluster: Cluster, original: Node, folder: Path) -> Node:
    """Add a node with a copy of the original's data directory, as if on another host. It is not started yet."""
    copy = cluster.add_node(name=original.name)
    copy.data_dir, copy.log = folder / "copy", folder / "copy.log"
    copy.command[copy.command.index("--data-dir") + 1] = str(copy.data_dir)
    shutil.copytree(original.data_dir, copy.data_dir, ignore=shutil.ignore_patterns("guardian.lock"))
    return copy


def test_of_two_nodes_with_copies_of_one_data_directory_one_stops(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        original = cluster.others(cluster.leader())[0]
        assert original.stop() == 0
        copy = add_copy(cluster, original, tmp_path)
        original.spawn()
        copy.spawn()
        wait_for(lambda: not (original.alive and copy.alive), "one of the two nodes to stop")
        stopped = copy if original.alive else original
        code, last = wait_until_ended(stopped)
        assert (code, "runs with a copy of this data directory" in last) == (2, True)
        cluster.remove_node(stopped)
        wait_for_members(cluster, **V3)
        stopped.spawn()
        assert wait_until_ended(stopped) == (2, f"peercron: {stopped.data_dir} cannot be used any more: {last[10:]}")


@pytest.mark.parametrize("trial", range(4))
def test_a_copy_of_the_running_leader_loses_no_acknowledged_write(tmp_path: Path, trial: int) -> None:
    with cluster_in(tmp_path) as cluster:
        original = cluster.leader()
        nodes = list(cluster.nodes)
        copy = add_copy(cluster, original, tmp_path)
        with Writers([original]) as writers:
            copy.spawn()
            wait_for(lambda: not all(node.alive for node in (*nodes, copy)), "one of the nodes to stop")
        assert [node.alive for node in nodes] == [node is not original for node in nodes]
        assert wait_until_ended(original)[0] == 2
        cluster.remove_node(original)
        wait_for_members(cluster, **V3)
        assert writers.acknowledged
        assert writers.missing(cluster) == []


@pytest.mark.parametrize("position", ["smallest", "largest"])
def test_a_member_moves_to_another_address(tmp_path: Path, position: str) -> None:
    with cluster_in(tmp_path) as cluster:
        by_port = sorted(cluster.nodes, key=lambda node: f"127.0.0.1:{node.peer_port}")
        mover = by_port[0] if position == "smallest" else by_port[-1]
        assert mover.stop() == 0
        (port,) = free_ports(1)
        mover.command[mover.command.index("--self") + 1] = f"127.0.0.1:{port}"
        mover.spawn()
        seen = {f"127.0.0.1:{port}"}
        wait_for(
            lambda: {rows(n).get(mover.name, {}).get("address") for n in cluster.alive_nodes} == seen, "the new address"
        )
        wait_for_members(cluster, **V3)
        for node in cluster.nodes:
            node.stop()
        cluster.start()
        wait_for_members(cluster, **V3)


def test_all_members_can_move_at_the_same_time(tmp_path: Path) -> None:
    """The nodes find each other through --peers. Their logs contain only the old addresses."""
    with cluster_in(tmp_path) as cluster:
        cluster.request("PUT", "/v1/state/default/before", b"1")
        for node in cluster.nodes:
            assert node.stop() == 0
        ports = free_ports(3)
        for node, port in zip(cluster.nodes, ports, strict=True):
            node.command[node.command.index("--peers") + 1] = ",".join(f"127.0.0.1:{each}" for each in ports)
            node.command[node.command.index("--self") + 1] = f"127.0.0.1:{port}"
        cluster.start()
        seen = [f"127.0.0.1:{port}" for port in ports]
        wait_for(
            lambda: [rows(n).get(n.name, {}).get("address") for n in cluster.nodes] == seen,
            "the new addresses of all members",
        )
        wait_for_members(cluster, **V3)
        assert cluster.request("GET", "/v1/state/default/before") == 1


def test_a_member_cannot_take_the_address_of_another(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        one, other = cluster.nodes[0], cluster.nodes[1]
        one.stop()
        other.stop()
        at = one.command.index("--self") + 1
        own, one.command[at] = one.command[at], f"127.0.0.1:{other.peer_port}"
        one.spawn()
        code, last = wait_until_ended(one)
        assert (code, f"belongs to 127.0.0.1:{one.peer_port}" in last) == (2, True)
        one.command[at] = own
        cluster.start()


def test_the_members_are_the_same_after_all_nodes_restart(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        cluster.add_node().spawn()
        cluster.add_node("--role", "witness").spawn()
        wait_for_members(cluster, **V3, n4="voter", n5="witness")
        remove(cluster, "n1")
        wait_until_ended(cluster["n1"])
        cluster.remove_node(cluster["n1"])
        left = {"n2": "voter", "n3": "voter", "n4": "voter", "n5": "witness"}
        wait_for_members(cluster, **left)
        assert cli(cluster, "member", "drain", "n4").returncode == 0
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        wait_for_members(cluster, **left)
        assert rows(cluster["n2"])["n4"]["drained"] is True


def test_a_founder_can_be_a_witness(tmp_path: Path) -> None:
    with cluster_in(tmp_path, own_flags={2: ("--role", "witness")}) as cluster:
        wait_for_members(cluster, n1="voter", n2="voter", n3="witness")
        wait_for(lambda: cluster.leader().name != "n3", "a leader that is no witness")
        job = {"name": "hello", "every": "200ms", "command": recorder_command(tmp_path, 0.1), "overlap": "allow"}
        cluster.add_job(job | {"misfire": {"policy": "all"}})  # otherwise a short stall costs a slot
        wait_for(lambda: len(cluster.ledger("hello")) > 20, "runs")
        assert {row["node"] for row in cluster.ledger("hello")} == {"n1", "n2"}
        refused = cli(cluster, "member", "transfer", "n3")
        assert (refused.returncode, "only voters can lead" in refused.stderr) == (1, True)
        other = next(name for name in ("n1", "n2") if name != cluster.leader().name)
        assert cli(cluster, "member", "transfer", other).stdout == f"{other} is the leader\n"
        cluster[other].kill()
        cluster.request("PUT", "/v1/state/default/after", b"1")


def test_dead_members_are_removed_after_the_configured_time(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=4, flags=("--remove-dead-after", "10s")) as cluster:
        dead = cluster.others(cluster.leader())[0]
        dead.kill()
        wait_for(lambda: dead.name not in rows(cluster.leader()), f"{dead.name} to be removed", timeout=40)
        cluster.remove_node(dead)
        wait_for_members(cluster, **{node.name: "voter" for node in cluster.nodes})


def test_a_node_with_a_wrong_secret_cannot_join(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("0123456789abcdef0123456789abcdef")
    (tmp_path / "guess").write_text("fedcba9876543210fedcba9876543210")
    with cluster_in(tmp_path, size=1, flags=("--secret-file", str(tmp_path / "secret"))) as cluster:
        stranger = cluster.add_node("--secret-file", str(tmp_path / "guess"))
        stranger.spawn()
        code, last = wait_until_ended(stranger)
        assert (code, "secret" in last) == (2, True)
        cluster.remove_node(stranger)
        cluster.add_node(name="n2").spawn()
        wait_for_members(cluster, n1="voter", n2="voter")
