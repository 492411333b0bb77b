"""Mode slice on real nodes: each node runs its own slices, also without a quorum, and each slot is recorded once."""

from __future__ import annotations

import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from tests.e2e.netns import Network, unavailable_reason
from tests.e2e.processes import Cluster, Node, cluster_in, running, wait_for
from tests.e2e.wrong_clock import set_clock, use_settable_clock

#: The shortest slice that a job may have. The job below has one slot per slice, at the beginning of the slice.
SLICE_MS = 5_000
JOB = {"name": "turn", "every": "5s", "mode": "slice", "slice": "5s", "timeout": "1s"}


def add_job(cluster: Cluster) -> None:
    """Add a job whose runs append "NODE TOKEN RUN_ID" to a file. The token of a slice run is its slot's time."""
    line = f'echo "$PEERCRON_NODE $PEERCRON_FENCING_TOKEN $PEERCRON_RUN_ID" >> {cluster.folder / "runs"}'
    cluster.add_job(JOB | {"shell": line})
    names = {node.name for node in cluster.nodes}  # nodes learn the names a moment after the start
    wait_for(lambda: all(knows_owners(node, names) for node in cluster.nodes), "all nodes to know the slices' owners")


def knows_owners(node: Node, names: set[str]) -> bool:
    slices = slices_of(node)
    return slices["node"] == node.name and [set(job["nodes"]) for job in slices["jobs"]] == [names]


def slices_of(node: Node) -> dict[str, Any]:
    body = node.get("/v1/slices")
    assert isinstance(body, dict)
    return body


def runs_by_slot(cluster: Cluster) -> dict[int, list[str]]:
    """Return slot -> the nodes that ran it, from the file that the runs write."""
    nodes: dict[int, list[str]] = {}
    path = cluster.folder / "runs"
    for line in path.read_text().splitlines() if path.exists() else ():
        node, token, run_id = line.split()
        assert run_id.endswith(f"/{token}")
        nodes.setdefault(int(token), []).append(node)
    return nodes


def ran_since(cluster: Cluster, node: Node, after_ms: int) -> bool:
    """Return whether this node, and no other, has run a slot that was due after this time."""
    return any(slot > after_ms and nodes == [node.name] for slot, nodes in runs_by_slot(cluster).items())


