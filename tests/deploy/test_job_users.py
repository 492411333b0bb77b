"""Jobs under the service get the users of `--job-users`, a home, and what real cron gives its jobs."""

from __future__ import annotations

import json
import shlex

import pytest
import trustme

from tests.deploy.long_job import finish_long_run, start_long_run
from tests.deploy.service_hosts import install, service_host
from tests.deploy.systemd_host import Host
from tests.style.docs_pages import code_blocks

pytestmark = pytest.mark.root

INSTALL = "/opt/peercron/bin/peercron service install"
NO_KEEPER = "! systemctl list-units --no-legend 'peercron-job-user@*' | grep ."
SET_UP = """set -e
useradd --create-home --groups users ann && useradd bob
echo 'SHOP="on the host"' >> /etc/environment
echo 'ann soft nofile 777' >> /etc/security/limits.conf
echo hunter2-secret | install -m 0644 /dev/stdin /etc/db.password
"""
JOBS = """
[[jobs]]
name = "first"
user = "ann"
env = {PASSWORD = {file = "/etc/db.password"}, LD_PRELOAD = "", PYTHONPATH = "/tmp/planted"}
script = '''#!/bin/sh -e
mkdir -p ~/.cache/x
echo "$(id -un) in $(id -Gn) at $PWD" > /dev/stderr
echo "$SHOP, $(ulimit -n) files, $PASSWORD has ${#PASSWORD}" > /dev/stdout
grep -E '^(Cap(Inh|Prm|Amb))' /proc/self/status | cut -f2 | uniq
ls /proc/self/fd | xargs
echo rows=3 > "$PEERCRON_RESULT"
'''

[[jobs]]
name = "second"
after = ["first"]
user = "root"
shell = "echo $PEERCRON_FROM_FIRST_ROWS $(cat $PEERCRON_RESULTS) > /etc/rows"

[[jobs]]
name = "fed"
webhook = true
user = "ann"
shell = "cat /dev/stdin > ~/food"

[[jobs]]
name = "stored"
user = "ann"
env = {DSN = {secret = "dsn"}}
shell = 'echo "$(id -un): $DSN has ${#DSN}"; cat /proc/*/cmdline > ~/command-lines; true'

[[jobs]]
name = "plain"
shell = "mkdir -p ~/.cache/x && echo $(id -un) ${SHOP-lacks} $(grep NoNewPrivs /proc/self/status) && test ! -w /etc"

[[jobs]]
name = "slow"
user = "root"
timeout = "2s"
kill_grace = "500ms"
shell = "setsid sh -c 'trap \\"\\" TERM; sleep 1001' & sleep 1001"

[[jobs]]
name = "polite"
user = "ann"
shell = "trap 'touch /tmp/cleaned-up; exit' TERM; touch /tmp/waits; sleep 1000 & wait"
"""
FEED = """
import http.client, ssl
connection = http.client.HTTPSConnection("cronhost", 8400, context=ssl._create_unverified_context())
token = open("/root/token").read().strip().partition(".")[0]
headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
connection.request("POST", "/v1/hooks/fed", headers=headers, body='{"food": "apple"}')
answer = connection.getresponse()
assert answer.status == 202, answer.read()
"""
#: Has a process in another session, which only KILL ends.
STUBBORN = """setsid sh -c 'trap "" TERM; touch /tmp/running; sleep 1002' & sleep 1002"""


def run_once(host: Host, shell: str, options: str = "") -> str:
    """Return what `job run --follow` prints."""
    host.run(f"peercron job add once --replace {options} --shell {shlex.quote(shell)}")
    return host.attempt("peercron job run once --follow").stdout


def start_stubborn(host: Host, name: str, **keys: object) -> None:
    job = {"name": name, "user": "root", "shell": STUBBORN, "kill_grace": "200ms", "guarantee": "at_most_once"}
    host.run(
        "rm -f /tmp/running; peercron apply --keep -f -", json.dumps({"jobs": [job | {"lost_after": "0s"} | keys]})
    )
    host.run(f"peercron job run {name}")
    host.wait_for("test -e /tmp/running")


