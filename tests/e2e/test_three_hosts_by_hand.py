"""The section "Three hosts" of docs/install.md works as written on hosts that are set up like Debian and Ubuntu.

Their /etc/hosts maps the host's own name to 127.0.1.1. The cluster has TLS, unless it already exists without.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.netns import Host, Network, named_hosts, namespace_command, unavailable_reason
from tests.e2e.processes import wait_for
from tests.style.docs_pages import code_blocks

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(180),
]

(SECTION,) = [block.text for block in code_blocks("docs/install.md", "sh") if "peercron --peers a,b,c" in block.text]
SECRET, NODE, *CLIENT = SECTION.splitlines()
NAMES = "abc"


@pytest.fixture
def network() -> Iterator[Network]:
    with named_hosts(NAMES) as network:
        yield network


def shell(host: Host, script: str, **more: object) -> subprocess.Popen[str]:
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    command = [*namespace_command(host.namespace), "bash", "-ec", script]
    return subprocess.Popen(command, text=True, env=environment, **more)  # type: ignore[call-overload,no-any-return]


def listening(host: Host) -> set[str]:
    """Return the addresses at which the host's peercron listens."""
    command = [*namespace_command(host.namespace), "ss", "-Hltn"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    return {line.split()[3] for line in lines}


class Hosts:
    """Runs nodes and commands on the hosts, each in a folder of its own with a copy of the secret."""

    def __init__(self, network: Network, folder: Path) -> None:
        self._hosts, self._folder = dict(zip(NAMES, network.hosts, strict=True)), folder
        self._nodes: dict[str, subprocess.Popen[str]] = {}
        subprocess.run(["bash", "-c", SECRET], cwd=folder, check=True)
        for name in NAMES:
            (folder / name).mkdir()
            shutil.copy(folder / "secret", folder / name)

    def start(self, name: str, command: str = NODE) -> None:
        with (self._folder / f"{name}.log").open("a") as log:
            self._nodes[name] = shell(
                self._hosts[name], f"exec {command}", cwd=self._folder / name, stdout=log, stderr=log
            )

    def stop(self) -> None:
        for node in self._nodes.values():
            node.terminate()
        while self._nodes:
            self._nodes.popitem()[1].wait(20)

    def run(self, name: str, script: str) -> subprocess.CompletedProcess[str]:
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = shell(self._hosts[name], script, cwd=self._folder / name, **pipes)
        output, _ = process.communicate(timeout=20)
        return subprocess.CompletedProcess(script, process.returncode, output)

    def wait_for_voters(self, count: int) -> None:
        for name in self._nodes:
            wait_for(lambda on=name: f"{count}/{count} voters" in self.run(on, "peercron status").stdout, "the cluster")

    def schemes(self) -> set[str]:
        """Return the schemes with which the probes of the running nodes answer."""
        probe = "curl --silent --fail --insecure --noproxy '*' {}://{}:8400/livez"
        tried = [(scheme, name) for scheme in ("http", "https") for name in self._nodes]
        return {scheme for scheme, name in tried if self.run(name, probe.format(scheme, name)).returncode == 0}


@pytest.fixture
def hosts(network: Network, tmp_path: Path) -> Iterator[Hosts]:
    hosts = Hosts(network, tmp_path)
    yield hosts
    hosts.stop()


def test_the_section_three_hosts_works_as_written_and_has_tls(network: Network, hosts: Hosts) -> None:
    for name in NAMES:
        hosts.start(name)
    hosts.wait_for_voters(3)
    assert hosts.schemes() == {"https"}
    *steps, follow = CLIENT
    assert follow == "peercron job logs -f greet"
    told = hosts.run("a", "\n".join([*steps, f"timeout --signal=INT 8 {follow}"]))
    assert "hello from" in told.stdout, told.stdout
    doctor = hosts.run("a", "peercron doctor")
    assert "3 of 3 members answered" in doctor.stdout, doctor.stdout
    for host in network.hosts:
        assert listening(host) == {f"{ip}:{port}" for ip in (host.address, "127.0.1.1") for port in (7400, 8400)}

    refused = hosts.run("b", "curl --silent --insecure --noproxy '*' https://a:8400/v1/jobs").stdout
    (command,) = re.findall("`(peercron token create [^`]*)`", refused)
    for name in ("first", "second"):
        assert hosts.run("a", f"{command.replace('NAME', name)} --out {name}.token").returncode == 0
    assert hosts.run("a", "peercron --addr b --token-file second.token job show greet").returncode == 0
    assert hosts.run("c", "peercron job show greet").returncode == 0


@pytest.mark.parametrize(("peers", "third"), [("a,b", "--join a"), ("a,b,c", "--peers a,b,c")])
def test_a_cluster_without_tls_keeps_that_setting_and_a_new_node_follows_it(hosts: Hosts, peers, third) -> None:
    command = f"peercron --peers {peers} --secret-file secret"
    for name in "ab":
        hosts.start(name, f"{command} --tls off")
    wait_for(lambda: hosts.run("a", "peercron job list").returncode == 0, "a leader")
    hosts.stop()
    for name in "ab":
        hosts.start(name, command)
    wait_for(lambda: hosts.run("a", "peercron job list").returncode == 0, "a leader")
    hosts.start("c", f"peercron {third} --secret-file secret")
    hosts.wait_for_voters(3)
    assert hosts.schemes() == {"http"}
    assert "TLS" not in hosts.run("a", "peercron doctor").stdout
