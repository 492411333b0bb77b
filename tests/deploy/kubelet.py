"""A real Kubernetes of one node in a host with systemd: control plane, kubelet, containerd, kube-proxy and CoreDNS.

The host has namespaces of its own, and its network leads nowhere. It cannot write the settings of the kernel that it
shares with this machine. Its pods have no limits of control groups. The programs come from conda-forge and Debian 13.
"""

from __future__ import annotations

import json
import secrets
import shlex
import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.deploy.control_plane import ControlPlane
from tests.deploy.debian import fresh_debian
from tests.deploy.docker_host import PACKAGES, check_out, docker_host
from tests.deploy.service_hosts import System, install
from tests.deploy.systemd_host import Host, boot
from tests.e2e.netns import in_namespace
from tests.e2e.processes import wait_for

#: The name of the host, and so of the only node.
NODE = "kube"
SERVERS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "coredns")
PROGRAMS = (*SERVERS, "helm", "kubectl", "catatonit", "git", "micromamba", "mmdebstrap")
#: How long the cluster's DNS keeps an answer. Each new pod waits for that, so most tests have a short time.
DNS_TTL_S = 2


@dataclass(frozen=True)
class Addresses:
    node: str
    pods: str
    services: str
    everything: str


IPV4 = Addresses(node="192.0.2.1", pods="198.51.100.0/24", services="203.0.113.0/24", everything="0.0.0.0/0")
IPV6 = Addresses(node="2001:db8::1", pods="2001:db8:1::/64", services="2001:db8:2::/112", everything="::/0")


def build_images(scratch: Path) -> Path:
    """Return an archive with the image of this checkout as peercron:1 and peercron:2, and with a pause image."""
    with docker_host(scratch) as host:
        check_out(host, "/checkout")
        host.run("cd /checkout && docker build -f deploy/container/Containerfile -t peercron:1 -t peercron:2 .")
        # With -P, catatonit does what the pause process of Kubernetes does: it waits, and collects zombies.
        shutil.copy(shutil.which("catatonit"), host.path("/pause"))
        host.run("""tar -c -C / pause | docker import --change 'ENTRYPOINT ["/pause", "-P"]' - pause:1""")
        host.run("docker save --output /var/lib/docker/images.tar peercron pause")
        return shutil.move(host.path("/var/lib/docker/images.tar"), scratch / "images.tar")


class KubernetesHost:
    """A machine whose servers are units of its systemd."""

    def __init__(self, host: Host, folder: Path) -> None:
        self.host, self.folder = host, folder
        self._units: list[str] = []

    def spawn(self, *command: str) -> None:
        self._units.append(unit := f"test-{command[0]}")
        settings = ("Delegate=yes", f"WorkingDirectory={self.folder}", f"StandardOutput=file:{self.folder}/{unit}.log")
        self.host.run(shlex.join(["systemd-run", f"--unit={unit}", *(f"-p{each}" for each in settings), *command]))

    def check_servers(self) -> None:
        states = self.host.attempt(f"systemctl is-active {' '.join(self._units)}").stdout.split()
        assert set(states) == {"active"}, f"{list(zip(self._units, states, strict=False))}; see {self.folder}"

    def network(self) -> AbstractContextManager[object]:
        return in_namespace(f"/proc/{self.host.pid}/ns/net")


@dataclass(frozen=True)
class Kubernetes:
    plane: ControlPlane
    host: Host
    addresses: Addresses

    @contextmanager
    def dns_ttl(self, ttl_s: int) -> Iterator[None]:
        """Let DNS keep its answers for this time, in a `with` block."""
        try:
            self._restart_dns(ttl_s)
            yield
        finally:
            self._restart_dns(DNS_TTL_S)

    def _restart_dns(self, ttl_s: int) -> None:
        _configure_dns(self.plane.folder, self.addresses, ttl_s)
        self.host.run("systemctl restart test-coredns")

    def add_volume(self, access_mode: str) -> Path:
        """Offer an empty local volume to the next claim, and return the path under which the test reaches it."""
        name = f"volume-{secrets.token_hex(4)}"
        path = f"/var/lib/volumes/{name}"
        self.host.path(path).mkdir()
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
        spec = {"capacity": {"storage": "8Gi"}, "accessModes": [access_mode], "local": {"path": path}}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [here]}}
        self.plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})
        return self.host.path(path)


