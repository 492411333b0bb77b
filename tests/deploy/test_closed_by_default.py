"""In each way of the manual to start a node, another user or host gets nothing without a credential."""

from __future__ import annotations

import json
import os
import secrets
import shlex
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from peercron.system.net.address import is_loopback, is_unspecified
from tests.deploy import kubelet
from tests.deploy.docker_host import check_out, docker_host
from tests.deploy.lan import ADDRESSES, Lan
from tests.deploy.service_hosts import service_host, system_of
from tests.deploy.strangers import NOBODY, Caller, listeners
from tests.deploy.systemd_host import Host, require_hosts
from tests.deploy.test_docker_page import CHECKOUT, Terminal, docker_commands
from tests.deploy.test_helm_chart import Cluster
from tests.e2e.netns import Network, named_hosts, namespace_command, unavailable_reason
from tests.e2e.processes import STOP_S, wait_for
from tests.style.docs_pages import PAGES, code_blocks

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(1800),
]

#: The probes of health, and the files of the dashboard.
PUBLIC = dict.fromkeys(("isAlive", "isReady", "openDashboard", "openFile", "openModule"), 200)


@dataclass(frozen=True)
class Started:
    """The network namespace of a node, and another one from which the node's host has this address."""

    namespace: str
    outside: str
    host: str
    uses_tls: bool
    nodes: int = 1
    #: Whether a container engine may forward the connections of others as root, from inside the namespace.
    is_container: bool = False


@dataclass(frozen=True)
class Place:
    stack: ExitStack
    folder: Path
    systems_folder: Path

    def run(self, namespace: str, command: str) -> None:
        """Run a command of the manual until the end of the test."""
        variables = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
        words = [*namespace_command(namespace), *shlex.split(command, comments=True)]
        process = subprocess.Popen(words, cwd=self.folder, env=variables, stdin=subprocess.DEVNULL)
        self.stack.callback(process.wait, STOP_S)
        self.stack.callback(process.terminate)

    def on_one_host(self, command: str, nodes: int = 1) -> Started:
        own, other = self.stack.enter_context(Network(2)).hosts
        self.run(own.namespace, command)
        return Started(own.namespace, other.namespace, own.address, uses_tls=False, nodes=nodes)

    def in_docker(self, commands: str, container: str) -> Started:
        require_hosts("mmdebstrap", "micromamba", "git")
        host = self.stack.enter_context(docker_host(self.folder))
        check_out(host, CHECKOUT)
        Terminal(host).enter(commands)
        (found,) = json.loads(host.run(f"docker inspect {container}"))
        (network,) = found["NetworkSettings"]["Networks"].values()
        inside = network_of(host, found["State"]["Pid"])
        return Started(inside, network_of(host), network["IPAddress"], uses_tls=True, is_container=True)


def network_of(host: Host, pid: int = 1) -> str:
    """Return the network namespace of a process of the host."""
    return str(host.path(f"/proc/{pid}/ns/net"))


def tutorial(place: Place) -> Started:
    return place.on_one_host(PAGES["docs/tutorial.md"].partition("\n$ ")[2].partition("\n")[0])


def three_hosts(place: Place) -> Started:
    a, b, c, other = place.stack.enter_context(named_hosts("abcd")).hosts
    (place.folder / "secret").touch(0o600)
    (place.folder / "secret").write_text(secrets.token_hex(32))
    for host in (a, b, c):
        place.run(host.namespace, "python -m peercron --peers a,b,c --secret-file secret")
    return Started(a.namespace, other.namespace, a.address, uses_tls=True)


def application(place: Place) -> Started:
    (block,) = (block for block in code_blocks("docs/python.md", "python") if block.file_name == "carts.py")
    (place.folder / "carts.py").write_text(block.text)
    return place.on_one_host("python carts.py")


def demo(place: Place) -> Started:
    return place.on_one_host("peercron demo", nodes=3)


def service(place: Place) -> Started:
    host = place.stack.enter_context(service_host(system_of(None, place.systems_folder), place.folder / "a"))
    lan = Lan(place.stack, place.folder)
    lan.connect(host, "a")
    subprocess.run([*lan.enter, "ip", "address", "add", f"{ADDRESSES['b']}/24", "dev", "lan"], check=True)
    host.run("/opt/peercron/bin/peercron service install --peers a")
    return Started(network_of(host), lan.namespace, ADDRESSES["a"], uses_tls=True)


