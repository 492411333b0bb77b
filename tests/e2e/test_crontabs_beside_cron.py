"""An imported crontab leaves the files and sends the messages that it did under Debian's cron, also after a takeover.

Cron and a cluster of three hosts run the same three slots side by side. Before the last one, the first node dies, and
cron's host loses the files of its lines, which that node takes with it.
"""

import fcntl
import os
import re
import shlex
import shutil
import subprocess
import time
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

import peercron
from tests.e2e import crontab_idioms as idioms
from tests.e2e.mounted_hosts import USER, MountedHost
from tests.e2e.processes import PEERCRON, Cluster, WaitTimedOut, wait_for

PROGRAMS = ("cron", "crontab", "flock", "locale-gen", "localedef", "pgrep", "unshare")
pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(
        os.geteuid() != 0 or not all(map(shutil.which, PROGRAMS)), reason=f"needs root and {', '.join(PROGRAMS)}"
    ),
]

SOURCE = Path(peercron.__file__).parents[1]
CHANNEL = "alerts@example.org"
#: The time for the import, before the first slot.
IMPORT_S = 12
OLD_SETTINGS = {
    "environment": 'PATH="/opt/bin:/usr/bin"\nAPP_ENV=production\nexport https_proxy="http://ann:tulip4garden@proxy"\n',
    "default/locale": "LANG=de_DE.UTF-8\n",
    "security/pam_env.conf": "CACHE DEFAULT=@{HOME}/cache\n",
    "security/limits.conf": f"{USER} soft nofile 700\n* soft nofile 800\n* hard nofile 900\n@{USER} - priority 2\n",
    "pam.d/cron": "session optional pam_umask.so umask=027\n",
}
#: Cron starts as under systemd.
CRON = f"""umask 022; ulimit -Sn 1024; ulimit -Sc 0; ulimit -Ss 8192
    crontab -u {USER} /etc/lines; exec env -i "$(command -v cron)" -f"""
#: The time zone, language, umask and limit of open files of each node.
NODES = (("America/Chicago", "C", "077", 2000), ("UTC", "C.UTF-8", "002", 3000), ("Asia/Tokyo", "POSIX", "000", 4000))

SECTIONS = {"": idioms.OF_USER, **idioms.OF_USER_BELOW}
NAMES = [name for section in (*SECTIONS.values(), idioms.OF_SYSTEM) for name in section]
MARKS = {name: f"id{number:02}x" for number, name in enumerate(NAMES, 1)}


def crontab_of(sections, schedule):
    lines = []
    for settings, section in sections.items():
        lines.append(settings)
        lines += [f"{schedule} {line.replace('@@', MARKS[name])}" for name in section for line in section[name]]
    return "\n".join([*lines, ""])


def new_host(tmp_path, name, zone, settings):
    host = MountedHost(tmp_path / "hosts" / name, name, (tmp_path, SOURCE))
    host.create(zone, settings, idioms.PROGRAMS)
    shutil.copytree(tmp_path / "locales", host.folder / "usr/lib/locale", dirs_exist_ok=True)
    return host


@contextmanager
def cluster_on_hosts(tmp_path):
    (tmp_path / "secret").write_text("0123456789abcdef" * 4)
    cluster, hosts = Cluster(tmp_path, flags=("--secret-file", str(tmp_path / "secret")), forked=False), []
    for node, (zone, language, umask, files) in zip(cluster.nodes, NODES, strict=True):
        settings = {"environment": f"OF_NODE={node.name}\nAPP_ENV=test\n", "default/locale": f"LANG={language}\n"}
        hosts.append(new_host(tmp_path, f"box-{node.name}", zone, settings))
        variables = f"PYTHONPATH={shlex.quote(str(SOURCE))} LANG={language} LC_TIME=C PATH=/usr/sbin:/usr/bin:/opt"
        start = f'umask {umask}; ulimit -Sn {files}; ulimit -Ss {files * 4}; export {variables}; "$@"'
        node.command[:0] = hosts[-1].command(start)
    try:
        cluster.start()
        yield cluster, hosts
    finally:
        for node in cluster.alive_nodes:
            node.kill()


