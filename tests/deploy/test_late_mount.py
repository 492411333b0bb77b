"""The disk of --data-dir comes after the service, as one with `nofail` or on the network does at a boot."""

from __future__ import annotations

import pytest

from tests.deploy.service_hosts import service_host

pytestmark = [pytest.mark.root, pytest.mark.exhaustive]

MOUNT = "mount --bind /mnt/disk /srv/disk"


def test_the_service_waits_for_the_disk_of_its_data(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        host.run(f"mkdir -p /mnt/disk && install -d -m 0777 /srv/disk && mount -t tmpfs tmpfs /mnt/disk && {MOUNT}")
        host.run("/opt/peercron/bin/peercron service install --peers cronhost --data-dir /srv/disk/peercron")
        host.run("peercron job add backup --shell true")

        host.run("systemctl stop peercron && umount /srv/disk")
        host.attempt("systemctl start peercron")
        assert host.run("ls /srv/disk") == ""
        host.wait_for("journalctl -u peercron | grep '/srv/disk is not mounted'")
        host.run(MOUNT)
        host.wait_for("peercron job show backup")
