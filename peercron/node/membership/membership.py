"""Manages this node's own membership. On the leader, it also changes the members and removes dead ones."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from peercron.clock import Clock
from peercron.consensus.configurations import decode
from peercron.consensus.driver import Driver
from peercron.consensus.log_entry import BATCH, CONFIGURATION, Entry
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import OpenSession
from peercron.core.stored_format import TAGS
from peercron.errors import TooOld
from peercron.formats.wire.codec import UnknownRow, unpack_proposal
from peercron.formats.wire.untyped_msgpack import unpack
from peercron.node.data_dir.data_dir import Identity
from peercron.node.leader.leader_requests import LeaderRequests
from peercron.node.membership.changes import MembershipChanges
from peercron.node.membership.dead_removal import DeadMemberRemoval
from peercron.node.membership.inherited_drains import InheritedDrains
from peercron.node.membership.last_seen import LastSeen
from peercron.node.membership.own_membership import OwnMembership
from peercron.node.replication.proposals import Submit
from peercron.system.config.settings import Settings

#: How long the leader waits for the removal of a dead member before it tries again.
REMOVE_S: Final = 5.0


class Membership:
    """Manages this node's own membership. On the leader, it also handles membership changes and removes dead members.

    Args:
        settings: the node's settings.
        identity: the node's identity, from its data directory.
        driver: the node's consensus.
        clock: monotonic time.
        state: returns the replicated state.
        requests: sends requests to the leader.
        submit: proposes a command.
        resign: starts to hand leadership to another member.
        session_reported: called when a peer suspects that a second process uses this node's id. The argument is the
            number of the session that the second process opened.
    """

    def __init__(
        self,
        *,
        settings: Settings,
        identity: Identity,
        driver: Driver,
        clock: Clock,
        state: Callable[[], ClusterState],
        requests: LeaderRequests,
        submit: Submit,
        resign: Callable[[], None],
        session_reported: Callable[[int], None],
    ) -> None:
        self._driver, self._clock = driver, clock
        changes = MembershipChanges(driver, state, resign, requests, own_name=lambda: self.own.name)
        self.own: OwnMembership = OwnMembership(
            settings=settings,
            identity=identity,
            driver=driver,
            requests=requests,
            drains=InheritedDrains(driver, state, submit, clock),
            state=state,
            on_reconfigured=changes.reconfigured,
            logged_incarnations=incarnations(driver.replica.unapplied, state().recoveries),
            session_reported=session_reported,
        )
        self.last_seen = LastSeen()
        after_ms = settings.remove_dead_after_ms
        self._dead_removal = DeadMemberRemoval(
            None if after_ms is None else after_ms / 1000,
            driver,
            self.last_seen,
            lambda member: self.own.remove(member, REMOVE_S),
        )

    def check(self) -> None:
        """Record which members are connected, and remove a dead one if that is configured. Called every two seconds."""
        replica, now_s = self._driver.replica, self._clock.monotonic()
        members = [seat.id for seat in replica.configuration.seats]
        self.last_seen.update(members, (replica.me, *self._driver.connected), now_s)
        self.last_seen.set_leading(now_s, leading=replica.kernel.noop_applied)
        self._dead_removal.check(now_s)

    def close(self) -> None:
        self._dead_removal.close()


# Finds the id of each member's data directory in the uncommitted log.
#
# After a restart, a node has only the state of its last snapshot, until a leader says how far the log is committed.
# Suppose that the other members have lost their data meanwhile. Then their majority can begin a new log under the same
# cluster id. Members compare logs only by index and term, so the node could mistake the new log for its old one.
#
# To prevent this, the node rejects members whose data directory was replaced. For that it needs the id of each member's
# old directory. The state may not contain this id yet, so the node also looks for it in the uncommitted log.

#: Every command that opens a session contains these bytes, so log entries without them need not be decoded.
_MARK = TAGS[OpenSession].encode()


def incarnations(entries: Iterable[Entry], recoveries: int) -> dict[str, str]:
    """Return member id -> incarnation, which is the id of the member's data directory.

    The incarnation is taken from the first entry that opens a session of the member. If the entries contain a recovery
    of the cluster, only the sessions after it count.

    Args:
        entries: the log entries that have not been applied to the state yet.
        recoveries: how often the cluster had been recovered before the first of these entries.
    """
    found: dict[str, str] = {}
    for command, _, _ in entries:
        try:
            if command[:1] == CONFIGURATION and (after := decode(command).recoveries) != recoveries:
                recoveries = after
                found.clear()
            elif command[:1] == BATCH and _MARK in command:
                for member, incarnation in _opened(command):
                    found.setdefault(member, incarnation)
        except (TooOld, UnknownRow, ValueError, TypeError):
            continue  # the state machine reports unreadable entries when it applies them
    return found


def _opened(command: bytes) -> Iterable[tuple[str, str]]:
    _, _, payloads = unpack(command[len(BATCH) :])
    opened = (unpack_proposal(payload).command for payload in payloads if _MARK in payload)
    return [(c.info.id, c.info.incarnation) for c in opened if isinstance(c, OpenSession) and c.info.incarnation]
