"""Connects hosts with systemd by a bridge. The bridge is in a namespace of its own, so no traffic can leave."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.deploy.systemd_host import Host, execute
from tests.polling import until

ADDRESSES = {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "w": "192.0.2.4", "d": "192.0.2.5"}


def check(*command: str | Path) -> str:
    done = execute(command)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@contextmanager
def running(*command: str | Path, ready: str, log: Path) -> Iterator[int]:
    """Start a program, wait until it has printed `ready`, and return its id."""
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            asyncio.run(until(lambda: ready in log.read_text()))
            yield process.pid
        finally:
            process.terminate()


class Lan:
    """A bridge named `lan`. A command after the words of `enter` runs in its namespace."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        script = "ip link add lan up type bridge && echo ready && exec sleep 3600"
        pid = stack.enter_context(running("unshare", "--net", "sh", "-c", script, ready="ready", log=folder / "lan"))
        self.enter = ("nsenter", "--target", str(pid), "--net")
        self.namespace = f"/proc/{pid}/ns/net"

    def connect(self, host: Host, name: str) -> None:
        cable = ("type", "veth", "peer", "name", "eth0", "netns", str(host.pid))
        check(*self.enter, "ip", "link", "add", f"to-{name}", "up", "master", "lan", *cable)
        # Debian's installer gives the host's own name this address.
        names = {"localhost": "127.0.0.1", **ADDRESSES, name: "127.0.1.1"}
        host.run("cat > /etc/hosts", "".join(f"{address} {each}\n" for each, address in names.items()))
        host.run(f"ip address add {ADDRESSES[name]}/24 dev eth0 && ip link set eth0 up")