def import_on(host, cluster):
    """Import both crontabs as root on this host, and return the output."""
    address = f"PEERCRON_ADDR=http://127.0.0.1:{cluster.nodes[0].http_port}"
    script = f"""export {address} PYTHONPATH={shlex.quote(str(SOURCE))}; unset TZ
        "$@" crontab import /var/spool/cron/crontabs/{USER} /etc/cron.d/shop --notify ops --apply"""
    done = subprocess.run([*host.command(script), *PEERCRON], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


@contextmanager
def cron_on(host):
    with subprocess.Popen(host.command(CRON)) as process:
        try:
            wait_for((host.folder / "run/crond.pid").exists, "cron to start")
            yield
        finally:
            process.kill()


def files_of(hosts, mark):
    """Return each file of an idiom with its path, content, mode and owner."""
    found = [(host, path, str(path.relative_to(host.folder))) for host in hosts for path in host.paths()]
    return {(name, *host.file(path)) for host, path, name in found if mark in name}


def messages_of(hosts, mark):
    """Count the mails of an idiom to MAILTO, and the lines of its error output that its owner or the channel gets.

    Cron mails the owner all output of each run. The channel must get only the error output, and only once.
    """
    mailed, of_owner, of_channel = Counter(), set(), Counter()
    for mail in (mail for host in hosts for mail in host.mails()):
        text = mail.get_payload(decode=True).decode()
        errors = re.findall(f"access denied {mark}", text)
        if mail["To"] == CHANNEL:
            of_channel.update(errors)
        elif "@" not in mail["To"]:
            of_owner.update(errors)
        elif mark in mail["Subject"] + text:
            mailed[mail["To"], text] += 1
    return mailed + of_channel + Counter(of_owner)


def differences(old, hosts, cluster):
    """Return what only cron did and what only the jobs did, by the name of the idiom."""
    alerts = "\n".join(m.get_content() for host in hosts for m in host.mails() if m["To"] == CHANNEL)
    jobs = cluster.request("GET", "/v1/jobs?limit=1000")["jobs"]
    failing = [str(job) for job in jobs if f"job {job['name']} " in alerts or has_failed(cluster, job["name"])]
    found = {}
    for name, mark in MARKS.items():
        of_cron, of_jobs = ({*files_of(side, mark), *messages_of(side, mark).items()} for side in ([old], hosts))
        if any(mark in job for job in failing) and not any(isinstance(key, str) for key in messages_of([old], mark)):
            of_jobs.add("an alert")
        if of_cron != of_jobs:
            found[name] = (of_cron - of_jobs, of_jobs - of_cron)
    return found


def has_failed(cluster, job):
    return any(entry["outcome"] == "failed" for entry in cluster.ledger(job))


def wait_for_slots(cluster, count, last_s):
    names = [job["name"] for job in cluster.request("GET", "/v1/jobs?limit=1000")["jobs"]]
    wait_for(lambda: time.time() > last_s, "the slot", timeout=200)
    for name in names:
        wait_for(lambda name=name: len(cluster.ledger(name)) >= count, f"slot {count} of {name}", timeout=90)


def compared(old, hosts, cluster, when):
    """Print a line for each idiom, and return the differences. Cron and the mails may be a little late."""
    with suppress(WaitTimedOut):
        wait_for(lambda: not differences(old, hosts, cluster), "the same files and messages", timeout=15)
    found = differences(old, hosts, cluster)
    for name, mark in MARKS.items():
        amounts = f"{len(files_of([old], mark))} files, {messages_of([old], mark).total()} messages"
        print(f"{when}: {'DIFFERS' if name in found else 'same'}: {name} ({amounts})", *found.get(name, ()))
    print(f"{when}: {len(found)} of {len(MARKS)} idioms differ")
    return found


def lose_files(host):
    for path in sorted(host.paths(), reverse=True):
        if re.search(r"id\d\dx", str(path.relative_to(host.folder))):
            path.rmdir() if path.is_dir() else path.unlink()


@pytest.mark.timeout(420)
def test_files_and_messages_are_those_of_cron_before_and_after_a_takeover(tmp_path):
    assert len(MARKS) >= 40
    (tmp_path / "locales").mkdir()
    subprocess.run(["localedef", "-i", "de_DE", "-f", "UTF-8", tmp_path / "locales/de_DE.UTF-8"], check=True)
    old = new_host(tmp_path, "n1", "Europe/Berlin", OLD_SETTINGS)
    with cluster_on_hosts(tmp_path) as (cluster, hosts), ExitStack() as locks:
        for host in (old, *hosts):
            lock = locks.enter_context((host.folder / "run/lock/busy").open("w"))
            os.fchmod(lock.fileno(), 0o644)
            fcntl.flock(lock, fcntl.LOCK_EX)
        cluster.request("PUT", "/v1/channels/ops", {"kind": "mail", "target": CHANNEL})
        first = int(time.time() + IMPORT_S) // 60 + 1
        schedule = f"{','.join(str((first + n) % 60) for n in range(3))} * * * *"
        (old.folder / "etc/lines").write_text(crontab_of(SECTIONS, schedule))
        (old.folder / "etc/cron.d/shop").write_text(crontab_of({"": idioms.OF_SYSTEM}, schedule))
        with cron_on(old):
            import_on(old, cluster)
            assert time.time() < first * 60, "the import was too slow"
            assert ", 0 changed" in import_on(old, cluster)
            wait_for_slots(cluster, 2, (first + 1) * 60)
            before = compared(old, hosts, cluster, "on the first node")
            users = {host.name for host in hosts for mark in MARKS.values() if files_of([host], mark)}
            cluster.nodes[0].kill()
            for host in (old, *hosts):
                lose_files(host)
            assert time.time() < (first + 2) * 60, "the comparison was too slow"
            wait_for_slots(cluster, 3, (first + 2) * 60)
            after = compared(old, hosts, cluster, "after its death")
            export = str(cluster.request("GET", "/v1/export"))
    assert (before, after, users) == ({}, {}, {"box-n1"})
    assert "tulip4garden" not in export
