"""The status of all members as this node sees it: `peercron status`, GET /v1/status, and the notes for operators.

The leader knows the state of every member. It sends this knowledge to the other nodes every two seconds, and at once
when a member connects or disconnects, so that every node can answer a request for the status.
"""

from __future__ import annotations

import getpass
import os
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple, overload

from peercron.consensus.clock_offsets import MovedClock
from peercron.consensus.driver import Driver
from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import LEVEL, RELEASES, members_behind
from peercron.core.model.alerts import ProblemKind
from peercron.core.model.members import VOTING, Invitation, Member, Role, Seat
from peercron.core.model.problem_kinds import KINDS
from peercron.core.queries.alerts.streaks import problem_of
from peercron.core.queries.attempts.uncertain_attempts import disconnected_on
from peercron.core.queries.jobs.pauses import shown_end_ms
from peercron.core.queries.nodes.late_founders import joined_member
from peercron.core.reasons import words
from peercron.core.schedule.zones import TZDATA_VERSION
from peercron.formats.service_steps import step_views
from peercron.node.leader.planning import Cause, Obstacle
from peercron.node.membership.last_seen import LastSeen
from peercron.node.membership.member_sessions import NodeSessions
from peercron.system.host.job_users import named_users, socket_of_service
from peercron.system.host.systems import is_linux
from peercron.system.service_steps import advised
from peercron.units import counted, format_duration
from peercron.views.json_rows import instant
from peercron.views.missing_members import with_missing_members
from peercron.views.problems.problem import PlanningStop
from peercron.views.problems.state_differences import open_differences
from peercron.views.runs.disconnected_attempts import WORKERS_AWAITED, member_notes

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.members import MemberState, MemberView

#: How often the leader sends the status of all members.
SEND_EVERY_S: Final = 2.0
#: A status from the leader that is older than this is ignored.
FRESH_S: Final = 5.0
#: The status has a note about each member that has been silent for longer than this. A normal restart is faster, so it
#: causes no note.
SILENCE_NOTED_MS: Final = 30_000
#: States of a healthy member.
HEALTHY: Final = frozenset({"leader", "follower", "learner"})


class Note(NamedTuple):
    """A hint for operators. Programs recognize it by its code."""

    code: str
    text: str


class MemberStatus(NamedTuple):
    """The leader's knowledge of one member. The fields are sent to the other nodes in this order."""

    #: Index of the last entry that is known to match the leader's log. 0: the member has not answered this leader.
    #: None: the member is not connected.
    match: int | None
    rtt_ms: float | None
    clock_ms: int | None
    #: For how long the member has been silent.
    silent_ms: int


