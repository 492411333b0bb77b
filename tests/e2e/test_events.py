"""A client that follows the events continues at another node when its node, the leader, is killed."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.e2e.processes import Node, cluster_in, wait_for

BEFORE, AFTER = 3, 3


def position(event: dict[str, Any]) -> tuple[int, ...]:
    return tuple(map(int, event["id"].split(".")))


def stored_events(node: Node) -> dict[str, dict[str, Any]]:
    """Return the run events and job events of a node: event id -> event."""
    line = [sys.executable, "-m", "peercron", "events", "-o", "jsonl", "--kind", "run,job"]
    environ = os.environ | {"PEERCRON_ADDR": f"http://{node.host}:{node.http_port}"}
    output = subprocess.run(line, env=environ, check=True, capture_output=True, text=True, timeout=30).stdout
    return {event["id"]: event for event in map(json.loads, output.splitlines())}


def test_a_reader_receives_each_event_once_when_the_leader_dies(tmp_path: Path) -> None:
    with cluster_in(tmp_path) as cluster:
        leader = cluster.leader()
        nodes = [leader, *cluster.others(leader)]
        addresses = ",".join(f"http://{node.host}:{node.http_port}" for node in nodes)
        path = tmp_path / "events"
        line = [sys.executable, "-m", "peercron", "events", "-f", "-o", "jsonl", "--kind", "run,member"]
        with path.open("wb") as out:
            reader = subprocess.Popen(line, env=os.environ | {"PEERCRON_ADDR": addresses}, stdout=out)

        def received(what: str) -> list[dict[str, Any]]:
            complete_lines = path.read_bytes().rpartition(b"\n")[0]
            events = [json.loads(each) for each in complete_lines.splitlines()]
            return [event for event in events if what in ("", event["what"])]

        try:
            wait_for(lambda: received("up"), "the first event")
            cluster.add_job({"name": "beat", "shell": "true", "every": "1s", "overlap": "allow"})
            wait_for(lambda: len(received("succeeded")) >= BEFORE, "runs before the leader dies")
            leader.kill()
            wait_for(
                lambda: received("down") and len(received("succeeded")) >= BEFORE + AFTER,
                "runs after the leader's death",
            )
        finally:
            reader.kill()
            reader.wait()
        events = received("")
        positions = [position(event) for event in events]
        assert positions == sorted(set(positions)), "the events must be in order and without repetitions"
        down = next(event for event in events if event["what"] == "down")
        ended = [event["run"] for event in events if event["what"] == "succeeded"]
        assert len(set(ended)) == len(ended)
        one, other = (stored_events(node) for node in nodes[1:])
        shared = one.keys() & other.keys()
        assert all(one[id_] == other[id_] for id_ in shared), "every node must have the same events"
        first, last = positions[0], positions[-1]
        for event in one.values():
            if first < position(event) <= last and event["kind"] == "run":
                assert event in events, (event, down)
