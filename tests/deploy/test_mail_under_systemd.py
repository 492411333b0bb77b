"""Under the shipped units, Debian's Postfix and Exim deliver the mail of the node and its jobs.

Each test boots systemd in namespaces of its own, on an overlay that is thrown away. No mail can leave them.
"""

from __future__ import annotations

import re

import pytest

from tests.deploy.service_hosts import install, service_host
from tests.deploy.systemd_host import Host

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(600)]

ENVIRONMENT = {
    "PATH": "/opt/peercron/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "PEERCRON_TOKEN_FILE": "/var/lib/peercron/first.token",
}
MAIL_SETTINGS = """set -e
printf '127.0.0.1 localhost\\n127.0.1.1 cronhost.test cronhost\\n' > /etc/hosts
echo cronhost.test > /etc/mailname
echo 'postfix postfix/main_mailer_type select Local only' | debconf-set-selections
rm -rf /var/mail/*
useradd --create-home ops
"""
UNITS_BY_HAND = """set -e
useradd --system --shell /usr/sbin/nologin peercron
install -d /etc/peercron
echo PEERCRON_PEERS=127.0.0.1:7400 > /etc/peercron/peercron.env
head -c 32 /dev/urandom | base64 > /etc/peercron/secret
install -m 0644 /opt/source/deploy/systemd/*.service /opt/source/deploy/systemd/*.socket /etc/systemd/system/
systemctl daemon-reload
"""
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


def wait_for_mail(host: Host, line: str) -> None:
    host.wait_for(f"grep -qsx '{line}' /var/mail/ops")


@pytest.fixture(params=["postfix", "exim4-daemon-light"])
def host(request, system, tmp_path):
    packages = system.download(request.param, "bsd-mailx")
    with service_host(system, tmp_path / "host", **ENVIRONMENT) as found:
        found.run(MAIL_SETTINGS)
        install(found, packages)
        found.run(UNITS_BY_HAND)
        # Before Debian 13, postfix.service is only the parent of an instance.
        postfix = "systemctl start postfix && { postfix status || systemctl start postfix@-; }"
        found.run(postfix if request.param == "postfix" else "systemctl start exim4")
        found.run("systemctl start peercron")
        yield found


def test_five_mails_arrive_at_once_and_once(host: Host) -> None:
    job = '[[jobs]]\nname = "m{0}"\nshell = "echo mail number {0}"\nmailto = "ops"\n'
    host.run("peercron apply -f -", "".join(map(job.format, range(5))))
    for number in range(5):
        host.run(f"peercron job run m{number} -f")
    host.wait_for("[ $(grep -c '^mail number' /var/mail/ops) -ge 5 ]")
    # A delivery that was killed stays in the queue, whose next run repeats it.
    host.wait_for("! mailq | grep ops")
    assert sorted(re.findall(r"(?m)^mail number (.)", host.run("cat /var/mail/ops"))) == list("01234")


def test_the_node_and_its_jobs_send_mail_from_their_sandbox(host: Host) -> None:
    host.run("peercron apply -f - && peercron channel set ops mail ops", JOBS)
    assert "accepted by sendmail" in host.run("peercron channel test ops")
    wait_for_mail(host, "This is a test of channel ops. Nothing is wrong.")
    host.run("peercron job run mailto -f && peercron job run own -f")
    for line in ("Grüße from mailto", "after the dot", "by sendmail", "by mailx"):
        wait_for_mail(host, line)

    output = host.run("peercron job run confined -f")
    assert re.search(r"NoNewPrivs:\s+1\npeercron-guardian@\n.*only submits mail.*\nexit code 64", output), output

    # An upgrade replaces the file over which the sandbox has mounted its sendmail.
    host.run("dpkg --install /packages/postfix_* || dpkg --install /packages/exim4-daemon*")
    host.run(": > /var/mail/ops; peercron channel test ops")
    wait_for_mail(host, "This is a test of channel ops. Nothing is wrong.")
    assert "sendmail_replaced" in host.attempt("peercron doctor -o json").stdout
    host.run("systemctl restart peercron && peercron job run own -f")
    wait_for_mail(host, "by mailx")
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
    wait_for_mail(host, "from a worker")
    assert host.run("wc -l < /tmp/starts") == "1\n"

    # Only systemd can find the youngest of these processes: they have no parent, no known group and no environment.
    script = "for _ in $(seq 100); do (setsid env -i sleep 600 &); echo >> /tmp/escaped; sleep .1; done"
    job = f'[[jobs]]\nname = "escapes"\nguarantee = "at_most_once"\nworkers = ["web"]\nshell = "{script}"\n'
    host.run("peercron apply -f - && peercron job run escapes", f"version = 1\n{job}")
    host.run("until [ $(cat /tmp/escaped | wc -l) -ge 20 ]; do sleep .1; done")
    own = "$(grep -ls ^peercron- /proc/[0-9]*/comm | cut -d/ -f3) $(systemctl show -P MainPID peercron-worker)"
    host.run(f'own="{own}"; kill -STOP $own; sleep .3; kill -KILL $own; true')
    host.run("for _ in $(seq 50); do grep -qsx 600 -z /proc/[0-9]*/cmdline || exit 0; sleep .1; done; exit 1")
    host.run("systemctl restart peercron-worker; until peercron worker list | grep -q online; do sleep .1; done")
    host.run("systemctl stop peercron-worker")
    assert "stopped" in host.run("peercron worker list")
