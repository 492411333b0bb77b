"""After the first access token is created, every node requires a token. Running jobs keep their own access."""

from __future__ import annotations

import json
import secrets
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from peercron.formats.api.credentials import digest_of, is_token
from tests.e2e.processes import Cluster, Node, cluster_in, wait_for

STALE = "/v1/status?consistency=stale"
#: A run may change the shared state, but must not delete its job. Every request is allowed until the first access token
#: exists, so the script does nothing until then.
SCRIPT = f"""\
[ -e CLOSED ] || exit 0
{sys.executable} -m peercron state incr n
counted=$?
{sys.executable} -m peercron job rm counts
echo $counted $? >> RESULTS"""


def peercron(cluster: Cluster, *args: str) -> str:
    addresses = ",".join(f"http://{node.host}:{node.http_port}" for node in cluster.nodes)
    line = [sys.executable, "-m", "peercron", "--addr", addresses, *args]
    result = subprocess.run(line, capture_output=True, text=True, check=False, timeout=30)
    assert result.returncode == 0, result.stderr
    return result.stdout


def status_of(node: Node, token: str = "", method: str = "GET", path: str = "/v1/tokens", body: Any = None) -> int:
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return node.request(method, path, body, headers=headers)[0]


def wait_until_refused(node: Node, token: str = "") -> None:
    """Wait until the node refuses requests with this token. An empty token means requests without one."""
    wait_for(lambda: status_of(node, token) == 401, f"{node.name} to refuse the request")


def callers(node: Node, token: str) -> set[str]:
    """Return the callers in the audit log of this node."""
    path = "/v1/events?kind=audit&follow=0"
    _, body = node.request("GET", path, headers={"Authorization": f"Bearer {token}"})
    events = [json.loads(line.removeprefix(b"data: ")) for line in body.splitlines() if line.startswith(b"data: ")]
    return {event["by"] for event in events if "by" in event}


def stored_files(folder: Path) -> Iterator[bytes]:
    """Yield the content of every file that the nodes wrote: logs, journals, snapshots and output of runs."""
    for path in sorted(folder.rglob("*")):
        if path.is_file():
            yield path.read_bytes()


def test_after_the_first_token_every_node_requires_one(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    root = "--secret-file", str(tmp_path / "secret")
    results, folder = tmp_path / "results", tmp_path / "nodes"
    folder.mkdir()
    results.touch()
    with cluster_in(folder, flags=root) as cluster:
        script = SCRIPT.replace("RESULTS", str(results)).replace("CLOSED", str(tmp_path / "closed"))
        cluster.add_job({"name": "counts", "every": "1s", "shell": script})
        ops = peercron(cluster, "token", "create", "ops", "--scope", "admin", *root).strip()
        assert is_token(ops)
        for node in cluster.nodes:
            wait_until_refused(node)
            assert status_of(node, ops) == 200
            assert status_of(node, path="/livez") == 200
        (tmp_path / "closed").touch()
        lines = len(results.read_text().splitlines())
        wait_for(lambda: len(results.read_text().splitlines()) > lines + 1, "more runs")
        assert results.read_text().split()[-2:] == ["0", "1"]

        one, two, three = cluster.nodes
        body = {"name": "ci", "scopes": ["run"]}
        status, created = one.request("POST", "/v1/tokens", body, headers={"Authorization": f"Bearer {ops}"})
        assert status == 201
        assert status_of(two, created["token"], "POST", "/v1/jobs/counts:pause") == 200, (
            "every node must accept a new token"
        )
        assert status_of(three, created["token"], "DELETE", "/v1/jobs/counts") == 403

        wait_for(lambda: {"token ops", "token ci"} <= callers(three, ops), "the callers to be in the audit log")
        assert any(caller.startswith("run ") for caller in callers(three, ops))
        assert 'what=pause_job object=default/counts by="token ci"' in two.log_text()

        for node in cluster.nodes:
            node.kill()
        two.spawn()
        wait_for(lambda: status_of(two, path="/livez") == 200, "a node without a quorum to answer")
        assert [status_of(two, token, path=STALE) for token in ("", created["token"], ops)] == [401, 200, 200]
        for node in (one, three):
            node.spawn()
        codes = [
            status_of(two, method=method, path=path, body=body)
            for _ in iter(lambda: two.ready, True)
            for method, path, body in (("GET", STALE, None), ("PUT", "/v1/state/default/k", b"1"))
        ]
        assert not {200, 201} & {*codes, status_of(two, method="PUT", path="/v1/state/default/k", body=b"1")}
        for node in cluster.nodes:
            node.wait_ready()

        assert status_of(three, ops, "DELETE", "/v1/tokens/ci") == 200
        for node in cluster.nodes:
            wait_until_refused(node, created["token"])
        peercron(cluster, "snapshot", "save", str(folder / "saved"), "--token-file", _file(tmp_path, ops))
        for token in (ops, created["token"]):
            assert any(digest_of(token) in data for data in stored_files(folder))
            assert not any(token.encode() in data for data in stored_files(folder))

        output = peercron(cluster, "token", "revoke", "ops", "--open", *root)
        assert "only a node's own user and root have access now" in output
        wait_for(
            lambda: all(status_of(node) == 200 for node in cluster.nodes),
            "all nodes to accept requests without a token",
        )


def test_a_new_cluster_can_require_a_token_from_its_start(tmp_path: Path) -> None:
    """The first token works as soon as one node runs. If it is revoked, a restarted node does not create it again."""
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    root, first = ("--secret-file", str(tmp_path / "secret")), tmp_path / "first.token"
    cluster = Cluster(tmp_path, flags=(*root, "--first-token", str(first)))
    one, two, three = cluster.nodes
    try:
        one.spawn()
        wait_for(lambda: status_of(one, path="/livez") == 200, "the node to answer")
        token = first.read_text().strip()
        assert [status_of(one, shown, path=STALE) for shown in ("", token)] == [401, 200]
        two.spawn()
        one.wait_ready()
        assert [status_of(one, shown, "PUT", "/v1/state/default/k", b"1") for shown in ("", token)] == [401, 200]
        three.spawn()
        wait_for(lambda: token_names(three, token) == ["first"], "the token to be created")
        assert [status_of(node) for node in cluster.nodes] == [401] * 3

        peercron(cluster, "token", "revoke", "first", "--open", *root)
        two.stop()
        two.spawn()
        two.wait_ready()
        wait_for(lambda: [token_names(node) for node in cluster.nodes] == [[], [], []], "all nodes to have no token")
    finally:
        cluster.close()


def token_names(node: Node, token: str = "") -> list[str] | None:
    status, body = node.request("GET", "/v1/tokens", headers={"Authorization": f"Bearer {token}"} if token else {})
    return [row["name"] for row in body["tokens"]] if status == 200 else None


def _file(folder: Path, token: str) -> str:
    path = folder / "ops.token"
    path.write_text(token)
    return str(path)
