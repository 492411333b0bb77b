"""`peercron service` works under a real systemd, on a host in namespaces of its own that is thrown away."""

from __future__ import annotations

import json
import shlex

import pytest

from tests.deploy.long_job import finish_long_run, start_long_run
from tests.deploy.service_hosts import service_host

pytestmark = pytest.mark.root

ENVIRONMENT = "/opt/a b%h${HOME}$$"
TEXT = "a \"b\" 'c' \\n $HOME %h `x` #"
PEERCRON = shlex.quote(f"{ENVIRONMENT}/bin/peercron")
INSTALL = "peercron service install"
MAIN_PID = "systemctl show --property=MainPID --value peercron"

PRINTS = """echo dump started; echo '{"rows": 3}'"""
#: No driver has this number, so the kernel answers "No such device" to those who may open it.
DEVICE = "mknod -m 0660 /dev/tape c 60 0 && chgrp tape /dev/tape"
#: At its default rate, journald takes at most 60,000 lines in 30 s.
MANY_LINES = 70_000
JOURNAL = """journalctl -u peercron -o cat -g '"job_output","job":"default/backup"'"""


@pytest.fixture
def host(system, tmp_path):
    with service_host(system, tmp_path / "host", ENVIRONMENT) as up:
        yield up


@pytest.fixture(scope="module")
def node(system, tmp_path_factory):
    """Return a host with a running node, which the short tests share."""
    with service_host(system, tmp_path_factory.mktemp("shared") / "node", ENVIRONMENT) as up:
        up.run("useradd --system --groups tape peercron")
        up.run(f"{PEERCRON} service install --peers cronhost --log-job-output")
        yield up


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


def run_job(host, name, script):
    """Return the output of a job, also if it fails."""
    host.run(f"peercron job add {name} --shell {shlex.quote(script)}")
    return host.attempt(f"peercron job run {name} --follow").stdout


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
    finish_long_run(host)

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
    host.run("peercron service upgrade")
    finish_long_run(host)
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


@pytest.mark.exhaustive
def test_systemd_knows_each_line_of_the_units(node):
    node.run("cp /opt/source/deploy/systemd/peercron-worker.service /etc/systemd/system/")
    node.run(f"ln -s {shlex.quote(ENVIRONMENT)} /opt/peercron")
    assert node.run("systemd-analyze verify --man=no /etc/systemd/system/peercron*.s* | grep peercron; true") == ""
    assert node.run("journalctl --quiet -p warning _PID=1 | grep peercron; true") == ""


@pytest.mark.exhaustive
def test_a_job_opens_the_devices_that_its_user_may_open(node):
    node.run(DEVICE)
    assert "No such device" in node.attempt("runuser -u peercron cat /dev/tape").stdout
    assert "No such device" in run_job(node, "tape", "cat /dev/tape")
    node.run("chmod 0600 /dev/tape")
    assert "Permission denied" in run_job(node, "closed", "cat /dev/tape")


@pytest.mark.exhaustive
def test_the_guardian_knows_that_its_control_group_is_its_own(node):
    """That is the condition for `memory_max` in the kernel, beside a memory controller, which not all machines have."""
    program = (
        "import os; from peercron.execution import cgroups as c; "
        "f = c._MOUNT + c._own_group().removesuffix('/' + c._NODE); "
        "os.mkdir(f + '/new'); print('delegated:', c._is_delegated(f))"
    )
    assert "delegated: True" in run_job(node, "group", shlex.join([f"{ENVIRONMENT}/bin/python", "-c", program]))


@pytest.mark.exhaustive
def test_the_journal_knows_warnings_and_why_the_node_has_ended(node):
    run_job(node, "talks", "echo '<3>no error'")
    node.run("kill -KILL $(grep -lx peercron-guard /proc/[0-9]*/comm | cut -d/ -f3)")
    journal = "journalctl --quiet -o cat _SYSTEMD_UNIT=peercron.service"
    node.wait_for(f"""{journal} | grep -E '"level":"(warning|error)"' && {journal} | grep '<3>no error'""")
    node.run("systemctl stop peercron && journalctl --sync")
    lines = [json.loads(line) for line in node.run(journal).splitlines()]
    warnings = [json.loads(line) for line in node.run(f"{journal} -p warning").splitlines()]
    assert warnings == [line for line in lines if line["level"] != "info"]

    node.run("echo PEERCRON_PROFILE=wrong >> /etc/peercron/peercron.env; ! systemctl start peercron")
    node.wait_for(f"{journal} -p err | grep PEERCRON_PROFILE")
    node.run("sed -i '$d' /etc/peercron/peercron.env && systemctl start peercron")


@pytest.mark.exhaustive
def test_the_journal_gets_each_line_of_a_talkative_job(node):
    run_job(node, "backup", f"seq {MANY_LINES}")
    node.wait_for(f"""journalctl -u peercron -o cat -n 20 | grep '"line":"{MANY_LINES}"'""")
    assert node.run(f"{JOURNAL} | wc -l") == f"{MANY_LINES}\n"
