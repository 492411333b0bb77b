"""Stalls on simulated nodes start no run twice, and patience lets no two attempts live together.

Each scene asserts one promise, and each mutant breaks the rule behind it.
"""

from __future__ import annotations

import math
from dataclasses import replace

import pytest

from peercron.consensus.clock_offsets import ClockOffsets
from peercron.core.apply.runs import attempt_grants, disconnected_attempts
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.policies import Mode
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.core.placement import shard_actions
from peercron.core.queries.attempts import repeated_runs
from peercron.core.queries.runs.lookups import find_run
from peercron.core.reconciler import lost_after
from peercron.execution.reconciler.reconciler import Reconciler
from peercron.node.leader.attempt_expiry import AttemptExpiry
from peercron.node.leader.planning import Planning
from peercron.node.membership import lease_length
from peercron.node.membership.lease_length import LeaseLength
from peercron.node.membership.member_sessions import NodeSessions
from tests.sim.nodes.clients import write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.mutants import instead
from tests.sim.test_long_runs import Scene, pytestmark  # noqa: F401 - the mark applies here too


class Day(Scene):
    """A cluster without a run. `begin` starts one on `holder`, which ignores TERM."""

    def __init__(self, members=3):
        QuietCluster.__init__(self, members)
        self.holder = (self.followers or [self.leader])[0]

    def begin(self, seconds=10_000, *, at_start=None, **keys):
        """`at_start` is called in the instant in which the first process begins."""
        job = Definition("job", ManualTrigger(), CommandTask(("work", str(seconds), str(seconds), "0", "1e9")))
        job = replace(job, lock="default/db", **keys)
        began = self.cluster.began

        def begin_once(ran):
            self.cluster.began = began
            began(ran)
            if at_start:
                self.cluster.time.after(0, at_start)

        self.cluster.began = begin_once
        self.put_job(replace(job, nodes=(self.holder.name,)))
        self.run_id = self.ask(self.leader, write(RunJob(job.key)))
        self.put_job(job)

    def stall(self, seconds, then_s=5):
        self.holder.pause(seconds)
        self.run(seconds + then_s)

    @property
    def row(self):
        return self.api(self.leader).state.members[self.holder.address]

    def assert_ran_once(self):
        assert (self.states, len(self.cluster.ran), self.findings) == (["succeeded"], 1, set())

    def assert_moves_after_its_death(self):
        self.run_until(lambda: len(self.cluster.ran) == 2, 120)
        first, second = self.cluster.ran
        assert first.end_s < second.start_s
        assert self.findings == set()


def stall_in_the_first_instant():
    day = Day()
    day.begin(25, at_start=lambda: day.holder.pause(20))
    day.run(40)
    day.assert_ran_once()


def cut_before_the_report_of_the_start():
    day = Day()
    day.begin(at_start=lambda: day.isolate(day.holder))
    day.assert_moves_after_its_death()
    assert day.attempts[0].started_ms is None


def crash_before_the_report_of_the_start():
    day = Day()
    day.begin(at_start=day.holder.kill)
    day.holder.start()
    day.outage(3, day.holder)  # so its state is still behind when the report is due
    day.run(130)
    assert (day.states, day.attempts[0].lost_after_ms) == (["started"], 120_000)


def stall_before_the_launch():
    day = Day()
    day.holder.pause(15)
    day.begin(1)
    day.run(25)
    day.assert_ran_once()


def stalls_at_a_barrier():
    """One node stalls before it is ready. Another stalls when it is ready, and returns last."""
    day = Day(5)
    late, ready, *_ = day.followers
    task = CommandTask(("work", "1", "1", "0", "1e9"))
    day.put_job(Definition("job", ManualTrigger(), task, mode=Mode.PARALLEL, sync=True))
    late.pause(10)
    run_id = day.ask(day.leader, write(RunJob("default/job")))
    day.run(1)
    ready.pause(15)
    day.run(25)
    state, starts_s = day.api(day.leader).state, [each.start_s for each in day.cluster.ran]
    run = find_run(state, run_id)
    assert (run.state, len(starts_s), day.findings) == ("succeeded", 5, set())
    assert max(starts_s) - min(starts_s) < 1
    assert repeated_runs.is_repeated(state, run) is False
    assert not any(each.interruptions for each in state.wellness.values())