@pytest.mark.long
def test_jobs_take_the_named_users_and_no_others(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        host.run(SET_UP)
        host.run('mkdir /tmp/planted && echo \'open("/tmp/loaded", "w")\' > /tmp/planted/sitecustomize.py')
        host.run(f"{INSTALL} --peers cronhost --job-users ann,root")
        host.run("peercron apply -f -", JOBS)
        host.run("peercron token create test --scope admin --out /root/token")
        host.run("peercron job run slow && /opt/peercron/bin/python -", FEED)

        output = host.run("peercron job run first --follow")
        assert (
            "ann in ann users at /home/ann\non the host, 777 files, *** has 14\n0000000000000000\n0 1 2 3\n" in output
        )
        host.run("peercron secret set dsn", "stored-hunter3")
        assert "ann: *** has 14" in host.run("peercron job run stored --follow")
        host.run("journalctl -o export > /tmp/journal && test -s /home/ann/command-lines")
        assert host.attempt("grep -rls -D skip 'stored-hunte[r]3' /var/lib/peercron/ /run /tmp /home").stdout == ""
        assert "peercron lacks NoNewPrivs: 1" in host.run("peercron job run plain --follow")
        refused = host.attempt("peercron job add once --user bob --shell true 2>&1")
        assert "service install --job-users ann,root,bob" in refused.stdout
        host.wait_for("""grep '^3 .*"rows"' /etc/rows && grep apple /home/ann/food""")
        host.wait_for("peercron run list --job slow --state timed_out -o name | grep .")
        host.run("! pgrep -fx 'sleep 1001' && ! ls /tmp/loaded")
        assert host.run("find /tmp /var/tmp -maxdepth 1 -name 'peercron-*' -user ann") == ""
        script = '#!/bin/bash\nexec > >(while read l; do echo "$(date) $l"; done > "$0.log")\nseq 301\necho "$0" >&2\n'
        host.run("peercron job add dump --user ann --script -", script)
        copy = host.run("peercron job run dump --follow 2>&1").split()[-1]
        assert host.run(f"wc -l < {copy}.log").strip() == "301"

        start_long_run(host, "--user ann")
        host.run(f"{INSTALL} --dc fra --stop-wait 1s")
        finish_long_run(host)

        host.run("peercron job run polite")
        start_stubborn(host, "stopped")
        host.wait_for("test -e /tmp/waits")
        host.run("systemctl stop peercron && ! pgrep -fx 'sleep 1002' && test -e /tmp/cleaned-up")


@pytest.mark.exhaustive
def test_no_failure_leaves_a_process_of_a_named_user(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        host.run(SET_UP)
        host.run(f"{INSTALL} --peers cronhost --job-users root")
        for name in ("user", "keeper", "run", "guard"):
            start_stubborn(host, name)
            host.run(f"kill -KILL $(pgrep -x peercron-{name})")
            host.wait_for(f"peercron job show {name} | grep -Ew 'lost|failed'")
            host.run("! pgrep -fx 'sleep 1002'")

        start_stubborn(host, "frozen")
        host.run("kill -STOP $(pgrep -x peercron-keeper)")  # the kernel kills the command's own group
        host.run("peercron run cancel $(peercron run list --job frozen -o name)")
        host.wait_for("test $(pgrep -cfx 'sleep 1002') = 1")
        host.run("kill -CONT $(pgrep -x peercron-keeper)")
        host.wait_for(NO_KEEPER)

        as_root = "--user root"
        assert "(memory_max)" in run_once(host, "tail /dev/zero", f"{as_root} --memory-max 20MiB")
        assert "exit code 3" in run_once(host, "exit 3", as_root)
        assert "cannot enter the working directory /none" in run_once(host, "true", f"{as_root} --cwd /none")
        run_once(host, "(sleep 1; touch /tmp/late) &", as_root)
        host.run("test -e /tmp/late")
        assert "sh failed in the background" in run_once(host, "(sleep 1; exit 3) &", as_root)
        run_once(host, "sleep 1003 & true", f"{as_root} --background kill")
        host.run("! pgrep -fx 'sleep 1003'")
        run_once(host, "setsid -f sleep 1004", as_root)
        host.run("pgrep -fx 'sleep 1004'")
        run_once(host, "(while echo on; do sleep .1; date +%N >> /tmp/on; done) &", f"{as_root} --background keep")
        host.run("systemctl restart peercron && rm /tmp/on")
        host.wait_for("test $(wc -l < /tmp/on) -gt 3")
        many = {"name": "many", "user": "root", "processes_max": 2, "shell": "sleep 9 & sleep 9 & sleep 9"}
        host.run("peercron apply -f -", json.dumps({"jobs": [many]}))
        assert "(processes_max)" in host.attempt("peercron job run many --follow").stdout

        host.run("chmod g+w /etc/peercron/job-users")
        assert "only root may be able to change /etc/peercron/job-users" in run_once(host, "true", as_root)
        host.run("chown peercron /opt/source/peercron/clock.py")
        assert "can change /opt/source/peercron/clock.py" in host.attempt(INSTALL).stdout
        host.run(f"{INSTALL} --job-users ''")
        assert "--job-users root" in run_once(host, "true", as_root)
        host.run("peercron service uninstall")
        host.wait_for(NO_KEEPER)
        assert host.run("find /etc/systemd/system /etc/pam.d /run -maxdepth 1 -name 'peercron*'") == ""


#: Prints all that a job gets from its host, except the variables that only peercron sets.
SURVEY = "(id; pwd; umask; nice; cat /proc/self/limits; env | grep -Ev '^(PEERCRON_|TRACEPARENT|TZ=)' | sort)"
SSH = """set -e
mkdir -p /run/sshd /srv/in && echo data > /srv/in/file && ssh-keygen -A && /usr/sbin/sshd -o ListenAddress=127.0.0.1
usermod --password '*' ann && install -d -o ann ~ann/.ssh
for user in ann peercron; do
  runuser -u $user -- sh -c 'cd; mkdir -p .ssh; ssh-keygen -qN "" -f .ssh/id_rsa; cat .ssh/id_rsa.pub'
done > ~ann/.ssh/authorized_keys
"""
RSYNC = "rsync -e 'ssh -o StrictHostKeyChecking=accept-new' /srv/in/file ann@127.0.0.1:from-$LOGNAME"


@pytest.mark.exhaustive
def test_ordinary_jobs_work_and_get_what_cron_gives_them(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        install(host, system.download("cron", "sudo", "rsync", "openssh-server"))
        host.run(SET_UP)
        host.run("echo LANG=C.UTF-8 > /etc/default/locale && echo 'ann - priority 3' >> /etc/security/limits.conf")
        host.run("echo 'peercron ALL=(root) NOPASSWD: /usr/bin/touch /etc/by-sudo' > /etc/sudoers.d/narrow")
        host.run(f"echo {shlex.quote(f'* * * * * ann {SURVEY} > new; mv new survey')} > /etc/cron.d/survey")
        host.run("systemctl start cron")
        # As release 0.5.0 has left it: the user has no home, and has processes.
        host.run("useradd --system --shell /usr/sbin/nologin peercron && systemd-run --uid peercron sleep 1000")
        host.run(f"{INSTALL} --peers cronhost")
        host.run(SSH)
        run_once(host, f"mkdir -p ~/.cache/x && {RSYNC}")
        host.run("test -d /var/lib/peercron-home/.cache/x && test -s ~ann/from-peercron")
        assert "service install --job-users peercron" in run_once(host, "sudo touch /etc/by-sudo")

        host.run(f"{INSTALL} --job-users ann,peercron")
        assert "peercron\n" in run_once(host, "sudo touch /etc/by-sudo && ! sudo -n true && id -un")
        run_once(host, RSYNC, "--user ann")
        host.run("test -e /etc/by-sudo && test -s ~ann/from-ann")

        host.wait_for("test -e ~ann/survey")
        of_cron = host.run("systemctl stop cron && cat ~ann/survey && rm ~ann/survey")
        assert "SHOP=on the host" in of_cron
        host.run("peercron crontab import /etc/cron.d/survey --apply --paused")
        host.run("peercron job run --follow $(peercron job list -o name | grep id-pwd)")
        assert host.run("cat ~ann/survey") == of_cron


@pytest.mark.exhaustive
def test_a_worker_takes_named_users_and_outlives_the_drop_in_for_root(system, tmp_path):
    example = "install -D -m 0644 /usr/local/share/peercron/jobs-unconfined.conf -t /etc/systemd/system"
    with service_host(system, tmp_path / "host") as host:
        host.run(SET_UP)
        host.run(f"{INSTALL} --peers cronhost")
        host.run("peercron token create w --scope worker --group web --out /root/token")
        host.run(f"{INSTALL} --worker --name w --addr cronhost --token-file /root/token --job-users ann")
        assert "ann\n" in run_once(host, "id -un", "--workers web --user ann")

        start_stubborn(host, "cut-off", user="ann", workers=["web"])
        host.run("systemctl stop peercron")
        host.wait_for("! pgrep -fx 'sleep 1002'")  # the worker's lease ends

        # The manual of release 0.5.0 left the worker's unit out.
        host.run(f"{example}/peercron.service.d && {example}/peercron-guardian@.service.d && systemctl daemon-reload")
        host.run("systemctl restart peercron peercron-worker")
        assert "peercron\n" in run_once(host, "id -un", "--workers web")
        host.run("journalctl -u peercron-worker | grep 'copy it to /etc/systemd/system/peercron-worker.service.d/'")

        host.run(next(block.text for block in code_blocks("docs/install.md", "sh") if "unconfined" in block.text))
        assert "root\n" in run_once(host, "id -un", "--workers web")
        assert "bob\n" in run_once(host, "id -un > /dev/stderr", "--workers web --user bob")
        assert host.run("systemctl show --property=NRestarts --value peercron-worker") == "0\n"


@pytest.mark.exhaustive
def test_a_named_user_reaches_a_node_whose_own_certificates_are_private(system, tmp_path):
    authority, file = trustme.CA(), "/etc/peercron/all.pem"
    text = (
        authority.issue_cert("cronhost").private_key_and_cert_chain_pem.bytes() + authority.cert_pem.bytes()
    ).decode()
    with service_host(system, tmp_path / "host") as host:
        host.run(f"{SET_UP}{INSTALL} --peers cronhost --job-users ann")
        host.run(f"install -m 0600 -o peercron /dev/stdin {file}", text)
        host.run(f"{INSTALL} --tls off --tls-cert {file} --tls-key {file} --tls-ca {file}")
        assert file in host.run("peercron config show | grep ^tls_ca")
        shell = "! grep 'PRIVATE KEY' $PEERCRON_CACERT && peercron run show $PEERCRON_RUN_ID && echo shown"
        assert "\nshown\n" in run_once(host, shell, "--user ann")
        assert host.run("find /tmp -maxdepth 1 -name 'peercron-*' -user ann") == ""


#: RHEL's rules, as far as Debian has their modules. The last line does what its pam_systemd does.
CROND = """\
auth     required  pam_permit.so
account  required  pam_access.so
session  required  pam_exec.so type=open_session /usr/local/bin/enter-session
"""
ENTER_SESSION = """#!/bin/sh
mkdir -p /sys/fs/cgroup/session.scope && echo $PPID > /sys/fs/cgroup/session.scope/cgroup.procs
"""


def test_the_rules_of_pam_for_crond_bar_a_user_and_take_no_job_out_of_its_unit(system, tmp_path):
    with service_host(system, tmp_path / "host") as host:
        host.run("useradd -m ann && useradd -m bob && echo -:bob:cron >> /etc/security/access.conf")
        host.run("rm -f /etc/pam.d/cron && cat > /etc/pam.d/crond", CROND)
        host.run("install /dev/stdin /usr/local/bin/enter-session", ENTER_SESSION)
        host.run(f"{INSTALL} --peers cronhost --job-users ann,bob")
        for user in ("ann", "bob"):
            host.run(f"peercron job add {user} --user {user} --shell 'cat /proc/self/cgroup'")
        barred = host.attempt("peercron job run bob --follow")
        assert (barred.returncode != 0, "/etc/pam.d/crond" in barred.stdout) == (True, True), barred.stdout
        assert "peercron-job-user@" in host.run("peercron job run ann --follow")
        host.run("test -d /sys/fs/cgroup/session.scope")
