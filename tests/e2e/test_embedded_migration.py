"""The node of a host takes over the three voters of release 0.3.0, and loses no acknowledged write."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import signal
import threading
import zipfile
from contextlib import contextmanager, suppress

import pytest

from peercron.client import Connection
from peercron.embedded.host_node import other_members
from peercron.embedded.host_node.other_members import is_in_use
from peercron.embedded.peers import HTTP_OFFSET
from peercron.errors import PeercronError
from peercron.execution.host_processes import descendants
from peercron.node.membership import rejoin
from peercron.system.net.address import beside
from tests.e2e.applications import ROOT, App, free_addresses, until

pytestmark = pytest.mark.timeout(600)


def test_the_mark_of_an_ended_membership_has_one_name() -> None:
    assert other_members.ENDED == rejoin.ENDED


class OldApp(App):
    """An application that starts with release 0.3.0, and with its default ports replaced by free ones."""

    def __init__(self, tmp_path) -> None:
        self.peers = free_addresses(5)[:3]
        super().__init__(tmp_path / "shop", APP_PORTS=",".join(self.peers))
        self.release = tmp_path / "release"
        (wheel,) = (ROOT / "tests/upgrade/releases").glob("peercron-0.3.0*.whl")
        with zipfile.ZipFile(wheel) as files:
            files.extractall(self.release)
        (self.release / "tests/e2e").mkdir(parents=True)
        (self.release / "tests/__init__.py").touch()
        shutil.copy(ROOT / "tests/e2e/embedded_app.py", self.release / "tests/e2e")
        self.cluster = Connection([f"http://{beside(peer, HTTP_OFFSET)}" for peer in self.peers], 2.0)
        self.directories = [self.folder / peer.replace(":", "-") for peer in self.peers]

    def start_old(self, count: int):
        """Return processes of 0.3.0 in the order of their ports, once three of them vote."""
        processes = [self.attached(cwd=self.release) for _ in range(count)]
        until(lambda: self.roles() == ["learner"] * (count - 3) + ["voter"] * 3, "three voters")
        return processes

    def roles(self) -> list[str]:
        with suppress(PeercronError):
            return sorted(member["role"] for member in self.cluster.request("GET", "/v1/status").json["members"])
        return []

    def retired(self) -> list[str]:
        return sorted(path.name for path in self.folder.glob("*.retired"))

    def missing(self, keys: set[str]) -> list[str]:
        until(lambda: self.get("/v1/jobs"), "a leader")
        return [key for key in sorted(keys) if self.get(f"/v1/state/default/{key}") is None]

    def kill_all(self) -> None:
        """Kill the processes of the application, and all that they have started."""
        roots = [*(process.pid for process in self.processes if process.poll() is None), *self.nodes()]
        for pid in [*roots, *(each.pid for root in roots for each in descendants(root))]:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        until(lambda: not self.has_node and not any(map(is_in_use, self.directories)), "the end of all nodes")

    @contextmanager
    def writes(self):
        """Write keys in the background. Yields the set of those that the cluster has acknowledged."""
        acknowledged, stopping = set(), threading.Event()

        def write() -> None:
            for number in itertools.takewhile(lambda _: not stopping.wait(0.1), range(900)):
                with suppress(PeercronError):
                    self.cluster.request("PUT", f"/v1/state/default/k{number}", number, again=True)
                    acknowledged.add(f"k{number}")

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield acknowledged
        finally:
            stopping.set()
            thread.join()


@pytest.fixture
def app(tmp_path):
    with OldApp(tmp_path) as app:
        try:
            yield app
        finally:
            app.kill_all()


def test_a_write_that_the_kept_voter_has_missed_survives_a_kill_at_each_step(app) -> None:
    first, *_ = app.start_old(3)
    until(lambda: put(app.cluster, "before"), "a write")
    frozen = [first.pid, *(each.pid for each in descendants(first.pid))]
    for pid in frozen:
        os.kill(pid, signal.SIGSTOP)
    until(lambda: put(Connection(app.cluster.addresses[1:], 5.0), "missed"), "a write without the first")
    app.kill_all()
    assert not any(b"missed" in path.read_bytes() for path in (app.directories[0] / "log").iterdir())

    steps = {  # each condition stays true after its step, because a step may be over between two looks
        "the voters to run": lambda: all(map(is_in_use, app.directories)) or app.retired(),
        "the first removal": lambda: 0 < len(app.roles()) < 3,
        "the second removal": lambda: len(app.roles()) == 1,
        "the first renaming": app.retired,
    }
    with app.writes() as acknowledged:
        for what, has_happened in steps.items():
            app.start()
            until(has_happened, what)
            app.kill_all()
        app.start()
        until(lambda: len(app.retired()) == 2 and acknowledged, "the end of the migration")
    assert app.missing({"before", "missed", *acknowledged}) == []
    until(lambda: app.roles() == ["voter"], "one member")
    assert all(json.loads((app.folder / name / "identity.json").read_bytes())["cluster"] for name in app.retired())


def put(cluster: Connection, key: str) -> bool:
    with suppress(PeercronError):
        return bool(cluster.request("PUT", f"/v1/state/default/{key}", 1, again=True))
    return False
