"""The only member of a cluster runs its jobs as cron would: through a pause, and on a host with a new name."""

from __future__ import annotations

import re

import pytest

from tests.deploy.service_hosts import service_host

pytestmark = pytest.mark.root

INSTALL = "/opt/peercron/bin/peercron service install"
MAIN_PID = "systemctl show --property=MainPID --value peercron"
#: Any finding about the node, such as one on a slow machine, begins with "node cronhost:".
OLD_ADDRESS = re.compile(r"cronhost:\d")
#: Longer than the unit's WatchdogSec.
PAUSE = f"pid=$({MAIN_PID}); kill -STOP $pid; sleep 15; kill -CONT $pid; true"
OTHER = (
    "systemd-run --unit other /opt/peercron/bin/peercron --join cronhost:7400 --self cronhost:7410 --name b --tls auto "
    "--secret-file /etc/peercron/secret --data-dir /root/b"
)
#: Notes each call, and answers once the test allows it.
TARGET = """
import http.server, os, time
class Target(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open("/tmp/calls", "a") as calls:
            calls.write("called\\n")
        while not os.path.exists("/tmp/answer"):
            time.sleep(0.1)
        self.send_response(204)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", 8099), Target).serve_forever()
"""
JOBS = """
[[jobs]]
name = "call"
timeout = "5m"
http = {url = "http://127.0.0.1:8099/"}

[[jobs]]
name = "tick"
every = "2s"
shell = "peercron job list >/dev/null && echo $PEERCRON_URL > /tmp/url"
"""


@pytest.fixture
def host(system, tmp_path):
    with service_host(system, tmp_path / "host") as up:
        up.run(f"{INSTALL} --peers cronhost")
        yield up


def test_the_watchdog_spares_the_only_member_and_no_other(host):
    host.run("cat > /root/target.py && systemd-run /opt/peercron/bin/python /root/target.py", TARGET)
    host.wait_for("ss -Hltn | grep :8099")
    host.run("cat > /root/jobs.toml && peercron apply -f /root/jobs.toml && peercron job rm tick --yes", JOBS)
    host.run("peercron job run call")
    host.wait_for("test -s /tmp/calls")
    before = host.run(MAIN_PID)
    host.run(f"systemctl daemon-reload; {PAUSE}")
    host.run("touch /tmp/answer")
    host.wait_for("peercron run list --job call | grep succeeded")
    assert (host.run("cat /tmp/calls"), host.run(MAIN_PID)) == ("called\n", before)

    host.run(OTHER)
    host.wait_for("systemctl show --property=WatchdogUSec peercron | grep =10s")
    host.run(PAUSE)
    assert host.run(MAIN_PID) != before


def rename(host, name):
    """Stop the service, and give the host a name as its next boot would."""
    host.run(f"systemctl stop peercron && hostname {name} && rm -f /tmp/url")
    host.run(f"printf '127.0.0.1 localhost\\n127.0.1.1 {name}\\n' > /etc/hosts")


def test_a_renamed_host_runs_its_jobs_and_follows_the_advice(host):
    host.run("cat > /root/jobs.toml && peercron apply -f /root/jobs.toml", JOBS)
    rename(host, "newname")
    host.run("systemctl start peercron")
    host.wait_for("grep https://127.0.0.1:8400 /tmp/url")
    printed = host.attempt("peercron doctor").stdout
    assert "this host does not have the address cronhost:7400" in printed
    assert ("critical" in printed, "other members" in printed) == (False, False)
    assert "sudo peercron service install --self HOST:PORT" in printed

    before = host.run(MAIN_PID)
    host.run("echo 127.0.1.1 cronhost >> /etc/hosts")  # as when DNS comes late
    host.wait_for("grep https://cronhost:8400 /tmp/url")
    assert not OLD_ADDRESS.search(host.attempt("peercron doctor").stdout)
    assert host.run(MAIN_PID) == before

    rename(host, "newname")
    host.run(f"systemctl start peercron && {INSTALL} --self newname:7400")
    host.wait_for("grep https://newname:8400 /tmp/url")
    assert not OLD_ADDRESS.search(host.attempt("peercron doctor").stdout)
