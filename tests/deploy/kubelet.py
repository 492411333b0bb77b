"""Stands in for the kubelet: runs the pods of one Kubernetes namespace as processes in network namespaces.

Each pod gets a new IPv4 or IPv6 address, and the user, command and variables of its container, with this checkout as
the image. Volumes are folders, whose paths replace the mount paths in the variables. A shared /etc/hosts stands in for
DNS.
"""

from __future__ import annotations

import os
import re
import ssl
import subprocess
import sys
from base64 import b64decode
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from tests.deploy.control_plane import CHART, ControlPlane
from tests.e2e.netns import Host, Network, in_namespace, namespace_command

#: Name of the only Kubernetes node.
NODE = "test"
PROGRAMS = ("mount", "setpriv", "unshare")
ROOT = CHART.parents[2]


def service_variables(service: dict[str, Any]) -> dict[str, str]:
    """Return the variables that each container gets for a service in its namespace."""
    address, ports = service["spec"]["clusterIP"], service["spec"]["ports"]
    if address == "None":
        return {}
    found = {"SERVICE_HOST": address, "SERVICE_PORT": ports[0]["port"], "PORT": f"tcp://{address}:{ports[0]['port']}"}
    for port in ports:
        number, link = port["port"], f"PORT_{port['port']}_TCP"
        found |= {f"SERVICE_PORT_{port['name']}": number, link: f"tcp://{address}:{number}"}
        found |= {f"{link}_PROTO": "tcp", f"{link}_PORT": number, f"{link}_ADDR": address}
    return {f"{service['metadata']['name']}_{key}".upper().replace("-", "_"): str(text) for key, text in found.items()}


def image_variables() -> dict[str, str]:
    image = (ROOT / "deploy" / "container" / "Containerfile").read_text(encoding="utf-8").replace("\\\n", " ")
    (line,) = re.findall(r"^ENV (.*)", image, re.MULTILINE)
    variables = dict(word.replace('"', "").split("=") for word in line.split())
    # A pod cannot write bytecode. Without that of the tests, each of its processes would compile all modules again.
    variables["PYTHONPYCACHEPREFIX"] = sys.pycache_prefix or ""
    return variables | {"PATH": f"{Path(sys.executable).parent}:{os.defpath}", "PYTHONPATH": str(ROOT)}


@dataclass
class Pod:
    manifest: dict[str, Any]
    host: Host
    address: str
    environ: dict[str, str]
    process: subprocess.Popen[bytes] | None = None
    is_ready: bool = False
    is_stopping: bool = False

    @property
    def container(self) -> Any:
        return self.manifest["spec"]["containers"][0]

    def passes(self, probe: str) -> bool:
        if probe not in self.container:
            return True
        get = self.container[probe]["httpGet"]
        (port,) = (port["containerPort"] for port in self.container["ports"] if port["name"] == get["port"])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # as in the kubelet
        connection = HTTPConnection(self.address, port, timeout=2)
        if get["scheme"] == "HTTPS":
            connection = HTTPSConnection(self.address, port, timeout=2, context=context)
        try:
            with in_namespace(self.host.namespace), closing(connection):
                connection.request("GET", get["path"])
                with connection.getresponse() as response:
                    return response.status == 200
        except OSError:
            return False


