"""Three hosts of 0.7.0 with a secret, but without tokens or TLS, are upgraded under work as docs/changes.md says.

Each run writes its own start and end into a file, so no result depends on what peercron reports. `pytest -s` shows the
steps.
"""

# ruff: noqa: T201
from __future__ import annotations

import json
import secrets
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import datetime
from itertools import pairwise, product
from pathlib import Path
from urllib.parse import quote

import pytest

from peercron import __version__
from peercron.core.feature_level import LEVEL
from peercron.execution.host_processes import send_signal_to_all
from tests.e2e.http_client import HttpClient, Json
from tests.e2e.netns import Host, named_hosts, namespace_command, unavailable_reason
from tests.e2e.processes import HTTP_PORT, PEER_PORT, PEERCRON, REQUEST_S, STOP_S, Node, entries, wait_for
from tests.upgrade.releases import WITH_WHEEL

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason()),
    pytest.mark.timeout(600),
]

(RELEASE,) = (each for each in WITH_WHEEL if each.name == "0.7.0")
OPTIONS = ("--peers", "a:7400,b:7400,c:7400", "--secret-file", "../secret")


class Member:
    """A host with a node in the foreground. Its commands and requests come from the node's user on that host."""

    def __init__(self, name: str, host: Host, folder: Path, release: dict[str, str]) -> None:
        self.name, self.host, self.token, self.is_upgraded = name, host, "", False
        self._folder, self._release = folder / name, [f"{key}={value}" for key, value in release.items()]
        self._folder.mkdir()
        data_dir, log = self._folder / "peercron-data" / name, folder / f"{name}.log"
        self.node = Node(name, PEER_PORT, HTTP_PORT, data_dir, log, [], host.address, host.namespace, forked=False)

    def _peercron(self) -> list[str]:
        return ["env", f"--chdir={self._folder}", *([] if self.is_upgraded else self._release), *PEERCRON]

    def start(self) -> None:
        self.node.command = [*self._peercron(), *OPTIONS]
        self.node.spawn()

    def upgrade(self) -> None:
        self.node.signal(signal.SIGUSR2)
        self.node.process.wait(STOP_S)
        self.is_upgraded = True
        self.start()
        self.node.wait_ready()

    def enter(self, *arguments: str) -> str:
        token = ["env", f"PEERCRON_TOKEN={self.token}"]
        command = [*namespace_command(self.host.namespace), *token, *self._peercron(), *arguments]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False, timeout=120).stdout

    def ask(self, method: str, path: str, body: Json = None) -> tuple[int, Json]:
        return self.node.request(method, path, body, headers=authorization(self.token))

    def call(self, method: str, path: str, body: Json = None) -> Json:
        status, answer = self.ask(method, path, body)
        assert 200 <= status < 300, answer
        return answer

    def close(self) -> None:
        if self.node.alive:
            self.node.kill()
        send_signal_to_all(self.node.guardians(), signal.SIGTERM)
        print(*(line for line in self.node.log_text().splitlines() if " info " not in line), sep="\n")


def authorization(token: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token}"} if token else {}


def statuses_from(other: Host, members: list[Member], token: str = "") -> list[int]:
    """Return the status with which each member answers another host, without TLS."""
    clients = [HttpClient(member.host.address, HTTP_PORT, REQUEST_S, other.namespace) for member in members]
    statuses = [client.request("GET", "/v1/jobs", headers=authorization(token)).status for client in clients]
    for client in clients:
        client.close()
    return statuses


@pytest.fixture
def hosts(tmp_path: Path, environment_of) -> Iterator[tuple[list[Member], Host]]:
    """Yield the members, and a fourth host."""
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(secrets.token_hex(32))
    with named_hosts("abcd") as network, ExitStack() as stack:
        *own, other = network.hosts
        members = [Member(*each, tmp_path, environment_of(RELEASE)) for each in zip("abc", own, strict=True)]
        for member in members:
            member.start()
            stack.callback(member.close)
        wait_for(lambda: all(each.node.status().get("level") == RELEASE.level for each in members), "the cluster", 180)
        yield members, other


