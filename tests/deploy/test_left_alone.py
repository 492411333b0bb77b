"""Three voters and a worker from the deb do all that cron does beside them, through ten boots and an update of libc.

After the set-up, the test only plays the power, the network and Debian's mirror. `pytest -s` shows the story.
"""

# ruff: noqa: T201, TID251 - cron has only the real clock
from __future__ import annotations

import os
import random
import re
import shutil
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from pathlib import Path

import pytest

from tests.deploy.debian import fresh_debian
from tests.deploy.lan import check
from tests.deploy.rebooting_hosts import SERVER, Site
from tests.deploy.systemd_host import Host, require_hosts
from tests.e2e.processes import WaitTimedOut, wait_for
from tests.style.project_tools import ROOT

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(3600)]

SEED, BOOTS = 62, 10
#: If this variable names a deb, the test takes it, and builds none.
READY_DEB = "PEERCRON_TEST_DEB"
PACKAGES = ("cron", "dnsmasq-base", "needrestart", "openssh-server", "postgresql", "rsync")
#: Host a has its own name at 127.0.1.1, b knows its name only from DNS, and c is given by its IP address.
ADDRESSES = {"a": "192.0.2.1", "b": "192.0.2.2", "c": "192.0.2.3", "w": "192.0.2.4"}
PEERS = "a,b,192.0.2.3"
#: Boot -> the host that gets another address after it, while it runs.
MOVES = {2: "a", 4: "b", 6: "w"}
UPDATE_AFTER_BOOT = 1
INSTALL = "peercron service install --job-users root,postgres,ops,peercron"

#: Debian's cron refuses this to an ordinary user.
STDERR = '{ echo x > /dev/stderr || [ -z "$PEERCRON_SLOT" ]; }'
#: Name -> the user and the script. The first job lasts as long as the upgrade.
JOBS = {
    "plain": ("peercron", "sleep 3; flock --shared /var/tmp/apt.lock date > /var/tmp/date"),
    "dump": ("postgres", "patiently pg_dump --file=/var/tmp/dump-$$ postgres && rm /var/tmp/dump-$$"),
    "sudo": ("peercron", "sudo -n /usr/bin/touch /etc/rotated"),
    "rsync": ("peercron", f"patiently rsync /etc/hostname ops@{SERVER}:from-$(cat /etc/hostname)"),
    "cache": ("peercron", "mkdir -p ~/.cache/tool && touch ~/.cache/tool/used"),
    "upgrade": ("root", "flock /var/tmp/apt.lock sh -c 'apt-get -qq update && apt-get -qq upgrade'"),
    "settings": ("ops", f'{STDERR} && [ "$SITE $(ulimit -n)" = "fra 4321" ] && mkdir -p ~/.cache'),
}
#: Runs a job, and notes its start and its success.
NOTED = """#!/bin/sh
note="${PEERCRON_SLOT:+peercron}"
note="${note:-cron} $1 ${PEERCRON_SLOT:-$(date -u +%FT%R:00Z)}"
echo "$note started" >> /var/tmp/notes
sh "/usr/local/lib/jobs/$1" && echo "$note finished" >> /var/tmp/notes
"""
#: After a boot, the database and the network may come some seconds after the slot.
PATIENTLY = '#!/bin/sh\nfor _ in $(seq 30); do "$@" && exit; sleep 1; done; exit 1\n'
PREPARE = """set -e
useradd --create-home ops
echo 'peercron ALL=(root) NOPASSWD: /usr/bin/touch /etc/rotated' > /etc/sudoers.d/rotate
echo SITE=fra >> /etc/environment
echo 'ops - nofile 4321' > /etc/security/limits.d/ops.conf
echo '$nrconf{restart} = "a";' > /etc/needrestart/conf.d/automatic.conf
install -m 0666 /dev/null /var/tmp/notes && install -m 0666 /dev/null /var/tmp/apt.lock
mkdir -p /usr/local/lib/jobs /srv/mirror && touch /srv/mirror/Packages
rm -f /etc/apt/sources.list.d/* && echo 'deb [trusted=yes] file:/srv/mirror ./' > /etc/apt/sources.list
systemctl enable --now cron postgresql
"""
SSH_KEY = f"""runuser -u peercron -- sh -ec '
mkdir -m 0700 ~/.ssh; ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519
ssh-keyscan {SERVER} > ~/.ssh/known_hosts 2> /dev/null; cat ~/.ssh/id_ed25519.pub'"""

Note = tuple[str, str, datetime]


