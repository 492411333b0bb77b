"""Consensus runs: random faults for a simulated cluster, and the checks at the end.

Each fault has a letter:

p  partition                    a  partition in one direction
k  kill                         d  crash during a disk operation
c  snapshots                    f  full or failing disk
i  a disk that stays full, also through restarts; its log may have a reserve
l  power loss (with k, d and x): unsynced data is lost
t  leadership transfer          s  a process that stops for a while (SIGSTOP)
w  slow disks                   x  one member loses the end of its journal, although this data was synced
m  members are added, are removed or change their role; a removed member keeps running, and may not know of its removal
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field, replace
from typing import Any

from peercron.consensus.configurations import decode
from peercron.consensus.journal_frames import HEADER
from peercron.consensus.log_entry import CONFIGURATION
from peercron.consensus.replica import Replica
from peercron.core.model.members import Role, Seat
from tests.sim.check_fault_letters import check_letters
from tests.sim.consensus_cluster import Member, World
from tests.sim.simulated_disk import Crash

#: The letters of all faults.
EVERYTHING = "pakdcfilstwxm"
MEMBERS_MAX = 7


@dataclass
class Result:
    seed: int
    faults: str
    acknowledged: int = 0
    reads: int = 0
    violations: list[tuple[str, str]] = field(default_factory=list)
    lost: int = 0
    doubled: int = 0
    converged: bool = False
    #: Members that get no answer to a read after all faults have ended.
    unanswered: list[str] = field(default_factory=list)
    trace: str = ""

    @property
    def kinds_of_violations(self) -> set[str]:
        counts = {"lost": self.lost, "doubled": self.doubled}
        return {kind for kind, _ in self.violations} | {kind for kind, count in counts.items() if count}

    @property
    def safe(self) -> bool:
        return not self.kinds_of_violations

    @property
    def sound(self) -> bool:
        return self.safe and self.converged and not self.unanswered


def run(seed: int, faults: str, members: int = 3, seconds: float = 20.0, **kinds: Any) -> Result:
    """Run one seed: `seconds` of faults, then repair, then the checks.

    Raises ValueError if a letter in `faults` stands for no fault.
    """
    check_letters(faults, EVERYTHING)
    compact = (15, 40)[seed % 2] if "c" in faults else 0
    world = World(seed, members, compact_every=compact, power_loss="l" in faults, **kinds)
    world.run_until(lambda: world.leader() is not None, 20)
    end, next_fault = world.now_s + seconds, world.now_s + 1
    while world.now_s < end:
        world.run(world.rng.uniform(0.01, 0.1))
        _propose_and_read(world)
        if world.now_s > next_fault:
            next_fault = world.now_s + world.rng.uniform(0.2, 2.0)
            _inject(world, world.rng.choice([f for f in faults if f not in "cl"]))
    return repair_and_check(world, seed, faults)


def repair_and_check(world: World, seed: int, faults: str, patience_s: float = 40) -> Result:
    _repair(world)
    world.run(2)
    world.propose(world.leader() or next(iter(world.members.values())))
    converged = world.run_until(world.converged, patience_s)
    answers = {member.name: world.read(member) for member in world.belonging()}
    world.run_until(lambda: all(answered() for answered in answers.values()), 2)
    unanswered = [name for name, answered in answers.items() if not answered()]
    return _check(world, seed, faults, converged=converged, unanswered=unanswered)


def _propose_and_read(world: World) -> None:
    up = [m for m in world.members.values() if m.up]
    if not up:
        return
    member = world.rng.choice(up)
    for _ in range(world.rng.choice([1, 1, 3, 12])):
        world.propose(member)
    world.read(world.rng.choice(up))


def _inject(world: World, fault: str) -> None:
    names = list(world.members)
    up = [m for m in world.members.values() if m.up]
    if fault in "pa" and world.cut and world.rng.random() < 0.6:
        world.heal()
    elif fault == "p":
        leader = world.leader()
        alone = leader.name if leader and world.rng.random() < 0.6 else world.rng.choice(names)
        for other in names:
            if other != alone:
                world.block(alone, other)
                world.block(other, alone)
        for place in range(world.rng.choice([0, 0, 15])):
            # Proposals to the member that is cut off. Often it is the leader.
            world.at(world.now_s + place * 0.01, lambda: world.propose(world.members[alone]))
    elif fault == "a" and len(names) > 1:
        a, b = world.rng.sample(names, 2)
        world.block(a, b)
    elif fault == "k" and up:
        count = world.rng.choice([1, 1, min(2, len(up)), len(up)])
        for member in world.rng.sample(up, count):
            member.kill(power=world.power_loss)
            _restart_later(world, member)
    elif fault == "d" and up:
        _crash_in_disk(world, world.rng.choice(up))
    elif fault == "f" and up:
        member = world.rng.choice(up)
        if world.rng.random() < 0.5:
            member.disk.full = True
        else:
            member.disk.sync_fails = True
        _restart_later(world, member)
    elif fault == "i" and up:
        _keep_disk_full(world, world.rng.choice(up))
    elif fault == "t" and world.leader():
        leader = world.leader()
        assert leader is not None
        leader.guarded(lambda replica: replica.transfer_leadership(None, world.now_s + 0.3))
        leader.turn_soon()
    elif fault == "m" and world.leader():
        _change_members(world)
    else:
        _slow_down(world, fault, up)


def _keep_disk_full(world: World, member: Member) -> None:
    """Fill a disk until later. Its log may have a reserve, which its member has got by now."""
    # It never shrinks: a file system that has given a reserve gives it again once the disk is free.
    member.disk.reserve_max = max(member.disk.reserve_max, world.rng.choice((0, 500, 1 << 30, 1 << 30)))
    member.guarded(lambda replica: replica.journal.refill_reserve())
    member.disk.fill(world.rng)

    def free() -> None:
        member.disk.free()
        _restart_later(world, member)

    world.at(world.now_s + world.rng.uniform(0.5, 8.0), free)


def _slow_down(world: World, fault: str, up: list[Member]) -> None:
    names = list(world.members)
    if fault == "s" and up:
        world.rng.choice(up).pause(world.rng.choice([0.05, 0.3, 1.0, 3.0]))
    elif fault == "w":
        slow_s = world.rng.choice([0, 0.003, 0.05])
        for name in names if world.rng.random() < 0.5 else [world.rng.choice(names)]:
            world.members[name].slow_s = slow_s
    elif fault == "x" and up:
        _cut_journal(world, world.rng.choice(up))


def _change_members(world: World) -> None:
    leader, dice = world.leader(), world.rng
    assert leader is not None
    assert leader.replica is not None
    seats = leader.replica.configuration.seats
    others = [seat for seat in seats if seat.id != leader.name]
    act = dice.choice(["add", "add", "remove", "remove", "two", "role"])
    if act == "add" and len(seats) < MEMBERS_MAX:
        newcomer = world.join().name
        becomes = dice.choice([Role.VOTER, Role.VOTER, Role.WITNESS])
        seats = (*seats, Seat(newcomer, newcomer, newcomer, Role.LEARNER, becomes))
    elif act == "remove" and others:
        gone = dice.choice(others)
        seats = tuple(seat for seat in seats if seat != gone)
    elif act == "two" and len(others) > 1:
        gone_at_once = dice.sample(others, 2)
        # The leader must refuse to remove two voters at once.
        seats = tuple(seat for seat in seats if seat not in gone_at_once)
    elif act == "role" and others:
        seat = dice.choice(seats)
        other = Role.VOTER if seat.role is Role.WITNESS else Role.WITNESS
        seats = tuple(replace(s, role=other) if s == seat and s.role is not Role.LEARNER else s for s in seats)

    def change(replica: Replica) -> None:
        if replica.may_rest:
            leader.turn_soon()
        replica.change(seats)

    for wait_s in (0, 0.3, 1.0):
        # The leader may refuse the first try. So the change is requested three times.
        world.at(world.now_s + wait_s, lambda: leader.guarded(change))
    leader.turn_soon()


def _cut_journal(world: World, member: Member) -> None:
    """Remove the end of a member's journal, if Raft tolerates this loss.

    Only one member at a time may lose entries. The cut is within a frame, so that the member notices the loss. A member
    that was once the only voter loses nothing, because it may have committed entries that no other member has.
    """
    forgetful = [
        m for m in world.members.values() if m.forgetful and not (m.replica and not m.replica.journal.incomplete)
    ]
    if forgetful or _was_only_voter(member):
        return
    member.kill(power=world.power_loss)
    name = max(n for n in member.disk.names() if n.endswith(".log"))
    content, frames = member.disk.files[name], [0]
    while frames[-1] + HEADER.size <= len(content):
        _, length, _ = HEADER.unpack_from(content, frames[-1])
        frames.append(frames[-1] + HEADER.size + length)
    place = world.rng.randint(max(1, len(frames) - 5), len(frames) - 1)
    if frames[place] + 1 < len(content):
        del content[frames[place] + world.rng.randint(1, HEADER.size) :]
        member.forgetful = True
    _restart_later(world, member)


def _was_only_voter(member: Member) -> bool:
    """Return whether the member's log or its newest snapshot has a configuration with one voter."""
    assert member.replica is not None
    storage = member.replica.storage
    known = [storage.read_configuration(info) for info in storage.snapshots.all()[:1]]
    known += [decode(command) for command, _, _ in storage.journal[:] if command[:1] == CONFIGURATION]
    return any(len(configuration.voters) == 1 for configuration in known)


