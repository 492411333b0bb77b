"""This node's own membership: its name and role, the connections it accepts, and when it must leave the cluster."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from typing import Any, Final, Protocol

from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import refusal_of_release
from peercron.core.model.members import Role, Seat
from peercron.core.queries.nodes.late_founders import joined_member
from peercron.errors import ProposalError, Refused
from peercron.formats.service_steps import step_views
from peercron.formats.wire.frames import Claim
from peercron.node.data_dir.data_dir import Identity, cluster_name, is_of_copy
from peercron.node.leader.leader_requests import LeaderRequests
from peercron.node.membership import last_reports
from peercron.node.membership.bootstrap import Member
from peercron.node.membership.inherited_drains import InheritedDrains
from peercron.node.membership.late_founders import runs_old_release
from peercron.system.config.settings import Settings
from peercron.system.net.address import split_address
from peercron.system.service_steps import Action, ServiceStep, advised, change_setting, remove

log = logging.getLogger(__name__)

#: Timeouts of one request to the leader: ADMIT_S to admit a new member, RESEAT_S to change this node's seat. A seat is
#: a member's entry in the Raft configuration.
ADMIT_S: Final = 5.0
RESEAT_S: Final = 5.0
#: How long this node waits before it asks again, if the leader has answered but the node's seat still differs from the
#: node's settings.
ANSWERED_PAUSE_S: Final = 10.0
#: Rejection codes that end this node's membership. Other codes, such as "certificate", are only logged.
FINAL: Final = frozenset({"removed", "wiped"})


class Connections(Protocol):
    """The connections to the other members."""

    def set_peers(self, peers: Mapping[str, tuple[str, int]], hints: tuple[tuple[str, int], ...] = ()) -> None: ...
    def review(self) -> None: ...


class OwnMembership:
    """This node as a member of its cluster. Implements `transport.PeerAdmission`.

    Args:
        settings: the node's settings.
        identity: the node's identity, from its data directory.
        driver: the node's consensus.
        requests: sends requests to the leader.
        drains: passes the drain of a member on to its successor.
        state: returns the replicated state.
        on_reconfigured: called when a new configuration is active or committed.
        logged_incarnations: member id -> id of its data directory, taken from log entries that are not applied yet.
            Used for members that the state does not list.
        session_reported: called when a peer suspects that a second process uses this node's id. The argument is the
            number of the session that the second process opened.
    """

    def __init__(
        self,
        *,
        settings: Settings,
        identity: Identity,
        driver: Driver,
        requests: LeaderRequests,
        drains: InheritedDrains,
        state: Callable[[], ClusterState],
        on_reconfigured: Callable[[], None],
        logged_incarnations: Mapping[str, str],
        session_reported: Callable[[int], None],
    ) -> None:
        self._settings, self._identity, self._driver, self._requests = settings, identity, driver, requests
        self._state, self._on_reconfigured, self._logged_incarnations = state, on_reconfigured, logged_incarnations
        self._session_reported, self._drains = session_reported, drains
        self._connections: Connections | None = None
        #: Why this node no longer belongs to the cluster. Empty: this node is a member, or is joining.
        self.expelled = ""
        #: The code of the reason in `expelled`.
        self.expelled_code = ""
        #: True if this node is leaving the cluster on purpose. Its removal is then not logged as an error.
        self.leaves = False
        #: Set when this node is expelled.
        self.ended = asyncio.Event()
        self._seen_revision = -1
        #: Answers the last report of a removed member. The node sets it, once it can propose commands.
        self.on_last_report: Callable[[Mapping[str, Any]], Awaitable[Mapping[str, Any]]] | None = None
        #: Set when this node's seat may differ from its settings.
        self._seat_changed = asyncio.Event()
        self._seat_changed.set()
        self._hints = tuple(split_address(a) for a in (*settings.join, *settings.peers) if a != identity.address)

    @property
    def seat(self) -> Seat | None:
        """This node's seat in the newest configuration that it knows."""
        return self._driver.replica.configuration.seat(self._identity.member)

    @property
    def had_leader(self) -> bool:
        """Whether the cluster has had a leader, as far as this node knows.

        Always true for a node that joined an existing cluster. For a founder, it is true once the log has a second
        entry, because the first leader adds that entry.
        """
        return not self._identity.founded or self._driver.replica.journal.last[0] > 1

    @property
    def answer(self) -> Member:
        """The answer for a node that asks about this cluster."""
        replica = self._driver.replica
        (index, term), has_leader = replica.journal.last, replica.kernel.leader is not None
        return Member(
            self._identity.founders, self.had_leader, has_leader, replica.configuration.recoveries, (term, index)
        )

    @property
    def name(self) -> str:
        """The name from the settings, or else the name that the cluster gave this node."""
        seat = None if self._settings.name_given else self.seat
        return seat.name if seat is not None else self._settings.name

    @property
    def role(self) -> Role:
        if self._settings.role:
            return Role(self._settings.role)
        return self.seat.role if self.seat is not None else Role.VOTER

    def start(self, connections: Connections) -> None:
        """Connect to the members that the log lists, and also look for members at the --peers and --join addresses."""
        self._connections = connections
        self._connect()

    def after_turn(self, *, reconfigured: bool) -> None:
        """Adapt the connections if the members have changed. Called after each turn of the consensus loop."""
        assert self._connections is not None
        if reconfigured:
            self._connect()
            self._on_reconfigured()
            self._seat_changed.set()
            if self._driver.replica.removed:
                self._expel("removed", self._removed_text(self._identity.member))
        if self._state().roster_revision != self._seen_revision:
            self._seen_revision = self._state().roster_revision
            self._connections.review()

    async def keep_seat_current(self) -> None:
        """Ask the leader to change this node's seat whenever the seat differs from the settings. Runs for ever."""
        while True:
            self._seat_changed.clear()
            pause_s = await self._request_change() if self._seat_differs() else None
            try:
                async with asyncio.timeout(pause_s):
                    await self._seat_changed.wait()
            except TimeoutError:
                continue

    async def remove(self, member: str, timeout_s: float) -> None:
        """Remove a member and return when the removal is committed. Raises NoLeader, OutcomeUnknown or Refused."""
        if member != self._identity.member:
            await self._requests.ask("remove", member, timeout_s)
            return
        # When this node removes itself, the other members may reject its connections before the answer arrives.
        asking = asyncio.ensure_future(self._requests.ask("remove", member, timeout_s))
        ended = asyncio.ensure_future(self.ended.wait())
        try:
            await asyncio.wait({asking, ended}, return_when=asyncio.FIRST_COMPLETED)
            if asking.done():
                asking.result()
        finally:
            for task in (asking, ended):
                task.cancel()

    # The connections call these methods (`transport.PeerAdmission`).

    def rejection(self, claim: Claim) -> tuple[str, str] | None:
        """Return (code, reason) if the peer must be rejected, or None if it may connect.

        A peer is rejected if it was removed from the cluster, if its data directory was replaced, or if it is too old.
        """
        state = self._state()
        if claim.member in state.removed:
            return "removed", self._removed_text(claim.member)
        row = joined_member(state, claim.member)
        known = row.info.incarnation if row is not None else self._logged_incarnations.get(claim.member, "")
        if known and claim.incarnation not in ("", known):
            seat = self._driver.replica.configuration.seat(claim.member)
            name = row.info.name if row is not None else seat.name if seat is not None else claim.member
            return "wiped", self._with_rejoin_advice(
                "the data directory was replaced, but the cluster relies on the votes that the old one contained:",
                seat.address if seat is not None else "",
                replaces=name,
            )
        if row is not None and runs_old_release(row, claim.session):
            return "too_old", refusal_of_release(row.info)
        return None

    def session_of_copy(self, claim: Claim) -> int:
        """Check whether another process seems to have opened a session with a copy of the peer's data directory.

        Returns the number of that session, or 0 if there is none.
        """
        row = self._state().members.get(claim.member)
        if row is None or not claim.session or row.info.incarnation != claim.incarnation:
            return 0
        return row.session if is_of_copy(row.session, claim.session) else 0

    def session_reported(self, session: int) -> None:
        """Handle a peer's report that another process seems to have opened a session under this node's id."""
        self._session_reported(session)

    def refused(self, peer: str, code: str, detail: str) -> None:
        """Handle a rejection by another member. If `code` is in FINAL, end this node's membership."""
        if not self.leaves:
            log.error("rejected_by_member", extra={"peer": peer, "code": code, "reason": detail})
        if code in FINAL:
            self._expel(code, detail)

    async def answer_guest(self, request: Any) -> Mapping[str, Any]:
        """Answer a node that belongs to no cluster. That node asks about this cluster (`look`), or asks to join.

        A member that was removed sends its last report in this way too.

        The answer to a request to join is `admitted`, `refused` or `later`. After `later`, the node must ask again.
        """
        members = [seat.address for seat in self._driver.replica.configuration.seats]
        if isinstance(request, dict) and request.get("type") == "look":
            return {"type": "member", **asdict(self.answer)}
        if isinstance(request, dict) and request.get("type") == last_reports.REQUEST and self.on_last_report:
            return await self.on_last_report(request)
        try:
            body = tuple(str(request[key]) for key in ("id", "name", "address", "role"))
            own, wanted = cluster_name(self._identity.cluster), request.get("cluster")
            if wanted not in (None, own):
                detail = f"the cluster is named {own}, but --cluster is {wanted}"
                return {"type": "refused", "code": "conflict", **_said(detail, change_setting("--cluster"))}
            drained = bool(request.get("drained"))
            if request.get("rejoin"):
                if await self._drains.of_predecessor(body[0], body[2]) not in (None, drained):
                    detail = f"the old member is {'no longer ' * bool(drained)}drained"
                    return {"type": "later", **_said(detail), "members": members, "drained": not drained}
                await self._remove_predecessor(body[0], body[2])
            answer = await self._requests.ask("admit", body, ADMIT_S)
            if drained:
                await self._drains.drain(body[0])
        except (TypeError, KeyError):
            detail = "the member that got the request runs another version of peercron, and cannot read the request"
            return {"type": "refused", "code": "invalid", **_said(detail)}
        except Refused as error:
            return {"type": "refused", "code": error.code, **_said(str(error), error)}
        except ProposalError as error:
            return {"type": "later", **_said(str(error), error), "members": members}
        ours = {"cluster": self._identity.cluster, "founders": self._identity.founders}
        return {"type": "admitted", **answer, **ours}

    async def _remove_predecessor(self, member: str, address: str) -> None:
        """Remove any old member at the address of the joining node `member`. Raises ProposalError if that fails.

        The joining node has checked that it can listen on this address, so the old member no longer runs there.
        """
        for seat in self._driver.replica.configuration.seats:
            if seat.address == address and seat.id != member:
                log.warning("predecessor_removed", extra={"member": seat.name, "address": address})
                await self._requests.ask("remove", seat.id, ADMIT_S)

    # Methods that end the membership of this node.

    def session_refused(self, code: str, detail: str) -> None:
        """Handle the cluster's refusal to open a session. If the refusal is permanent, end this node's membership."""
        if code == "removed":
            self._expel(code, self._removed_text(self._identity.member))
        elif code == "copied":
            reason = f"{detail}; two nodes cannot use the same data directory, so this node stops"
            self._expel(code, self._with_rejoin_advice(f"{reason}; to join as a new member,"))
        elif code == "wiped":
            self._expel(code, self._with_rejoin_advice(f"{detail}:", replaces=self.name))

    def give_up(self, reason: str) -> None:
        """End this node's membership, because its cluster no longer exists."""
        self._expel("removed", reason)

    def _expel(self, code: str, reason: str) -> None:
        if not self.expelled:
            # The reason may come from a member that no longer knows this node's name, so the name is added here.
            self.expelled = advised(f"node {self.name}: {reason}", reason)
            self.expelled_code = code
            level = logging.INFO if self.leaves else logging.CRITICAL
            log.log(level, "expelled", extra={"code": code, "reason": reason})
            self.ended.set()

    def _removed_text(self, member: str) -> str:
        """Return the message for a removed member: what happened, and how it can come back."""
        # Check whether another member now has the address of the removed one. This works only for a removed founder,
        # whose id is its original address. The ids of other members are not addresses.
        successor = next((seat for seat in self._driver.replica.configuration.seats if seat.address == member), None)
        if successor is None:
            return self._with_rejoin_advice("removed from this cluster; to come back as a new member,", member)
        return self._with_rejoin_advice(
            f"removed from this cluster, and member {successor.name} now has the address of the removed node; to run "
            f"{successor.name} there, start the node with the --data-dir of {successor.name}; if that directory is "
            "lost,",
            member,
            replaces=successor.name,
        )

    def _with_rejoin_advice(self, text: str, reader: str = "", *, replaces: str = "") -> str:
        """Return the text, followed by advice on how a node can join again.

        The advice avoids the words "this node", because it also appears in the logs of other members.

        Args:
            text: what has happened.
            reader: the address of the node that must join again, or "" for this node. A node cannot join via itself, so
                the text suggests a different address for --join if there is one.
            replaces: the name of the member that must be removed first, because it has the node's address.
        """
        own = self._identity.address
        others = [seat.address for seat in self._driver.replica.configuration.seats]
        via = next((address for address in others if address not in (reader or own, own)), own)
        steps = [ServiceStep(Action.JOIN_ANEW, ("--join", via))]
        if replaces:
            text, steps = f"{text} run `peercron member remove {replaces}`, then", [remove(replaces), *steps]
        return advised(f"{text} start the node with an empty --data-dir and --join {via}", *steps)

    # Methods that connect this node to the other members, and change its seat if it differs from the settings.

    def _connect(self) -> None:
        assert self._connections is not None
        seats = self._driver.replica.configuration.seats
        peers = {seat.id: split_address(seat.address) for seat in seats if seat.id != self._identity.member}
        if self.seat is None:
            # A new member replays old configurations. Their addresses may now belong to other members, or to itself.
            hints = (split_address(seat.address) for seat in seats if seat.address != self._identity.address)
            self._connections.set_peers({}, tuple(dict.fromkeys((*self._hints, *hints))))
        else:
            self._connections.set_peers(peers, self._hints)

    def _seat_differs(self) -> bool:
        seat, role = self.seat, self._settings.role
        if seat is None:
            return False
        has = seat.becomes if seat.role is Role.LEARNER else seat.role
        return seat.address != self._identity.address or seat.name != self.name or bool(role and has != role)

    async def _request_change(self) -> float:
        """Ask the leader to change this node's seat. Return how many seconds to wait before asking again."""
        body = (self._settings.name if self._settings.name_given else "", self._identity.address, self._settings.role)
        try:
            await self._requests.ask("reseat", body, RESEAT_S)
        except Refused as error:
            log.warning("own_seat_not_changed", extra={"reason": advised(str(error), error)})
            return ANSWERED_PAUSE_S
        except ProposalError:
            return 0.0
        return ANSWERED_PAUSE_S


def _said(detail: str, *sources: object) -> dict[str, object]:
    """Return the fields that tell a guest why it is not admitted."""
    return {"detail": detail, "steps": step_views(*sources)}
