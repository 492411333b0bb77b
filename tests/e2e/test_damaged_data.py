"""A node with a flipped bit in its data names a command, and that command brings it back."""

from __future__ import annotations

import json
import re
import shlex
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from peercron.cli.root import cli
from peercron.client.backup_files import backup_name, origin_of
from peercron.node.history.schema import connect_for_reading
from peercron.node.injected_dependencies import HISTORY
from tests.e2e.processes import START_S, Cluster, Node, running, wait_for
from tests.e2e.recorded_work import peercron as command_at
from tests.e2e.recorded_work import with_first_token

WAN = ("--profile", "wan")


def peercron(command: str) -> Result:
    return CliRunner().invoke(cli, shlex.split(command)[1:])


def flip(file: Path, at: bytes) -> None:
    raw = bytearray(file.read_bytes())
    raw[raw.index(at)] ^= 1
    file.write_bytes(raw)


def newest(node: Node, pattern: str) -> Path:
    return max(node.data_dir.glob(f"log/{pattern}"))


def named_command(node: Node) -> str:
    """Start a damaged node, and return the command in its last words."""
    node.spawn()
    assert node.process is not None
    assert node.process.wait(START_S) == 2
    return re.findall(r"`(peercron recover[^`]*)`", node.log_text())[-1]


def put(cluster: Cluster, key: str) -> int:
    return int(cluster.request("PUT", f"/v1/state/pay/{key}", b'"value"')["revision"])


def keys(node: Node, *names: str) -> list[str]:
    return [name for name in names if node.request("GET", f"/v1/state/pay/{name}")[0] == 200]


def runs_in_history(node: Node) -> list[str]:
    return [run["id"] for run in node.get("/v1/history?job=once")["runs"]]


def owner_of(history: Path) -> object:
    with suppress(sqlite3.Error), closing(sqlite3.connect(f"file:{history}?mode=ro", uri=True)) as connection:
        return connection.execute("SELECT value FROM about WHERE key = 'owner'").fetchone()
    return None


def run_once(cluster: Cluster) -> str:
    cluster.add_job({"name": "once", "shell": "echo hello"})
    cluster.request("POST", "/v1/jobs/once:run", {})
    return str(wait_for(lambda: [run for run in cluster.runs("once") if run["state"] == "succeeded"], "a run")[0]["id"])


@pytest.mark.parametrize("damaged", ["second", pytest.param("third", marks=pytest.mark.exhaustive)])
def test_a_lone_node_goes_on_from_the_intact_part_of_its_log(tmp_path: Path, damaged: str) -> None:
    with running(Cluster(tmp_path, size=1)) as cluster:
        (node,), names = cluster.nodes, ["first", "second", "third"]
        lost_revision = max(put(cluster, name) for name in names)
        node.kill()
        flip(segment := newest(node, "wal-*.log"), damaged.encode())
        content = segment.read_bytes()

        shown = peercron(named_command(node))
        assert shown.exit_code == 0, shown.stderr
        assert re.search(r"--from-log +keeps 0 jobs, . keys?.*\n +loses all changes after \d{4}-", shown.stdout)
        command = shown.stderr.partition("run: ")[2].splitlines()[0]
        assert peercron(command).exit_code == 2, "it acts only when it is told the name of the cluster"
        assert segment.read_bytes() == content
        assert peercron(f"{command} --confirm peercron").exit_code == 0

        cluster.start()
        assert keys(node, *names) == names[: names.index(damaged)]
        assert put(cluster, "fourth") > lost_revision
        assert [file.read_bytes() for file in node.data_dir.glob(f"damaged-*/log/{segment.name}")] == [content]


def test_a_lone_node_goes_on_from_its_backup(tmp_path: Path) -> None:
    with running(Cluster(tmp_path, size=1, flags=("--backup-dir", str(tmp_path / "kept")))) as cluster:
        (node,) = cluster.nodes
        put(cluster, "first")
        run_once(cluster)
        save_backup(node, tmp_path / "kept")
        put(cluster, "second")
        node.stop()
        for file in node.data_dir.glob("log/*"):
            flip(file, b"n1")

        command = named_command(node)
        offers = json.loads(peercron(f"{command} -o json").stdout)
        assert (offers["from_log"], offers["from_backup"]["jobs"], offers["from_peers"]) == (None, 1, False)
        assert peercron(f"{command} --from-backup --confirm peercron").exit_code == 0
        cluster.start()
        assert keys(node, "first", "second") == ["first"]
        cluster.request("POST", "/v1/jobs/once:run", {})
        wait_for(lambda: [run["state"] for run in cluster.runs("once")] == ["succeeded"] * 2, "a second run")


