"""Nodes start before their hosts have addresses or DNS, and go on when an address changes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from peercron.clock import SystemClock
from peercron.formats.api.credentials import root_credential, with_pin
from peercron.system.net.tls.authority import Authority
from tests.e2e.netns import Host, Network, namespace_command, unavailable_reason
from tests.e2e.processes import wait_for

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(150),
]

NEW_ADDRESS = "10.99.0.77"
SECRET = b"s" * 32


class Site:
    """Three hosts without addresses. `ip netns exec` shows /etc/netns/NAMESPACE/hosts as /etc/hosts."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack, self.folder = stack, folder
        self.hosts = stack.enter_context(Network(3)).hosts
        self.nodes: list[subprocess.Popen[bytes]] = []
        (folder / "secret").write_bytes(SECRET)
        for host in self.hosts:
            settings = Path("/etc/netns", host.namespace)
            settings.mkdir(parents=True)
            stack.callback(shutil.rmtree, settings)
            (settings / "resolv.conf").write_text("nameserver 127.0.0.1\n")
            self.name(host)
            self.set_address(host, "")

    def name(self, host: Host, **addresses: str) -> None:
        lines = (f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **addresses}.items())
        Path("/etc/netns", host.namespace, "hosts").write_text("".join(lines))

    def set_address(self, host: Host, address: str) -> None:
        self.run(host, "ip", "address", "flush", "dev", "eth0")
        if address:
            self.run(host, "ip", "address", "add", f"{address}/24", "dev", "eth0")

    def start(self, host: Host, *flags: str, event: str) -> None:
        """Start a node, and wait until it has logged the event."""
        command = [*namespace_command(host.namespace), sys.executable, "-m", "peercron", "node", *flags]
        command += ["--secret-file", "secret", "--data-dir", f"data-{host.number}"]
        with (self.folder / f"{host.number}.log").open("w") as log:
            node = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        self._stack.callback(node.wait, 30)
        self._stack.callback(node.terminate)
        self.nodes.append(node)
        wait_for(lambda: event in self.log(host) or node.poll() is not None, event)
        assert node.poll() is None, self.log(host)

    def log(self, host: Host) -> str:
        return (self.folder / f"{host.number}.log").read_text()

    def run(self, host: Host, *command: str) -> str:
        environment = os.environ | {"PATH": f"{os.environ['PATH']}:/usr/sbin:/sbin"}
        entered = [*namespace_command(host.namespace), *command]
        return subprocess.run(
            entered, cwd=self.folder, env=environment, capture_output=True, text=True, check=False
        ).stdout

    def peercron(self, host: Host, address: str, *words: str) -> str:
        credential = root_credential(SECRET, "peercron", SystemClock().wall_ms())
        token = f"PEERCRON_TOKEN={with_pin(credential, Authority(SECRET, 'peercron').pin)}"
        return self.run(host, "env", token, sys.executable, "-m", "peercron", "--addr", f"{address}:8400", *words)

    def wait_until_healthy(self, host: Host, address: str) -> None:
        wait_for(lambda: " healthy " in self.peercron(host, address, "status"), f"a healthy {address}", 60)

    def listening(self, host: Host) -> set[str]:
        return {line.split()[3] for line in self.run(host, "ss", "-Hltn").splitlines()}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(stack, tmp_path)


def test_hosts_with_debians_own_name_meet_when_their_addresses_come_late(site: Site) -> None:
    named = dict(zip("abc", site.hosts, strict=True))
    for own, host in named.items():
        site.name(host, **{name: each.address for name, each in named.items()} | {own: "127.0.1.1"})
        site.start(host, "--peers", "a:7400,b:7400,c:7400", event="node_started")
    for host in site.hosts:
        site.set_address(host, host.address)
    site.wait_until_healthy(named["a"], "b")


def test_nodes_wait_for_their_ip_address_and_for_dns(site: Site) -> None:
    one, two, three = site.hosts
    peers = ("--peers", f"{one.address}:7400,{two.address}:7400,c:7400")
    site.set_address(three, three.address)
    site.start(one, *peers, event="waiting_for_address")
    site.start(two, *peers, "--self", f"{two.address}:7400", event="waiting_for_address")
    site.start(three, *peers, event="waiting_for_address")
    for host in site.hosts:
        site.set_address(host, host.address)
        site.name(host, c=three.address)
    site.wait_until_healthy(one, "c")

    site.set_address(three, NEW_ADDRESS)
    for host in site.hosts:
        site.name(host, c=NEW_ADDRESS)
    site.wait_until_healthy(one, "c")


def test_a_lone_voter_opens_both_ports_to_other_hosts(site: Site) -> None:
    own, other, _ = site.hosts
    site.name(own, a="127.0.1.1")
    site.start(own, "--peers", "a:7400", event="node_started")
    for host in (own, other):
        site.set_address(host, host.address)
    wait_for(lambda: f"{own.address}:7400" in site.listening(own), "the port of the peers")
    site.wait_until_healthy(other, own.address)


