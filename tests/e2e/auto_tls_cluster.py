"""Real voters under `--tls auto` and a real worker, which are used only through the command line."""

from __future__ import annotations

import json
import os
import secrets
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from peercron.execution.host_processes import send_signal_to_all
from tests.e2e.processes import PEERCRON, START_S, STOP_S, Cluster, Node, wait_for


def new_secret(path: Path) -> Path:
    path.touch(mode=0o600)
    path.write_text(secrets.token_hex(32))
    return path


class AutoCluster:
    """`prefix` stands before the command of each process."""

    def __init__(self, folder: Path, prefix: Sequence[str] = ()) -> None:
        self.folder, self.prefix, self.token = folder, prefix, folder / "token"
        self.secret = new_secret(folder / "secret")
        flags = ("--tls", "auto", "--first-token", str(self.token), "--secret-file", str(self.secret))
        self.voters = Cluster(folder, flags=flags)
        self.nodes = self.voters.nodes
        self.addresses = ",".join(f"{node.host}:{node.http_port}" for node in self.nodes)
        command = [*PEERCRON, "worker", "--addr", self.addresses, "--name", "w1", "--data-dir", str(folder / "w1")]
        command += ["--token-file", str(folder / "web.token")]
        self.worker = Node("w1", 0, 0, folder / "w1", folder / "w1.log", command)
        for node in (*self.nodes, self.worker):
            node.command[:0] = prefix

    def attempt(self, *arguments: str, at: Node | None = None) -> subprocess.CompletedProcess[str]:
        addresses = f"{at.host}:{at.http_port}" if at else self.addresses
        environ = os.environ | {"PEERCRON_ADDR": addresses, "PEERCRON_TOKEN_FILE": str(self.token)}
        command = [*self.prefix, *PEERCRON, *arguments]
        return subprocess.run(command, env=environ, cwd=self.folder, capture_output=True, text=True, timeout=START_S)  # noqa: PLW1510

    def run(self, *arguments: str, at: Node | None = None) -> str:
        done = self.attempt(*arguments, at=at)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def json(self, *arguments: str):
        return json.loads(self.run(*arguments, "--output", "json"))

    def start(self, node: Node) -> None:
        event = "worker_connected" if node is self.worker else "session_opened"
        before = node.log_text().count(event) if node.log.exists() else 0
        node.spawn()
        wait_for(lambda: node.log_text().count(event) > before or not node.alive, f"{node.name} to connect")
        assert node.alive

    def restart(self, node: Node, *secret_files: Path) -> None:
        """Restart a process as systemd does, with a new first and second secret if they are given."""
        node.signal(signal.SIGUSR2)
        assert node.process.wait(STOP_S) == 0
        if secret_files:
            flags = zip(("--secret-file", "--second-secret-file"), map(str, secret_files), strict=False)
            node.command[node.command.index("--secret-file") : node.command.index("--peers")] = [
                word for pair in flags for word in pair
            ]
        self.start(node)

    def add_worker(self) -> None:
        self.run("token", "create", "web", "--scope", "worker", "--group", "web", "--out", "web.token")
        self.start(self.worker)


@contextmanager
def auto_cluster_in(folder: Path, prefix: Sequence[str] = ()) -> Iterator[AutoCluster]:
    cluster = AutoCluster(folder, prefix)
    try:
        for node in cluster.nodes:
            node.spawn()
        wait_for(lambda: all("session_opened" in node.log_text() for node in cluster.nodes), "all voters")
        wait_for(lambda: "first" in cluster.attempt("token", "list").stdout, "the first token")
        yield cluster
    except BaseException:
        for node in (*cluster.nodes, cluster.worker):
            print(f"--- end of the log of {node.name}:\n{node.log.exists() and node.log_text()[-4000:]}")
        raise
    finally:
        if cluster.worker.alive:
            cluster.worker.stop()
        send_signal_to_all(cluster.worker.guardians(), signal.SIGTERM)
        cluster.voters.close()
