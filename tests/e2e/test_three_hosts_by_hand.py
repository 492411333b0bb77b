"""The section "Three hosts" of docs/install.md works as written on hosts that are set up like Debian and Ubuntu.

Their /etc/hosts maps the host's own name to 127.0.1.1.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.netns import Host, Network, namespace_command, unavailable_reason
from tests.e2e.processes import wait_for
from tests.style.docs_pages import code_blocks

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(90),
]

(SECTION,) = [block.text for block in code_blocks("docs/install.md", "sh") if "--peers a:7400" in block.text]
NAMES = "abc"


def hosts_file(network: Network, own: str) -> str:
    others = [f"{host.address} {name}" for host, name in zip(network.hosts, NAMES, strict=True) if name != own]
    return "\n".join(["127.0.0.1 localhost", f"127.0.1.1 {own}", *others, ""])


@pytest.fixture
def network() -> Iterator[Network]:
    """Three hosts named a, b and c. `ip netns exec` shows /etc/netns/NAMESPACE/hosts as /etc/hosts."""
    with Network(3) as network, ExitStack() as stack:
        for host, name in zip(network.hosts, NAMES, strict=True):
            folder = Path("/etc/netns", host.namespace)
            folder.mkdir(parents=True)
            stack.callback(shutil.rmtree, folder)
            (folder / "hosts").write_text(hosts_file(network, name))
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


def test_the_section_three_hosts_works_as_written(network: Network, tmp_path: Path) -> None:
    secret, node, *client = SECTION.splitlines()
    subprocess.run(["bash", "-c", secret], cwd=tmp_path, check=True)
    with ExitStack() as stack:
        log = stack.enter_context((tmp_path / "nodes.log").open("w"))
        for host in network.hosts:
            process = shell(host, f"exec {node}", cwd=tmp_path, stdout=log, stderr=log)
            stack.callback(process.wait, 20)
            stack.callback(process.terminate)
        own = network.hosts[0]

        def run(script: str) -> subprocess.CompletedProcess[str]:
            process = shell(own, script, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            output, _ = process.communicate(timeout=20)
            return subprocess.CompletedProcess(script, process.returncode, output)

        wait_for(
            lambda: run("peercron status --token-file token").returncode == 0,
            "a healthy cluster, found without an address",
        )
        *steps, follow = client
        assert follow == "peercron job logs -f greet"
        told = run("\n".join([*steps, f"timeout --signal=INT 8 {follow}"]))
        assert "hello from" in told.stdout, told.stdout
        doctor = run("peercron doctor --token-file token")
        assert "unreachable" not in doctor.stdout, doctor.stdout
        for host in network.hosts:
            assert listening(host) == {f"{ip}:{port}" for ip in (host.address, "127.0.1.1") for port in (7400, 8400)}
