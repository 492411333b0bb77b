"""The mistakes and recipes of an operator. Each function makes one, and mends it as the manual says.

Each gets the site, and whether it is calm: no fault happens beside the mistake, so that tight times must hold.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from urllib.parse import urlsplit

from peercron.node import NodeApi
from peercron.node.restores.snapshot_restore import END_RUNS_S, RETRY_S, SnapshotUpload, restore_snapshot
from tests.sim.nodes.guardian import AttemptRecord
from tests.sim.nodes.operator.hosts import AnyHost, MemberHost, copy_directory, serves
from tests.sim.nodes.operator.site import Site
from tests.sim.nodes.operator.watch import HEALTHY_WITHOUT_SLOT_S
from tests.sim.nodes.recovery import recover, save

#: A removed node that is alive must have ended its attempts within this time.
REMOVED_ENDS_S = 15.0
#: The log must then end them within this time. It is shorter than any lease.
REPORTED_S = 3.0
#: A hand-over, or an election, and the next slot fit into this time.
NEXT_SLOT_S = 12.0


# Names.


def copy_name_to_voter(site: Site, is_calm: bool) -> None:
    """Restart a voter with the name of another node, and let it lead."""
    host, other = site.rng.sample(site.voters, 2)
    own_name, node_id = host.node_name, host.node_id
    host.may_exit = True
    site.rename(host, site.rng.choice((other, other, site.rng.choice(site.workers))).node_name)
    site.wait(site.rng.uniform(3, 8))
    if (leader := site.cluster.leader()) is not None:
        leader.process.loop.call_soon(leader.node.leadership.begin_hand_over, node_id)
    site.wait(2.0)
    since_s = site.now_s
    if not site.wait(HEALTHY_WITHOUT_SLOT_S + NEXT_SLOT_S, lambda: site.watch.planned_s > since_s) and is_calm:
        site.fail("no progress", f"two voters are well, but no slot was planned since {since_s:.3f}s")
    site.rename(host, own_name)
    host.may_exit = False


def mix_up_names_of_voters(site: Site, _: bool) -> None:
    """Restart each voter with the name of the next one. If no voter can plan then, none may call that healthy."""
    hosts = site.voters
    names = [host.node_name for host in hosts]
    for host, name in zip(hosts, (*names[1:], names[0]), strict=True):
        site.rename(host, name)
    since_s = site.now_s
    site.wait(HEALTHY_WITHOUT_SLOT_S + NEXT_SLOT_S, lambda: site.watch.planned_s > since_s)
    for host, name in zip(hosts, names, strict=True):
        site.rename(host, name)


def copy_name_to_worker(site: Site, is_calm: bool) -> None:
    """Restart a worker with the name of another node."""
    host, other = site.rng.sample(site.workers, 2)
    own_name, host.may_exit = host.node_name, True
    owner = site.rng.choice((other, site.rng.choice(site.voters)))
    with _mending_replacement(site, owner, is_calm):
        site.rename(host, owner.node_name)
        site.wait(site.rng.uniform(2, 15))
        site.rename(host, own_name)
    host.may_exit = False


def copy_unit_to_new_host(site: Site, is_calm: bool) -> None:
    """Start a new voter or worker with an empty directory, but with the name of a node that runs."""
    owner = site.rng.choice([*site.voters, *site.workers])
    host = site.rng.choice((site.new_voter, site.new_worker))(owner.node_name)

    def bring_back_if_advised() -> None:
        if host.retired and isinstance(host, MemberHost) and site.needs_all_voters():
            site.cluster.note("operator", f"brings back {host.name}")
            host.switch_on()

    with _mending_replacement(site, owner, is_calm):
        host.may_exit = True
        host.switch_on()
        site.wait(site.rng.uniform(3, 15), lambda: host.retired)
        node_id = host.node_id
        site.stop(host)
        if node_id is not None:
            site.remove(host, node_id, bring_back_if_advised)
        if not host.retired:
            site.stop(host)


@contextmanager
def _mending_replacement(site: Site, owner: AnyHost, is_calm: bool) -> Iterator[None]:
    """A worker that a fault keeps offline is replaced by a new one with its name. Then it needs an empty directory."""
    if is_calm or isinstance(owner, MemberHost):
        yield
        return
    node_id, owner.may_exit = owner.node_id, True
    yield
    if (row := site.state.workers.get(node_id)) is None or row.removed:
        site.stop(owner)
        site.require(lambda: all(map(serves, site.workers)), "that the other workers have their own names")
        site.install(owner)
    elif owner.retired:
        site.fail("exits without cause", f"{owner.name} has exited, but was not replaced")
    owner.may_exit = False


# Data directories.


def copy_directory_of_worker(site: Site, _: bool) -> None:
    original = site.rng.choice(site.workers)
    _start_both(site, original, site.new_worker(original.node_name), is_running=site.rng.random() < 0.5)


def copy_directory_of_voter(site: Site, _: bool) -> None:
    original = site.rng.choice(site.voters)
    _start_both(site, original, site.new_voter(original.node_name), is_running=site.rng.random() < 0.5)


def _start_both(site: Site, original: AnyHost, twin: AnyHost, *, is_running: bool) -> None:
    """Start a copy beside its original. One of them must exit, and the other one stay."""
    original.may_exit = twin.may_exit = True
    if not is_running:
        site.end_process(original)
    copy_directory(original, twin)
    for host in site.rng.sample((original, twin), 2):
        site.wait(site.rng.choice((0.0, 0.05, 1.0, 6.0)))
        if host is twin or not is_running:
            host.switch_on()
    site.require(lambda: original.retired or twin.retired, f"the exit of {original.name} or {twin.name}")
    if original.retired and twin.retired:
        site.fail("copied", f"both {original.name} and {twin.name} have exited")
    (twin if original.retired else original).may_exit = False


# Addresses.


def move_voter(site: Site, _: bool) -> None:
    """Move the directory of a voter to another address. The old address stays in the units of all other nodes."""
    old = site.rng.choice(site.voters)
    site.end_process(old)
    new = site.new_voter(old.node_name)
    copy_directory(old, new)
    if site.rng.random() < 0.5:
        old.switch_off()
    new.switch_on()


def stop_voter_behind_dead_addresses(site: Site, is_calm: bool) -> None:
    """Leave dead addresses in the --addr of a worker, and stop its voter in order. That must end none of its runs."""
    host = site.rng.choice(site.workers)
    site.stop(host, restart=True)
    dead = [f"gone{number}" for number in range(site.rng.randint(2, 3))]
    site.cluster.network.powered_off.update(dict.fromkeys(dead))
    host.voters = (*dead, site.rng.choice(site.voters).name)
    host.switch_on()
    site.require(lambda: serves(host), f"a voter for {host.name}")
    name, since_s = urlsplit(host.process.worker.session.url).hostname, site.now_s
    site.wait(15, lambda: any(one.host == host.name and one.start_s > since_s for one in site.watch.alive))
    young = [one for one in site.watch.alive if one.host == host.name and one.start_s > since_s]
    stop_voter_and_keep(site, site.cluster.hosts[name], young if is_calm else [])


def stop_voter_and_keep(site: Site, voter: MemberHost, attempts: list[AttemptRecord]) -> None:
    site.stop(voter)
    site.wait(site.fleet.lease_s)
    voter.switch_on()
    for one in attempts:
        if one.end_s < math.inf and not one.succeeded:
            site.fail("ended by a stop", f"{voter.name} has stopped in order, and {one} has ended")


# Removals.


def remove_live_node(site: Site, is_calm: bool) -> None:
    """Remove a voter or worker that runs. It must end its attempts and report that, so that their jobs go on."""
    host = _busy_host(site)
    if is_calm:
        remove_and_await_report(site, host)
    else:
        site.remove(host, host.node_id)
    site.replace(host)


def remove_and_await_report(site: Site, host: AnyHost) -> None:
    site.remove(host, node_id := host.node_id)
    held = [one for one in site.watch.alive if one.host == host.name]
    tokens = {one.token for one in site.cluster.ran if one.host == host.name}
    site.require(lambda: all(one.end_s < math.inf for one in held), f"the end of {held}", REMOVED_ENDS_S)
    if not site.wait(REPORTED_S, lambda: not tokens & _live_tokens(site, node_id)):
        site.fail("blocked by a removal", f"the log still waits for {_live_tokens(site, node_id)} of {host.name}")
    site.tally["attempts_of_removed_nodes"] += len(held)


def remove_silent_node(site: Site, _: bool) -> None:
    """Remove a voter or worker that is dead, or only cut off. Sometimes also confirm that it is down."""
    host = _busy_host(site)
    node_id, is_dead, network = host.node_id, site.rng.random() < 0.5, site.cluster.network
    ways = [(host.name, other)[::step] for other in site.cluster.hosts for step in (1, -1) if other != host.name]
    if is_dead:
        site.end_process(host)
    else:
        site.cluster.note("cut off", host.name)
        host.retired = True
        for way in ways:
            network.block(*way)
        network.lasting.update(ways)
    was_needed = False

    def connect() -> None:
        network.lasting.difference_update(ways)
        for way in ways:
            network.unblock(*way)

    def bring_back_if_advised() -> None:
        nonlocal was_needed
        if not was_needed and isinstance(host, MemberHost) and site.needs_all_voters():
            site.cluster.note("operator", f"brings back {host.name}")
            was_needed = True
            connect()
            host.switch_on()

    site.wait(site.rng.uniform(0, 10))
    site.remove(host, node_id, bring_back_if_advised)
    if was_needed:
        site.replace(host)
        return
    site.wait(site.rng.uniform(0, site.fleet.lease_s))
    if site.rng.random() < 0.3:
        site.watch.confirmed_down(host.name)
        site.confirm_down(node_id)
    connect()
    if is_dead and site.rng.random() < 0.5:
        host.switch_on()
        site.require(lambda: host.retired, f"the exit of the removed {host.name}")
    site.replace(host)


def _busy_host(site: Site) -> AnyHost:
    """Return a voter or a worker that runs, if possible one with a live attempt."""
    busy = {one.host for one in site.watch.alive}
    hosts = site.rng.choice((site.voters, site.workers))
    return site.rng.choice([host for host in hosts if host.name in busy] or hosts)


def _live_tokens(site: Site, node_id: str) -> set[int]:
    """An earlier member on the same host does not count, because this node cannot report its attempts."""
    return set(site.state.live_attempts.get(node_id, {}).values())


# Disasters.


def recover_from_survivor(site: Site, _: bool) -> None:
    """Lose the majority for good, and make a survivor a new cluster. Its log may lack the last seconds."""
    survivor, straggler, *lost = site.rng.sample(site.voters, len(site.voters))
    if site.rng.random() < 0.8:
        site.end_process(survivor)
        since_s = site.now_s
        site.wait(20, lambda: any(one.start_s > since_s for one in _alive_on_workers(site)))
        site.wait(site.rng.uniform(0, 4))
    for host in lost:
        _lose(site, host)
    straggler.retired = True
    if site.rng.random() < 0.6:  # otherwise it runs on, without a majority
        _lose(site, straggler)
    _delay_a_worker(site)
    site.stop(survivor)
    site.require(lambda: site.cluster.leader() is None, "the end of the old leader")
    site.wait(site.rng.choice((0.5, site.rng.uniform(0.5, 20))))
    site.cluster.note("operator", f"recover {survivor.name}")
    survivor.repair_disk()
    site.watch.log_ends_at(recover(survivor))
    site.cluster.hosts = {survivor.name: survivor}
    survivor.switch_on()
    for host in (straggler, *lost):
        site.new_voter(host.node_name).switch_on()
    _tell_workers(site)


def restore_into_new_cluster(site: Site, _: bool) -> None:
    """Lose all voters, and restore a backup that is some seconds old into new ones, at the same addresses or others."""
    index, upload = _take_backup(site)
    old, keeps_addresses = site.voters, site.rng.random() < 0.5
    for host in site.cluster.hosts.values():
        host.switch_off()  # the first step of the recipe
    workers = site.workers
    _delay_a_worker(site)
    for host in workers:
        host.may_exit = True
    site.wait(site.rng.uniform(0.5, 10))
    site.cluster.forget_log(after=0)
    site.watch.log_ends_at(index)
    new = old if keeps_addresses else [site.new_voter(host.node_name) for host in old]
    _found_cluster(site, new)
    site.ask(partial(restore_snapshot, upload=upload, force=False), "snapshot restore", accept=("conflict",))
    _tell_workers(site)
    for host in workers:
        if site.rng.random() < 0.1:  # as for a worker that is newer than the backup
            site.stop(host)
            site.install(host)
    site.wait(3.0)  # a worker that has asked before the restore exits within this time
    for host in workers:
        host.may_exit = False
        if host.retired:
            host.switch_on()


def restore_over_running_cluster(site: Site, _: bool) -> None:
    """Set the cluster back to a backup with `snapshot restore --force`."""
    _, upload = _take_backup(site)
    restore = partial(restore_snapshot, upload=upload, force=True)
    for accept in (("not_ready",), ()):
        site.confirm_dead_hosts(0)  # a restore waits for disconnected attempts, and says so
        if site.ask(restore, "snapshot restore --force", accept=accept, patience_s=END_RUNS_S + RETRY_S):
            break


def _take_backup(site: Site) -> tuple[int, SnapshotUpload]:
    """Return a backup with its log index, perhaps after it has become some seconds old."""

    async def backup(node: NodeApi) -> tuple[int, SnapshotUpload]:
        await node.read_barrier(5.0)
        return node.gauges().applied, await save(node)

    taken = site.ask(backup, "snapshot save")
    site.wait(site.rng.choice((0.0, site.rng.uniform(0, 15), site.rng.uniform(0, 30))))
    return taken


def _lose(site: Site, host: MemberHost) -> None:
    """Lose a voter for good: its machine, or only its process, whose guardian then still holds attempts."""
    host.retired = True
    if site.rng.random() < 0.5:
        host.switch_off()
    host.kill()


def _delay_a_worker(site: Site) -> None:
    """Often keep the worker with the newest attempt from returning for some leases, while its guardian holds it."""
    alive = _alive_on_workers(site)
    host = site.fleet.hosts[alive[-1].host] if alive else site.rng.choice(site.workers)
    away_s = site.rng.uniform(0.5, site.rng.choice((2.5, 5))) * site.fleet.lease_s
    match site.rng.choice(("none", "pause", "kill")):
        case "pause":
            host.pause(away_s)
        case "kill":
            host.kill()
            site.cluster.time.after(away_s, host.start)


def _alive_on_workers(site: Site) -> list[AttemptRecord]:
    return [one for one in site.watch.alive if one.host in site.fleet.hosts]


def _found_cluster(site: Site, hosts: list[MemberHost]) -> None:
    site.cluster.hosts = {host.name: host for host in hosts}
    site.cluster.addresses = tuple(host.address for host in hosts)
    for host in hosts:
        host.empty_directory()
        host.peers, host.join = site.cluster.addresses, ()
        host.switch_on()
    site.require(lambda: all(map(serves, hosts)), "a new cluster")


def _tell_workers(site: Site) -> None:
    """Restart each worker whose --addr names no voter any more, with the right addresses."""
    names = tuple(host.name for host in site.voters)
    site.wait(site.rng.choice((0.0, site.rng.uniform(0, 20))))
    for host in site.workers:
        if not set(host.voters) & set(names):
            site.stop(host, restart=True)
            host.voters = names
            host.switch_on()


Mistake = Callable[[Site, bool], None]

MISTAKES: tuple[Mistake, ...] = (
    copy_name_to_voter,
    mix_up_names_of_voters,
    copy_name_to_worker,
    copy_unit_to_new_host,
    copy_directory_of_worker,
    copy_directory_of_voter,
    move_voter,
    stop_voter_behind_dead_addresses,
    remove_live_node,
    remove_silent_node,
    recover_from_survivor,
    restore_into_new_cluster,
    restore_over_running_cluster,
)
#: Voters have no faults beside these. A copy that is cut off can lose acknowledged writes: see "What the cluster cannot
#: survive" in docs/recovery.md.
NEED_WELL_VOTERS = frozenset({copy_directory_of_voter})
