"""The README takes a real crontab to three hosts with systemd. Then one host is cut off: the jobs go on, and alert."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.deploy.lan import check, running
from tests.deploy.systemd_host import require_hosts
from tests.deploy.test_pages_on_hosts import OUTSIDE, Site, site
from tests.e2e.processes import wait_for
from tests.style.docs_pages import PAGES

__all__ = ["site"]

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(600)]

CRONTAB = PAGES["README.md"].partition("| tee ann.crontab\n")[2].partition("a$ ")[0]
#: The program of each line. It fails when the file `fail` exists.
PROGRAM = '#!/bin/sh\necho "$(id -un) ${0##*/}" >> ~/ran\n! test -e ~/fail\n'
SET_UP = """useradd -m ann && cd /home/ann && mkdir bin && cat > bin/backup && chmod +x bin/backup &&
for name in send-orders upload; do cp bin/backup bin/$name; done"""


def test_a_crontab_runs_on_three_hosts_and_alerts_by_mail_after_its_own_host_is_cut_off(site: Site, tmp_path: Path):
    require_hosts("crontab")
    a, b, c = hosts = [site.host(name) for name in "abc"]
    for host in hosts:
        host.run(SET_UP, PROGRAM)
    a.run("crontab -u ann -", CRONTAB)
    check(*site.lan.enter, "ip", "address", "add", f"{OUTSIDE}/24", "dev", "lan")
    services, log = Path(__file__).with_name("outside_services.py"), tmp_path / "outside"
    with running(*site.lan.enter, sys.executable, services, OUTSIDE, ready="listening", log=log):
        site.follow("README.md", "From a crontab to three hosts")
        a.run("ip link set eth0 down")
        for host in (b, c):
            host.run("rm -f /home/ann/ran && touch /home/ann/fail")
        wait_for(lambda: "job send-orders-" in log.read_text(), "the mail about the failed job", 240)
        wait_for(lambda: "node a " in log.read_text(), "the mail about the lost host", 240)
    assert "<ops@example.org>" in log.read_text()
    assert "ann send-orders" in "".join(host.attempt("cat /home/ann/ran").stdout for host in (b, c))
