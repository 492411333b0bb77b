"""A site has one set-up of peercron and a host with cron, in a network of their own. Both have the same jobs."""

from __future__ import annotations

import json
import random
import secrets
import shlex
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Final, Literal

from benchmarks.faults.beside_cron import records
from benchmarks.faults.beside_cron.hosts import Host, Machine
from benchmarks.support.cluster import BenchmarkFailed
from tests.e2e import netns
from tests.e2e.small_disks import small_disk

START_S: Final = 180.0
#: The slots of the sites are this far apart. All starts at one instant would be a trouble of their own.
APART_S: Final = 3
APPLICATION: Final = Path(__file__).with_name("application.py")
#: Runs the program $0 with the crontab $1 alone. Its mount namespace hides the machine's crontabs and pid file.
PRIVATE_CRON: Final = """
for folder in /run /var/spool /etc/cron.d; do [ ! -d $folder ] || mount -n -t tmpfs -o mode=755 tmpfs $folder; done
[ ! -e /etc/crontab ] || mount -n --bind /dev/null /etc/crontab
install -D -m 600 "$1" /var/spool/cron/crontabs/root
exec "$0" -f
"""


@dataclass(frozen=True, slots=True)
class SetUp:
    nodes: int
    jobs_on: Literal["nodes", "worker", "application"]
    #: The host that has the troubles.
    victim: Literal["leader", "follower", "any", "worker"]


SET_UPS: Final = {
    "one-node": SetUp(1, "nodes", "any"),
    "follower-of-three": SetUp(3, "nodes", "follower"),
    "leader-of-three": SetUp(3, "nodes", "leader"),
    "worker": SetUp(1, "worker", "worker"),
    "voter-of-a-worker": SetUp(1, "worker", "any"),
    "application": SetUp(1, "application", "any"),
    "application-on-three": SetUp(3, "application", "any"),
}