class ClusterStatus:
    """Builds the status of all members. The leader uses its own knowledge. The other nodes use what the leader sent.

    Args:
        cluster: the cluster's name.
        driver: the consensus, which knows the members and the connections.
        sessions: what the members reported with their last renewals.
        last_seen: when this node last heard from each member.
        obstacles: returns why members cannot plan, by member id.
        state: returns the replicated state.
        now_s: returns monotonic seconds.
    """

    def __init__(
        self,
        *,
        cluster: str,
        driver: Driver,
        sessions: NodeSessions,
        last_seen: LastSeen,
        obstacles: Callable[[], Mapping[str, Obstacle]],
        state: Callable[[], ClusterState],
        now_s: Callable[[], float],
    ) -> None:
        self._cluster, self._driver, self._sessions, self._last_seen = cluster, driver, sessions, last_seen
        self.obstacles, self._state, self._now_s = obstacles, state, now_s
        #: Member id -> its status in the last message of the leader.
        self._received: dict[str, MemberStatus] = {}
        #: When the last message of the leader arrived, in monotonic seconds.
        self._received_s = float("-inf")

    @property
    def seats(self) -> tuple[Seat, ...]:
        """The members in the newest configuration that this node knows."""
        return self._driver.replica.configuration.seats

    def send(self) -> None:
        """Send the other nodes the status of all members if this node leads. Otherwise send them an empty message.

        Every message carries its sender's clock, which the others need to measure clock offsets.
        """
        kernel = self._driver.replica.kernel
        kind, body = "clock", None
        if kernel.is_leader:
            kind, body = "roster", tuple((member, *status) for member, status in self._as_leader().items())
        for peer in sorted(self._driver.connected):
            self._driver.replica.mail(peer, kind, body)
        self._driver.schedule_turn()

    def on_mail(self, body: Any, now_s: float) -> None:
        """Store the status that the leader sent."""
        self._received = {member: MemberStatus(*status[:4]) for member, *status in body}
        self._received_s = now_s

    def status(self) -> Status:
        """Return the body of GET /v1/status: members, leader, and how many more voters may fail."""
        replica, now_s = self._driver.replica, self._now_s()
        kernel = replica.kernel
        fresh = kernel.leader is not None and now_s - self._received_s < FRESH_S
        statuses = self._as_leader() if kernel.is_leader else self._received if fresh else {}
        members = [self._member(seat, statuses, kernel.leader) for seat in self.seats]
        voting = {seat.id for seat in self.seats if seat.role in VOTING}
        quorum = len(voting) // 2 + 1
        healthy = sum(1 for m in members if m["id"] in voting and m["state"] in HEALTHY)
        has_leader = kernel.leader is not None and self._driver.halt_reason is None
        of_planning = self._planning_notes()
        if ahead_ms := replica.clocks.time_ahead_ms(now_s) if has_leader else 0:
            of_planning.insert(0, Note("time_ahead", _time_ahead(ahead_ms)))
        differences = self._difference_notes()
        notes, codes = [*of_planning, *differences, *self._notes(members)], {note.code for note in of_planning}
        is_planning = has_leader and "not_planning" not in codes and not ahead_ms
        are_well = "session_refused" not in codes and all(m["state"] in HEALTHY for m in members)
        status: Status = {
            "cluster": self._cluster,
            "node": self.name_of(replica.me),
            "runs_as": _own_user(),
            "healthy": is_planning and are_well and not differences,
            "planning": is_planning,
            "leader": self.name_of(kernel.leader) if has_leader else None,
            "term": kernel.term,
            "index": self._state().index,
            "tzdata": TZDATA_VERSION,
            "level": self._state().level,
            "voters": len(voting),
            "quorum": quorum,
            "survives": max(0, healthy - quorum) if has_leader else 0,
            "halted": self._driver.halt_reason,
            "paused": self._state().paused,
            "notes": [str(note.text) for note in notes],
            "note_codes": [note.code for note in notes],
            "note_steps": [step_views(note.text) for note in notes],
            "members": [*members, *self._removed(), *map(_invited, self._state().invitations.values())],
        }
        if socket_of_service(os.environ):
            status["job_users"] = named_users()
        if ahead_ms:
            status["time_ahead_ms"] = ahead_ms
        if end_ms := self._state().pause_end_ms:
            status["paused_until"] = instant(shown_end_ms(end_ms))
        return status

    @overload
    def name_of(self, member: str) -> str: ...
    @overload
    def name_of(self, member: str | None) -> str | None: ...
    def name_of(self, member: str | None) -> str | None:
        """Return the name of the member with this id, or the id if the member is unknown."""
        if member is None:
            return None
        row = self._state().members.get(member)
        if row is not None:
            return row.info.name
        seat = self._driver.replica.configuration.seat(member)
        return seat.name if seat is not None else member

    def knows_name(self, member: str) -> bool:
        """Return whether the member has told its name. Until then, a founder has a name made from its address."""
        return joined_member(self._state(), member) is not None

    def reached(self) -> dict[str, bool]:
        """Return for each connected member whether it has answered since this node became the leader."""
        kernel = self._driver.replica.kernel
        return {peer: kernel.match_index(peer) > 0 for peer in self._driver.connected}

    def awaited_voters(self) -> str:
        """Return which voters this node waits for, by their addresses. Empty: it reaches a majority."""
        voters = [seat for seat in self.seats if seat.role in VOTING]
        connected = {self._driver.replica.me, *self._driver.connected}
        missing, quorum = [seat.address for seat in voters if seat.id not in connected], len(voters) // 2 + 1
        if not missing or len(voters) - len(missing) >= quorum:
            return ""
        return f"jobs need {quorum} of {counted(len(voters), 'voter')}; no answer yet from {', '.join(missing)}"

    def dependent_members(self) -> list[Member]:
        """Return the other members if they have a majority now, but none without this node and the stopping ones."""
        members, connected = self._state().members, set(self._driver.connected)
        voters = {seat.id for seat in self.seats if seat.role in VOTING}
        others = [members[each] for each in connected if each in members and members[each].open]
        staying = [each for each in others if each.info.id in voters and not each.stopping]
        is_needed = self._driver.replica.me in voters and len(staying) <= len(voters) // 2
        return others if is_needed and not self.awaited_voters() else []

    def missing_voters(self) -> str:
        """Return the probable reason why this node knows no leader."""
        voters = [seat.id for seat in self.seats if seat.role in VOTING]
        connected = {self._driver.replica.me, *self._driver.connected}
        missing = sorted(member for member in voters if member not in connected)
        quorum, reached, total = len(voters) // 2 + 1, len(voters) - len(missing), len(voters)
        if not voters:
            return "this node has not received the log of its cluster yet"
        names = ", ".join(self.name_of(member) or member for member in missing)
        reaches = f"this node reaches {reached} of {counted(total, 'voter')}"
        if self._driver.replica.me in voters:
            reaches += ", itself included"
        journal = self._driver.replica.journal
        if reached >= quorum and missing and journal.incomplete and journal.last[0] > 1:
            return (
                f"{reaches}, but a crash has damaged the end of its log, so this node cannot vote before it reaches all"
                f" voters; bring back {names}"
            )
        if reached >= quorum and missing:  # the log of another voter may be damaged like that
            return f"{reaches}; wait for the next election, and if it fails, bring back {names}"
        if reached >= quorum:
            return f"{reaches}; wait for the next election"
        return f"{reaches}; a quorum is {quorum}; missing: {names}"

    def _as_leader(self) -> dict[str, MemberStatus]:
        """Return the status of all members as this leader knows it."""
        replica, reported, now_s = self._driver.replica, self._sessions.reported, self._now_s()
        statuses = {replica.me: MemberStatus(replica.kernel.commit, 0.0, 0, 0)}
        for peer in replica.kernel.followers:
            if peer in self._driver.connected:
                match = replica.kernel.match_index(peer)
                statuses[peer] = MemberStatus(match, *reported.get(peer, (None, None)), 0)
            else:
                statuses[peer] = MemberStatus(None, None, None, int(self._last_seen.silent_s(peer, now_s) * 1000))
        return statuses

    def _member(self, seat: Seat, statuses: dict[str, MemberStatus], leader: str | None) -> MemberView:
        state = self._state()
        row = joined_member(state, seat.id)
        silent_ms = int(self._last_seen.silent_s(seat.id, self._now_s()) * 1000)
        status = statuses.get(seat.id, MemberStatus(None, None, None, silent_ms))
        commit = max((each.match or 0 for each in statuses.values()), default=0)
        member_state = self._state_of(seat, leader, status.match, fresh=bool(statuses))
        view: MemberView = {
            "name": self.name_of(seat.id),
            "id": seat.id,
            "address": seat.address,
            "http": row.info.http if row else None,
            "dc": row.info.dc if row else "",
            "role": str(seat.role),
            "state": member_state,
            "drained": seat.id in state.drained,
            "stopping": bool(row and row.stopping),
            "suspect": bool(row and row.suspect),
            "session": row.session if row else None,
            "session_open": bool(row and row.open),
            "applied": status.match or None,
            "behind": max(0, commit - status.match) if status.match else None,
            "silent_ms": status.silent_ms if member_state == "unreachable" else None,
            "rtt_ms": None if status.rtt_ms is None else round(status.rtt_ms, 3),
            "clock_ms": status.clock_ms,
            "running": len(state.live_attempts.get(seat.id, ())),
            "disconnected": len(disconnected_on(state, seat.id)),
            "version": row.info.version if row else None,
            "level": row.info.level if row else None,
        }
        if problem_of(state, ProblemKind.DIVERGED, view["name"]) is not None:
            view["diverged"] = True
        return view

    def _state_of(self, seat: Seat, leader: str | None, match: int | None, *, fresh: bool) -> MemberState:
        is_self = seat.id == self._driver.replica.me
        if self._driver.halt_reason is not None and is_self:
            return "halted"
        if seat.id == leader:
            return "leader"
        if match:
            return "learner" if seat.role is Role.LEARNER else "follower"
        if fresh:
            # If `match` is None, the member is not connected. If `match` is 0, the member is connected but has not
            # answered this leader, so it may be hanging.
            return "unreachable" if match is None else "connected"
        # Without a leader no node knows the state of all members, but this node knows its own connections.
        return "up" if is_self else "connected" if seat.id in self._driver.connected else "unreachable"

    def _removed(self) -> list[MemberView]:
        """Return rows for removed members whose session is still open, or whose attempts may still run."""
        state, seats = self._state(), {seat.id for seat in self.seats}
        removed = [
            row for id_, row in state.members.items() if id_ not in seats and (row.open or id_ in state.live_attempts)
        ]
        return [
            {
                "name": row.info.name,
                "id": row.info.id,
                "address": row.info.address,
                "role": str(row.info.role),
                "state": "removed",
                "running": len(state.live_attempts.get(row.info.id, ())),
                "disconnected": len(disconnected_on(state, row.info.id)),
            }
            for row in removed
        ]

    def planning_stop(self) -> PlanningStop | None:
        """Return why the leader plans no slots. None: it plans them, or there is no leader."""
        leader = self._driver.replica.kernel.leader
        obstacle = None if leader is None else self.obstacles().get(leader)
        if obstacle is None or obstacle.cause == Cause.EARLIER:
            return None
        reason = f"the leader {self.name_of(leader)} plans no slots: {obstacle.reason}"
        return PlanningStop(reason, round((self._now_s() - obstacle.since_s) * 1000))

    def _planning_notes(self) -> list[Note]:
        """Return the notes on members that cannot plan. A wrong clock has a note on its own node."""
        stop, leader = self.planning_stop(), self._driver.replica.kernel.leader
        notes: list[Note] = []
        for member, (cause, reason, _) in sorted(self.obstacles().items()):
            name = self.name_of(member)
            if stop and member == leader:
                notes.insert(0, Note("not_planning", advised(stop.reason, reason)))
            elif cause == Cause.SESSION:
                notes.append(Note("session_refused", advised(f"{name} gets no work and cannot lead: {reason}", reason)))
            elif cause != Cause.CLOCK:
                notes.append(Note("planner_failed", advised(f"{name} avoids the leadership: {reason}", reason)))
        return notes

    def _difference_notes(self) -> list[Note]:
        notes = []
        for problem in open_differences(self._state(), self._cluster):
            kind = KINDS[problem.kind]
            text = f"{kind.subject} {problem.subject} {kind.words}, so answers and runs may be wrong"
            notes.append(Note(kind.name, f"{text}; `peercron doctor` names the repair"))
        return notes

    def _notes(self, members: list[MemberView]) -> list[Note]:
        """Return the notes for operators: what is wrong with the cluster or this node."""
        notes: list[Note] = []
        replica = self._driver.replica
        if self._driver.halt_reason is not None:
            notes.append(Note("stopped", f"this node has stopped: {self._driver.halt_reason}"))
        elif replica.kernel.leader is None:
            notes.append(Note("no_leader", f"no leader: {self.missing_voters()}"))
        if warning := two_voters_warning(self.seats):
            notes.append(Note("two_voters", warning))
        for member in members:
            if (silent_ms := member["silent_ms"] or 0) >= SILENCE_NOTED_MS:
                silence = format_duration(silent_ms // 1000 * 1000)
                notes.append(Note("member_unreachable", f"{member['name']} has been unreachable for {silence}"))
        notes += [Note("attempts_disconnected", text) for text in member_notes(self._state())]
        if self._state().awaited_grace_ms:
            notes.append(Note("workers_awaited", WORKERS_AWAITED))
        if replica.clocks.suspect:
            off_ms = replica.clocks.deviation_ms()
            text = f"the clock of this node is {off_ms} ms off the median of all clocks, so this node should not lead"
            notes.append(Note("clock_off", text))
        elif moved := replica.clocks.moved():
            notes.append(Note("clocks_differ", _clocks_differ(replica.clocks.apart_ms(), moved)))
        level = self._state().level
        if level < LEVEL and self._state().members:  # no members: this node has not received the state yet
            missing = ", ".join(map(words, members_behind(self._state(), LEVEL)))
            text = f"new features are off until all members run {RELEASES[LEVEL]} or newer, but {missing}"
            notes.append(Note("feature_level", with_missing_members(self._state(), text)))
        return notes


def _own_user() -> str:
    """Return the name of the user that this node runs as, or the user's number if there is no name."""
    if not is_linux():
        return getpass.getuser()
    import pwd

    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return str(os.getuid())


def _time_ahead(ahead_ms: int) -> str:
    return (
        f"the cluster's time is {format_duration(ahead_ms // 1000 * 1000)} ahead of the clocks, so no slot comes due;"
        " if the clocks are right, run `peercron rewind`"
    )


def _clocks_differ(apart_ms: int, moved: MovedClock) -> str:
    """Return the note for a cluster of two nodes whose clocks are too far apart."""
    which = {
        MovedClock.OURS: "the clock of this node was set, so the cluster follows the other one until both agree again",
        MovedClock.THEIRS: "the other clock jumped, so the cluster follows this node's clock until both agree again",
    }.get(moved, "it is not known which clock is wrong")
    return f"the clock of this node is {apart_ms} ms off the clock of the only other node: {which}"


def two_voters_warning(seats: Iterable[Seat]) -> str:
    """Return a warning if the cluster has exactly two voters, and "" otherwise.

    With two voters, the loss of either one stops the cluster.
    """
    voting = [seat.role for seat in seats if seat.role in VOTING]
    if len(voting) != 2:
        return ""
    two = "one voter and one witness" if Role.WITNESS in voting else "two voters and no witness"
    return f"{two}: if either fails, only jobs in mode slice still run"


def _invited(invitation: Invitation) -> MemberView:
    """Return the member row of an invited node that has not joined yet."""
    return {
        "name": invitation.name,
        "id": None,
        "address": invitation.address,
        "role": str(invitation.role),
        "state": "invited",
        "running": 0,
    }
