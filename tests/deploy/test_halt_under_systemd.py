"""Under the service, the run of the only member outlives a halt, and the starts that fail after it."""

from __future__ import annotations

import pytest

from tests.deploy.long_job import finish_long_run, start_long_run
from tests.deploy.service_hosts import service_host

pytestmark = pytest.mark.root

#: Each sync of the node fails while /tmp/broken exists, as on a file system that has turned read-only.
FAULT = """
import os, sys

def failing(real):
    def sync(fd):
        if "node" in sys.argv and os.path.exists("/tmp/broken"):
            raise OSError(30, "Read-only file system")
        real(fd)
    return sync

os.fsync, os.fdatasync = failing(os.fsync), failing(os.fdatasync)
"""
DROP_IN = "[Service]\nEnvironment=PYTHONPATH=/opt/fault\n"


def test_a_run_outlives_a_disk_that_is_read_only(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        host.run("install -D /dev/stdin /opt/fault/sitecustomize.py", FAULT)
        host.run("install -D -m 0644 /dev/stdin /etc/systemd/system/peercron.service.d/fault.conf", DROP_IN)
        host.run("/opt/peercron/bin/peercron service install --peers cronhost")
        start_long_run(host, "--lost-after 0s")
        host.attempt("touch /tmp/broken; timeout 3 peercron job add other --shell true")
        host.wait_for("test $(systemctl show --property=NRestarts --value peercron) -ge 3")
        host.run("rm /tmp/broken")
        host.wait_for("peercron status")
        finish_long_run(host)