def image(place: Place) -> Started:
    secret = docker_commands("compose up --build").partition("\n")[0]
    build = "docker build -f deploy/container/Containerfile -t peercron ."
    return place.in_docker(f"{secret}\n{build}\n{docker_commands('--name cron')}", "cron")


def compose(place: Place) -> Started:
    return place.in_docker(docker_commands("compose up --build"), "peercron-a-1")


def chart(place: Place) -> Started:
    """Install the chart as Argo CD does, where it cannot look at the cluster."""
    require_hosts(*kubelet.PROGRAMS)
    images = kubelet.build_images(place.folder)
    place.stack.callback(images.unlink)
    kubernetes = place.stack.enter_context(kubelet.kubernetes(place.folder, place.folder, images, kubelet.IPV4))
    for _ in range(3):
        kubernetes.add_volume("ReadWriteOnce")
    cluster = place.stack.enter_context(closing(Cluster(kubernetes, place.folder / "pods.jsonl")))
    values = "image.repository=peercron,image.tag=1,image.pullPolicy=Never"
    cluster.enter(f"helm template peercron deploy/helm/peercron --set {values} | kubectl apply --filename -")
    cluster.wait_for_rollout(3)
    host, address = kubernetes.host, cluster.release.pods()["peercron-0"]["status"]["podIP"]
    inside = network_of(
        host, int(host.run("grep -lsz '^PEERCRON_NAME=peercron-0$' /proc/[0-9]*/environ | cut -d/ -f3").split()[0])
    )
    return Started(inside, network_of(host), address, uses_tls=True, is_container=True)


def ports_of(node: Started) -> tuple[set[int], set[int]]:
    """Wait until the nodes are ready. Returns their ports for HTTP, and all others that listen in the namespace."""

    def ready() -> set[int]:
        callers = (Caller(0, node.namespace, dialable(*each), node.uses_tls) for each in listeners(node.namespace))
        found = {caller.address[1] for caller in callers if caller.status_of("GET", "/readyz") == 200}
        return found if len(found) == node.nodes else set()

    http = wait_for(ready, f"{node.nodes} ready nodes {'with' if node.uses_tls else 'without'} TLS")
    return http, {port for _, port in listeners(node.namespace)} - http


def dialable(host: str, port: int) -> tuple[str, int]:
    return "127.0.0.1" if is_unspecified(host) else host, port


IN_CONTAINERS = [pytest.param(way, marks=pytest.mark.exhaustive) for way in (image, compose, chart)]


@pytest.mark.parametrize("way", [tutorial, three_hosts, application, demo, service, *IN_CONTAINERS])
def test_strangers_get_only_the_probes_and_the_dashboard(
    way: Callable[[Place], Started], tmp_path: Path, systems_folder: Path
) -> None:
    with ExitStack() as stack:
        node = way(Place(stack, tmp_path, systems_folder))
        http_ports, peer_ports = ports_of(node)
        assert len(peer_ports) == node.nodes
        # A client needs the public certificate of the authority for its handshake.
        public = PUBLIC | {"getAuthority": 200 if node.uses_tls else 404}
        addresses = listeners(node.namespace)
        exposed = {port for host, port in addresses if not is_loopback(host)}
        assert (http_ports <= exposed) if node.uses_tls else not exposed
        for host, port in addresses:
            strangers = [(NOBODY, node.namespace, dialable(host, port))]
            outsider = (0, node.outside, (node.host, port))
            if port in exposed:
                strangers.append(outsider)
            else:
                assert not Caller(*outsider, uses_tls=False).can_connect()
            for stranger in strangers:
                plain, with_tls = Caller(*stranger, uses_tls=False), Caller(*stranger, uses_tls=True)
                assert plain.can_connect(), stranger
                if port in peer_ports:
                    assert (plain.is_taken_for_peer(), with_tls.is_taken_for_peer()) == (False, False), stranger
                elif node.uses_tls:
                    assert with_tls.unrefused_routes() == public, stranger
                    assert plain.status_of("GET", "/livez") in (0, 400), stranger
                else:
                    assert plain.unrefused_routes() == public, stranger

        if node.is_container:
            forwarded = Caller(0, node.namespace, ("127.0.0.1", 8400), uses_tls=True)
            assert forwarded.unrefused_routes() == public | {"describe": 200}
        if way is tutorial:  # the same questions do get an answer, if the node's own user asks them
            assert Caller(0, node.namespace, ("127.0.0.1", 7400), uses_tls=False).is_taken_for_peer()
            assert Caller(0, node.namespace, ("127.0.0.1", 8400), uses_tls=False).status_of("GET", "/v1/jobs") == 200