@pytest.mark.parametrize("source", ["backup", pytest.param("log", marks=pytest.mark.exhaustive)])
def test_the_lost_time_stays_in_the_audit_log_and_its_revocations_hold(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str
) -> None:
    with running(Cluster(tmp_path, size=1, flags=with_first_token(tmp_path, monkeypatch))) as cluster:
        (node,) = cluster.nodes
        wait_for(lambda: node.get("/v1/tokens")["tokens"], "the first token")
        cluster.request("POST", "/v1/tokens", {"name": "leaked", "scopes": ["read"]})
        origin = origin_of(json.loads((node.data_dir / "identity.json").read_text())["incarnation"])
        (backups := node.data_dir / "backups").mkdir(exist_ok=True)
        assert command_at(node, "snapshot", "save", str(tmp_path / "saved")).returncode == 0
        (tmp_path / "saved").rename(backups / backup_name(0, node.name, origin))  # the node deletes unfinished backups
        cluster.add_job({"name": "lost", "shell": "echo flipped"})
        cluster.request("DELETE", "/v1/tokens/leaked")
        wait_for(lambda: "revoke_token" in written_changes(node), "the entry in the history file")
        node.kill()
        flip(newest(node, "wal-*.log"), b"flipped")
        assert (
            peercron(f"peercron recover --from-{source} --data-dir {node.data_dir} --confirm peercron").exit_code == 0
        )

        cluster.start()
        listed = command_at(node, "events", "--kind", "audit", "-o", "jsonl")
        changes = [json.loads(line)["what"] for line in listed.stdout.splitlines()]
        assert (listed.returncode, listed.stderr, changes[-2:]) == (0, "", ["put_job", "revoke_token"])
        assert [token["name"] for token in node.get("/v1/tokens")["tokens"]] == ["first"]


def written_changes(node: Node) -> list[str]:
    with closing(connect_for_reading(node.data_dir / HISTORY)) as connection:
        return [what for (what,) in connection.execute("SELECT what FROM audit")]


def save_backup(node: Node, folder: Path) -> None:
    """Save a snapshot under the name that the node would give its next backup."""
    origin = origin_of(json.loads((node.data_dir / "identity.json").read_text())["incarnation"])
    folder.mkdir(exist_ok=True)
    file = node.data_dir.with_name("saved")  # the node deletes unfinished backups in its folder
    assert peercron(f"peercron snapshot save {file} --addr {node.host}:{node.http_port}").exit_code == 0
    file.rename(folder / backup_name(0, node.name, origin))


@pytest.mark.parametrize("damage", [lambda file: flip(file, b"127"), lambda file: file.write_bytes(b"")])
def test_a_node_with_a_damaged_identity_starts(tmp_path: Path, damage: Callable[[Path], object]) -> None:
    with running(Cluster(tmp_path, size=1)) as cluster:
        (node,) = cluster.nodes
        put(cluster, "first")
        node.stop()
        damage(node.data_dir / "identity.json")
        node.spawn()
        node.wait_ready(20)
        assert keys(node, "first") == ["first"]
        assert "identity_repaired" in node.log_text()


def test_one_command_replaces_the_data_of_a_member_from_its_peers(tmp_path: Path) -> None:
    with running(Cluster(tmp_path, flags=WAN)) as cluster:
        node, other, third = cluster.nodes
        put(cluster, "first")
        run_id = run_once(cluster)
        history = node.data_dir / "history/runs.db"
        wait_for(lambda: owner_of(history), "the history file")
        old_id = json.loads((node.data_dir / "identity.json").read_text())["member"]
        owner = owner_of(history)
        node.kill()
        flip(newest(node, "wal-*.log"), b"first")
        put(cluster, "second")

        command = named_command(node)
        result = peercron(command)
        assert result.exit_code == 0, result.stderr
        for _ in range(2):  # its unchanged command line has --peers, and serves later starts too
            cluster.start()
            wait_for(lambda: other.status().get("voters") == 3, "three voters")
            assert keys(node, "first", "second") == ["first", "second"]
            assert run_id in runs_in_history(node)
            node.stop()
        cluster.start()
        wait_for(lambda: len(other.status()["members"]) == 3, "the old member's session to end")
        members = {member["name"]: member["id"] for member in other.status()["members"]}
        assert members.keys() == {"n1", "n2", "n3"}
        assert members["n1"] != old_id, "a member that has forgotten its votes must not come back"
        assert owner_of(history) == owner, "the history file stays in use"
        assert list(node.data_dir.glob("damaged-*/log/wal-*.log"))
        third.stop()
        put(cluster, "third")


def test_a_member_that_was_drained_while_it_was_down_stays_drained(tmp_path: Path) -> None:
    with running(Cluster(tmp_path, flags=WAN)) as cluster:
        node, other, _ = cluster.nodes
        node.stop()
        assert command_at(other, "member", "drain", "n1").returncode == 0
        assert peercron(f"peercron recover --from-peers --data-dir {node.data_dir} --confirm peercron").exit_code == 0
        cluster.start()
        assert [member["name"] for member in node.status()["members"] if member["drained"]] == ["n1"]