def messages_that_waited_for_a_stalled_node():
    day = Day()
    day.holder, seen = day.leader, set()

    def observe(clocks, *message, observe=ClockOffsets.observe):
        observe(clocks, *message)
        seen.add(clocks.suspect)

    with instead(ClockOffsets, "observe", observe)():
        day.stall(20)
    assert seen == {False}


def long_sleep_of_the_only_member():
    day = Day(1)
    day.begin(10_000, lost_after_ms=0)
    day.stall(3_600, then_s=40)
    assert ("lost" not in day.states, len(day.cluster.ran), day.row.info.lease_ms) == (True, 1, 0)


def only_member_in_a_new_container():
    day = Day(1)
    day.begin(lost_after_ms=86_400_000)
    day.run(1)
    day.holder.kill(power=True)
    with instead(type(day.holder), "machine", "")():
        day.holder.start()
        day.run(20)
    assert day.states == ["lost", "started"]


def cut_of_the_leader():
    day = Day()
    day.holder = day.leader
    day.begin(lost_after_ms=0)
    day.isolate(day.holder)
    day.assert_moves_after_its_death()


def stalls_after_a_late_renewal():
    day = Day()
    day.begin(60, lost_after_ms=0)
    sent_s = day.holder.node.sessions.lease.sent_s
    day.run_until(lambda: day.holder.node.sessions.lease.sent_s > sent_s, 5)
    day.stall(2.95 - (day.holder.process.clock.monotonic() - day.holder.node.sessions.lease.sent_s))
    for _ in range(4):
        day.stall(10)
    day.assert_ran_once()


def quiet_time():
    day = Day()
    day.stall(100)
    assert day.row.info.lease_ms == day.cluster.plan.timers.worker_lease_ms
    day.run(400)
    assert day.row.info.lease_ms == 0


def with_grown_lease(lost_after_ms):
    day = Day()
    day.stall(10)
    day.begin(lost_after_ms=lost_after_ms)
    day.run(2)
    return day


def cut_with_a_grown_lease():
    day = with_grown_lease(0)
    day.isolate(day.holder)
    day.assert_moves_after_its_death()


def restart_without_return_with_a_grown_lease():
    day = with_grown_lease(1_000)
    day.restart()
    day.assert_moves_after_its_death()


def cut_while_the_next_process_opens_its_session():
    day = with_grown_lease(1_000)
    session = day.row.session
    day.holder.kill()
    day.cluster.on_commit = lambda state: state.members[day.holder.address].session > session and day.holder.pause(200)
    day.holder.start()
    day.assert_moves_after_its_death()


def power_cut_after_a_lease_has_grown():
    """The member that must wait for its long lease becomes the leader."""
    day = Day()
    day.stall(100)
    hosts = list(day.cluster.up)
    for host in hosts:
        host.kill(power=True)
    for host in hosts:
        host.start()
    elected = []  # a look at the leader can miss the holder, which hands over at once
    day.cluster.on_election = elected.append
    day.run_until(lambda: day.cluster.leader() and all(host.node.leadership.leader for host in hosts), 10)
    if day.holder not in elected:
        day.cluster.leader().node.leadership.begin_hand_over(day.holder.address)
    day.run_until(lambda: day.holder in elected, 1)
    day.run(2 * day.cluster.plan.timers.lease_ms / 1000)
    assert [host for host in hosts if not host.node.sessions.is_open] == [day.holder]
    day.put_job(Definition("job", EveryTrigger(1_000), CommandTask(("work", "0.1", "0.1", "0", "1")), mode=Mode.TURNS))
    day.run(6)
    assert len(day.cluster.ran) >= 5, "no slot waits for that member"
    day.run_until(lambda: day.holder.node.sessions.is_open, day.row.info.lease_ms / 1000)


def request_for_a_longer_lease_that_is_lost():
    day = Day()
    day.holder.node.sessions._report_changes = lambda: None
    day.stall(3.7)
    day.begin(lost_after_ms=0)
    day.run(2)
    day.isolate(day.holder)
    day.assert_moves_after_its_death()


def guardian_that_hangs_while_the_lease_shrinks():
    day = with_grown_lease(0)
    long_ms = day.row.info.lease_ms
    day.run(100)
    day.holder.guardians[0].hear = lambda _: None  # it hangs, and its shepherds keep the last lease
    day.run_until(lambda: day.row.info.lease_ms < long_ms, 60)
    assert day.cluster.ran[0].end_s < math.inf, "the long lease has run out before any leader counts the short one"


