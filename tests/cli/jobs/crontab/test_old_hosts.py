"""The lines of a crontab stay together on the node that is their old host, whatever its name is."""

from __future__ import annotations

import json
import tomllib
from pathlib import Path

import pytest

from peercron.cli.jobs.crontab import old_hosts
from peercron.cli.jobs.crontab.apply import refuse_older_nodes
from peercron.cli.jobs.crontab.cluster_facts import ClusterFacts
from peercron.cli.service import installed_node
from peercron.errors import Refused
from tests.cli.conftest import Shell
from tests.cli.jobs.crontab.test_commands import call
from tests.cli.jobs.crontab.test_reimport import import_text

LINES = b"* * * * * flock -n /run/lock/mails send-mails --new\n0 * * * * flock -n /run/lock/mails send-mails --all\n"


@pytest.fixture(autouse=True)
def on_web1(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Make this host web1 with the address 10.0.0.2 and the alias cron2. Returns the names that it has looked up."""
    asked: list[str] = []
    monkeypatch.setattr("socket.gethostname", lambda: "web1")
    monkeypatch.setattr(installed_node, "installed_node", lambda: None)
    monkeypatch.setattr(old_hosts, "is_local", lambda host: asked.append(host) or host in ("10.0.0.2", "cron2"))
    return asked


def members(**hosts: str) -> list[dict[str, str]]:
    return [{"name": name, "address": f"{host}:7400"} for name, host in hosts.items()]


@pytest.mark.parametrize(
    ("flags", "together_on", "where"),
    [
        ((), "web1", "run together on web1, if that is a node, or else on one other; if it is lost, another node"),
        (("--host", "[fd00::1]"), "fd00-1", "run together on fd00-1"),
        (("--workers", "web"), "web1", "another worker takes over"),
        (("--node", "a", "--node", "b"), "web1", "run together"),
        (("--node", "a", "--node", "a"), None, "run only on node a; if it is lost, no other node takes over"),
        (("--any-node",), None, "Each run starts on any node"),
        (("--on-all",), None, "run on each member"),
    ],
)
def test_the_options_say_where_the_lines_run(flags, together_on, where) -> None:
    printed = call("import", "-", *flags, stdin=LINES)
    keys = [(job.get("together_on"), job["crontab"], job["misfire"]) for job in tomllib.loads(printed.stdout)["jobs"]]
    assert keys == [(together_on, True, {"window": "5m"})] * 2
    assert where in printed.stderr
    assert where in call("check", "-", *flags, stdin=LINES).stdout


def test_any_node_is_refused_with_on_all() -> None:
    assert call("check", "-", "--any-node", "--on-all", stdin=LINES).exit_code == 2


@pytest.mark.parametrize(
    ("host", "nodes", "expected"),
    [
        ("web1", members(a="10.0.0.1", b="10.0.0.2"), "b"),
        ("web1", members(a="cron1", b="cron2"), "b"),
        ("web1", members(a="db.example.org", b="web1.example.org"), "b"),
        ("web1", members(a="10.0.0.1"), "web1"),
        ("web1", [{"name": "web1.example.org"}, {"name": "web10"}], "web1.example.org"),
        ("DB.example.org", members(db="10.0.0.1", b="10.0.0.2"), "db"),
        ("db", members(a="db.east", b="db.west"), "db"),
        ("10.0.0.1", members(a="10.0.0.1", b="10.0.0.2"), "a"),
        ("mail", members(a="10.0.0.1", b="10.0.0.2", c="10.0.0.3"), "c"),
        ("unknown", members(a="10.0.0.1", b="10.0.0.2"), "unknown"),
    ],
)
def test_the_node_of_a_host_is_found_by_its_name_or_its_address(resolver, host, nodes, expected) -> None:
    resolver["mail"] = {"10.0.0.3"}
    assert old_hosts.node_of_host(host, nodes, is_worker=False) == expected


def test_no_name_is_looked_up_if_a_node_has_that_of_the_host(on_web1: list[str]) -> None:
    assert old_hosts.node_of_host("web1", members(a="db.example", b="web1.example"), is_worker=False) == "b"
    assert on_web1 == []


@pytest.mark.parametrize(
    ("host", "nodes", "expected"),
    [
        ("web1", None, "east"),
        ("web1", members(web1="10.0.0.1", east="10.0.0.9"), "east"),
        ("web1", members(b="10.0.0.2"), "b"),
        ("db", None, "db"),
    ],
)
def test_the_installed_node_is_this_host_in_its_own_cluster(monkeypatch, host, nodes, expected) -> None:
    node = installed_node.InstalledNode("", "", False, None, b"", name="east")
    monkeypatch.setattr(installed_node, "installed_node", lambda: node)
    assert old_hosts.node_of_host(host, nodes, is_worker=False) == expected


def values(shell: Shell) -> list[str]:
    return [job["together_on"] for job in shell.json("job", "list")]


def test_an_import_from_another_host_neither_moves_nor_splits_the_jobs(shell: Shell, monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(old_hosts, "is_local", lambda host: host == "127.0.0.1")
    assert "run together on node n1; if it is lost, another node takes over" in import_text(shell, "@daily a\n")
    monkeypatch.setattr("socket.gethostname", lambda: "laptop")
    import_text(shell, "@daily a\n@daily b\n")
    (other := tmp_path / "joe.crontab").write_text("@daily c\n")
    shell.ok("crontab", "import", str(other), "--host", "web1.example.org", "--apply")
    assert values(shell) == ["n1"] * 3
    assert shell.json("crontab", "import", str(other), "--host", "db")["jobs"][0]["together_on"] == "db"


def test_a_new_container_keeps_the_group_of_the_last_one(shell: Shell, monkeypatch, tmp_path: Path) -> None:
    for host, file, text in (("3f9c2b7d10ae", "a", "a"), ("b7d10ae3f9c2", "a", "b"), ("ae3f9c2b7d10", "b", "c")):
        monkeypatch.setattr("socket.gethostname", lambda host=host: host)
        (tmp_path / file).write_text(f"@daily {text}\n")
        shell.ok("crontab", "import", str(tmp_path / file), "--apply", "--yes")
    assert values(shell) == ["3f9c2b7d10ae"] * 3


def test_a_worker_that_could_not_run_the_lines_stops_the_import() -> None:
    workers = [{"name": name, "state": state, "level": 7} for name, state in (("w1", "online"), ("w2", "lost"))]
    with pytest.raises(Refused, match="upgrade w1 to"):
        refuse_older_nodes(ClusterFacts(None, (), {"level": 8}, workers), has_workers=True)


def test_a_time_zone_that_the_cron_of_this_host_ignores_must_be_confirmed(etc: Path) -> None:
    text = b"CRON_TZ=Asia/Tokyo\n0 6 * * * report\n"
    assert call("check", "-", stdin=text).exit_code == 0
    (etc / "default").mkdir(parents=True)
    (etc / "default/cron").write_text("READ_ENV=yes\n")
    assert "ignores CRON_TZ=Asia/Tokyo and starts the lines in UTC" in call("check", "-", stdin=text).stderr
    for flags in (("--tz", "UTC"), ("--host", "db")):
        assert json.loads(call("check", "-", "-o", "json", *flags, stdin=text).stdout)[1]["timezone"] == "Asia/Tokyo"