class Work:
    """A job that starts each second, and on each host a run that lasts until the upgrade is over."""

    def __init__(self, folder: Path, members: list[Member]) -> None:
        self._record, self._upgraded, self._members = folder / "record", folder / "upgraded", members
        self._record.touch()
        first, self._long_runs = members[0], {}
        for name in (member.name for member in members):
            # At its end, the run calls the new cluster with the credential that the old one has given it.
            call = f"{sys.executable} -m peercron state set {name} done || exit"
            work = f"echo output of {name}; until [ -e {self._upgraded} ]; do sleep 0.2; done; {call}"
            first.call("PUT", f"/v1/jobs/long-{name}", {"nodes": [name], "shell": self._recorded("long", name, work)})
            self._long_runs[name] = first.call("POST", f"/v1/jobs/long-{name}:run")["id"]
        # A run lasts longer than the interval, so each restart meets one.
        tick = {"every": "1s", "overlap": "allow", "misfire": {"policy": "all"}}
        first.call("PUT", "/v1/jobs/tick", tick | {"shell": self._recorded("tick", "$PEERCRON_SLOT", "sleep 2")})
        wait_for(lambda: len(self.counts("start", "long")) == len(members), "the long runs")

    def _recorded(self, job: str, what: str, work: str) -> str:
        return f"echo start {job} {what} >> {self._record}; {work}; echo end {job} {what} >> {self._record}"

    def counts(self, event: str, job: str) -> Counter[str]:
        lines = map(str.split, self._record.read_text().splitlines())
        return Counter(words[2] for words in lines if words[:2] == [event, job])

    def wait_for_more(self) -> None:
        count = len(self.counts("end", "tick"))
        wait_for(lambda: len(self.counts("end", "tick")) > count + 1, "further runs")

    def refused_outputs(self) -> list[tuple[str, str]]:
        """Ask each member for the output of each long run. Returns (member, host of the run) for each refusal."""
        refused = []
        for member, (name, run) in product(self._members, self._long_runs.items()):
            output = member.call("GET", f"/v1/runs/{quote(run, safe='')}/log").decode()
            if f"output of {name}" not in output:
                assert "returned HTTP status 401" in output
                refused.append((member.name, name))
                print(f"{member.name} on the output of {name}: {output.strip()}")
        return refused

    def finish(self) -> set[str]:
        """Let all runs end, and return their states."""
        first = self._members[0]
        first.call("POST", "/v1/jobs/tick:pause")
        self._upgraded.touch()

        def states() -> set[str]:
            jobs = ["tick", *(f"long-{name}" for name in self._long_runs)]
            return {
                run["state"] for job in jobs for run in entries(first.call("GET", f"/v1/jobs/{job}/runs?limit=1000"))
            }

        wait_for(lambda: not states() & {"queued", "running"}, "the end of all runs")
        return states()


def wait_until_healthy(member: Member) -> None:
    wait_for(lambda: member.ask("GET", "/v1/status")[1].get("healthy"), "a healthy cluster")
    status = member.enter("status").partition("\n")[0]
    print(f"{member.name}$ peercron status\n{status}")
    assert "3/3 voters" in status


@pytest.mark.parametrize("is_used_from_outside", [False, True], ids=["no token", "token"])
def test_no_run_is_lost_or_doubled_and_other_hosts_then_need_a_token(hosts, tmp_path, is_used_from_outside) -> None:
    members, other = hosts
    a, work, token = members[0], Work(tmp_path, members), ""
    work.wait_for_more()
    assert statuses_from(other, members) == [200] * 3

    if is_used_from_outside:
        token = a.enter("token", "create", "ops", "--scope", "admin").strip()
        for member in members:
            member.token = token
    for member in members:
        member.upgrade()
        wait_until_healthy(member)
        work.wait_for_more()
        outside = statuses_from(other, members, token)
        print(f"upgraded {member.name}; another host gets {outside}")
        assert outside == [401 if each.is_upgraded and not token else 200 for each in members]
        # Without tokens, a node of 0.7.0 shows no credential when it fetches output. So it gets none from a new node.
        old, new = ([each.name for each in members if each.is_upgraded == wanted] for wanted in (False, True))
        assert work.refused_outputs() == ([] if token else list(product(old, new)))

    wait_for(lambda: a.call("GET", "/v1/status")["level"] == LEVEL, "the level of this version")
    assert [row["version"] for row in json.loads(a.enter("member", "list", "-o", "json"))] == [__version__] * 3
    assert statuses_from(other, members) == [401] * 3
    assert not work.counts("end", "long")

    assert work.finish() == {"succeeded"}
    assert work.refused_outputs() == []
    for job in ("long", "tick"):
        starts = work.counts("start", job)
        print(f"{job}: {len(starts)} runs; starts of each: {set(starts.values())}")
        assert starts == work.counts("end", job) == Counter(set(starts))
    slots = sorted(map(datetime.fromisoformat, work.counts("start", "tick")))
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(slots)} == {1}
    assert [member.name for member in members if "Traceback" in member.node.log_text()] == []
