"""The commands of docs/workers.md on eight hosts with TLS. Faults then lose no run, and none is alive twice."""

import json
import os
import re
import subprocess
import sys
from datetime import datetime
from itertools import pairwise
from pathlib import Path

import pytest

from peercron.formats.jobspec.jobs_toml import to_toml
from tests.e2e.netns import Network, namespace_command, unavailable_reason
from tests.e2e.processes import wait_for
from tests.system.net.tls.certificate_authority import Authority

pytestmark = pytest.mark.timeout(600)

PAGE = Path(__file__).resolve().parents[2] / "docs" / "workers.md"
#: The kernel is the judge: a second live process of a run does not get the lock of its slot.
GUARDED = 's=$PEERCRON_SLOT; flock -n "$s.lock" sleep 4; [ $? = 1 ] && echo "$s" >> twice; echo "$s" >> done'
LONG = "echo $PEERCRON_NODE >> long; until [ -e go ]; do sleep 0.5; done"


class Hosts:
    def __init__(self, network, folder):
        self.network, self.folder, self.processes = network, folder, {}
        self.voters, self.workers = network.hosts[:3], network.hosts[3:]
        self.addresses = ",".join(f"https://{host.address}:8400" for host in self.voters)
        self.environ = {"PATH": f"{Path(sys.executable).parent}:{os.defpath}"}

    def spawn(self, host, name, command):
        with (self.folder / f"{name}.log").open("ab") as log:
            words = [*namespace_command(host.namespace), "sh", "-c", f"exec {command} --name {name}"]
            self.processes[name] = subprocess.Popen(words, env=self.environ, cwd=self.folder, stdout=log, stderr=log)

    def kill(self, name):
        self.processes[name].kill()
        self.processes[name].wait()

    def run(self, command, *arguments, check=True):
        access = {"PEERCRON_ADDR": self.addresses, "PEERCRON_CACERT": "ca.pem", "PEERCRON_TOKEN_FILE": "first.token"}
        words = [*namespace_command(self.workers[-1].namespace), "sh", "-c", f'{command} "$@"', "sh", *arguments]
        done = subprocess.run(
            words, env=self.environ | access, cwd=self.folder, capture_output=True, text=True, check=False
        )
        assert not (check and done.returncode), done.stderr
        return done.stdout

    def json(self, command):
        return json.loads(self.run(f"peercron -o json {command}", check=False) or "null")

    def wait_for_workers(self, **others):
        expected = {f"w{n}": "online" for n in range(5)} | others
        wait_for(
            lambda: {row["name"]: row["state"] for row in self.json("worker list") or ()} == expected, str(expected), 90
        )

    def lines(self, name):
        return (self.folder / name).read_text().split() if (self.folder / name).exists() else []


@pytest.fixture
def hosts(tmp_path):
    if reason := unavailable_reason():
        pytest.skip(reason)
    with Network(8) as network:
        found, authority = Hosts(network, tmp_path), Authority(tmp_path)
        (tmp_path / "ca.pem").write_bytes(authority.ca_file.read_bytes())
        (tmp_path / "secret").write_text("5e" * 32)
        peers = ",".join(f"{host.address}:7400" for host in found.voters)
        try:
            for number, host in enumerate(found.voters):
                cert, key = authority.issue(f"n{number}", host.address)
                first_token = f"--first-token {'first.token' if number == 0 else f'{number}.token'}"
                tls = f"--tls-ca ca.pem --tls-cert {cert} --tls-key {key}"
                found.spawn(
                    host, f"n{number}", f"peercron node --peers {peers} --secret-file secret {first_token} {tls}"
                )
            wait_for(lambda: (found.json("status") or {}).get("healthy"), "three voters", 90)
            yield found
        finally:
            for name in found.processes:
                found.kill(name)


@pytest.mark.root
@pytest.mark.long
def test_three_commands_give_a_job_on_five_workers_that_survives_their_faults(hosts, tmp_path):
    create_token, start_worker, add_job = re.search(r"```sh\n(.*?)```", PAGE.read_text(), re.DOTALL)[1].splitlines()
    assert "add `--cacert ca.pem`" in PAGE.read_text()  # for certificates of your own, as here
    start_worker = re.sub(r"https://\S+", hosts.addresses, start_worker) + " --cacert ca.pem"
    hosts.run(create_token)
    for number, host in enumerate(hosts.workers):
        hosts.spawn(host, f"w{number}", start_worker)
    hosts.run(add_job.replace("./rotate-logs", f"'echo $PEERCRON_NODE >> {tmp_path}/rotated'"))
    hosts.wait_for_workers()
    hosts.run("peercron job run rotate --follow --wait 1m")
    assert sorted(set(hosts.lines("rotated"))) == ["w0", "w1", "w2", "w3", "w4"]

    common = f"--workers web --cwd {tmp_path}"
    long = {"every": "1000h", "workers": ["web"], "cwd": str(tmp_path), "lost_after": "5m", "shell": LONG}
    jobs = [long | {"name": f"long-{name}", "nodes": [name]} for name in ("w0", "w1")]
    (tmp_path / "jobs.toml").write_text(to_toml({"version": 1, "jobs": jobs}))
    hosts.run("peercron apply -f jobs.toml")
    hosts.run(f"peercron job add tick --every 1s --misfire all --overlap allow {common} --shell", GUARDED)
    for name in ("w0", "w1"):
        hosts.run(f"peercron job run long-{name}")
    wait_for(lambda: len(hosts.lines("long")) == 2 and len(hosts.lines("done")) > 3, "the first runs")

    hosts.kill("w0")
    hosts.network.disconnect([hosts.workers[1]])
    hosts.wait_for_workers(w0="lost", w1="lost")
    hosts.spawn(hosts.workers[0], "w0", start_worker)
    hosts.network.heal()
    hosts.wait_for_workers()
    hosts.kill("w2")
    hosts.spawn(hosts.workers[2], "w2", start_worker)
    hosts.kill(hosts.json("status")["leader"])
    count = len(hosts.lines("done"))
    wait_for(lambda: len(hosts.lines("done")) > count + 20, "runs for longer than a lease", 90)
    hosts.wait_for_workers()

    (tmp_path / "go").touch()
    hosts.run("peercron job pause tick")
    wait_for(
        lambda: not hosts.json("run list --state running") and not hosts.json("run list --state queued"),
        "all runs to end",
        120,
    )
    slots = sorted(map(datetime.fromisoformat, set(hosts.lines("done"))))
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(slots)} == {1}
    assert (hosts.lines("twice"), sorted(hosts.lines("long"))) == ([], ["w0", "w1"])
    assert [run["state"] for name in ("w0", "w1") for run in hosts.json(f"run list --job long-{name}")] == [
        "succeeded"
    ] * 2
    print(f"{len(slots)} slots, none lost and none alive twice")