@contextmanager
def kubernetes(scratch: Path, folder: Path, images: Path, addresses: Addresses) -> Iterator[Kubernetes]:
    """Boot the host, and wait until its node is ready. `scratch` and `images` are those of `build_images`."""
    system, shared = System(fresh_debian(scratch, 13, *PACKAGES), scratch), folder / "shared"
    shared.mkdir()
    with boot("kubernetes_host.sh", folder / NODE, system.root, shared, *map(shutil.which, SERVERS)) as host:
        machine = KubernetesHost(host, shared)
        install(host, system.download("containernetworking-plugins"))
        _set_up_network(host, addresses)
        _start_containerd(machine, images)
        plane = ControlPlane(machine)
        plane.start(services=addresses.services, has_kubelet=True)
        _start_kubelet(machine, plane, addresses)
        _start_proxy_and_dns(machine, addresses)

        def is_ready() -> bool:
            machine.check_servers()
            status, node = plane.request("GET", f"/api/v1/nodes/{NODE}")
            return status == 200 and not node["spec"].get("taints")

        wait_for(is_ready, f"the node, whose logs are in {shared}", 300)
        yield Kubernetes(plane, host, addresses)


def _set_up_network(host: Host, addresses: Addresses) -> None:
    """Give the node its address, and let it route between the pods."""
    host.run(
        f"ip link add eth0 up type bridge && ip address add {addresses.node} dev eth0 {'nodad' * (addresses == IPV6)}"
    )
    # The detection of duplicate addresses would delay each pod.
    host.run("echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad")
    ipam = {"type": "host-local", "subnet": addresses.pods, "routes": [{"dst": addresses.everything}]}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}]}
    host.run("install -D /dev/stdin /etc/cni/net.d/pods.conflist", json.dumps(network))


def _start_containerd(machine: KubernetesHost, images: Path) -> None:
    (machine.folder / "containerd.toml").write_text("""
        version = 2
        # These would load modules into the kernel, or look for its devices.
        disabled_plugins = ["io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.devmapper"]
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "docker.io/library/pause:1"
        disable_apparmor = true
        disable_cgroup = true
        restrict_oom_score_adj = true
        cni.bin_dir = "/usr/lib/cni"
    """)
    machine.spawn("containerd", "--config=containerd.toml")
    machine.host.wait_for("ctr version")
    shutil.copy(images, machine.host.path("/images.tar"))
    machine.host.run("ctr --namespace k8s.io images import /images.tar && rm /images.tar")


def _start_kubelet(machine: KubernetesHost, plane: ControlPlane, addresses: Addresses) -> None:
    config = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": addresses.node,
        "authentication": {"x509": {"clientCAFile": str(plane.authority.ca_file)}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [addresses.node],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # The kubelet stops instead of changing a setting of the kernel.
        "protectKernelDefaults": True,
        # The host may lack the controllers of control groups, and the right to raise a limit.
        "featureGates": {"KubeletInUserNamespace": True},
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "oomScoreAdj": 0,
        # The swap, the memory and the disks of this machine are not the subject.
        "failSwapOn": False,
        "localStorageCapacityIsolation": False,
        "evictionHard": {"nodefs.available": "0%"},
        "imageGCHighThresholdPercent": 100,
    }
    (machine.folder / "kubelet.json").write_text(json.dumps(config))
    machine.host.run("touch /dev/kmsg")  # the kubelet must not see the messages of the shared kernel
    machine.spawn("kubelet", "--config=kubelet.json", "--kubeconfig=kubeconfig", f"--node-ip={addresses.node}")


def _start_proxy_and_dns(machine: KubernetesHost, addresses: Addresses) -> None:
    # With 0, kube-proxy leaves the size of the kernel's table of connections alone.
    options = ("--conntrack-max-per-core=0", "--oom-score-adj=0", f"--cluster-cidr={addresses.pods}")
    machine.spawn("kube-proxy", "--kubeconfig=kubeconfig", *options)
    _configure_dns(machine.folder, addresses, DNS_TTL_S)
    machine.spawn("coredns")


def _configure_dns(folder: Path, addresses: Addresses, ttl_s: int) -> None:
    (folder / "Corefile").write_text(f"""
        . {{
            bind {addresses.node}
            errors
            kubernetes cluster.local in-addr.arpa ip6.arpa {{
                kubeconfig kubeconfig test
                ttl {ttl_s}
            }}
            cache {ttl_s}
        }}
    """)
