"""A real Kubernetes control plane on loopback: etcd, the API server, controllers and the scheduler, and Helm for it.

conda-forge has the programs in the packages etcd, kubernetes-server and kubernetes-helm.
"""

from __future__ import annotations

import json
import os
import secrets
import socket
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any, Protocol

from tests.e2e.processes import wait_for
from tests.system.net.tls.certificate_authority import Authority

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "helm")
CHART = Path(__file__).resolve().parents[2] / "deploy" / "helm" / "peercron"
IMAGE = ("--set", "image.repository=peercron,image.tag=1")


def helm(folder: Path, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    return run_client(folder, "helm", *arguments)


def run_client(folder: Path, *command: str | Path) -> subprocess.CompletedProcess[str]:
    """Run Helm or kubectl with `folder` as its home. It knows only the cluster in the kubeconfig there."""
    environ = _client_variables(folder)
    return subprocess.run(command, env=environ, capture_output=True, text=True, check=False, timeout=400)


def _client_variables(folder: Path) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig")}


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class Machine(Protocol):
    """The place where the programs of Kubernetes run. Their logs and files are in `folder`."""

    folder: Path

    def spawn(self, *command: str) -> None:
        """Start a server."""

    def check_servers(self) -> None:
        """Fail if a server has ended."""

    def network(self) -> AbstractContextManager[object]:
        """Give this thread, and the processes that it starts, the machine's network for a `with` block."""


class ThisMachine:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._processes: list[subprocess.Popen[bytes]] = []

    def spawn(self, *command: str) -> None:
        with (self.folder / f"{command[0]}.log").open("wb") as log:
            environ = {"PATH": os.environ["PATH"]}
            self._processes.append(subprocess.Popen(command, cwd=self.folder, env=environ, stdout=log, stderr=log))

    def check_servers(self) -> None:
        assert all(process.poll() is None for process in self._processes), f"see the logs in {self.folder}"

    def network(self) -> AbstractContextManager[object]:
        return nullcontext()

    def close(self) -> None:
        for process in reversed(self._processes):
            process.kill()
            process.wait()


class ControlPlane:
    def __init__(self, machine: Machine) -> None:
        self._machine, self.folder, self._token = machine, machine.folder, secrets.token_hex(16)
        self.authority = Authority(self.folder)
        self._context = ssl.create_default_context(cafile=self.authority.ca_file)
        with machine.network():
            self._port, self._etcd_port, self._etcd_peer_port = free_ports(3)

    def start(self, *, services: str = "10.98.0.0/24", has_kubelet: bool = False) -> None:
        """Start the servers. Without a kubelet, only those controllers run that leave made-up nodes and pods alone."""
        etcd, peer = (f"http://127.0.0.1:{port}" for port in (self._etcd_port, self._etcd_peer_port))
        cert, key = self.authority.issue("apiserver", "127.0.0.1")
        (self.folder / "tokens.csv").write_text(f"{self._token},admin,1,system:masters\n")
        self._write_kubeconfig()
        if has_kubelet:
            client = self.authority.ca.issue_cert("apiserver", common_name="apiserver")
            client.private_key_and_cert_chain_pem.write_to_path(self.folder / "client.pem")
            server = ("--kubelet-client-certificate=client.pem", "--kubelet-client-key=client.pem")
            controllers = (f"--service-account-private-key-file={key}", f"--root-ca-file={self.authority.ca_file}")
        else:
            server = ("--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection",)
            controllers = (
                "--controllers=statefulset,disruption,deployment,replicaset,daemonset,persistentvolume-binder",
            )
        self._machine.spawn(
            "etcd", "--data-dir=etcd", "--unsafe-no-fsync", f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        )  # fmt: skip
        self._machine.spawn(
            "kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", f"--secure-port={self._port}",
            f"--advertise-address={'::1' if ':' in services else '127.0.0.1'}", "--endpoint-reconciler-type=none",
            f"--tls-cert-file={cert}", f"--tls-private-key-file={key}", "--token-auth-file=tokens.csv",
            "--anonymous-auth=false", f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
            "--service-account-issuer=test", f"--service-cluster-ip-range={services}",
            "--kubelet-preferred-address-types=InternalIP", *server,
        )  # fmt: skip
        wait_for(self._is_ready, f"kube-apiserver, whose log is in {self.folder}", 180)
        options = ("--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false")
        self._machine.spawn("kube-controller-manager", *options, *controllers)
        self._machine.spawn("kube-scheduler", *options)

    def run(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        """Run Helm or kubectl on this cluster."""
        with self._machine.network():
            return run_client(self.folder, *command)

    @contextmanager
    def watch(self, path: str, file: Path) -> Iterator[None]:
        """Write each change of the objects at `path` into the file, as a line of JSON."""
        command = ("kubectl", "get", "--raw", f"{path}?watch=true")
        with self._machine.network(), file.open("wb") as output:
            process = subprocess.Popen(command, env=_client_variables(self.folder), stdout=output)
        with process:
            try:
                yield
            finally:
                process.kill()

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Return the status and the JSON of the answer."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        connection = HTTPSConnection("127.0.0.1", self._port, context=self._context, timeout=60)
        with self._machine.network(), closing(connection):
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        return response.status, json.loads(text) if text.startswith(b"{") else text

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Return the JSON of an answer that must be a success."""
        status, answer = self.request(method, path, body)
        assert status < 300, answer
        return answer

    def _is_ready(self) -> bool:
        self._machine.check_servers()
        try:
            return self.request("GET", "/readyz")[0] == 200
        except OSError:
            return False

    def _write_kubeconfig(self) -> None:
        cluster = {"server": f"https://127.0.0.1:{self._port}", "certificate-authority": str(self.authority.ca_file)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (self.folder / "kubeconfig").touch(0o600)
        (self.folder / "kubeconfig").write_text(json.dumps(config))