@pytest.fixture
def system(systems_folder) -> Path:
    require_hosts("mmdebstrap", "micromamba", "strip", "apt-get")
    return fresh_debian(systems_folder, 12, *PACKAGES)


@pytest.fixture
def deb(system, tmp_path) -> Path:
    if READY_DEB in os.environ:
        return Path(os.environ[READY_DEB])
    check(sys.executable, ROOT / "deploy/packages/build.py", "--format", "deb", tmp_path / "build")
    return next((tmp_path / "build").glob("*.deb"))


@pytest.fixture
def newer_libc(system, tmp_path) -> Path:
    """Return a folder for apt, with the system's libc under a higher version."""
    mirror, files = tmp_path / "mirror", tmp_path / "libc"
    mirror.mkdir()
    version = check("dpkg-query", f"--admindir={system}/var/lib/dpkg", "-Wf", "${Version}", "libc6")
    check("env", "-C", tmp_path, "apt-get", "download", f"libc6={version}")
    check("dpkg-deb", "--raw-extract", next(tmp_path.glob("libc6_*.deb")), files)
    control = (files / "DEBIAN/control").read_text().replace(f"Version: {version}", f"Version: {version}+update")
    (files / "DEBIAN/control").write_text(control)
    check("dpkg-deb", "-Znone", "--build", files, package := mirror / "libc6.deb")
    about = f"Filename: ./libc6.deb\nSize: {package.stat().st_size}\nSHA256: {check('sha256sum', package).split()[0]}\n"
    (mirror / "Packages").write_text(about + control)
    return mirror


@pytest.fixture
def site(system, tmp_path) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(stack, system, tmp_path, ADDRESSES)


def tell(text: str) -> None:
    print(f"{time.strftime('%T', time.gmtime())} {text}", flush=True)


def install(site: Site, deb: Path) -> None:
    a, b, c, w = (site.hosts[name] for name in ADDRESSES)
    a.run("echo 127.0.1.1 a >> /etc/hosts")
    for host in (a, b, c, w):
        shutil.copy(deb, host.path("/root/peercron.deb"))
        host.run(f"apt-get install --yes /root/peercron.deb && {PREPARE}")
    a.run(f"{INSTALL} --peers {PEERS}")
    for host, name in ((b, "b"), (c, "c")):
        host.run(f"{INSTALL} --peers {PEERS} --name {name} --secret-file -", a.run("cat /etc/peercron/secret"))
    a.wait_for("peercron status")
    token = re.search(r"pcr_\S+", a.run("peercron token create web --scope worker --group web"))[0]
    w.run(f"{INSTALL} --worker --addr a,b --token-file -", token)


def add_jobs(site: Site) -> None:
    """Give each host the same crontab. cron reads it, and so does peercron."""
    server = site.hosts[SERVER]
    server.run("useradd --create-home ops && install -d -o ops /home/ops/.ssh && systemctl start ssh")
    crontab = "".join(f"* * * * * {user} /usr/local/bin/noted {job}\n" for job, (user, _) in JOBS.items())
    for name in ADDRESSES:
        host = site.hosts[name]
        server.run("cat >> /home/ops/.ssh/authorized_keys", host.run(SSH_KEY))
        for program, text in (("noted", NOTED), ("patiently", PATIENTLY)):
            host.run(f"cat > /usr/local/bin/{program} && chmod +x /usr/local/bin/{program}", text)
        for job, (_, script) in JOBS.items():
            host.run(
                f"cat > /usr/local/lib/jobs/{job}", f"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n{script}\n"
            )
        place = "--workers web" if name == "w" else f"--node {name}"
        site.hosts["a"].run("cat > /root/jobs", crontab)
        site.hosts["a"].run(f"peercron crontab import /root/jobs --system --host {name} {place} --apply")
    for name in ADDRESSES:
        site.hosts[name].run("cat > /etc/cron.d/jobs", crontab)


def notes(site: Site, by: str, event: str) -> Counter[Note]:
    """Count the events for each host, job and slot."""
    lines = [
        (name, line.split())
        for name in ADDRESSES
        for line in site.file(name, "/var/tmp/notes").read_text().splitlines()
    ]
    return Counter(
        (name, job, datetime.fromisoformat(slot))
        for name, (who, job, slot, what) in lines
        if (who, what) == (by, event)
    )


def lacking(site: Site, since_s: float) -> set[object]:
    """Return what must still happen: each job of cron on each host that is up, and the same of peercron."""
    of_cron = notes(site, "cron", "finished")
    recent = {(name, job) for name, job, slot in of_cron if slot.timestamp() > since_s}
    expected = {(name, job) for name in site.hosts if name != SERVER for job in JOBS}
    return (expected - recent) or of_cron.keys() - notes(site, "peercron", "finished").keys()


