"""Hosts that lose their power and boot again, in a network whose addresses and DNS the test hands out."""

from __future__ import annotations

import itertools
from contextlib import ExitStack
from pathlib import Path

from tests.deploy.lan import Lan, check
from tests.deploy.systemd_host import Host, boot

#: The host that never fails. It has the name server.
SERVER, SERVER_ADDRESS = "server", "192.0.2.9"
_DNSMASQ = "dnsmasq --keep-in-foreground --no-resolv --no-hosts --addn-hosts=/etc/names --local=/#/"


class Site:
    """Hosts of one Debian system with dnsmasq. A power cut kills all processes at once, and loses no written file."""

    def __init__(self, stack: ExitStack, system: Path, folder: Path, addresses: dict[str, str]) -> None:
        self._system, self._folder, self._lan = system, folder, Lan(stack, folder)
        self.addresses = {SERVER: SERVER_ADDRESS, **addresses}
        self.hosts: dict[str, Host] = {}
        self._power: dict[str, ExitStack] = {}
        self._boots = itertools.count(1)
        stack.callback(check, "rm", "-rf", "--one-file-system", folder / "disks")
        stack.callback(lambda: self.cut_power(*self.hosts))
        for name in self.addresses:
            host = self.boot(name)
            host.run(f"rm -f /etc/resolv.conf; echo nameserver {SERVER_ADDRESS} > /etc/resolv.conf")
            host.run("echo 127.0.0.1 localhost > /etc/hosts")
            self.give_address(name)
        self.hosts[SERVER].run(f"touch /etc/names && systemd-run --unit=dns --service-type=exec {_DNSMASQ}")
        self.hosts[SERVER].wait_for("ss -Hlun | grep :53")
        self.publish_names()

    def boot(self, name: str) -> Host:
        """Boot a host. It has a link, and no address."""
        number, self._power[name] = next(self._boots), ExitStack()
        arguments = (self._folder / f"{name}-{number}", self._system, name, self._folder / "disks" / name)
        host = self.hosts[name] = self._power[name].enter_context(boot("rebooting_host.sh", *arguments))
        card = (
            "name",
            "eth0",
            "address",
            f"02:00:00:00:00:{[*self.addresses].index(name):02x}",
            "netns",
            str(host.pid),
        )
        check(
            *self._lan.enter, "ip", "link", "add", f"to-{number}", "up", "master", "lan", "type", "veth", "peer", *card
        )
        # Closing sockets keep the namespace of a killed host alive. It would take the frames of its next boot.
        self._power[name].callback(check, *self._lan.enter, "ip", "link", "set", f"to-{number}", "nomaster")
        host.run("ip link set eth0 up")
        return host

    def cut_power(self, *names: str) -> None:
        for name in names:
            del self.hosts[name]
            self._power.pop(name).close()

    def give_address(self, name: str) -> None:
        """Do what DHCP does: the host gets its entry of `addresses`, and loses any other."""
        self.hosts[name].run(f"ip -4 address flush dev eth0 && ip address add {self.addresses[name]}/24 dev eth0")

    def publish_names(self) -> None:
        names = "".join(f"{address} {name}\n" for name, address in self.addresses.items())
        self.hosts[SERVER].run("cat > /etc/names && systemctl kill --signal=HUP dns", names)

    def set_dns(self, *, answers: bool) -> None:
        """A name server that does not answer lets each question wait for its timeout."""
        self.hosts[SERVER].run(f"systemctl kill --signal={'CONT' if answers else 'STOP'} dns")

    def file(self, name: str, path: str) -> Path:
        """Return a file that a host has written. The host may be off."""
        return self._folder / "disks" / name / f"upper{path}"