def _crash_in_disk(world: World, member: Member) -> None:
    crash_at_operation(member, world.rng.randint(1, 12))
    _restart_later(world, member)


def crash_at_operation(member: Member, number: int) -> None:
    """Let the member crash in a later operation of its disk. The next one has the number 1."""
    left = number

    def before(_: str) -> None:
        nonlocal left
        left -= 1
        if left == 0:
            raise Crash

    member.disk.before = before


def _restart_later(world: World, member: Member) -> None:
    def restart() -> None:
        if not member.up:
            member.start()

    for delay in (world.rng.choice([world.rng.uniform(0.001, 0.03), world.rng.uniform(0.05, 2.5)]), 4.0):
        world.at(world.now_s + delay, restart)


def _repair(world: World) -> None:
    world.heal()
    for member in world.members.values():
        member.disk.free()
        member.disk.repair()
        member.slow_s = 0.0
        if not member.up:
            member.start()


def _check(world: World, seed: int, faults: str, *, converged: bool, unanswered: list[str]) -> Result:
    longest = max((m.machine.values for m in world.members.values()), key=len)
    present = Counter(longest)
    return Result(
        seed,
        faults,
        acknowledged=len(world.acknowledged),
        reads=world.reads,
        violations=world.violations,
        lost=len(world.acknowledged - set(longest)),
        doubled=sum(1 for count in present.values() if count > 1),
        converged=converged,
        unanswered=unanswered,
        trace=world.trace,
    )
