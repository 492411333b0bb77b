"""Fixed troubles under the checks of `--work days`."""

from __future__ import annotations

from collections import Counter

from peercron.core.commands.runs import RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from tests.sim.nodes.clients import write
from tests.sim.nodes.days.hosts import StallingHost
from tests.sim.nodes.days.watch import HEALTHY_WITHOUT_SLOT_S, TICK_MS, DayWatch
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.modes.jobs import NEVER_OF_TERM, chance


class Scene(QuietCluster):
    def prepare(self) -> None:
        self.cluster.hosts = {name: StallingHost(self.cluster, name) for name in self.cluster.hosts}
        self.watch = DayWatch(self.cluster, Counter())

    def begin_run(self) -> None:
        """Ask for a long run, which goes to a follower if there is one."""
        names = tuple(host.name for host in self.followers)
        self.put_job(Definition("long", ManualTrigger(), chance(90, 90, term_s=NEVER_OF_TERM), nodes=names))
        self.ask(self.leader, write(RunJob("default/long")))
        self.run(1)

    def violations(self) -> set[str]:
        self.watch.check_attempts()
        return {finding.kind for finding in self.cluster.findings}


def a_busy_host_stalls(members: int = 3, seconds: int = 15) -> Scene:
    scene = Scene(members)
    scene.begin_run()
    scene.cluster.hosts[scene.cluster.ran[0].host].stall(seconds)
    scene.run(seconds + 10)
    return scene


def a_lone_host_sleeps() -> Scene:
    return a_busy_host_stalls(1, 80)


def a_host_is_cut_off_as_its_attempt_starts() -> Scene:
    scene = Scene()
    scene.cluster.on_begin = lambda ran: scene.cut(scene.cluster.hosts[ran.host], scene.cluster.up)
    scene.begin_run()
    scene.run(15)
    return scene


def a_clock_jumps_and_returns() -> Scene:
    scene = Scene(1)
    scene.put_job(Definition("tick", EveryTrigger(TICK_MS), chance(0.1, 0.1)))
    scene.leader.wall_offset_ms = 7_200_000
    scene.run(6)
    scene.leader.wall_offset_ms = 0
    scene.run(2 * HEALTHY_WITHOUT_SLOT_S)
    return scene