def wait_for_slot(site: Site) -> None:
    """Wait until both have finished a new slot, and no job runs. A power cut would end such a job for both."""
    since_s = time.time()

    def is_idle(host: Host) -> bool:
        return host.attempt("pgrep -x noted").returncode == 1

    def is_done() -> bool:
        time.sleep(1)
        return not lacking(site, since_s) and 2 < time.time() % 60 < 50 and all(map(is_idle, site.hosts.values()))

    try:
        wait_for(is_done, "the jobs of a slot", 240)
    except WaitTimedOut:
        for name in site.hosts.keys() - {SERVER}:
            print(
                name,
                site.hosts[name]
                .attempt("peercron status; peercron run list; journalctl -u 'peercron*' -n 60 -o cat")
                .stdout,
            )
        pytest.fail(f"not finished: {sorted(map(str, lacking(site, since_s)))}")


def boot_in_disorder(site: Site, names: list[str], dice: random.Random) -> None:
    """Boot the hosts one after the other. Each gets its address 2 to 8 s later, and DNS answers after 5 to 20 s."""
    site.set_dns(answers=False)
    dns_s = dice.uniform(5, 20)
    steps: list[tuple[float, Callable[[], object]]] = [(dns_s, partial(site.set_dns, answers=True))]
    for name, boot_s in zip(names, sorted(dice.uniform(0, 10) for _ in names), strict=True):
        steps += [(boot_s, partial(site.boot, name)), (boot_s + dice.uniform(2, 8), partial(site.give_address, name))]
    tell(f"boot of {', '.join(names)}; DNS after {dns_s:.0f} s")
    before_s = 0.0
    for at_s, step in sorted(steps, key=lambda each: each[0]):
        time.sleep(at_s - before_s)
        step()
        before_s = at_s


def update_libc(site: Site, mirror: Path) -> None:
    def main_process(name: str) -> str:
        return site.hosts[name].run(f"systemctl show -P MainPID {'peercron-worker' if name == 'w' else 'peercron'}")

    before = {name: main_process(name) for name in ADDRESSES}
    for name in ADDRESSES:
        shutil.copytree(mirror, site.hosts[name].path("/srv/mirror"), dirs_exist_ok=True, copy_function=shutil.copy)
    tell("the mirror has a new libc")
    wait_for_slot(site)
    for name in ADDRESSES:
        assert site.hosts[name].run("dpkg-query -Wf '${Version}' libc6").endswith("+update")
        wait_for(lambda name=name: main_process(name) != before[name], "the restart by needrestart")
    # Some jobs have ended during the restart. A power cut before the new process reports them would repeat them.
    site.hosts["a"].wait_for('runs=$(peercron run list --state running -o name) && test -z "$runs"')


def test_each_job_that_cron_finishes_is_finished_by_peercron_and_started_once(site, deb, newer_libc) -> None:
    dice = random.Random(SEED)
    install(site, deb)
    add_jobs(site)
    wait_for_slot(site)
    for number in range(1, BOOTS + 1):
        site.cut_power(*dice.sample([*ADDRESSES], len(ADDRESSES)))
        *first, last = dice.sample([*ADDRESSES], len(ADDRESSES))
        is_last_late = number % 4 == 1
        boot_in_disorder(site, first if is_last_late else [*first, last], dice)
        if is_last_late:
            wait_for_slot(site)
            boot_in_disorder(site, [last], dice)
        if name := MOVES.get(number):
            site.hosts["a"].wait_for("peercron status")
            site.addresses[name] = f"192.0.2.{100 + number}"
            site.give_address(name)
            site.publish_names()
            tell(f"{name} has the new address {site.addresses[name]}")
        wait_for_slot(site)
        if number == UPDATE_AFTER_BOOT:
            update_libc(site, newer_libc)
        site.hosts["a"].wait_for("peercron status")

    of_cron, finished = notes(site, "cron", "finished"), notes(site, "peercron", "finished")
    starts = notes(site, "peercron", "started")
    repeated = {note: count for note, count in starts.items() if count > 1}
    tell(f"cron finished {len(of_cron)} jobs, and peercron {len(of_cron.keys() & finished.keys())} of these")
    tell(f"peercron finished {len(finished.keys() - of_cron.keys())} more, and started {len(repeated)} more than once")
    assert (of_cron.keys() - finished.keys(), repeated) == (set(), {})
    for name in "abc":
        print(site.hosts[name].run("peercron status"))
