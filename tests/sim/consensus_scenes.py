"""Fixed scenes for the consensus mutants. The seed decides only latencies and timeouts, and so who leads first."""

from __future__ import annotations

from tests.sim.consensus_cluster import Member, World
from tests.sim.consensus_run import Result, crash_at_operation, repair_and_check

#: More entries than any simulated journal keeps behind a snapshot.
MANY = 60


class Scene(World):
    """Three members that have applied one write. `first` leads, and `second` and `third` follow."""

    def __init__(self, seed: int, **kinds) -> None:
        #: Called with the sender, the receiver and each message. True: the message is lost.
        self.loses = lambda *_: False
        super().__init__(seed, 3, **kinds)
        self.run(2)
        assert self.run_until(self.converged, 20)
        self.first = self.leader()
        self.second, self.third = (each for each in self.members.values() if each is not self.first)
        self.write(self.first)
        self.run(0.2)

    def send(self, a, b, message) -> None:
        if not self.loses(self.members[a], self.members[b], message):
            super().send(a, b, message)

    def deliver(self, sender: Member, receiver: Member, message) -> None:
        super().send(sender.name, receiver.name, message)

    def write(self, member: Member, entries: int = 1) -> None:
        for _ in range(entries):
            self.propose(member)
            self.run(0.02)

    def part(self, member: Member, *others: Member) -> None:
        """Break the member's connections to these others, or to all, until the end of the scene."""
        for other in others or [each for each in self.members.values() if each is not member]:
            self.block(member.name, other.name)
            self.disconnect(member.name, other.name)

    def write_at_successor(self) -> None:
        """Write at the second or the third member, if one of them is elected."""
        if self.run_until(lambda: self.second.leads or self.third.leads, 4):
            self.write(self.leader())

    def hand_over(self, to: Member) -> None:
        leader = self.leader()
        leader.replica.transfer_leadership(to.name, self.now_s + 0.3)
        leader.turn_soon()
        self.run(0.1)

    def keep_only(self, *members: Member) -> None:
        """Ask the first leader to remove all other members."""
        replica = self.first.replica
        replica.change(tuple(seat for seat in replica.configuration.seats if self.members[seat.id] in members))
        self.write(self.first, 3)

    def snapshot(self, member: Member) -> None:
        member.guarded(member._snapshot)


def play(scene, seed: int, **kinds) -> Result:
    world = Scene(seed, **kinds)
    scene(world)
    world.loses = lambda *_: False
    return repair_and_check(world, seed, "", patience_s=4)


def crash_during_a_sync(scene: Scene) -> None:
    scene.third.kill()
    scene.second.slow_s = 1e9
    scene.write(scene.first)
    scene.first.kill()
    scene.second.kill()
    scene.second.slow_s = 0
    scene.second.start()
    scene.third.start()
    scene.write_at_successor()


def old_leader_misses_two_terms(scene: Scene) -> None:
    """The leader of the third term begins to send in the middle of the entries that only the old leader has."""
    scene.loses = lambda sender, *_: sender is scene.first
    scene.write(scene.first, 8)
    scene.part(scene.first)
    scene.write_at_successor()
    scene.hand_over(scene.third if scene.second.leads else scene.second)
    scene.write(scene.leader())


def two_campaign_in_one_term(scene: Scene) -> None:
    def loses(sender, _, message) -> bool:
        if message["type"] == "timeout_now":
            scene.deliver(sender, scene.third, message)
        return message["type"] == "append_entries" and sender is not scene.first

    scene.part(scene.second, scene.third)
    scene.loses = loses
    scene.hand_over(scene.second)


def _third_misses_a_write_and_the_leader_dies(scene: Scene) -> None:
    scene.third.kill()
    scene.write(scene.first)
    scene.run(0.2)
    scene.first.kill()
    scene.third.start()


def only_an_old_log_campaigns(scene: Scene) -> None:
    scene.loses = lambda sender, _, message: sender is scene.second and message["type"] == "prevote"
    _third_misses_a_write_and_the_leader_dies(scene)
    scene.write_at_successor()


def the_only_other_copy_is_wiped(scene: Scene) -> None:
    _third_misses_a_write_and_the_leader_dies(scene)
    scene.second.kill()
    scene.second.disk.files.clear()
    scene.second.disk.synced.clear()
    scene.second.start()
    scene.write_at_successor()


def read_at_a_replaced_leader(scene: Scene) -> None:
    scene.part(scene.first)
    scene.write_at_successor()
    scene.read(scene.first)
    scene.run(0.1)


def read_at_a_leader_that_has_missed_a_commit(scene: Scene) -> None:
    commit = scene.first.replica.kernel.commit
    scene.loses = lambda _, to, message: to is scene.third or message.get("commit_index", 0) > commit
    scene.write(scene.first)
    scene.first.kill()
    scene.loses = lambda _, __, message: bool(message.get("entries"))
    scene.run(1)  # the world reads at each new leader


def crash_at_each_step_of_a_snapshot(scene: Scene) -> None:
    member = scene.second
    scene.write(scene.first, MANY)
    for operation in range(1, 100):
        crash_at_operation(member, operation)
        scene.snapshot(member)
        if member.up:
            return
        member.start()
        if not scene.run_until(scene.converged, 2):
            return
    raise AssertionError("the snapshot was never complete")


def power_fails_after_a_snapshot(scene: Scene) -> None:
    scene.write(scene.first, MANY)
    scene.run(0.2)
    scene.snapshot(scene.second)
    scene.second.kill()
    scene.second.disk.lose_all_unsynced()


def an_append_is_repeated_after_later_ones(scene: Scene) -> None:
    sent = []
    scene.third.kill()
    scene.loses = lambda _, to, message: sent.append(message) if to is scene.second else False
    scene.write(scene.first, 3)
    scene.loses = lambda sender, *_: sender is scene.first
    scene.deliver(scene.first, scene.second, next(message for message in sent if message.get("entries")))
    scene.run(0.02)
    scene.first.kill()
    scene.second.kill()
    scene.second.start()
    scene.third.start()
    scene.write_at_successor()
    if leader := scene.leader():
        scene.write(leader, 5)


def an_isolated_leader_removes_all_others(scene: Scene) -> None:
    scene.loses = lambda sender, to, _: scene.first in (sender, to)
    scene.keep_only(scene.first)
    scene.write_at_successor()


def removed_members_restart_together(scene: Scene) -> None:
    scene.part(scene.first, scene.third)
    scene.keep_only(scene.first, scene.second)
    scene.second.kill()
    scene.part(scene.first)
    scene.keep_only(scene.first)
    scene.second.start()
    scene.write_at_successor()


def one_of_two_voters_writes_and_is_lost(scene: Scene) -> None:
    scene.keep_only(scene.first, scene.second)
    scene.loses = lambda sender, *_: sender is scene.first
    scene.write(scene.first, 3)
    scene.first.kill()
    scene.first.disk.files.clear()
    scene.first.disk.synced.clear()
    scene.first.start()
