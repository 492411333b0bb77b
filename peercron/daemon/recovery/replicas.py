"""How a node enters its cluster, and what it does when the majority is lost. This matters most without volumes."""

from __future__ import annotations

import asyncio
import logging
import os
import shlex
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final

from peercron.clock import SystemClock
from peercron.core.model.members import VOTING, Role
from peercron.daemon.recovery.recovery import MAJORITY_LOST, RECOVERY_REQUESTED, SurvivingMember
from peercron.errors import ConfigError, DiskFull, Problem
from peercron.node import Node
from peercron.node.data_dir.data_replacement import finish_replacement, is_being_replaced
from peercron.node.data_dir.open_data_dir import DISCARDING, discard_founding
from peercron.node.injected_dependencies import NodeDependencies
from peercron.node.membership.bootstrap import Member
from peercron.node.membership.discovery import find_cluster, listed_addresses, look_at
from peercron.node.membership.join import join
from peercron.node.membership.rejoin import RECOVERED_ELSEWHERE, prepare_rejoin
from peercron.node.membership.successor import PREDECESSOR, as_successor
from peercron.node.membership.survivors import Step, Survivor
from peercron.system import periodic
from peercron.system.config.kept_tls import keep_tls
from peercron.system.config.settings import Settings
from peercron.system.host.file_status import exists
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.service_steps import RECOVER, RESTART, advised
from peercron.units import counted

log = logging.getLogger(__name__)

#: With --expect, a node that is not admitted within this time looks for its cluster again.
JOIN_S: Final = 20.0
#: Pause between two looks at the leader, and at the other replicas while there is none.
LOOK_S: Final = 1.0
#: A node without a leader names the remedy after the first time, and again after each further one.
FIRST_WARNING_S, WARN_EVERY_S = 15.0, 60.0
#: A replica that was admitted, but has got neither the log nor a leader for this long, looks for its cluster again.
NO_LOG_S: Final = 30.0
#: The last voter waits this long for a successor. If it knows of no other replica, it waits only NO_SUCCESSOR_S.
HAND_OVER_S, NO_SUCCESSOR_S = 25.0, 3.0
#: A former leader goes on calling new replicas for this long, so that an election leaves no gap.
CALL_ON_S: Final = 5.0


def prepare_data_dir(settings: Settings, dependencies: NodeDependencies) -> Settings:
    """Carry out what an earlier process has decided about the node's data. Return the settings that follow from it."""
    if is_being_replaced(settings.data_dir):
        with closing(dependencies.data_dir()):
            finish_replacement(settings.data_dir)
    if os.path.lexists(settings.data_dir / DISCARDING):
        with closing(dependencies.data_dir()) as data_dir:
            discard_founding(dependencies, data_dir)
    if settings.rejoin:
        settings = prepare_rejoin(settings, dependencies)
    if not os.path.lexists(settings.data_dir / PREDECESSOR):
        return settings
    with closing(dependencies.data_dir()) as data_dir:
        return as_successor(settings, data_dir)


async def enter_cluster(dependencies: NodeDependencies, certificates: NodeCertificates | None) -> Settings:
    """Return the settings with which the node starts, once it is a member or a founder.

    Raises ClusterWithoutTls if the node must begin again, without TLS.
    """
    given = dependencies.settings
    with closing(dependencies.data_dir()) as data_dir:
        try:
            keep_tls(data_dir, uses_tls=given.uses_tls)
        except DiskFull:  # a member must start on a full disk too
            if given.may_drop_tls:
                raise
    if given.may_drop_tls and not given.expect:
        await look_at(given.peers, given, certificates)  # this founder may be late
    while True:
        settings = await find_cluster(given, dependencies, certificates) if given.expect else given
        with closing(dependencies.data_dir()) as data_dir:
            if not settings.join and data_dir.read() is None:
                settings = _as_founder(settings)
            if not settings.join:
                return settings
            with suppress(TimeoutError):
                async with asyncio.timeout(JOIN_S if given.expect else None):
                    return await join(settings, data_dir, dependencies.fresh_id, certificates)


def _as_founder(settings: Settings) -> Settings:
    """Warn that the node founds a cluster. With `--bootstrap 0`, let it join the other peers instead."""
    if settings.bootstrap:
        # One of several listed founders may be late, and the cluster may exist already.
        if settings.expect or (settings.has_parent and len(settings.peers) == 1):
            reason = f"peercron has created a new, empty cluster in {settings.data_dir}, as it does at its first start"
            advice = (
                "if this is not the first start, the earlier data was not found, and its waiting calls, stored jobs "
                "and history are missing: keep this folder across deployments, in a container on a volume"
            )
            log.warning("cluster_founded", extra={"reason": reason, "advice": advice})
        return settings
    if not (others := tuple(peer for peer in settings.peers if peer != settings.self_address)):
        problem = f"is 0, but {settings.data_dir} has no data; bring back the data, or allow a new cluster with 1"
        raise ConfigError([Problem("--bootstrap", problem)])
    return replace(settings, peers=(), join=others)