def test_a_joined_node_takes_the_new_address_of_its_host_and_keeps_its_run(site: Site) -> None:
    first, joined, _ = site.hosts
    for host in (first, joined):
        site.set_address(host, host.address)
    site.start(first, "--peers", f"{first.address}:7400", event="node_started")
    site.start(joined, "--join", f"{first.address}:7400", "--role", "learner", event="node_started")
    script = f"cd {site.folder}; echo >> starts; until [ -e go ]; do sleep .2; done; touch ended"
    site.wait_until_healthy(first, joined.address)
    site.peercron(first, first.address, "job", "add", "long", "--node", joined.address, "--shell", script)
    site.peercron(first, first.address, "job", "run", "long")
    wait_for((site.folder / "starts").exists, "the start of the run")

    site.set_address(joined, NEW_ADDRESS)
    site.wait_until_healthy(first, NEW_ADDRESS)
    wait_for(lambda: f"{NEW_ADDRESS}:7400" in site.peercron(first, first.address, "status"), "the new seat")
    (site.folder / "go").touch()
    wait_for(lambda: "succeeded" in site.peercron(first, first.address, "run", "list"), "the end of the run")
    assert (site.folder / "starts").read_text() == "\n"
    assert site.nodes[1].poll() is None


@pytest.mark.exhaustive
@pytest.mark.timeout(400)
def test_joined_nodes_meet_without_their_founder_when_their_tunnel_comes_late(site: Site) -> None:
    first, *joined = site.hosts
    tunnel = {host.number: f"10.98.0.{host.number + 1}" for host in site.hosts}
    founder, second = f"{tunnel[first.number]}:7400", tunnel[joined[0].number]
    for host in site.hosts:
        site.set_address(host, tunnel[host.number])
        site.start(host, "--peers" if host is first else "--join", founder, event="node_started")
    wait_for(lambda: "3/3 voters" in site.peercron(first, second, "status"), "three voters", 120)
    for node in site.nodes:
        node.kill()
        node.wait()

    for host in joined:  # until the tunnel is up, the default route leads to the founder's address
        site.set_address(host, host.address)
        site.run(host, "ip", "route", "add", "default", "dev", "eth0")
        site.start(host, "--join", founder, event="node_started")
    for host in joined:
        site.run(host, "ip", "address", "add", f"{tunnel[host.number]}/24", "dev", "eth0")
    wait_for(lambda: "2/3 voters" in site.peercron(joined[0], second, "status"), "a majority", 60)


def test_a_node_that_waits_to_join_does_so_with_the_address_that_it_has_then(site: Site) -> None:
    one, two, _ = site.hosts
    for host in (one, two):
        site.set_address(host, host.address)
    site.start(two, "--join", f"{one.address}:7400", event="not_joined_yet")
    site.set_address(two, NEW_ADDRESS)
    site.start(one, "--peers", f"{one.address}:7400", event="node_started")
    wait_for(lambda: "node_started" in site.log(two) or site.nodes[0].poll() is not None, "the start")
    assert f"{NEW_ADDRESS}:7400" in site.peercron(one, one.address, "status"), site.log(two)


@pytest.mark.parametrize(("family", "address"), [("ipv4", "10.98.0.{}"), ("ipv6", "[fd00:98::{}]")])
def test_a_host_that_may_bind_any_address_knows_its_own(site: Site, family: str, address: str) -> None:
    """keepalived and HAProxy need this setting. The second host has its address as a secondary one."""
    peers = ",".join(f"{address.format(number)}:7400" for number in (1, 2, 3))
    for number, host in enumerate(site.hosts, 1):
        site.run(host, "sh", "-c", f"echo 1 > /proc/sys/net/{family}/ip_nonlocal_bind")
        assert site.run(host, "cat", f"/proc/sys/net/{family}/ip_nonlocal_bind") == "1\n"
        for each in (20, 2) if number == 2 else (number,):
            prefix = ("/24",) if family == "ipv4" else ("/64", "nodad")
            site.run(
                host, "ip", "address", "add", "dev", "eth0", address.format(each).strip("[]") + prefix[0], *prefix[1:]
            )
        site.start(host, "--peers", peers, event="node_started")
    site.wait_until_healthy(site.hosts[0], address.format(2))


def test_a_node_still_takes_a_given_address_that_its_host_may_bind_but_lacks(site: Site) -> None:
    host = site.hosts[0]
    site.run(host, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind")
    site.start(host, "--peers", f"{NEW_ADDRESS}:7400", "--self", f"{NEW_ADDRESS}:7400", event="node_started")
    assert f"{NEW_ADDRESS}:7400" in site.listening(host)


def test_the_only_member_runs_without_its_address_and_one_of_two_waits(site: Site) -> None:
    one, two, _ = site.hosts

    def restart_without_address(event: str) -> None:
        site.nodes[0].terminate()
        site.nodes.pop(0).wait(30)
        site.set_address(one, "")
        site.start(one, "--peers", f"{one.address}:7400", event=event)
        site.nodes.insert(0, site.nodes.pop())

    site.set_address(one, one.address)
    site.start(one, "--peers", f"{one.address}:7400", event="node_started")
    site.wait_until_healthy(one, one.address)
    restart_without_address("node_started")
    site.wait_until_healthy(one, "127.0.0.1")
    for host in (one, two):
        site.set_address(host, host.address)
    site.start(two, "--join", f"{one.address}:7400", event="node_started")
    wait_for(lambda: "2/2 voters" in site.peercron(two, one.address, "status"), "two voters")
    restart_without_address("waiting_for_address")
    assert "node_started" not in site.log(one)