def owner(cluster: Cluster, slot_ms: int) -> str:
    names = [seat["name"] for seat in cluster.alive_nodes[0].status()["members"]]
    return str(names[slot_ms // SLICE_MS % len(names)])


def slots_since(first_ms: int) -> list[int]:
    """Return the slots from `first_ms` until two seconds ago. The run of a later slot may not be recorded yet."""
    last_ms = time.time_ns() // 1_000_000 - 2_000
    return list(range(-(-first_ms // SLICE_MS) * SLICE_MS, last_ms, SLICE_MS))


def entries(cluster: Cluster) -> dict[int, dict[str, Any]]:
    rows = cluster.ledger("turn")
    assert max(Counter(row["slot"] for row in rows).values(), default=1) == 1, "a slot is recorded twice"
    return {row["slot"]: row for row in rows}


def check_all(cluster: Cluster, first_ms: int, slots: list[int], *, down: set[int] = frozenset()) -> None:  # type: ignore[assignment]
    """Check that each slot ran once, on its owner, and that the ledger agrees. Only slots in `down` may be missing."""
    ran = runs_by_slot(cluster)
    assert {slot: nodes for slot, nodes in ran.items() if nodes != [owner(cluster, slot)]} == {}
    assert [slot for slot in slots if slot not in ran and slot not in down] == []
    wait_for(lambda: set(slots) <= entries(cluster).keys(), "every slot to be in the ledger")
    recorded = entries(cluster)
    for slot in slots:
        expected = ("succeeded", owner(cluster, slot)) if slot in ran else ("missed", None)
        assert (recorded[slot]["outcome"], recorded[slot]["node"]) == expected, recorded[slot]


def test_a_node_keeps_its_own_slices_when_the_other_of_two_is_killed(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=2) as cluster:
        one, two = cluster.nodes
        note = "two voters and no witness: if either fails, only jobs in mode slice still run"
        assert note in one.status()["notes"]
        assert note in one.log_text()
        first_ms = time.time_ns() // 1_000_000
        add_job(cluster)
        wait_for(lambda: len(runs_by_slot(cluster)) >= 2, "a slice on each node")
        # A node that is killed before it reports its slice leaves it as lost.
        wait_for(lambda: sum(each["outcome"] == "succeeded" for each in entries(cluster).values()) >= 2, "both results")
        two.kill()
        killed_ms = time.time_ns() // 1_000_000
        wait_for(lambda: one.status().get("leader") is None, "the quorum to be lost")
        alone = len(runs_by_slot(cluster))
        wait_for(lambda: len(runs_by_slot(cluster)) >= alone + 2, "two more slices")
        assert {nodes[0] for slot, nodes in runs_by_slot(cluster).items() if slot > killed_ms} == {one.name}
        assert slices_of(one)["jobs"][0]["untold"], "without a quorum the results cannot be reported yet"
        # These slots were due on the dead node, so they may be missing.
        lost = {slot for slot in slots_since(killed_ms - 1_000) if owner(cluster, slot) == two.name}
        two.spawn()
        cluster.wait_ready()
        back_ms = time.time_ns() // 1_000_000
        wait_for(lambda: ran_since(cluster, two, back_ms), f"the next slice of {two.name}")
        slots = [slot for slot in slots_since(first_ms) if slot in runs_by_slot(cluster) or slot in lost]
        down = {slot for slot in slots_since(first_ms) if killed_ms - 2_000 < slot <= back_ms}
        check_all(cluster, first_ms, slots, down=down & {s for s in down if owner(cluster, s) == two.name})
        missed = lost - runs_by_slot(cluster).keys()
        reasons = {row["reason"] for slot, row in entries(cluster).items() if slot in missed}
        assert reasons <= {f"node {two.name} was down"}


def test_a_node_that_restarts_without_a_quorum_continues_with_its_slices(tmp_path: Path) -> None:
    with cluster_in(tmp_path, size=2) as cluster:
        one, two = cluster.nodes
        add_job(cluster)
        two.kill()
        one.kill()
        one.spawn()
        back_ms = time.time_ns() // 1_000_000
        wait_for(lambda: ran_since(cluster, one, back_ms), f"a slice of {one.name}")
        assert one.status()["leader"] is None
        two.spawn()
        cluster.wait_ready()
        wait_for(lambda: not slices_of(one)["jobs"][0]["untold"], "the node to report all results")
        assert all(nodes == [owner(cluster, slot)] for slot, nodes in runs_by_slot(cluster).items())
        recorded = entries(cluster)
        own = {slot for slot in runs_by_slot(cluster) if slot > back_ms and owner(cluster, slot) == one.name}
        assert own <= recorded.keys()


@pytest.mark.root
@pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason())
def test_no_slice_is_missed_or_run_twice_while_two_nodes_are_disconnected(tmp_path: Path) -> None:
    with Network(2) as network, cluster_in(tmp_path, size=2, network=network) as cluster:
        add_job(cluster)
        first_ms = time.time_ns() // 1_000_000
        network.disconnect(network.hosts[1:])
        wait_for(lambda: all(node.status().get("leader") is None for node in cluster.nodes), "the quorum to be lost")
        cut_ms = time.time_ns() // 1_000_000
        wait_for(lambda: sum(slot > cut_ms for slot in runs_by_slot(cluster)) >= 4, "four slices without a quorum")
        network.heal()
        cluster.wait_ready()
        slots = slots_since(first_ms)
        check_all(cluster, first_ms, slots)


#: How far the wrong clock is ahead. Clocks may differ by one second.
WRONG_BY_MS = 3_000
#: Longest wait until the ledger has a slot that the node with the wrong clock refused.
REFUSED_S = 40.0


def refused(cluster: Cluster, node: Node) -> list[int]:
    """Return the slots that the ledger records as refused by this node."""
    reason = f"node {node.name} refuses its slices: "
    return [slot for slot, row in entries(cluster).items() if row["reason"].startswith(reason)]


def check_wrong_clock(cluster: Cluster, victim: Node, first_ms: int) -> None:
    """Check that a node reports its wrong clock, and runs no slices until its clock is right again."""
    wait_for(lambda: runs_by_slot(cluster), "a slice")
    set_clock(victim, cluster.folder, WRONG_BY_MS)
    wrong_ms = time.time_ns() // 1_000_000
    wait_for(lambda: slices_of(victim)["doubt"], "the node to doubt its clock", 3.0)
    assert any("starts no jobs in mode slice" in note for note in victim.status()["notes"])
    assert not victim.ready
    assert "slices_refused" in victim.log_text()
    # The node reports a refused slot only after another node has reported a later slot.
    refuses = "the node to refuse a slice"
    wait_for(lambda: any(slot > wrong_ms for slot in refused(cluster, victim)), refuses, REFUSED_S)
    wait_for(
        lambda: time.time_ns() // 1_000_000 > max(refused(cluster, victim)) + SLICE_MS, "the refused slice to be over"
    )
    set_clock(victim, cluster.folder, 0)
    right_ms = time.time_ns() // 1_000_000
    wait_for(lambda: victim.ready and not slices_of(victim)["doubt"], "the node to trust its clock")
    wait_for(lambda: ran_since(cluster, victim, right_ms), f"the next slice of {victim.name}")
    # After `right_ms`, the node distrusts its clock for a little longer, and may still skip slices.
    doubtful = {slot for slot in slots_since(wrong_ms) if slot <= right_ms + WRONG_BY_MS}
    own = {slot for slot in doubtful if owner(cluster, slot) == victim.name}
    assert not [slot for slot in own if slot in runs_by_slot(cluster) and slot <= right_ms]
    check_all(cluster, first_ms, slots_since(first_ms), down=own)


@pytest.mark.parametrize("size", [2, 3])
def test_a_node_with_a_wrong_clock_runs_no_slice_until_the_clock_is_right(tmp_path: Path, size: int) -> None:
    cluster = Cluster(tmp_path, size)
    for node in cluster.nodes:
        use_settable_clock(node, tmp_path)
    with running(cluster):
        add_job(cluster)
        first_ms = time.time_ns() // 1_000_000
        check_wrong_clock(cluster, cluster.leader() if size > 2 else cluster.others(cluster.leader())[0], first_ms)