class Replica:
    """The duties of a running node whose host may not come back. `names` are the names in DNS of all replicas."""

    def __init__(self, node: Node, names: tuple[str, ...], certificates: NodeCertificates | None) -> None:
        self._node, self._names, self._certificates = node, names, certificates
        self._settings = node.settings
        #: True: the node must stop, and then be recovered.
        self.recovers = False
        #: Addresses in DNS that no seat has, but at which a member of a cluster has answered.
        self._other_members: set[str] = set()
        self._calls_until_s = float("-inf")
        self._had_successor = False

    async def call_new_replicas(self) -> None:
        """Keep new replicas from founding a second cluster. Runs for ever, and must go on while the node stops.

        In a rolling update, DNS drops the old replicas before they have finished their work, so the new replicas cannot
        find them. The leader therefore contacts each new replica, which remembers the caller and contacts it in return.
        """
        while self._names:
            await self._call_if_hidden()
            await asyncio.sleep(LOOK_S)

    async def _call_if_hidden(self) -> None:
        node = self._node
        if node.leadership.leader == node.member_id:
            self._calls_until_s = node.clock.monotonic() + CALL_ON_S
        if node.clock.monotonic() > self._calls_until_s:
            return
        listed = set(await listed_addresses(self._names))
        self._other_members &= listed
        if not self._other_members and listed.isdisjoint(seat.address for seat in node.status.seats):
            answers = await look_at(listed, self._settings, self._certificates)
            self._other_members = {address for address, answer in answers.items() if isinstance(answer, Member)}

    async def watch_majority(self) -> None:
        """Name the remedy while the majority is lost. Return when this node must recover the cluster."""
        try:
            while not self.recovers:
                self._clear_notes()
                await periodic.pause(LOOK_S)
                if self._node.membership.own.had_leader:
                    self.recovers = await self._without_leader()
        finally:
            self._clear_notes()

    def recover(self) -> None:
        """Make the stopped node the only member of a new cluster. Raises DataDirError and OSError."""
        with closing(SurvivingMember(self._settings.data_dir)) as survivor:
            members = ", ".join(survivor.findings.members)
            survivor.force_new_cluster(SystemClock().wall_ms())
        reason = f"this node has recovered the cluster of {members} from its own log; later changes are lost"
        log.error("cluster_recovered", extra={"reason": reason})

    async def _without_leader(self) -> bool:
        """Return False when there is a leader, and True when this node must recover the cluster."""
        node, after_ms = self._node, self._settings.recover_after_ms
        survivor = Survivor(self._settings.self_address, None if after_ms is None else after_ms / 1000)
        began_s = node.clock.monotonic()
        warn_s = began_s + FIRST_WARNING_S
        while node.leadership.leader is None:
            now_s, own = node.clock.monotonic(), node.membership.own
            if own.seat is None and self._names and now_s - began_s > NO_LOG_S:
                own.give_up("its cluster was lost before this node had got the log")
            elif own.seat is not None:
                step = await self._look(survivor) if self._names else Step.WAIT
                is_wanted = step is Step.RECOVER or exists(self._settings.data_dir / RECOVERY_REQUESTED)
                if step is Step.REJOIN:
                    own.give_up(RECOVERED_ELSEWHERE)
                elif is_wanted and node.leadership.leader is None:
                    return True
                elif now_s >= warn_s:
                    warn_s = now_s + WARN_EVERY_S
                    self._name_remedy()
            await asyncio.sleep(LOOK_S)
        return False

    async def _look(self, survivor: Survivor) -> Step:
        node, listed = self._node, await listed_addresses(self._names)
        voters = [seat.address for seat in node.status.seats if seat.role in VOTING]
        answers = await look_at({*listed, *voters}, self._settings, self._certificates)
        return survivor.decide(node.membership.own.answer, voters, listed, answers, node.clock.monotonic())

    def _name_remedy(self) -> None:
        settings = self._settings
        remedy = advised(
            "start the missing nodes again; if they are gone for good, see `peercron recover --help`", RESTART, RECOVER
        )
        if self._names:
            with suppress(OSError):
                (settings.data_dir / MAJORITY_LOST).write_text(settings.cluster, encoding="utf-8")
            words = ["--force-new-cluster", "--data-dir", str(settings.data_dir), "--confirm", settings.cluster]
            remedy = (
                f"if they are gone for good, run this in the replica with the highest `last`: peercron recover "
                f"{shlex.join(words)}; calls that only they have are lost then"
            )
        index, term = self._node.driver.replica.journal.last
        reason = f"no job runs: {self._node.status.missing_voters()}"
        log.error("majority_lost", extra={"reason": reason, "advice": remedy, "last": f"term {term}, entry {index}"})

    def _clear_notes(self) -> None:
        for name in (MAJORITY_LOST, RECOVERY_REQUESTED):
            with suppress(OSError):
                (self._settings.data_dir / name).unlink()

    async def wait_for_successor(self, began_s: float) -> bool:
        """Wait until another replica votes, or else log what is lost. Return whether this node should try to leave.

        Args:
            began_s: when this node began to stop. If its jobs have taken all the time, it still gets one try.
        """
        node = self._node
        while True:
            has_time = node.clock.monotonic() < began_s + HAND_OVER_S and not node.hurry.is_set()
            others = [seat for seat in node.status.seats if seat.id != node.member_id]
            if any(seat.role is Role.VOTER for seat in others):
                is_first, self._had_successor = not self._had_successor, True
                return has_time or is_first
            if not has_time:
                break
            listed = {*await listed_addresses(self._names)} - {self._settings.self_address}
            answers = await look_at(listed, self._settings, self._certificates)
            if not others and not answers and node.clock.monotonic() > began_s + NO_SUCCESSOR_S:
                break
            await asyncio.sleep(LOOK_S / 5)
        state = node.machine.state
        data = f"{counted(state.item_count, 'queued call')}, {counted(len(state.jobs), 'job')}"
        reason = f"no replica has taken over {data} and {counted(state.key_count, 'key')}"
        advice = f"they are lost unless {self._settings.data_dir} is kept; jobs that the code defines come back"
        log.error("cluster_not_handed_over", extra={"reason": reason, "advice": advice})
        return False