class Site:
    """The hosts of a set-up. `lengths_s` has the duration of each job."""

    def __init__(self, name: str, folder: Path, machine: Machine, lengths_s: list[float]) -> None:
        self.name, self._set_up, self._folder, self._lengths_s = name, SET_UPS[name], folder, lengths_s
        self._python = machine.python, "-P"
        #: The second of each minute in which the jobs are due.
        self.second = APART_S * list(SET_UPS).index(name)
        self._schedule = f"{self.second} * * * * *"
        folder.mkdir()
        (folder / "job.sh").write_text(records.SCRIPT)
        for file in ("cron.record", "peercron.record", "secret", "worker.token"):
            (folder / file).touch(0o600)
        (folder / "secret").write_text(secrets.token_urlsafe(32))
        names = [*(f"n{n + 1}" for n in range(self._set_up.nodes)), "worker", "cron"]
        self.network = netns.Network(len(names))
        self.hosts: list[Host] = []
        self._disks = ExitStack()
        for host, link in zip(names, self.network.hosts, strict=True):
            (folder / host).mkdir()
            disk = self._disks.enter_context(small_disk(folder / host / "disk", "ext4"))
            self.hosts.append(Host(host, link, folder / host, machine, disk))
        *self._nodes, self._worker, self.cron = self.hosts

    def start(self) -> None:
        """Start both schedulers, and wait until they have all jobs."""
        for host in self._nodes:
            self._start_node(host)
        for host in self._nodes:
            self._wait_for(lambda host=host: self._ask(host, "GET", "/readyz") is not None, f"{host.name} to be ready")
        first, keys = self._nodes[0], {}
        if self._set_up.jobs_on == "worker":
            self._start_worker(first)
            keys = {"workers": ["web"]}
        if self._set_up.jobs_on != "application":
            commands = self._commands("peercron").items()
            jobs = [{"name": name, "schedule": self._schedule, "shell": line, **keys} for name, line in commands]
            self._wait_for(lambda: self._ask(first, "POST", "/v1/apply", {"version": 1, "jobs": jobs}), "the jobs")
        count = len(self._commands("peercron"))
        self._wait_for(lambda: len(self._ask(first, "GET", "/v1/jobs")["jobs"]) == count, "all jobs")
        self._start_cron()

    def close(self) -> None:
        for host in self.hosts:
            host.signal(signal.SIGKILL)
            for process in host.processes:
                process.kill()
                process.wait()
        self.network.close()
        self._disks.close()

    @property
    def has_cleaning_job(self) -> bool:
        return (self._set_up.nodes, self._set_up.jobs_on) == (1, "nodes")

    def await_cleaning(self) -> float:
        """Let the next cleaning job of each scheduler free its full disk. Returns how long that took."""
        due, since_s = self._folder / "cleaning-due", time.monotonic()
        due.touch()
        disks = self._nodes[0].disk, self.cron.disk
        self._wait_for(lambda: not any(disk.filler.exists() for disk in disks), "the cleaning jobs")
        due.unlink()
        return time.monotonic() - since_s

    def victim(self, rng: random.Random) -> Host:
        """Choose the host for the next trouble."""
        if self._set_up.victim == "worker":
            return self._worker
        if self._set_up.victim == "any":
            return rng.choice(self._nodes)
        leader = self._wait_for(lambda: self._ask(self._nodes[0], "GET", "/v1/status")["leader"], "a leader")
        return rng.choice([host for host in self._nodes if (host.name == leader) == (self._set_up.victim == "leader")])

    def has_live_runs(self, last_slot_s: int) -> bool:
        """Return whether a run up to this slot could still start again. Saves the cluster's runs for a later look."""
        page = self._wait_for(lambda: self._ask(self._nodes[0], "GET", "/v1/runs?limit=1000"), "the list of runs")
        (self._folder / "runs.json").write_text(json.dumps(page))
        return any(run["finished_at"] is None and run["slot"] <= last_slot_s * 1000 for run in page["runs"])

    def compare(self, slot_s: int) -> records.Comparison:
        cron, peercron = (records.read(self._folder / f"{each}.record", slot_s) for each in ("cron", "peercron"))
        return records.Comparison(cron=cron, peercron=peercron)

    def _commands(self, scheduler: str) -> dict[str, str]:
        script = shlex.join(["/bin/sh", str(self._folder / "job.sh"), str(self._folder / f"{scheduler}.record")])
        lines = {f"job{n}": f"{script} job{n} {seconds}" for n, seconds in enumerate(self._lengths_s)}
        if self.has_cleaning_job:
            filler = (self.cron if scheduler == "cron" else self._nodes[0]).disk.filler
            due = shlex.quote(str(self._folder / "cleaning-due"))
            lines["clean"] = f"[ ! -e {due} ] || rm -rf {shlex.quote(str(filler))}"
        return lines

    def _start_node(self, host: Host) -> None:
        peers = ",".join(f"{each.link.address}:7400" for each in self._nodes)
        options = ["--name", host.name, "--secret-file", str(self._folder / "secret"), "--insecure"]
        options += ["--first-token", str(host.folder / "token"), "--http", f"{host.link.address}:8400"]
        if self._set_up.jobs_on == "application":
            lengths = ",".join(map(str, self._lengths_s))
            host.spawn(
                *self._python, APPLICATION, self._folder / "peercron.record", self._schedule, lengths, peers, *options
            )
        else:
            host.spawn(*self._python, "-m", "peercron", "--peers", peers, *options)

    def _start_worker(self, voter: Host) -> None:
        wanted, file = {"name": "web", "scopes": ["worker"], "group": "web"}, self._folder / "worker.token"
        file.write_text(self._wait_for(lambda: self._ask(voter, "POST", "/v1/tokens", wanted), "a token")["token"])
        options = ["--addr", f"{voter.link.address}:8400", "--token-file", str(file), "--name", "worker", "--insecure"]
        self._worker.spawn(*self._python, "-m", "peercron", "worker", *options)
        self._wait_for(lambda: self._ask(voter, "GET", "/v1/workers")["workers"], "the worker")

    def _start_cron(self) -> None:
        table, behind = self._folder / "crontab", f"CRON_BEHIND_S={self.second}"
        lines = (f"* * * * * {line}\n" for line in self._commands("cron").values())
        table.write_text(f'MAILTO=""\n{behind}\n' + "".join(lines))
        self.cron.spawn("env", behind, "unshare", "--mount", "sh", "-ec", PRIVATE_CRON, self.cron.machine.cron, table)

    def _ask(self, host: Host, method: str, path: str, body: object = None) -> Any:
        token = next((file.read_text().strip() for file in self._folder.glob("*/token")), "")
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        with netns.in_namespace(host.link.namespace), closing(HTTPConnection(host.link.address, 8400, 10)) as http:
            http.request(method, path, None if body is None else json.dumps(body), headers)
            response = http.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise BenchmarkFailed(f"{method} {path}: {text}")
        return json.loads(text) if path.startswith("/v1/") else text

    def _wait_for(self, find: Callable[[], Any], what: str) -> Any:
        deadline_s, why = time.monotonic() + START_S, ""
        while time.monotonic() < deadline_s:
            for host in self.hosts:
                host.check()
            try:
                if found := find():
                    return found
            except (OSError, BenchmarkFailed) as error:
                why = f": {error}"
            time.sleep(0.5)
        raise BenchmarkFailed(f"{self.name} waited {START_S:g} s for {what}{why}")
