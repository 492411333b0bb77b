"""Whole nodes with wrong clocks: the cluster's time stays true or is taken back, and jobs run on time."""

from __future__ import annotations

import pytest

from peercron.consensus.clock_offsets import ClockOffsets
from peercron.core.apply.rewinds import rewind_time
from peercron.core.apply.slots import due_slots
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.rewinds import RewindTime
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode
from peercron.core.model.rewinds import Rewind
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.core.queries.runs.lookups import entries_of
from peercron.node import Node
from peercron.node.leader.rewinds import AutomaticRewinds
from peercron.node.replication.state_machine import StateMachine
from peercron.node.slice_mode import runner
from tests.sim.nodes.clients import Clients, commit
from tests.sim.nodes.cluster import Cluster
from tests.sim.nodes.faultless_cluster import quiet_plan
from tests.sim.nodes.host import EPOCH_MS, Host

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
STEP_MS = 300_000
HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS
#: Tolerance for delays of messages and of a leadership transfer.
LATE_MS = 1_500


class Nodes:
    """Nodes with a job that is due every second."""

    def __init__(self, members: int = 2, **changes) -> None:
        self.cluster = Cluster(quiet_plan(members))
        self.clients = Clients(self.cluster)
        for host in self.cluster.hosts.values():
            host.start()
        self.go_on(10)
        job = Definition("job", EveryTrigger(1_000), CommandTask(("work", "0.1", "0.1", "0", "0.1")), **changes)
        self.clients.start(self._put(job))
        self.go_on(5)

    async def _put(self, job: Definition) -> None:
        await self.clients.ask(self.leader, lambda node: commit(node, PutJob(job)))

    @property
    def leader(self) -> Host:
        leader = self.cluster.leader()
        assert leader is not None
        return leader

    @property
    def true_ms(self) -> int:
        return EPOCH_MS + round(self.cluster.time.now_s * 1_000)

    def go_on(self, seconds: int) -> None:
        """Let time pass. Checks every second that no log is ahead of the true time."""
        for _ in range(seconds):
            self.cluster.time.run(1.0)
            for node in self.nodes:
                assert node.machine.state.now_ms <= self.true_ms + LATE_MS

    @property
    def nodes(self) -> list[Node]:
        return [host.node for host in self.cluster.hosts.values() if host.node is not None]

    def decided(self) -> dict[int, str]:
        """Return slot -> outcome for the job's slots that are 2 to 20 seconds old."""
        state = self.nodes[0].machine.state
        (uid,) = state.jobs
        from_ms, to_ms = self.true_ms - 20_000, self.true_ms - 2_000
        return {row.slot_ms: str(row.outcome) for row in entries_of(state, uid) if from_ms <= row.slot_ms < to_ms}

    def set_clocks(self, *offsets_ms: int, seconds: float, reboot: bool = False) -> None:
        """Set the clocks of the first hosts, and let time pass. After a reboot, the other hosts stay down."""
        for host in self.cluster.hosts.values() if reboot else ():
            host.kill()
        self.cluster.time.run(1.0)
        for host, offset_ms in zip(self.cluster.hosts.values(), offsets_ms, strict=False):
            host.wall_offset_ms = offset_ms
            if reboot:
                host.start()
        self.cluster.time.run(seconds)

    def check_schedule(self, seconds: int = 22) -> None:
        self.go_on(seconds)
        assert list(self.decided().values()) == ["succeeded"] * 18
        self.check_attempts()

    def check_attempts(self) -> None:
        ran = [each for each in self.cluster.ran if each.succeeded]
        assert len({each.run_id for each in ran}) == len(ran), "a slot ran twice"
        assert [each.token for each in ran] == sorted({each.token for each in ran})
        assert self.cluster.findings == []


@pytest.mark.parametrize("step_ms", [STEP_MS, -STEP_MS])
@pytest.mark.parametrize("whose", ["leader", "follower"])
def test_a_clock_set_to_a_wrong_time_moves_no_slot(step_ms: int, whose: str) -> None:
    nodes = Nodes()
    hosts = nodes.cluster.hosts.values()
    host = nodes.leader if whose == "leader" else next(host for host in hosts if host is not nodes.leader)
    host.wall_offset_ms += step_ms
    nodes.go_on(25)
    assert list(nodes.decided().values()) == ["succeeded"] * 18
    host.wall_offset_ms -= step_ms
    nodes.go_on(25)
    assert list(nodes.decided().values()) == ["succeeded"] * 18
    assert nodes.cluster.findings == []


@pytest.mark.parametrize("step_ms", [STEP_MS, -STEP_MS])
@pytest.mark.parametrize("name", ["n1", "n2"])
def test_a_node_that_starts_with_a_wrong_clock_does_not_set_the_time_of_the_log(step_ms: int, name: str) -> None:
    """Only the node that was not restarted knows which of the two clocks is wrong, so this node must lead."""
    nodes = Nodes()
    host = nodes.cluster.hosts[name]
    host.kill()
    nodes.cluster.time.run(1.0)
    host.wall_offset_ms += step_ms
    host.start()
    nodes.go_on(5)
    assert nodes.leader is not host, "the node that was not restarted must lead"
    assert nodes.leader.node is not None
    nodes.leader.node.driver.replica.transfer_leadership(None, nodes.leader.node.clock.monotonic() + 1.0)
    nodes.leader.node.driver.schedule_turn()
    nodes.go_on(25)
    assert nodes.leader is not host
    assert host.name in nodes.cluster.leaders.values()
    assert list(nodes.decided().values()) == ["succeeded"] * 18