class Kubelet:
    def __init__(self, plane: ControlPlane, namespace: str, network: Network, folder: Path) -> None:
        self._plane, self._api, self._folder = plane, f"/api/v1/namespaces/{namespace}", folder
        self._domain = f"{namespace}.svc.cluster.local"
        self._free = list(network.hosts)
        self._addresses = {host: host.address for host in network.hosts}
        self.pods: dict[str, Pod] = {}
        #: The exit status of each container that was told to stop, and the names of those that ended by themselves.
        self.stopped: list[int] = []
        self.restarted: list[str] = []

    def use_only_ipv6(self) -> None:
        """Replace the IPv4 address of each future pod by an IPv6 address."""
        for host in self._addresses:
            self._addresses[host] = address = f"fd99::{host.number}"
            lines = f"address del {host.address}/24 dev eth0\naddress add {address}/64 dev eth0 nodad\n"
            ip, *_ = namespace_command(host.namespace)
            subprocess.run([ip, "-n", host.namespace, "-batch", "-"], input=lines, text=True, check=True)

    def sync(self) -> None:
        """Start, probe, restart and stop the pods once, and report their state."""
        for manifest in self._plane.call("GET", f"{self._api}/pods")["items"]:
            name = manifest["metadata"]["name"]
            pod = self.pods.get(name) or self._admit(manifest)
            if "deletionTimestamp" in manifest["metadata"]:
                self._stop(name, pod)
                continue
            if pod.process is not None and pod.process.poll() is not None:
                self.restarted.append(name)
                assert len(self.restarted) < 5, self.log(name)
                pod.process = None
            if pod.process is None:
                with (self._folder / f"{name}.log").open("ab") as log:
                    command = self._command(pod, *pod.container["command"])
                    pod.process = subprocess.Popen(command, env=pod.environ, cwd="/", stdout=log, stderr=log)
            is_ready = all(map(pod.passes, ("startupProbe", "livenessProbe", "readinessProbe")))
            if is_ready != pod.is_ready:
                pod.is_ready = is_ready
                condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": "2020-01-01T00:00:00Z"}
                status = {"phase": "Running", "conditions": [condition]}
                self._plane.call("PATCH", f"{self._api}/pods/{name}/status", {"status": status})

    def exec(self, name: str, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command in a pod, as `kubectl exec` does."""
        pod = self.pods[name]
        words = self._command(pod, *command)
        return subprocess.run(words, env=pod.environ, cwd="/", capture_output=True, text=True, check=False, timeout=60)

    def log(self, name: str) -> str:
        return (self._folder / f"{name}.log").read_text(encoding="utf-8")

    def close(self) -> None:
        for pod in self.pods.values():
            if pod.process is not None:
                pod.process.kill()
                pod.process.wait()

    def _admit(self, manifest: dict[str, Any]) -> Pod:
        name = manifest["metadata"]["name"]
        binding = {"metadata": {"name": name}, "target": {"name": NODE}}
        self._plane.call("POST", f"{self._api}/pods/{name}/binding", binding)
        host = self._free.pop(0)
        address = self._addresses[host]
        self.pods[name] = Pod(manifest, host, address, self._environ(manifest, address))
        lines = ["127.0.0.1 localhost"]
        for pod in self.pods.values():
            spec = pod.manifest["spec"]
            if "subdomain" in spec:
                lines.append(f"{pod.address} {spec['hostname']}.{spec['subdomain']}.{self._domain}")
        (self._folder / "hosts").write_text("\n".join(lines) + "\n")
        return self.pods[name]

    def _stop(self, name: str, pod: Pod) -> None:
        assert pod.process is not None
        if not pod.is_stopping:
            pod.is_stopping, pod.is_ready = True, False
            pod.process.terminate()
        if pod.process.poll() is not None:
            self.stopped.append(pod.process.returncode)
            self._free.append(self.pods.pop(name).host)
            self._plane.call("DELETE", f"{self._api}/pods/{name}?gracePeriodSeconds=0")

    def _command(self, pod: Pod, *command: str) -> list[str]:
        ids = pod.manifest["spec"]["securityContext"]
        return [
            *namespace_command(pod.host.namespace),
            *("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', f"{self._folder}/hosts"),
            *("setpriv", f"--reuid={ids['runAsUser']}", f"--regid={ids['runAsGroup']}", f"--groups={ids['fsGroup']}"),
            # Python and the folders of the test may lie in directories that only root can enter.
            *("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"),
            *command,
        ]

    def _environ(self, manifest: dict[str, Any], address: str) -> dict[str, str]:
        container, environ = manifest["spec"]["containers"][0], image_variables()
        for service in self._plane.call("GET", f"{self._api}/services")["items"]:
            environ |= service_variables(service)
        folders = {volume["name"]: self._volume(manifest, volume) for volume in manifest["spec"]["volumes"]}
        mounts = {mount["mountPath"]: folders[mount["name"]] for mount in container["volumeMounts"]}
        for variable in container["env"]:
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": "metadata.name"}}:
                    value = manifest["metadata"]["name"]
                case {"fieldRef": {"fieldPath": "spec.nodeName"}}:
                    value = NODE
                case {"fieldRef": {"fieldPath": "status.podIP"}}:
                    value = address
                case {"configMapKeyRef": {"name": name, "key": key}}:
                    value = self._plane.call("GET", f"{self._api}/configmaps/{name}")["data"][key]
                case _:
                    value = re.sub(r"\$\((\w+)\)", lambda found: environ[found[1]], variable["value"])
            if value.startswith("/"):
                (path,) = (path for path in mounts if value.startswith(f"{path}/"))
                value = f"{mounts[path]}{value.removeprefix(path)}"
            environ[variable["name"]] = value
        return environ | {"TMPDIR": str(mounts["/tmp"])}

    def _volume(self, manifest: dict[str, Any], volume: dict[str, Any]) -> Path:
        """Return the folder of a volume. It belongs to root, and the pod's fsGroup can write there."""
        folder = self._folder / f"{manifest['metadata']['uid']}-{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            found = self._plane.call("GET", f"{self._api}/persistentvolumeclaims/{claim['claimName']}")
            folder = self._folder / found["metadata"]["uid"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, manifest["spec"]["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        if secret := volume.get("secret"):
            data = self._plane.call("GET", f"{self._api}/secrets/{secret['secretName']}")["data"]
            for key in [item["key"] for item in secret.get("items", ())] or data:
                (folder / key).write_bytes(b64decode(data[key]))
                (folder / key).chmod(secret["defaultMode"])
        return folder
