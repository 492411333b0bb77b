"""`peercron service` works under a real systemd, on a host in namespaces of its own that is thrown away."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path

import pytest

from tests.deploy.systemd_host import boot, require_hosts

pytestmark = pytest.mark.root

REPOSITORY = Path(__file__).resolve().parents[2]
ENVIRONMENT = "/opt/a b%h${HOME}$$"
TEXT = "a \"b\" 'c' \\n $HOME %h `x` #"
PEERCRON = shlex.quote(f"{ENVIRONMENT}/bin/peercron")
INSTALL = "peercron service install"
MAIN_PID = "systemctl show --property=MainPID --value peercron"
#: Lasts until the test lets it end, and then calls the cluster with the credential of its run.
LONG_JOB = "echo started >> /tmp/starts; until [ -e /tmp/go ]; do sleep .2; done; peercron job list && touch /tmp/done"

PRINTS = """echo dump started; echo '{"rows": 3}'"""
JOURNAL = """journalctl -u peercron -o cat -g '"job_output","job":"default/backup"'"""


@pytest.fixture
def host(tmp_path):
    require_hosts("/lib/systemd/systemd", "setpriv")
    if {path.stat().st_dev for path in (REPOSITORY, Path(sys.prefix))} != {Path("/").stat().st_dev}:
        pytest.skip("the repository and Python must be on the root file system")
    variables = {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
    with boot("service_host.sh", tmp_path / "host", REPOSITORY, sys.executable, ENVIRONMENT, variables=variables) as up:
        yield up


def start_long_run(host):
    host.run(f"peercron job add long --shell '{LONG_JOB}' && peercron job run long")
    host.wait_for("test -s /tmp/starts")


def finds_lines_in_the_journal(host):
    host.run(f"{INSTALL} --log-job-output")
    for name in ("backup", "other"):
        host.run(f"peercron job add {name} --shell {shlex.quote(PRINTS)} && peercron job run {name} --follow")
    host.wait_for(f"{JOURNAL.replace('backup', 'other')} | grep rows")
    text = host.run(JOURNAL)
    found = [
        (each["job"], each["attempt"], each.get("line") or each["json"]) for each in map(json.loads, text.splitlines())
    ]
    assert found == [("default/backup", 1, "dump started"), ("default/backup", 1, {"rows": 3})]


@pytest.mark.long
def test_a_node_is_installed_changed_and_removed(host):
    assert "the node runs: member cronhost, leader" in host.run(f"{PEERCRON} service install --peers cronhost")
    assert "use sudo" in host.attempt("setpriv --reuid=65534 --regid=65534 --clear-groups peercron status").stdout
    start_long_run(host)
    first = host.run(MAIN_PID)
    host.run(f"{INSTALL} --peers cronhost")
    assert host.run(MAIN_PID) == first

    host.run(f"{INSTALL} --tag {shlex.quote(f'x={TEXT}')}")
    assert f"\0PEERCRON_TAG=x={TEXT}\0" in host.run(f"cat /proc/$({MAIN_PID})/environ")
    host.run("touch /tmp/go")
    host.wait_for("test -e /tmp/done")
    assert host.run("cat /tmp/starts") == "started\n"

    finds_lines_in_the_journal(host)

    host.run("peercron service uninstall; ! systemctl is-active peercron peercron-guardian.socket")
    assert host.run("find /etc/systemd/system -name 'peercron*'") == ""
    assert "long" in host.run(f"{INSTALL} >/dev/null && peercron job list")


@pytest.mark.exhaustive
def test_a_run_outlives_a_change_of_the_secret_and_an_upgrade(host):
    host.run(f"{PEERCRON} service install --peers cronhost")
    start_long_run(host)
    host.run("cp /etc/peercron/secret /root/old; head -c 32 /dev/urandom | base64 > /root/new")
    host.run(f"{INSTALL} --second-secret-file /root/new")
    host.run(f"{INSTALL} --secret-file /root/new --second-secret-file /root/old")
    host.run("peercron service upgrade && touch /tmp/go")
    host.wait_for("test -e /tmp/done")
    host.run(f"{INSTALL} --second-secret-file '' && cmp /root/new /etc/peercron/secret && peercron status")
    assert host.run("cat /tmp/starts") == "started\n"


@pytest.mark.exhaustive
def test_a_worker_says_whether_it_has_joined(host):
    host.run(f"{PEERCRON} service install --peers cronhost")
    host.run("peercron token create w --scope worker --group web --out /root/token")
    worker = f"{INSTALL} --worker --name w --addr cronhost --token-file -"
    refused = host.attempt(f"{worker} < /var/lib/peercron/first.token").stdout
    assert "no worker token" in refused
    assert "the worker runs: worker w, voter https://cronhost:8400" in host.run(f"{worker} < /root/token")
