"""The troubles of `--work days`. Each function begins one, lets time pass, and ends it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.sim.nodes.days.watch import PATIENT_LEVEL

if TYPE_CHECKING:
    from tests.sim.nodes.days.course import DaysWork
    from tests.sim.nodes.days.hosts import StallingHost

#: A shorter trouble must start no run twice.
SHORT_S = 20.0
#: By this time each node of the new cluster has noted the time once, so that it can see a jump.
FIRST_CHECK_S = 4.5
JUMPS_MS = (60_000, 7_200_000, 365 * 86_400_000)


def stall_node(day: DaysWork) -> None:
    hosts, seconds = _victims(day), _stall_s(day)
    for host in hosts:
        host.pause(seconds)
    _last(day, hosts, seconds, is_grave=seconds > SHORT_S and not day.is_lone)


def stall_host(day: DaysWork) -> None:
    hosts, seconds = _victims(day), _stall_s(day)
    for host in hosts:
        host.stall(seconds)
    _last(day, hosts, seconds, is_grave=seconds > SHORT_S and not day.is_lone)


def slow_syncs(day: DaysWork) -> None:
    hosts, slow_s = _victims(day), day.rng.choice((0.3, 1.0, 2.0, 5.0))
    seconds = day.rng.uniform(1, SHORT_S - 2 * slow_s)  # the last syncs take their time
    for host in hosts:
        host.slow_s, host.slow_until_s = slow_s, day.cluster.time.now_s + seconds
    _last(day, hosts, seconds, is_grave=False)
    for host in hosts:
        host.slow_s = 0.0


def cut(day: DaysWork) -> None:
    """Cut hosts off in both directions, or in one."""
    hosts, seconds, ways = _victims(day), _duration_s(day), day.rng.choice(((1, -1), (1, -1), (1,), (-1,)))
    for pair in [(a.name, b.name) for a in hosts for b in day.hosts if a is not b]:
        for way in ways:
            day.cluster.network.block(*pair[::way])
    _last(day, hosts, seconds, is_grave=seconds > SHORT_S)
    day.cluster.network.heal()


def crash_node(day: DaysWork) -> None:
    _crash(day, power=False)


def crash_host(day: DaysWork) -> None:
    _crash(day, power=True)


def jump_one_clock(day: DaysWork) -> None:
    """One clock of three is ahead or behind, and returns."""
    _jump(day, _victims(day)[:1], day.rng.choice((-1, 1)) * day.rng.choice(JUMPS_MS))


def jump_most_clocks(day: DaysWork) -> None:
    """Most clocks are ahead, and return. Their nodes may restart just then, so that none sees the return."""
    is_unseen = day.now_s < FIRST_CHECK_S
    _jump(day, day.rng.sample(day.hosts, 1 if day.is_lone else day.rng.choice((2, 3))), day.rng.choice(JUMPS_MS))
    if day.rng.random() < 0.3:
        _restart(day, day.hosts)
        is_unseen = True
    if is_unseen:
        day.rewind_if_advised()


def boot_with_wrong_clock(day: DaysWork) -> None:
    """Two nodes start first, and the clock of one is ahead."""
    wrong, right, last = day.rng.sample(day.hosts, 3)
    last.kill()
    _restart(day, [wrong, right])
    _jump(day, [wrong], day.rng.choice(JUMPS_MS))
    last.start()


TROUBLES = (
    stall_node,
    stall_host,
    slow_syncs,
    cut,
    crash_node,
    crash_host,
    jump_one_clock,
    jump_most_clocks,
    boot_with_wrong_clock,
)


def possible_troubles(day: DaysWork) -> list:
    """Return the troubles that fit the cluster. Older levels cannot repair a time that is ahead."""
    unfit = {cut, jump_one_clock, boot_with_wrong_clock} if day.is_lone else set()
    if day.watch.level < PATIENT_LEVEL:
        unfit |= {jump_most_clocks, boot_with_wrong_clock}
    names = day.cluster.plan.families
    return [each for each in TROUBLES if each not in unfit and (not names or each.__name__ in names)]


def _victims(day: DaysWork) -> list[StallingHost]:
    """Return the leader, any one host, or sometimes several."""
    leader, dice = day.cluster.leader(), day.rng.random()
    if leader is not None and dice < 0.3:
        return [leader]
    return day.rng.sample(day.hosts, 1 if day.is_lone or dice < 0.8 else day.rng.choice((2, 3)))


def _duration_s(day: DaysWork) -> float:
    return day.rng.uniform(*day.rng.choice(((0.5, 2), (0.5, 2), (2, 8), (2, 8), (8, SHORT_S), (SHORT_S, 60))))


def _stall_s(day: DaysWork) -> float:
    is_asleep = day.is_lone and day.rng.random() < 0.2
    return day.rng.uniform(60, 1_000) if is_asleep else _duration_s(day)


def _last(day: DaysWork, hosts: list[StallingHost], seconds: float, *, is_grave: bool) -> None:
    """Let the trouble last. A grave one may cost the runs of its hosts, and a long loss of the majority all runs."""
    began_s = day.now_s
    day.cluster.note("lasts", round(seconds, 3), *[host.name for host in hosts])
    day.wait(seconds)
    if is_grave:
        day.tally["grave_troubles"] += 1
        day.watch.excuse(day.hosts if len(hosts) > 1 and seconds > SHORT_S else hosts, began_s)


def _crash(day: DaysWork, *, power: bool) -> None:
    hosts, seconds = _victims(day), _duration_s(day)
    for host in hosts:
        host.kill(power=power)
    _last(day, hosts, seconds, is_grave=power or seconds > SHORT_S)
    for host in hosts:
        host.start()


def _restart(day: DaysWork, hosts: list[StallingHost]) -> None:
    for host in hosts:
        host.kill()
        day.cluster.time.after(0.1, host.start)


def _jump(day: DaysWork, hosts: list[StallingHost], step_ms: int) -> None:
    day.cluster.note("clocks jump", step_ms)
    for host in hosts:
        host.wall_offset_ms += step_ms
    _last(day, hosts, day.rng.uniform(1, 8), is_grave=False)
    for host in hosts:
        host.wall_offset_ms -= step_ms
