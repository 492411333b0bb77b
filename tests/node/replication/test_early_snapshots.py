"""A node writes a snapshot when the level rises and when it stops, unless that could do harm."""

from __future__ import annotations

import errno
import json
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.apply.alerts.problems import open_problem
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.shared_state import PutKey
from peercron.core.feature_level import LEVEL
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.event_log import EventLog
from peercron.node.history.history_writer import History
from peercron.node.membership.disk_use import DiskUse
from peercron.node.replication import early_snapshots
from peercron.node.replication.early_snapshots import events_from, events_text
from tests.core.random_commands import some_command
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.host import SimDependencies
from tests.sim.nodes.previous_release import install_previous, install_this_version
from tests.sim.simulated_disk import SimDisk

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)


@pytest.fixture(autouse=True)
def journals_never_fill(monkeypatch):
    monkeypatch.setattr("tests.sim.nodes.run.JOURNALS", [(1 << 30, 2_000)])


def restart(quiet, host, install=install_this_version):
    quiet.stop(host)
    quiet.run(5)
    install(host)
    host.start()
    quiet.run(10)


def snapshot_index(host):
    return host.node.driver.replica.storage.snapshot_index


def written(quiet):
    return [host.api.counters.snapshots["written"] for host in quiet.cluster.up]


@pytest.mark.parametrize("members", [1, 3])
def test_after_an_orderly_stop_a_node_applies_nothing_again_and_has_its_events(members):
    quiet = QuietCluster(members)
    assert written(quiet) == [0] * members, "the first level of a new cluster is no rise"
    host = quiet.leader
    quiet.ask(host, lambda api: api.propose(PutKey("default", "k", b"v"), 5, by="token ops"))
    kernel, events = host.node.driver.replica.kernel, host.api.state.event_log
    restart(quiet, host)
    assert snapshot_index(host) == kernel.applied
    for before, after in ((events, host.api.state.event_log), (events.audit, host.api.state.event_log.audit)):
        kept = before.after(before.floor)
        assert after.after(before.floor, len(kept)) == kept != []


@pytest.mark.parametrize("harm", ["large", "slow", "full", "history", "halted", "diverged", "states_differ"])
def test_a_stop_writes_no_snapshot_that_could_do_harm(monkeypatch, harm):
    if harm == "full":
        monkeypatch.setattr(SimDependencies, "disk_use", lambda _: DiskUse(1 << 30, 1 << 20))
    quiet = QuietCluster(1)
    host = quiet.leader
    quiet.ask(host, write(PutKey("default", "k", b"v")))
    match harm:
        case "large":
            host.api.counters.snapshot_bytes = 5 << 20
        case "slow":
            monkeypatch.setattr(early_snapshots, "STOP_S", 0)
        case "history":
            monkeypatch.setattr(History, "is_behind", True)
        case "halted":
            host.node.driver.halt_error = MemoryError()
        case "diverged":
            open_problem(host.api.state, ProblemKind.DIVERGED, host.api.name)
        case "states_differ":
            open_problem(host.api.state, ProblemKind.STATES_DIFFER, host.api.settings.cluster)
    restart(quiet, host)
    assert (snapshot_index(host), list(host.api.state.keys["default"])) == (1, ["k"])


class WithOldMember(QuietCluster):
    def prepare(self):
        install_previous(next(iter(self.cluster.hosts.values())))


def test_a_node_can_go_back_until_the_level_rises_and_then_each_writes_one_snapshot(monkeypatch):
    quiet = WithOldMember()
    old, new, _ = quiet.cluster.hosts.values()
    restart(quiet, new, install_previous)
    assert (snapshot_index(new) > 1, new.api.status()["healthy"], new.api.state.level) == (True, True, LEVEL - 1)
    restart(quiet, new)
    with monkeypatch.context() as patch:
        patch.setattr(History, "is_behind", True)
        restart(quiet, old)
        assert (new.api.state.level, written(quiet)) == (LEVEL, [0, 0, 0]), "the history still needs the log"
    quiet.put_job()
    quiet.run(15)
    assert written(quiet) == [1, 1, 1]


@pytest.mark.parametrize(("operation", "goes_on"), [("append", True), ("publish", False)])
def test_a_failed_snapshot_of_a_new_level_halts_a_node_only_if_its_journal_is_in_doubt(monkeypatch, operation, goes_on):
    quiet = QuietCluster(1)
    host, original = quiet.leader, getattr(SimDisk, operation)
    driver = host.node.driver

    def fail_for_new_segments(disk, name, other):
        if name.endswith(".log.new"):
            raise OSError(errno.ENOSPC, "no inode is free")
        original(disk, name, other)

    monkeypatch.setattr(SimDisk, operation, fail_for_new_segments)
    host.node.machine.has_new_level = True
    quiet.run(15)
    assert (driver.halt_reason is None, driver.counters.snapshots["failed"]) == (goes_on, goes_on)
    if goes_on:
        quiet.ask(host, write(PutKey("default", "k", b"v")))
        restart(quiet, host, lambda _: monkeypatch.setattr(SimDisk, operation, original))
        assert list(host.api.state.keys["default"]) == ["k"]


def test_damaged_events_and_those_of_another_snapshot_are_ignored():
    events, dice = EventLog(0), Random(1)
    state = ClusterState(event_log=events)
    for step in range(1_000):
        apply(state, some_command(dice, state), 1_000_000 + step * 100)
    text = events_text(events, 7)
    assert events_from(text, 7).last(9_000) == events.last(9_000) != []
    for other, index in ((text, 8), (text[:-5], 7), ("[7, []]", 7), ("{}", 7)):
        assert (events_from(other, index).last(9), events_from(other, index).floor[0]) == ([], index)


def test_saved_events_keep_the_losses_of_data_changes():
    def lost_after(text):
        empty = EventLog(7)
        empty.audit.data_changes.note_earlier(["bank"], 70)
        return list(events_from(text, 7, empty).audit.data_changes.lost)

    events = EventLog(5)
    events.audit.data_changes.note_earlier(["shop"], 50)
    text = events_text(events, 7)
    of_0_6, whole = json.dumps(json.loads(text)[:2]), events_text(EventLog(0), 7)
    assert list(map(lost_after, (text, of_0_6, "{}", whole))) == [["shop"], ["bank"], ["bank"], []]
