"""Real voters with access tokens, and real workers of the group "web"."""

from __future__ import annotations

import secrets
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

from peercron.execution.host_processes import send_signal_to_all
from peercron.formats.api.credentials import digest_of, fresh_token
from tests.e2e.processes import PEERCRON, Cluster, Node, cluster_in, wait_for


class Fleet:
    """A running cluster and its workers. Each worker is a `Node` without ports."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.folder, self.workers = cluster, cluster.folder, []
        wait_for(lambda: all(node.status().get("level", 0) >= 4 for node in cluster.nodes), "feature level 4")
        admin = fresh_token()
        self._headers = {"Authorization": f"Bearer {admin}"}
        self.request("POST", "/v1/tokens", {"name": "admin", "scopes": ["admin"], "digest": digest_of(admin).hex()})
        self.token = self.request("POST", "/v1/tokens", {"name": "web", "scopes": ["worker"], "group": "web"})["token"]
        self.token_file = self.folder / "web.token"
        self.token_file.write_text(self.token)

    def request(self, method: str, path: str, body=None, headers=()):
        def answered():
            sent = self._headers | dict(headers)
            answers = (node.request(method, path, body, headers=sent) for node in self.cluster.alive_nodes)
            return next((answer for answer in answers if 0 < answer[0] < 500), None)

        status, answer = wait_for(answered, f"an answer to {path}")
        assert status < 400, answer
        return answer

    def spawn(self, name: str, *flags: str, via: Node | None = None, has_token: bool = True, forked=True) -> Node:
        voter, data_dir = via or self.cluster.nodes[0], self.folder / name
        command = [*PEERCRON, "worker"]
        command += ["--addr", f"{voter.host}:{voter.http_port}", "--data-dir", str(data_dir), *flags]
        command += ["--token-file", str(self.token_file)] if has_token else []
        command += [] if "--ephemeral" in flags or "--name" in flags else ["--name", name]
        worker = Node(name, 0, 0, data_dir, self.folder / f"{name}.log", command, forked=forked)
        self.workers.append(worker)
        worker.spawn()
        return worker

    def add_job(self, name: str, **keys) -> None:
        self.request("PUT", f"/v1/jobs/{name}", {"name": name, "workers": ["web"], **keys})

    def start_run(self, name: str, **params: str) -> str:
        return self.request("POST", f"/v1/jobs/{name}:run", {"params": params})["id"]

    def run(self, run_id: str) -> dict:
        return self.request("GET", f"/v1/runs/{quote(run_id, safe='')}")

    def ended(self, run_id: str) -> dict:
        return wait_for(lambda: (run := self.run(run_id))["state"] not in ("queued", "running") and run, "the end")


def wait_connected(worker: Node, times: int = 1) -> None:
    wait_for(lambda: worker.log_text().count("worker_connected") >= times, f"{worker.name} to connect")


@contextmanager
def fleet_in(folder: Path, size: int = 1, *flags: str) -> Iterator[Fleet]:
    """Run voters during the `with` block, and end all workers after it. If the block fails, print their logs."""
    (folder / "secret").write_text(secrets.token_hex(32))
    with cluster_in(folder, size=size, flags=("--secret-file", str(folder / "secret"), *flags)) as cluster:
        fleet = Fleet(cluster)
        try:
            yield fleet
        except BaseException:
            for worker in fleet.workers:
                print(f"--- end of the log of {worker.name}:\n{worker.log_text()[-4000:]}")
            raise
        finally:
            for worker in fleet.workers:
                if worker.alive:
                    worker.stop()
                send_signal_to_all(worker.guardians(), signal.SIGTERM)
