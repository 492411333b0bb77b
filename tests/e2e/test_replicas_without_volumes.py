"""Replicas with new addresses and empty directories keep their calls in an update, and say what to do after a loss."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from tests.e2e.netns import Network, namespace_command, unavailable_reason
from tests.e2e.processes import wait_for

pytestmark = pytest.mark.timeout(400)
APP = Path(__file__).with_name("replica_app.py")


class Deployment:
    """Each replica has its own host. The name `app` in /etc/hosts stands in for a headless service."""

    def __init__(self, network, folder):
        self.hosts, self.folder, self.running = network.hosts, folder, {}
        self.terminating = set()
        for name, text in {"secret": "5e" * 32, "record": "", "hosts": ""}.items():
            (folder / name).write_text(text)
        (folder / "secret").chmod(0o600)

    def start(self, number, *arguments, **variables):
        self._publish({*self.running, number})
        (self.folder / str(number)).mkdir()
        environ = {
            "PATH": os.defpath,
            "RECORD": f"{self.folder}/record",
            "SECRET": f"{self.folder}/secret",
            **variables,
        }
        bind = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', self.folder / "hosts"]
        command = [*namespace_command(self.hosts[number].namespace), *bind, sys.executable, APP, *arguments]
        with (self.folder / f"{number}.log").open("wb") as log:
            self.running[number] = subprocess.Popen(command, cwd=self.folder / str(number), env=environ, stderr=log)

    def stop(self, *numbers):
        """As Kubernetes does: a terminating pod leaves DNS at once, and its processes die with its first one."""
        self.terminating.update(numbers)
        self._publish(self.running)
        for number in numbers:
            self.running[number].terminate()
        for number in numbers:
            self.running[number].wait(40)
            self.kill(number)

    def kill(self, number):
        listed = subprocess.check_output([*namespace_command("")[:2], "pids", self.hosts[number].namespace])
        for pid in listed.split():
            with suppress(ProcessLookupError):  # it has ended with its parent
                os.kill(int(pid), signal.SIGKILL)
        self.running.pop(number).wait()
        self._publish(self.running)
        shutil.rmtree(self.folder / str(number), ignore_errors=True)

    def _publish(self, numbers):
        listed = sorted(set(numbers) - self.terminating)
        lines = ["127.0.0.1 localhost", *(f"{self.hosts[number].address} app" for number in listed)]
        (self.folder / "hosts").write_text("\n".join(lines) + "\n")

    def log(self, number):
        return (self.folder / f"{number}.log").read_text()

    def count(self, line):
        return (self.folder / "record").read_text().split().count(line)

    def wait_for_log(self, number, text):
        wait_for(lambda: text in self.log(number), f"{text} in the log of {number}", 90)

    def wait_for_ticks(self):
        before = self.count("tick")
        wait_for(lambda: self.count("tick") > before + 3, "slots to run", 90)


@pytest.fixture
def deployment(tmp_path):
    if reason := unavailable_reason():
        pytest.skip(reason)
    with Network(6) as network:
        found = Deployment(network, tmp_path)
        try:
            yield found
        finally:
            for number in tuple(found.running):
                found.kill(number)
            print(*(f"--- {path.name}\n{path.read_text()}" for path in sorted(tmp_path.glob("*.log"))), sep="\n")


@pytest.mark.root
@pytest.mark.parametrize("size", [1, 3])
def test_an_update_that_stops_the_old_replicas_when_the_new_ones_serve_keeps_a_delayed_call(deployment, size):
    old, new = range(size), range(size, 2 * size)
    for number in old:
        deployment.start(number, str(size), **({} if number else {"DELAY": "30s"}))
    wait_for(lambda: deployment.count("queued"), "the call", 120)
    assert any("cluster_founded" in deployment.log(number) for number in old)  # a late one joins instead
    for number in new:
        deployment.start(number, str(size))
    for number in new:
        deployment.wait_for_log(number, "serves")
    deployment.stop(*old)
    assert not deployment.count("delayed")
    wait_for(lambda: deployment.count("delayed"), "the delayed call", 90)
    assert [word for number in new for word in ("cluster_founded", "copied") if word in deployment.log(number)] == []


@pytest.mark.root
@pytest.mark.parametrize("tls", ["auto", "off"])
def test_a_new_replica_joins_an_old_one_that_has_left_dns_but_still_finishes_its_work(deployment, tls):
    deployment.start(0, "1", DELAY="1h", PEERCRON_TLS=tls)
    wait_for(lambda: deployment.count("queued"), "the call", 120)
    deployment.terminating.add(0)
    deployment.start(1, "1", DELAY="1h")
    wait_for(lambda: deployment.count("queued") == 2, "the call of the new replica", 120)
    assert "cluster_founded" not in deployment.log(1)


@pytest.mark.root
def test_the_last_replica_says_what_is_lost(deployment):
    deployment.start(0, "1", DELAY="1h")
    wait_for(lambda: deployment.count("queued"), "the call", 120)
    deployment.stop(0)
    assert "no replica has taken over 1 queued call, 2 jobs" in deployment.log(0)
    deployment.start(1, "1", PEERCRON_BOOTSTRAP="0")
    deployment.wait_for_log(1, "PEERCRON_BOOTSTRAP=0 forbids a new one")


@pytest.mark.root
@pytest.mark.parametrize("recover_after", [(), ("10s",)], ids=["by the command in the log", "by itself"])
def test_a_cluster_of_two_is_recovered_after_one_is_killed_and_replaced(deployment, recover_after):
    deployment.start(0, "2", *recover_after, DELAY="15s")
    deployment.start(1, "2", *recover_after)
    wait_for(lambda: deployment.count("queued"), "the call", 120)
    deployment.kill(1)
    deployment.start(2, "2", *recover_after)
    if not recover_after:
        deployment.wait_for_log(0, "majority_lost")
        deployment.wait_for_log(2, "has no leader; the log there says how to recover it")
        assert "cluster_recovered" not in deployment.log(0)
        command = re.search(r"peercron (recover [^;]+);", deployment.log(0))[1]
        subprocess.run([sys.executable, "-m", "peercron", *shlex.split(command)], check=True)
    deployment.wait_for_log(0, "cluster_recovered")
    wait_for(lambda: deployment.count("delayed"), "the delayed call", 90)
    deployment.stop(0)
    deployment.wait_for_ticks()
    assert "cluster_founded" not in deployment.log(2)


@pytest.mark.root
@pytest.mark.long
def test_fresh_replicas_whose_cluster_dies_found_a_new_one_only_after_recover_after(deployment):
    for number in (0, 1):
        deployment.start(number, "2")
    deployment.wait_for_ticks()
    deployment.kill(1)
    for number in (2, 3):
        deployment.start(number, "2", "10s")
        deployment.wait_for_log(number, "has no leader")
    deployment.kill(0)
    deployment.wait_for_log(2, "saw is gone")
    deployment.wait_for_log(2, "cluster_founded")
    deployment.wait_for_ticks()