def two_boot_first(offsets_ms=(2 * HOUR_MS, 0)) -> None:
    """Each of the two leads in turn."""
    nodes = Nodes(3)
    nodes.set_clocks(*offsets_ms, seconds=8, reboot=True)
    nodes.go_on(4)  # a run on the third node blocks the job until the session of that node expires
    for _ in range(2):
        nodes.check_schedule()
        nodes.leader.node.leadership.begin_hand_over(None)


def one_boots_in_the_past() -> None:
    two_boot_first((-YEAR_MS, 0))


def clocks_jump_and_return(members=1, step_ms=40_000, *, reboot=False) -> None:
    """With the default step, the real time passes the slots that ran early."""
    nodes = Nodes(members)
    nodes.set_clocks(*[step_ms] * members, seconds=6, reboot=reboot)
    assert nodes.leader.node.machine.state.now_ms > nodes.true_ms + step_ms // 2
    nodes.set_clocks(*[0] * members, seconds=16)
    nodes.check_schedule(30)
    assert nodes.leader.node.status.status()["healthy"]


def three_clocks_jump_and_return() -> None:
    clocks_jump_and_return(3, 2 * HOUR_MS)


def a_host_boots_in_a_wrong_year() -> None:
    clocks_jump_and_return(1, YEAR_MS, reboot=True)


def a_clock_jumps_just_after_the_founding() -> None:
    cluster = Cluster(quiet_plan(1, "days"))
    (host,) = cluster.hosts.values()
    clients, job = Clients(cluster), Definition("job", EveryTrigger(1_000), CommandTask(("work", "0", "0", "0", "0")))
    host.start()
    cluster.time.run(1.5)
    clients.start(clients.ask(host, lambda node: commit(node, PutJob(job))))
    for offset_ms in (2 * HOUR_MS, 0):
        host.wall_offset_ms = offset_ms
        cluster.time.run(16)
    assert host.node.machine.state.rewind is not None
    assert host.node.status.status()["healthy"]


def a_restart_hides_the_jump() -> None:
    nodes = Nodes(1)
    nodes.set_clocks(YEAR_MS, seconds=5)
    nodes.set_clocks(0, seconds=20, reboot=True)
    status, from_ms = nodes.leader.node.status.status(), nodes.leader.node.machine.state.now_ms
    assert (status["healthy"], status["planning"], status["note_codes"]) == (False, False, ["time_ahead"])
    command = RewindTime(from_ms, from_ms - status["time_ahead_ms"])
    nodes.clients.start(nodes.clients.ask(nodes.leader, lambda node: commit(node, command)))
    nodes.check_schedule()


def a_clock_falls_behind() -> None:
    nodes = Nodes(1)
    nodes.set_clocks(-HOUR_MS, seconds=20)
    assert nodes.leader.node.machine.state.rewind is None
    nodes.set_clocks(0, seconds=1)
    nodes.check_schedule()


def the_clocks_return_to_different_times() -> None:
    nodes = Nodes(3)
    nodes.set_clocks(YEAR_MS, YEAR_MS, YEAR_MS, seconds=5)
    nodes.set_clocks(0, HOUR_MS, 2 * HOUR_MS, seconds=25)
    assert nodes.leader.node.machine.state.rewind is None


def slices_jump_and_return() -> None:
    nodes = Nodes(1, mode=Mode.SLICE, slice_ms=HOUR_MS)
    nodes.set_clocks(40_000, seconds=6, reboot=True)
    nodes.set_clocks(0, seconds=16)
    nodes.check_schedule(30)


#: (scenario, owner, attribute, replacement): each breaks one rule.
MUTANTS = [
    (two_boot_first, ClockOffsets, "_break_tie", lambda *_: 0),
    (one_boots_in_the_past, ClockOffsets, "_break_tie", lambda _, earlier_ms, *__: earlier_ms),
    (three_clocks_jump_and_return, AutomaticRewinds, "check", lambda _: None),
    (clocks_jump_and_return, rewind_time, "rewind_slots", lambda *_: None),
    (clocks_jump_and_return, due_slots, "has_run_early", lambda *_: False),
    (a_host_boots_in_a_wrong_year, StateMachine, "note_start", lambda *_: None),
    (a_clock_jumps_just_after_the_founding, AutomaticRewinds, "after_turn", lambda _: None),
    (a_restart_hides_the_jump, ClockOffsets, "time_ahead_ms", lambda *_: 0),
    (a_clock_falls_behind, AutomaticRewinds, "_has_seen_jump", lambda *_: True),
    (the_clocks_return_to_different_times, AutomaticRewinds, "_most_clocks_agree", lambda _: True),
    (slices_jump_and_return, runner.SliceRunner, "_follow_rewind", lambda *_: None),
    (slices_jump_and_return, runner, "has_run_early", lambda *_: False),
    (slices_jump_and_return, Rewind, "token_offset_ms", 0),
]


@pytest.mark.parametrize("scenario", dict.fromkeys(mutant[0] for mutant in MUTANTS))
@pytest.mark.usefixtures("any_seed")
def test_the_schedule_survives(scenario) -> None:
    scenario()


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: f"{mutant[0].__name__}-{mutant[2]}")
@pytest.mark.usefixtures("any_seed")
def test_a_broken_rule_is_found(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    scenario, *patch = mutant
    monkeypatch.setattr(*patch)
    with pytest.raises(AssertionError):
        scenario()
