"""Fixed mistakes under the checks of `--work operator`."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from unittest.mock import patch
from urllib.parse import urlsplit

from peercron.core.commands.runs import RunJob
from peercron.core.model.jobs import Definition
from peercron.core.model.triggers import EveryTrigger, ManualTrigger
from peercron.node.restores.snapshot_restore import restore_snapshot
from peercron.worker.voter_search import VoterAddresses
from tests.sim.nodes.clients import put_job, write
from tests.sim.nodes.faultless_cluster import QuietCluster
from tests.sim.nodes.modes.jobs import NEVER_OF_TERM, chance
from tests.sim.nodes.operator import mistakes
from tests.sim.nodes.operator.hosts import serves
from tests.sim.nodes.operator.site import Site, Violated
from tests.sim.nodes.recovery import recover
from tests.sim.nodes.workers.hosts import CREATE_TOKENS, WEB
from tests.sim.nodes.workload import Work


class FirstChoices:
    """Replaces the dice of the operator: he takes the first of all choices, and the least of all times."""

    def choice(self, choices):
        return choices[0]

    def sample(self, choices, count):
        return choices[:count]

    def uniform(self, least, _):
        return least

    randint = uniform

    def random(self):
        return 0.0


class Scene(QuietCluster):
    def prepare(self) -> None:
        self.site = Site(Work(self.clients, 0))
        self.site.rng = FirstChoices()


def play(scene: Callable[[Site], None]) -> set[str]:
    """Return the kinds of violations in a scene with three voters and two workers."""
    site = Scene().site
    for command in CREATE_TOKENS[:2]:
        site.ask(write(command), "token create")
    for _ in range(2):
        site.new_worker().switch_on()
    site.ask(put_job(Definition("tick", EveryTrigger(5_000), chance(0.1, 0.1))), "job add")
    site.require(lambda: all(map(serves, site.workers)), "the workers")
    with suppress(Violated):
        scene(site)
    return {finding.kind for finding in site.cluster.findings}


def _add_long_job(site: Site, **keys) -> None:
    task = chance(1_000, 1_000, term_s=NEVER_OF_TERM)
    site.ask(put_job(Definition("long", ManualTrigger(), task, kill_grace_ms=3_000, **keys)), "job add")


def _begin_long_run(site: Site):
    """Return the host of the attempt."""
    site.ask(write(RunJob("default/long")), "run")
    site.wait(2)
    (name,) = (one.host for one in site.watch.alive if one.job_key == "default/long")
    return (site.cluster.hosts | site.fleet.hosts)[name]


def a_voter_with_a_copied_name_is_made_leader(site: Site) -> None:
    mistakes.copy_name_to_voter(site, True)


def all_voters_get_other_names(site: Site) -> None:
    site.end_process = lambda host: host.kill()  # so that no voter gives up its name first
    mistakes.mix_up_names_of_voters(site, True)


def a_voter_stops_behind_dead_addresses(site: Site) -> None:
    """The worker shuffles its addresses. Here the dead ones come first."""
    _add_long_job(site, workers=(WEB,), lost_after_ms=0)
    host, to_try = _begin_long_run(site), VoterAddresses.to_try
    url, dead = host.process.worker.session.url, ("gone0", "gone1", "gone2")
    voter = site.cluster.hosts[urlsplit(url).hostname]
    site.cluster.network.powered_off.update(dict.fromkeys(dead))
    dead_urls = [url.replace(voter.name, name) for name in dead]
    with patch.object(VoterAddresses, "to_try", lambda *given: dead_urls + to_try(*given)):
        mistakes.stop_voter_and_keep(site, voter, [one for one in site.watch.alive if one.host == host.name])


def a_busy_voter_is_removed(site: Site, **keys) -> None:
    _add_long_job(site, **keys)
    mistakes.remove_and_await_report(site, _begin_long_run(site))


def a_busy_worker_is_removed(site: Site) -> None:
    a_busy_voter_is_removed(site, workers=(WEB,))


def a_survivor_has_missed_a_run(site: Site) -> None:
    survivor = site.voters[0]
    _add_long_job(site, workers=(WEB,), lost_after_ms=0)
    site.wait(1)
    site.stop(survivor)
    site.wait(5)
    _lose_voters_while_a_worker_hangs(site, _begin_long_run(site))
    site.watch.log_ends_at(recover(survivor))
    site.cluster.hosts = {survivor.name: survivor}
    survivor.switch_on()
    _run_again(site)


def _lose_voters_while_a_worker_hangs(site: Site, worker) -> None:
    """The other worker stops, so that it asks the new cluster at once when it starts."""
    site.stop(next(host for host in site.workers if host is not worker))
    worker.pause(1_000)
    for host in site.voters:
        host.retired = True
        host.kill()


def _run_again(site: Site) -> None:
    site.require(lambda: all(map(serves, site.voters)), "the new cluster")
    for host in site.fleet.hosts.values():
        host.switch_on()
    site.wait(3)
    site.ask(write(RunJob("default/long")), "run", accept=("conflict",))
    site.wait(4 * site.fleet.lease_s)


def _restore(site: Site, backup) -> None:
    index, upload = backup
    site.cluster.forget_log(after=0)
    site.watch.log_ends_at(index)
    mistakes._found_cluster(site, list(site.cluster.hosts.values()))
    site.ask(partial(restore_snapshot, upload=upload, force=False), "snapshot restore")
    _run_again(site)


def a_backup_has_missed_a_run(site: Site) -> None:
    _add_long_job(site, workers=(WEB,), lost_after_ms=0)
    backup = mistakes._take_backup(site)
    _lose_voters_while_a_worker_hangs(site, _begin_long_run(site))
    _restore(site, backup)


def a_backup_has_a_patient_run(site: Site) -> None:
    _add_long_job(site, workers=(WEB,), lost_after_ms=600_000)
    worker = _begin_long_run(site)
    backup = mistakes._take_backup(site)
    _lose_voters_while_a_worker_hangs(site, worker)
    _restore(site, backup)