def late_copy_of_an_earlier_request():
    day = Day()
    before = day.row
    day.stall(3.7)
    grown = day.row
    seen = set()
    day.cluster.on_commit = lambda state: seen.add(state.members[day.holder.address].info.lease_ms)
    day.ask(day.holder, write(OpenSession(before.info, before.session)))
    assert (grown.session, seen) == (before.session, {grown.info.lease_ms})
    assert grown.info.lease_ms > 0


def has_logged_start(_state, run):
    return run.attempts[-1].state is AttemptState.STARTED


def is_assigned(self, *key):
    return self._source.state_of(key) is AttemptState.ASSIGNED


def without_revision(self, info, asked_in=LeaseLength.asked_in):
    return replace(asked_in(self, info), lease_revision=0)


MUTANTS = {
    "grants no lost_after": (stall_in_the_first_instant, attempt_grants, "granted_lost_after_ms", lambda *_: 0),
    "has a short default": (stall_in_the_first_instant, lost_after, "DEFAULT_MS", 10_000),
    "moves an attempt without a start": (
        cut_before_the_report_of_the_start,
        disconnected_attempts,
        "_is_worth_a_wait",
        has_logged_start,
    ),
    "forgets the start of an adopted attempt": (
        crash_before_the_report_of_the_start,
        Reconciler,
        "_is_unstarted",
        is_assigned,
    ),
    "adopts only what it has launched": (
        stall_before_the_launch,
        NodeSessions,
        "_attempts_to_adopt",
        lambda self: self._owner.held_attempts(),
    ),
    "gives up a part at a barrier": (stalls_at_a_barrier, disconnected_attempts, "_is_worth_a_wait", has_logged_start),
    "takes a disconnected part for ready": (stalls_at_a_barrier, shard_actions, "is_disconnected", lambda *_: False),
    "counts a loss at a barrier as a start": (stalls_at_a_barrier, repeated_runs, "_was_held", lambda *_: False),
    "reads the clocks from old messages": (
        messages_that_waited_for_a_stalled_node,
        ClockOffsets,
        "note_stall",
        lambda *_: None,
    ),
    "needs a lease when alone": (long_sleep_of_the_only_member, NodeSessions, "_needs_no_lease", lambda _: False),
    "needs no lease as a leader": (cut_of_the_leader, NodeSessions, "_needs_no_lease", lambda self: self.is_open),
    "waits for a clone when alone": (
        only_member_in_a_new_container,
        disconnected_attempts,
        "is_only_member",
        lambda *_: False,
    ),
    "grows only after a loss": (stalls_after_a_late_renewal, lease_length, "LATE_SHARE", 1.0),
    "never shrinks": (quiet_time, lease_length, "QUIET_S", math.inf),
    "counts the lease of the profile": (cut_with_a_grown_lease, NodeSessions, "lease_s_of", lambda *_: 6.0),
    "leaves out the growth": (
        restart_without_return_with_a_grown_lease,
        AttemptExpiry,
        "_beyond_lease_s",
        lambda _, __, attempt: attempt.lost_after_ms / 1000,
    ),
    "restarts with a short lease": (
        cut_while_the_next_process_opens_its_session,
        LeaseLength,
        "inherit",
        lambda *_: None,
    ),
    "leads while it waits for a long lease": (
        power_cut_after_a_lease_has_grown,
        NodeSessions,
        "awaits_grown_lease",
        False,
    ),
    "gives runs to a member that waits": (power_cut_after_a_lease_has_grown, Planning, "without_session", frozenset()),
    "uses a lease that is not stored": (
        request_for_a_longer_lease_that_is_lost,
        LeaseLength,
        "usable_ms",
        lambda self, _: self.wanted_ms,
    ),
    "asks for a shorter lease at once": (
        guardian_that_hangs_while_the_lease_shrinks,
        LeaseLength,
        "_keep_asking",
        lambda *_: None,
    ),
    "does not number its requests": (late_copy_of_an_earlier_request, LeaseLength, "asked_in", without_revision),
}


@pytest.mark.parametrize("scene", dict.fromkeys(scene for scene, *_ in MUTANTS.values()))
@pytest.mark.usefixtures("any_seed")
def test_the_promise_holds(scene):
    scene()


@pytest.mark.parametrize("name", MUTANTS)
@pytest.mark.usefixtures("any_seed")
def test_a_broken_rule_breaks_its_promise(name):
    scene, *change = MUTANTS[name]
    with instead(*change)(), pytest.raises(AssertionError):
        scene()
