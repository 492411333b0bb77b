"""Work whose traces lie beside the replicated data: audit entries, ended runs and outputs. Checks that they stay."""

from __future__ import annotations

import itertools
import json
import re
import secrets
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import quote

import pytest

from peercron.consensus.snapshotter import SNAPSHOT_JOURNAL_BYTES
from peercron.core.limits import VALUE_BYTES_MAX
from peercron.formats.api.credentials import founding_token
from tests.e2e.http_client import HttpClient
from tests.e2e.processes import PEERCRON, START_S, Cluster, Node, wait_for

#: The output is longer than the end that the replicated state keeps, and tells its run.
PRINTER = {"name": "printer", "shell": 'echo "$PEERCRON_RUN_ID"; seq 1 1500', "overlap": "allow"}
NOTE = re.compile(r"(?m)^\.\.\. .*(missing|lost|damaged|unknown).* \.\.\.$")
PACE_S = 0.25
BALLAST_WRITES = 4
_TOKEN_FLAGS: list[str] = []


def with_first_token(folder: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the flags of a cluster with a token, which all requests then send. The audit log needs named callers."""
    secret, request = secrets.token_hex(32), HttpClient.request
    (folder / "secret").touch(0o600)
    (folder / "secret").write_text(secret)
    (folder / "first.token").touch(0o600)
    (folder / "first.token").write_text(token := founding_token(secret.encode(), "peercron"))

    def request_with_token(client, method, path, body=None, headers=None):
        return request(client, method, path, body, {"Authorization": f"Bearer {token}", **(headers or {})})

    monkeypatch.setattr(HttpClient, "request", request_with_token)
    monkeypatch.setattr(sys.modules[__name__], "_TOKEN_FLAGS", ["--token-file", str(folder / "first.token")])
    return ["--secret-file", str(folder / "secret"), "--first-token", str(folder / "first.token")]


def output_of(run_id: str) -> str:
    return "".join(f"{line}\n" for line in (run_id, *range(1, 1501)))


def peercron(node: Node, *words: str, timeout: float = START_S) -> subprocess.CompletedProcess[str]:
    command = [*PEERCRON, "--addr", f"http://{node.host}:{node.http_port}", *_TOKEN_FLAGS, *words]
    return subprocess.run(
        command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL, timeout=timeout
    )


def write_ballast(node: Node) -> int:
    """Write a large value, and return the number of the bytes that the cluster has accepted."""
    status, _ = node.request("PUT", "/v1/state/default/ballast", b"." * VALUE_BYTES_MAX)
    return VALUE_BYTES_MAX if status in (200, 201) else 0


class RecordedWork:
    """A thread that defines jobs and starts runs of PRINTER, and remembers what the cluster has acknowledged.

    Each round also writes ballast, so that the nodes compact their logs every few seconds.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._ballast_bytes = cluster, 0
        self.defined: set[str] = set()
        self.started: set[str] = set()
        self._stopped, self._thread = threading.Event(), threading.Thread(target=self._work)

    def __enter__(self) -> RecordedWork:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _work(self) -> None:
        has_printer = False
        for number in itertools.count():
            if self._stopped.wait(PACE_S):
                return
            nodes = list(self._cluster.nodes)
            node, name = nodes[number % len(nodes)], f"audited-{number}"
            has_printer = has_printer or node.request("PUT", "/v1/jobs/printer", PRINTER)[0] in (200, 201)
            if node.request("PUT", f"/v1/jobs/{name}", {"name": name, "shell": "true"})[0] == 201:
                self.defined.add(f"default/{name}")
            status, body = node.request("POST", "/v1/jobs/printer:run", {})
            if 200 <= status < 300:
                self.started.add(body["id"])
            self._ballast_bytes += sum(write_ballast(node) for _ in range(BALLAST_WRITES))

    def wait_for_compaction(self) -> None:
        """Wait until the cluster has accepted more ballast than a log keeps."""
        wait_for(lambda: self._ballast_bytes > 2 * SNAPSHOT_JOURNAL_BYTES, "a compaction of the logs")

    def assert_kept_by(self, node: Node, timeout: float = START_S) -> None:
        """Assert that the node has each acknowledged run, and each audit entry exactly once."""
        assert self.defined
        assert self.started
        wait_for(lambda: self.started <= ended_runs(node).keys(), f"all runs in the history of {node.name}", timeout)
        wait_for(lambda: self.defined <= audited_jobs(node).keys(), f"all audit entries at {node.name}", timeout)
        assert {name for name, count in audited_jobs(node).items() if count > 1 and name in self.defined} == set()


def ended_runs(node: Node) -> dict[str, str]:
    """Return the outcome of each ended run of PRINTER in the node's history."""
    found, page = {}, {"next": ""}
    while "next" in page:
        after = f"&after={quote(page['next'])}" if page["next"] else ""
        page = node.get(f"/v1/history?since=1d&job=printer&limit=1000{after}")
        found |= {run["id"]: run["state"] for run in page["runs"] if run.get("finished_at")}
    return found


def audited_jobs(node: Node) -> Counter[str]:
    listed = peercron(node, "events", "--kind", "audit", "--since", "1d", "-o", "jsonl")
    assert listed.returncode == 0, listed.stderr
    entries = map(json.loads, listed.stdout.splitlines())
    return Counter(entry["name"] for entry in entries if entry.get("what") == "put_job")


def judge_outputs(node: Node, run_ids: Iterable[str]) -> Counter[str]:
    """Count the outputs of succeeded runs that are "whole", and that are "noted" as incomplete. Fails on any other."""
    verdicts: Counter[str] = Counter()
    for run_id in run_ids:
        status, body = node.request("GET", f"/v1/runs/{quote(run_id, safe='')}/log")
        text = body.decode(errors="replace") if isinstance(body, bytes) else json.dumps(body)
        if text == output_of(run_id):
            verdicts["whole"] += 1
        else:
            is_refused = status in (404, 410) and "output" in text
            assert is_refused or NOTE.search(text), f"{run_id}: {status} {text[:200]!r} … {text[-200:]!r}"
            verdicts["noted"] += 1
    return verdicts
