"""The last report of a removed member or worker: which of its attempts have ended.

A removed node can no longer write, and its attempts would stay disconnected for their `lost_after`. So it ends them,
and tells a member before it exits. That member proposes the ends. Without a report, the cluster waits as before.

A member that has halted cannot write either. It reports the results that it has, and the attempts that have filled its
disk. Its other attempts go on.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from peercron.core.apply.runs.disconnected_attempts import is_same_host
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.members import ConfirmDown, ExpireSession
from peercron.core.commands.runs import AttemptFinished, PinRun
from peercron.core.model.runs import AttemptState
from peercron.core.queries.nodes.member_names_and_sessions import find_node
from peercron.core.struct_rows import as_struct
from peercron.errors import NoLeader, PeerRejected, ProposalError
from peercron.execution.outputs.output import without_text
from peercron.formats.wire.codec import from_plain, to_plain
from peercron.node.replication.proposals import Submit

log = logging.getLogger(__name__)

REQUEST: Final = "last_report"
REASON: Final = "the node was stopped after its removal"
#: A removed member tries for REPORT_S to deliver its report, and waits ASK_S for each member that it asks.
REPORT_S, ASK_S, PAUSE_S = 6.0, 2.0, 0.1
PROPOSE_S: Final = 5.0
#: This many ends are proposed together.
PROPOSED_AT_ONCE: Final = 256
#: Only this many ends keep their output and their result, so that the report fits into one message.
DETAILED_MAX: Final = 64

#: Sends a request to the member at an address, and returns its answer.
AskMember = Callable[[str, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]


@as_struct
class LastReport:
    node_id: str
    #: The session of the reporting process, and its `MemberInfo.place` and `MemberInfo.machine`.
    session: int
    place: str
    machine: str
    ends: tuple[AttemptFinished, ...]
    #: (run id, token) of the attempts that it could not end, or whose ends are in `ends`.
    held: tuple[tuple[str, int], ...]


@as_struct
class HaltReport:
    ends: tuple[AttemptFinished, ...]
    pins: tuple[PinRun, ...]


def lost(run_id: str, token: int, now_ms: int) -> AttemptFinished:
    return AttemptFinished(run_id, token, AttemptState.LOST, now_ms, reason=REASON)


async def send_report(report: LastReport, cluster: str, addresses: Sequence[str], ask: AskMember) -> None:
    """Deliver the report of this removed member to one of the others. Failures are only logged."""
    bare = [replace(end, output_tail=without_text(end.output_tail), result="") for end in report.ends[DETAILED_MAX:]]
    plain = to_plain(LastReport, replace(report, ends=(*report.ends[:DETAILED_MAX], *bare)))
    problem = await _deliver({"type": REQUEST, "cluster": cluster, "report": plain}, addresses, ask)
    if problem and report.ends:
        log.warning("ends_not_reported", extra={"attempts": len(report.ends), "reason": problem})


async def send_halt_report(report: HaltReport, cluster: str, addresses: Sequence[str], ask: AskMember) -> None:
    """Deliver the report of this halted member. Ends beyond DETAILED_MAX wait for its next start."""
    ends = sorted(report.ends, key=lambda end: not end.has_filled_disk)[:DETAILED_MAX]
    plain = to_plain(HaltReport, replace(report, ends=tuple(ends)))
    if problem := await _deliver({"type": REQUEST, "cluster": cluster, "halt_report": plain}, addresses, ask):
        log.warning("ends_not_reported", extra={"attempts": len(report.ends) + len(report.pins), "reason": problem})


async def _deliver(request: Mapping[str, Any], addresses: Sequence[str], ask: AskMember) -> str:
    """Ask one member after another. Returns why none has taken the report, or an empty text."""
    left, problem = list(addresses), "no member answers"
    try:
        async with asyncio.timeout(REPORT_S):
            while left:
                address = left.pop(0)
                try:
                    answer = await asyncio.wait_for(ask(address, request), ASK_S)
                except (OSError, PeerRejected):
                    continue
                if answer.get("type") == "taken":
                    return ""
                problem = f"{address}: {answer.get('detail')}"
                if answer.get("type") == "later":
                    left.append(address)
                    await asyncio.sleep(PAUSE_S)
    except TimeoutError:
        pass
    return problem


class LastReports:
    """Takes the last reports of removed nodes, and of halted members.

    Args:
        cluster: the id of this cluster.
        state: returns the replicated state.
        now_ms: returns the wall clock.
    """

    def __init__(
        self, cluster: str, state: Callable[[], ClusterState], submit: Submit, now_ms: Callable[[], int]
    ) -> None:
        self._cluster, self._state, self._submit, self._now_ms = cluster, state, submit, now_ms

    async def answer_member(self, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """Answer the request of `send_report` or `send_halt_report`. Its sender has shown the cluster's secret."""
        report: LastReport | HaltReport
        try:
            has_halted = "halt_report" in request
            report = (
                from_plain(HaltReport, request["halt_report"])
                if has_halted
                else from_plain(LastReport, request["report"])
            )
        except (LookupError, TypeError, ValueError):
            return {"type": "refused", "code": "invalid", "detail": "the report cannot be read"}
        if request.get("cluster") != self._cluster:
            return {"type": "refused", "code": "conflict", "detail": "it is a member of another cluster"}
        if isinstance(report, LastReport) and report.node_id not in self._state().removed:
            return {"type": "later", "detail": "it does not know of the removal yet"}
        try:
            await (self.take(report) if isinstance(report, LastReport) else self._propose(*report.pins, *report.ends))
        except ProposalError as error:
            return {"type": "later", "detail": str(error)}
        return {"type": "taken"}

    async def take(self, report: LastReport) -> None:
        """End the attempts and the session that the report proves dead. Idempotent. Raises ProposalError."""
        state, node_id = self._state(), report.node_id
        node, live = find_node(state, node_id), dict(state.live_attempts.get(node_id, {}))
        if node is None:
            return
        ends = {end.run_id: end for end in report.ends if live.get(end.run_id) == end.token}
        held = set(report.held)
        # A copy of the data directory may have chosen the same session number. It speaks only for what it has held.
        has_session = bool(report.place) and (node.session, node.info.place) == (report.session, report.place)
        is_successor = not node.open and is_same_host(
            node.info, replace(node.info, place=report.place, machine=report.machine)
        )
        if has_session or is_successor:  # then the attempts that it does not hold are over, or have never begun
            for run_id, token in live.items():
                if (run_id, token) not in held and state.runs[run_id].attempts[-1].session == node.session:
                    ends.setdefault(run_id, lost(run_id, token, self._now_ms()))
        commands = list(ends.values())
        for first in range(0, len(commands), PROPOSED_AT_ONCE):
            await self._propose(*commands[first : first + PROPOSED_AT_ONCE])
        if has_session and node.open and live.keys() == ends.keys():
            await self._propose(ExpireSession(node_id, node.session))
        node = find_node(self._state(), node_id)
        if node is not None and not node.open and node_id not in self._state().live_attempts:
            await self._propose(ConfirmDown(node_id))  # it loses nothing, but drops the row

    async def _propose(self, *commands: Command) -> None:
        futures = [self._submit(command, PROPOSE_S) for command in commands]
        for command, verdict in zip(commands, await asyncio.gather(*futures, return_exceptions=True), strict=True):
            if isinstance(verdict, BaseException):
                raise verdict
            is_stale = isinstance(verdict, Refused) and verdict.code is Refusal.STALE_SESSION
            if is_stale and not isinstance(command, ExpireSession):  # that session may have expired by itself
                raise NoLeader("this node has no open session with the cluster")
