"""Under the shipped units, Debian's Postfix and Exim deliver the mail of the node and its jobs.

Each test boots systemd in namespaces of its own, on an overlay that is thrown away. No mail can leave them.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from tests.polling import until

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(600)]

REPOSITORY = Path(__file__).resolve().parents[2]
NAMESPACES = ("--pid", "--mount", "--net", "--ipc", "--uts", "--cgroup")
ENVIRONMENT = {
    "PATH": "/opt/peercron/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "LC_ALL": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
    "PEERCRON_TOKEN_FILE": "/var/lib/peercron/first.token",
}
JOBS = """
[[jobs]]
name = "mailto"
shell = "echo Grüße from mailto; echo .; echo after the dot"
mailto = "ops"
[[jobs]]
name = "own"
shell = '''set -e
printf 'To: ops\\nSubject: s\\n\\nby sendmail\\n' | /usr/sbin/sendmail -t -oi
echo by mailx | mail -s s ops'''
[[jobs]]
name = "confined"
shell = '''grep NoNewPrivs /proc/self/status; grep -o peercron-guardian@ /proc/self/cgroup
/usr/sbin/sendmail -bp; echo "exit code $?"'''
"""


execute = partial(subprocess.run, capture_output=True, text=True, check=False)


class Host:
    def __init__(self, pid: int) -> None:
        self._pid = pid

    def attempt(self, script: str, text: str = "") -> subprocess.CompletedProcess[str]:
        command = ["nsenter", "--target", str(self._pid), *NAMESPACES, "sh", "-c", f"exec 2>&1; {script}"]
        return execute(command, input=text, env=ENVIRONMENT, timeout=120)

    def run(self, script: str, text: str = "") -> str:
        done = self.attempt(script, text)
        assert done.returncode == 0, done.stdout + self.attempt("journalctl -n 40").stdout
        return done.stdout

    def wait_for_mail(self, line: str) -> None:
        self.run(f"for _ in $(seq 300); do grep -qsx '{line}' /var/mail/ops && exit; sleep .2; done; exit 1")


def download(folder: Path, package: str) -> None:
    """Download a mail program, `mail`, and the packages that they need on this host."""
    plan = execute(["apt-get", "--simulate", "--no-install-recommends", "install", package, "bsd-mailx"])
    names = {package, *re.findall(r"(?m)^Inst (\S+)", plan.stdout)}
    if "Remv " in plan.stdout:
        pytest.skip("this host has another mail program")
    if plan.returncode or execute(["apt-get", "download", *names], cwd=folder).returncode:
        pytest.skip(f"apt-get cannot download {package}")


@pytest.fixture(scope="module")
def control_groups() -> Path:
    """Return the root of the control groups. Skips the test if this machine cannot boot a host."""
    mounts = re.findall(r"(?m)^\S+ (\S+) cgroup2 rw", Path("/proc/mounts").read_text())
    programs = ("unshare", "nsenter", "ip", "apt-get", "/lib/systemd/systemd")
    if os.geteuid() or not mounts or not all(map(shutil.which, programs)):
        pytest.skip(f"needs root, writable control groups of version 2, and {', '.join(programs)}")
    if execute(["unshare", "--fork", *NAMESPACES, "true"]).returncode:
        pytest.skip("cannot create namespaces")
    if {path.stat().st_dev for path in (REPOSITORY, Path(sys.prefix))} != {Path("/").stat().st_dev}:
        pytest.skip("the repository and Python must be on the root file system")
    return Path(mounts[0])


@pytest.fixture(scope="module", params=["postfix", "exim4-daemon-light"])
def packages(request, control_groups, tmp_path_factory) -> Path:
    """Return a folder with the packages of a mail program. It has the name of that program."""
    folder = tmp_path_factory.mktemp("packages") / request.param
    folder.mkdir()
    download(folder, request.param)
    return folder


@pytest.fixture
def host(control_groups, packages, tmp_path):
    scratch, log = tmp_path / "scratch", tmp_path / "boot.log"
    scratch.mkdir()
    group = control_groups / f"peercron-test-{os.getpid()}"
    group.mkdir()
    script = [Path(__file__).with_name("mail_host.sh"), scratch, packages, REPOSITORY, sys.executable]
    enter = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', group]
    with log.open("wb") as output:
        command = [*enter, "unshare", "--kill-child", *NAMESPACES, "bash", *script]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        found = asyncio.run(until(lambda: booted(process, log), 300))
        found.run(f"systemctl start {'postfix@-' if packages.name == 'postfix' else 'exim4'} peercron")
        yield found
    finally:
        process.kill()
        process.wait()
        asyncio.run(until(lambda: is_removed(group)))


def booted(process: subprocess.Popen[bytes], log: Path) -> Host | None:
    assert process.poll() is None, log.read_text()
    for pid in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
        is_systemd, found = Path(f"/proc/{pid}/comm").read_text() == "systemd\n", Host(int(pid))
        if is_systemd and found.attempt("systemctl is-active test.target").returncode == 0:
            return found
    return None


def is_removed(group: Path) -> bool:
    with suppress(OSError):  # its processes are still ending
        for folder, _, _ in os.walk(group, topdown=False):
            Path(folder).rmdir()
    return not group.exists()


def test_the_node_and_its_jobs_send_mail_from_their_sandbox(host: Host) -> None:
    host.run("peercron apply -f - && peercron channel set ops mail ops", JOBS)
    assert "accepted by sendmail" in host.run("peercron channel test ops")
    host.wait_for_mail("This is a test of channel ops. Nothing is wrong.")
    host.run("peercron job run mailto -f && peercron job run own -f")
    for line in ("Grüße from mailto", "after the dot", "by sendmail", "by mailx"):
        host.wait_for_mail(line)

    output = host.run("peercron job run confined -f")
    assert re.search(r"NoNewPrivs:\s+1\npeercron-guardian@\n.*only submits mail.*\nexit code 64", output), output

    # An upgrade replaces the file over which the sandbox has mounted its sendmail.
    host.run("dpkg --install /packages/postfix_* || dpkg --install /packages/exim4-daemon*")
    host.run(": > /var/mail/ops; peercron channel test ops")
    host.wait_for_mail("This is a test of channel ops. Nothing is wrong.")
    assert "sendmail_replaced" in host.attempt("peercron doctor -o json").stdout
    host.run("systemctl restart peercron && peercron job run own -f")
    host.wait_for_mail("by mailx")
    assert "sendmail_replaced" not in host.attempt("peercron doctor -o json").stdout

    host.run(
        "cd /etc/systemd/system; for unit in peercron peercron-guardian@; do "
        "install -D -t $unit.service.d /opt/source/deploy/systemd/jobs-unconfined.conf; done; "
        "systemctl stop peercron; systemctl daemon-reload; chown -R root /var/lib/peercron; systemctl start peercron"
    )
    assert "exit code 0" in host.run("peercron job run confined -f")

    # Without a mail program, the units start, and leave no file in its place.
    host.run("systemctl stop peercron peercron-sendmail.socket; rm -r /usr/sbin/sendmail /etc/systemd/system/peer*.d")
    host.run("chown -R peercron /var/lib/peercron; systemctl daemon-reload; systemctl start peercron")
    host.run("peercron job run mailto -f && test ! -e /usr/sbin/sendmail")


def test_a_worker_keeps_its_run_through_a_restart_of_its_unit_and_sends_mail(host: Host) -> None:
    host.run("peercron token create web --scope worker --group web --out /etc/peercron/worker.token")
    host.run("echo PEERCRON_ADDR=http://127.0.0.1:8400 > /etc/peercron/peercron-worker.env")
    host.run("systemctl start peercron-worker")
    script = "echo >> /tmp/starts; until [ -e /tmp/go ]; do sleep .1; done; echo from a worker"
    job = f'[[jobs]]\nname = "long"\nevery = "1000h"\nworkers = ["web"]\nmailto = "ops"\nshell = "{script}"\n'
    host.run("peercron apply -f - && peercron job run long", f"version = 1\n{job}")
    host.run("until [ -e /tmp/starts ]; do sleep .1; done; : > /etc/peercron/worker.token")
    host.run("systemctl restart peercron-worker && touch /tmp/go")
    host.wait_for_mail("from a worker")
    assert host.run("wc -l < /tmp/starts") == "1\n"
    host.run("systemctl stop peercron-worker")
    assert "stopped" in host.run("peercron worker list")
