"""A host on this machine's system shares no temporary files with the machine."""

from __future__ import annotations

from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from tests.deploy.service_hosts import service_host, system_of

pytestmark = pytest.mark.root


def test_a_file_in_the_machines_tmp_neither_shows_on_a_host_nor_blocks_its_name(systems_folder, tmp_path):
    system = system_of(None, systems_folder)
    with NamedTemporaryFile(dir="/tmp") as left, service_host(system, tmp_path / "host") as host:
        as_nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
        host.run(f"test ! -e {left.name}")
        host.run(f"{as_nobody} sh -c '/opt/peercron/bin/peercron --version > {left.name}'")
        assert "peercron" in host.path(left.name).read_text()
        assert Path(left.name).read_text() == ""
