"""peercron doctor: asks every member, and reports each problem with advice."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from peercron.client import Connection
from peercron.core.model.alerts import OpenAlert, ProblemKind, problem_id
from peercron.errors import Refused
from tests.cli.conftest import Shell
from tests.client.refused_addresses import REFUSING


@pytest.fixture(autouse=True)
def _free_disk_space(monkeypatch: pytest.MonkeyPatch) -> None:
    room = os.statvfs_result([4096, 4096, 1 << 30, 1 << 29, 1 << 29, 9, 9, 9, 0, 255])
    monkeypatch.setattr(os, "statvfs", lambda _: room)


@pytest.fixture
def peers() -> Iterator[str]:
    """An address that accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host, port = listener.getsockname()
        yield f"{host}:{port}"


@pytest.fixture
def members(shell: Shell, peers: str, monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """Return the members in the status of the node. They are healthy until a test changes them."""
    http = shell.url.removeprefix("http://")
    healthy = {
        "role": "voter",
        "address": peers,
        "http": http,
        "behind": 0,
        "version": "1",
        "drained": False,
        "running": 0,
    }
    rows: list[dict[str, Any]] = [
        {**healthy, "name": name, "id": name, "state": state}
        for name, state in (("n1", "leader"), ("n2", "follower"), ("n3", "follower"))
    ]

    def status() -> dict[str, Any]:
        head = {"cluster": "peercron", "healthy": True, "leader": shell.node.leader(), "term": 7, "notes": []}
        return {**head, "voters": 3, "quorum": 2, "survives": 1, "members": rows}

    monkeypatch.setattr(shell.node, "status", status)
    return rows


def test_a_healthy_cluster_has_no_findings(shell: Shell, members: list[dict[str, Any]]) -> None:
    result = shell("doctor")
    assert (result.exit_code, result.stdout) == (0, "peercron: fine; 3 of 3 members answered, nothing found\n")


def test_findings_come_with_advice(shell: Shell, members: list[dict[str, Any]]) -> None:
    members[2] |= {"state": "unreachable", "silent_ms": 3_600_000}
    shell.ok("job", "add", "lost", "--every", "1h", "--shell", "true", "--node", "nowhere")
    result = shell("doctor")
    assert result.exit_code == 5
    lines = result.stdout.splitlines()
    assert lines[0] == "critical  node n3: no contact for 1h 0m"
    assert lines[1] == "          → start it again; if it is gone for good: peercron member remove n3, and add another"
    assert lines[2].startswith("warning   job default/lost: nodes nowhere:")
    assert lines[-1] == "peercron: degraded; 3 of 3 members answered, 1 critical, 1 warning"


def test_json_has_all_findings(shell: Shell, members: list[dict[str, Any]]) -> None:
    members[1] |= {"drained": True, "running": 1}
    report = json.loads(shell.ok("doctor", "-o", "json"))
    assert {key: report[key] for key in ("verdict", "cluster")} == {"verdict": "fine", "cluster": "peercron"}
    assert [finding["check"] for finding in report["findings"]] == ["member_drained"]
    assert len(report["asked"]) == 3
    assert shell.ok("doctor", "-o", "name") == "member_drained\n"


def test_a_member_whose_http_port_does_not_answer_is_critical(shell: Shell, members: list[dict[str, Any]]) -> None:
    members[1] |= {"http": REFUSING}
    result = shell("doctor", "-o", "json")
    assert result.exit_code == 5
    (finding,) = json.loads(result.stdout)["findings"]
    assert (finding["check"], finding["where"], finding["severity"]) == ("http_unreachable", "node n2", "critical")


def test_a_member_without_any_open_port_is_one_finding(shell: Shell, members: list[dict[str, Any]]) -> None:
    members[1] |= {"http": REFUSING, "address": REFUSING}
    (finding,) = json.loads(shell("doctor", "-o", "json").stdout)["findings"]
    assert (finding["check"], finding["where"]) == ("unreachable", "node n2")


def test_a_peer_port_that_the_other_members_reach_is_a_note(shell: Shell, members: list[dict[str, Any]]) -> None:
    members[1] |= {"address": REFUSING}
    (finding,) = json.loads(shell.ok("doctor", "-o", "json"))["findings"]
    assert (finding["check"], finding["severity"]) == ("peer_port", "note")
    members[1] |= {"state": "unreachable", "silent_ms": 1_000}
    result = shell("doctor", "-o", "json")
    assert result.exit_code == 5
    found = {finding["check"]: finding["severity"] for finding in json.loads(result.stdout)["findings"]}
    assert found == {"peer_port": "critical", "member_unreachable": "warning"}


@pytest.mark.parametrize("code", ["not_found", "unauthenticated"])
def test_a_member_that_cannot_report_is_a_note(
    shell: Shell, members: list[dict[str, Any]], monkeypatch: pytest.MonkeyPatch, code: str
) -> None:
    request = Connection.request

    def old(connection: Connection, method: str, path: str, *args: Any, **more: Any) -> Any:
        if more.get("params") == {"scope": "node"}:
            raise Refused(code, "no")
        return request(connection, method, path, *args, **more)

    monkeypatch.setattr(Connection, "request", old)
    found = json.loads(shell.ok("doctor", "-o", "json"))["findings"]
    assert [(finding["check"], finding["where"]) for finding in found] == [
        ("not_asked", "node n2"),
        ("not_asked", "node n3"),
    ]


@pytest.mark.parametrize("kind", [ProblemKind.DISK_FULL, ProblemKind.BACKUP])
def test_a_member_that_answers_knows_best_that_its_disk_has_room_again(shell, members, monkeypatch, kind) -> None:
    state, request = shell.node.state, Connection.request
    state.problems[problem_id(kind, "n2")] = OpenAlert(kind, "n2", state.now_ms, state.now_ms, 1, reason="is full")
    assert "node n2: is full" in shell("doctor").stdout

    def as_n2(connection: Connection, method: str, path: str, *args: Any, **more: Any) -> Any:
        answer = request(connection, method, path, *args, **more)
        is_of_member = more.get("params") == {"scope": "node"}
        return SimpleNamespace(json=answer.json | {"node": "n2"}) if is_of_member else answer

    monkeypatch.setattr(Connection, "request", as_n2)
    assert "is full" not in shell("doctor").stdout


def test_nodes_that_name_different_leaders_are_a_finding(shell: Shell) -> None:
    from peercron.cli.monitoring.doctor import leader_differences

    answers = [{"node": "a", "leader": "a", "term": 3}, {"node": "b", "leader": "a", "term": 3}]
    assert leader_differences(answers) == []
    (finding,) = leader_differences([*answers, {"node": "c", "leader": "c", "term": 4}])
    assert finding.what == "the nodes disagree about the leader: a: a (term 3); b: a (term 3); c: c (term 4)"
    (finding,) = leader_differences([*answers, {"node": "c", "leader": None, "term": 4}])
    assert finding.what.startswith("c sees no leader, other nodes do:")


def test_nodes_with_different_time_zones_are_a_finding(shell: Shell) -> None:
    from peercron.cli.monitoring.doctor import zone_differences

    answers = [{"node": "a", "tzdata": "2026f"}, {"node": "b", "tzdata": "2026f"}, {"node": "old"}]
    assert zone_differences(answers) == []
    (finding,) = zone_differences([*answers, {"node": "c", "tzdata": "2025b"}])
    assert "(a: 2026f, b: 2026f, c: 2025b)" in finding.what


def test_a_cluster_without_a_leader_is_degraded(shell: Shell, members: list[dict[str, Any]]) -> None:
    shell.node.has_leader = False
    result = shell("doctor")
    assert result.exit_code == 5
    assert result.stdout.startswith("critical  cluster: no leader")


def test_doctor_fails_if_no_node_answers(shell: Shell) -> None:

    result = shell("doctor", "--addr", REFUSING, "--timeout", "300ms")
    assert (result.exit_code, result.stdout) == (4, "")
    assert f"cannot reach {REFUSING}" in result.stderr


def test_a_member_whose_http_port_only_its_own_host_reaches_has_not_answered(shell, members, monkeypatch):
    """Its address leads to the node of this host."""
    monkeypatch.setattr("peercron.cli.monitoring.doctor._check_peer_port", lambda _: [])
    members[1]["address"] = "192.0.2.2:7400"
    monkeypatch.setattr("peercron.system.net.address.is_local", lambda host: host != "192.0.2.2")
    report = json.loads(shell("doctor", "-o", "json").stdout)
    assert [(each["check"], each["where"]) for each in report["findings"]] == [("http_on_loopback", "node n2")]
    assert (report["verdict"], len(report["asked"])) == ("degraded", 2)
