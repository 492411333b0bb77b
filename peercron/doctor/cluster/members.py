"""Findings on the quorum, on mixed versions, and on members that are unreachable, behind, invited or drained."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from peercron.core.cluster_state import ClusterState
from peercron.core.feature_level import LEVEL, members_behind, missing_seats
from peercron.core.reasons import words
from peercron.system.service_steps import JOIN, RECOVER, RESTART, SEE_LOG, advised, steps_in_views
from peercron.units import counted, span
from peercron.views.findings import Finding, critical, note, warning
from peercron.views.runs.disconnected_attempts import WORKERS_AWAITED

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Status
    from peercron.formats.api.members import MemberView


#: Time without contact after which a member is unlikely to come back by itself.
DEAD_MS: Final = 600_000
#: Number of log entries by which a member may lag behind the leader. A healthy member exceeds it only for a moment.
BEHIND_MAX: Final = 1_000
#: Time after which an invited member should have joined.
INVITED_LONG_MS: Final = 3_600_000
#: Roles that count for the quorum.
VOTING: Final = ("voter", "witness")


def of_cluster(status: Status, state: ClusterState) -> Iterator[Finding]:
    """Yield the findings on the cluster. `status` is the status JSON of one node."""
    if status["leader"] is None:
        notes = dict(zip(status.get("note_codes", ()), status.get("notes", ()), strict=False))
        what = notes.get("no_leader", "no leader")
        advice = advised("start the missing voters; if a majority is gone for good: peercron recover", RESTART, RECOVER)
        yield critical("no_leader", "cluster", what, advice)
    elif lacks_spare(status):
        what = f"the next failure stops the cluster: {status['quorum']} of {status['voters']} voters must be online"
        advice = advised("start the missing member, or remove it and add another one", RESTART)
        yield warning("no_spare", "cluster", what, advice)
    yield from _planning(status)
    if state.awaited_grace_ms:
        advice = advised("start the workers; the wait ends by itself", RESTART.of("worker"))
        yield warning("workers_awaited", "cluster", WORKERS_AWAITED, advice)
    yield from _voters(status)
    if state.paused:
        end = f" until {status['paused_until']}" if "paused_until" in status else ""
        yield warning("cluster_paused", "cluster", f"the schedules of all jobs are paused{end}", "peercron resume")
    yield from _versions(status, state)


def lacks_spare(status: Status) -> bool:
    """Return whether the cluster has enough voters to survive a failure, but too few of them are online."""
    return not status.get("survives") and status.get("voters", 0) > 2


def of_members(status: Status, state: ClusterState, now_ms: int) -> Iterator[Finding]:
    """Yield the findings on members and on old invitations. `status` is the status JSON of one node."""
    for row in status["members"]:
        if row["state"] == "invited":
            continue
        yield from _member(row, has_leader=status["leader"] is not None)
        if row.get("drained"):
            yield _drained(row)
    for invitation in tuple(state.invitations.values()):
        if now_ms - invitation.invited_ms >= INVITED_LONG_MS:
            node = invitation.name or invitation.address
            what = f"invited {span(now_ms - invitation.invited_ms)} ago, and has not joined"
            advice = f"start it with --join, or withdraw the invitation: peercron member remove {node}"
            yield note("invited_long", f"node {node}", what, advised(advice, JOIN))


def _member(row: MemberView, *, has_leader: bool) -> Iterator[Finding]:
    name, where = row["name"], f"node {row['name']}"
    silent_ms = row.get("silent_ms") or 0
    if row["state"] == "unreachable" and silent_ms >= DEAD_MS:
        advice = f"start it again; if it is gone for good: peercron member remove {name}, and add another"
        yield critical("member_dead", where, f"no contact for {span(silent_ms)}", advised(advice, RESTART))
    elif row["state"] == "unreachable":
        what = f"no contact for {span(silent_ms)}" if silent_ms else "unreachable"
        yield warning("member_unreachable", where, what, advised("check its process, its log and the network", SEE_LOG))
    elif row["state"] == "connected" and has_leader:  # without a leader, healthy members have this state too
        what = "connected, but has not answered the leader yet"
        yield warning(
            "member_silent", where, what, advised("if this persists, its process is stuck: see its log", SEE_LOG)
        )
    elif row["state"] == "halted":
        advice = advised("find the reason in its log, then start it again", SEE_LOG, RESTART)
        yield critical("member_halted", where, "its consensus has stopped", advice)
    if (row.get("behind") or 0) > BEHIND_MAX:
        what = f"{row['behind']} log entries behind: it cannot replace another member yet"
        yield warning("member_behind", where, what, "it catches up by itself; if not, check its disk and its load")


def _planning(status: Status) -> Iterator[Finding]:
    codes = status.get("note_codes", ())
    steps = dict(enumerate(status.get("note_steps", ())))
    for place, (code, text) in enumerate(zip(codes, status.get("notes", ()), strict=False)):
        if code in ("not_planning", "session_refused", "planner_failed"):
            what, _, advice = text.rpartition("; ")
            level = critical if code == "not_planning" else warning
            if what:
                yield level(code, "cluster", what, advised(advice, *steps_in_views(steps.get(place))))
            else:
                yield level(code, "cluster", text, advised("see the log of that node", SEE_LOG))


def _drained(row: MemberView) -> Finding:
    running = row.get("running") or 0
    attempts = f"with {counted(running, 'attempt')} still running there" if running else "and nothing runs there"
    advice = f"when its maintenance is over: peercron member undrain {row['name']}"
    return (note if running else warning)("member_drained", f"node {row['name']}", f"drained, {attempts}", advice)


def _voters(status: Status) -> Iterator[Finding]:
    roles = [
        row["role"] for row in status["members"] if row["role"] in VOTING and row["state"] not in ("invited", "removed")
    ]
    if len(roles) == 2 and "witness" not in roles:
        what = "two voters and no witness: if either fails, only jobs in mode slice still run"
        command = "peercron member add HOST:PORT --role witness"
        advice = f"add a witness, for which any small machine is enough: {command}"
        yield warning("two_voters", "cluster", what, advice)
    elif len(roles) == 2:
        what = "one voter and one witness: if either fails, only jobs in mode slice still run"
        yield warning("two_voters", "cluster", what, "peercron member add HOST:PORT")
    elif len(roles) == 1:
        advice = "peercron member add HOST:PORT, twice"
        yield note("one_voter", "cluster", "one voter: nothing takes over when it fails", advice)
    elif roles and len(roles) % 2 == 0:
        what = f"{len(roles)} voters tolerate only as many failures as {len(roles) - 1} voters do"
        yield note("even_voters", "cluster", what, "peercron member add HOST:PORT --role witness, or remove a voter")


def _versions(status: Status, state: ClusterState) -> Iterator[Finding]:
    versions: dict[str, list[str]] = {}
    for row in status["members"]:
        if version := row.get("version"):
            versions.setdefault(version, []).append(row["name"])
    if len(versions) > 1:
        listed = "; ".join(f"{version}: {', '.join(names)}" for version, names in sorted(versions.items()))
        advice = "finish the upgrade: one node after another"
        yield note("versions_mixed", "cluster", f"members run different versions ({listed})", advice)
    if state.level < LEVEL and (reasons := tuple(map(words, members_behind(state, LEVEL)))):
        what = f"the cluster stays at feature level {state.level} instead of {LEVEL}: {', '.join(reasons)}"
        what += "".join(f"; {seat.name} is expected at {seat.address}" for seat in missing_seats(state))
        yield note("level_behind", "cluster", what, advised("upgrade or start these members, or remove them", RESTART))
