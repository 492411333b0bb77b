"""Reports problems that a node finds only if it checks for them, such as a late run or a full disk.

Each node reports its own clock, disk, certificate, backups and imports. The leader reports the rest: late and long
runs, late flows, stalled jobs, jobs without a success, dead letters, stuck calls, nodes that cause repeated runs,
tokens that expire, and a cluster that cannot lose another voter.
The leader also starts reminders of open problems.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from itertools import chain
from typing import Final

from peercron.access.expiring_tokens import expires_soon, subjects_of
from peercron.clock import Clock
from peercron.core import rules
from peercron.core.apply.alerts.problems import problem_id
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import ReportProblems
from peercron.core.limits import PROBLEM_REPORTS_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import OF_JOBS, REPORTED, OpenAlert, ProblemKind, ProblemReport
from peercron.core.planner.job_problems import problems_of_jobs
from peercron.core.queries.alerts.recipients import channels_to_remind, untold_channels
from peercron.core.queries.nodes.late_founders import real_problems
from peercron.core.reasons import coded, shortened
from peercron.doctor.cluster.members import of_cluster
from peercron.doctor.node.certificates import certificate_findings
from peercron.doctor.node.host import (
    FullDisk,
    backup_findings,
    clock_findings,
    disk_findings,
    full_disk,
    import_findings,
)
from peercron.errors import ProposalError
from peercron.node.port import NodePort
from peercron.system.cooperative_iteration import filter_cooperatively, iterate_cooperatively
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.units import format_instant
from peercron.views.findings import Severity
from peercron.views.problems.old_code import members_with_old_code
from peercron.views.problems.repeating_nodes import repeating_nodes
from peercron.views.problems.state_differences import OF_COMPARISONS
from peercron.views.problems.stuck_calls import stuck_calls

log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 10.0
#: A problem is reported only after it has lasted this long. Likewise, its end is reported only after it has been gone
#: this long. Problems of jobs are an exception: they are reported at once.
STEADY_S: Final = 20.0
#: Members have different code during each deployment. So that problem is reported only after this time.
DEPLOYMENT_S: Final = 600.0
REPORT_S: Final = 5.0
#: At most this many nodes have an alert about repeated runs at a time. One bad network can hit thousands of workers.
REPEATS_ALERTS_MAX: Final = 20
#: A node reports its full disk again when the time that is left has changed by this factor.
LEFT_FACTOR: Final = 1.25
#: Problems that each node reports about itself.
OWN: Final = frozenset(
    {
        ProblemKind.CLOCK,
        ProblemKind.DISK,
        ProblemKind.DISK_FULL,
        ProblemKind.CERTIFICATE,
        ProblemKind.BACKUP,
        ProblemKind.IMPORT_FAILED,
    }
)
WATCHED: Final = REPORTED - OF_COMPARISONS

Reports = dict[str, ProblemReport]


class ProblemWatcher:
    """Compares the problems that this node finds with those in the state, and reports the differences."""

    def __init__(self, node: NodePort, clock: Clock, certificates: NodeCertificates | None) -> None:
        self._node, self._clock, self._certificates = node, clock, certificates
        #: Problems that have begun or ended, but whose change is not in the replicated state yet. Maps the id of each
        #: to the monotonic time at which this node noticed the change.
        self._differs_since_s: dict[str, float] = {}
        #: This node's full disk, as it was last put into words. None: the disk has room.
        self._full_disk: FullDisk | None = None

    async def look(self) -> None:
        """Report the problems that have begun or ended. If that fails, they are reported at a later check."""
        try:
            await self._report_changes()
        except ProposalError as error:
            log.info("problems_not_reported", extra={"reason": str(error)})

    async def _report_changes(self) -> None:
        node, now_ms = self._node, self._clock.wall_ms()
        if node.leader() is None:
            return
        leads = node.leader() == node.name
        watched = await filter_cooperatively(
            lambda problem: (
                problem.kind in WATCHED and (problem.subject == node.name if problem.kind in OWN else leads)
            ),
            node.state.problems.values(),
        )
        found = {problem_id(each.kind, each.subject): each for each in self._own(now_ms)}
        if leads:
            async for report in iterate_cooperatively(_of_cluster(node, now_ms)):
                if report is not None:
                    found[problem_id(report.kind, report.subject)] = report
        reports = await self._steady(found, watched)
        reports += _new_reasons(node.state, node.name, found, reports)
        if leads:
            reports += await _to_tell(node.state, now_ms)
        for start in range(0, len(reports), PROBLEM_REPORTS_MAX):
            await node.propose(ReportProblems(tuple(reports[start : start + PROBLEM_REPORTS_MAX])), REPORT_S)

    def _own(self, now_ms: int) -> Iterator[ProblemReport]:
        """Yield the problems of this node and its host."""
        name, gauges, data_dir = self._node.name, self._node.gauges(), self._node.settings.data_dir
        self._full_disk = _worth_telling(self._full_disk, full_disk(data_dir, gauges.log_room))
        if self._full_disk is not None:
            yield ProblemReport(ProblemKind.DISK_FULL, name, True, reason=self._full_disk.text)
        findings = {
            ProblemKind.CLOCK: clock_findings(name, gauges),
            ProblemKind.DISK: disk_findings(name, data_dir, gauges.log_room),
            ProblemKind.CERTIFICATE: certificate_findings(name, self._certificates, now_ms),
            ProblemKind.BACKUP: backup_findings(name, self._node.counters),
        }
        if self._node.state.level in rules.IMPORT_PROBLEMS:
            findings[ProblemKind.IMPORT_FAILED] = import_findings(name, self._node.counters)
        for kind, each in findings.items():
            finding = next((found for found in each if found.severity is not Severity.NOTE), None)
            if finding is not None:
                yield ProblemReport(kind, name, True, reason=finding.what)

    async def _steady(self, found: Reports, watched: list[OpenAlert]) -> list[ProblemReport]:
        """Return the reports of problems that have begun or ended. `watched`: those that were open before the search.

        Problems of jobs are reported at once, all others only when the change has lasted for STEADY_S.
        """
        reports, now_s, differs_since_s = [], self._clock.monotonic(), {}
        async for report in iterate_cooperatively(_changes(self._node.state, found, watched)):
            if report is None:
                continue
            if report.kind not in OF_JOBS:
                name = problem_id(report.kind, report.subject)
                differs_since_s[name] = self._differs_since_s.get(name, now_s)
                may_be_deployment = report.kind is ProblemKind.OLD_CODE and report.is_open
                if now_s - differs_since_s[name] < (DEPLOYMENT_S if may_be_deployment else STEADY_S):
                    continue
            reports.append(report)
        self._differs_since_s = differs_since_s
        return reports


def _worth_telling(told: FullDisk | None, now: FullDisk | None) -> FullDisk | None:
    """Return the disk status to report: the earlier one, `told`, while its estimate of the time left is about right.

    Each new report is a log entry, which uses up some of the space that is reserved for the log.
    """
    if told is None or now is None:
        return now
    return told if told.left_s / LEFT_FACTOR <= now.left_s <= told.left_s * LEFT_FACTOR else now


def _new_reasons(state: ClusterState, name: str, found: Reports, changes: list[ProblemReport]) -> list[ProblemReport]:
    """Return the reports that renew an outdated reason: the time that is left, or "full" for a disk that has room."""
    full, low = (problem_id(kind, name) for kind in (ProblemKind.DISK_FULL, ProblemKind.DISK))
    if (known := state.problems.get(full)) is None:
        return []
    if full in found:
        return [found[full]] * (shortened(found[full].reason, REASON_LENGTH_MAX) != known.reason)
    has_ended = any(report.kind is ProblemKind.DISK_FULL for report in changes)
    return [found[low]] if has_ended and low in found and low in state.problems else []


def _changes(state: ClusterState, found: Reports, watched: list[OpenAlert]) -> Iterator[ProblemReport | None]:
    """Yield a report for each problem that is new or over, and None for the others."""
    for name, report in found.items():
        yield report if name not in state.problems else None
    for problem in watched:
        is_over = problem_id(problem.kind, problem.subject) not in found
        yield ProblemReport(problem.kind, problem.subject, False) if is_over else None


def _of_cluster(node: NodePort, now_ms: int) -> Iterator[ProblemReport | None]:
    """Yield the problems that the leader reports.

    Also yields None before each job and queue, so that the caller can let other tasks of the event loop run.
    """
    state = node.state
    for finding in of_cluster(node.status(), state):
        if finding.check == "no_spare":
            yield ProblemReport(ProblemKind.NO_SPARE, node.settings.cluster, True, reason=finding.what)
    yield from problems_of_jobs(state, now_ms)
    yield from _of_repeating_nodes(state, now_ms)
    yield from _of_tokens(state, now_ms)
    for problem in chain(stuck_calls(state, now_ms), members_with_old_code(state, now_ms)):
        yield problem and ProblemReport(ProblemKind(problem.kind), problem.subject, True, reason=problem.reason)
    for queue in tuple(state.queues.values()):
        yield None
        dead_letters = f"{queue.namespace}/{queue.dead_letter_name}"
        if dead_letters != queue.key and (dead := state.items.get(dead_letters)):
            reason = coded("dead_letters", len(dead))
            yield ProblemReport(ProblemKind.DEAD_LETTERS, queue.key, True, reason=reason)


def _of_tokens(state: ClusterState, now_ms: int) -> Iterator[ProblemReport | None]:
    for token in tuple(state.tokens.values()):
        yield None
        for subject in subjects_of(token) if expires_soon(token, now_ms) else ():
            reason = f"access token {token.name} expires at {format_instant(token.expires_ms // 1_000 * 1_000)}"
            yield ProblemReport(ProblemKind.TOKEN_EXPIRES, subject, True, reason=reason)


def _of_repeating_nodes(state: ClusterState, now_ms: int) -> Iterator[ProblemReport | None]:
    """Yield the problems of the nodes that keep causing repeated runs. Those that have an alert keep it."""
    found = []
    for problem in repeating_nodes(state, now_ms):
        found += [problem] if problem is not None else []
        yield None
    for each in sorted(found, key=lambda each: each.alert is None)[:REPEATS_ALERTS_MAX]:
        yield ProblemReport(ProblemKind.REPEATS, each.subject, True, reason=each.reason)


async def _to_tell(state: ClusterState, now_ms: int) -> list[ProblemReport]:
    """Return reports of open problems that need a notice now: a reminder, or the first notice to a channel.

    A first notice can still be due after a problem has opened, for example if a silence suppressed it until now.
    """
    due = await filter_cooperatively(
        lambda problem: untold_channels(state, problem, now_ms) or channels_to_remind(state, problem, now_ms),
        real_problems(state),
    )
    # A problem may have ended in between. Its report would open it again.
    still_open = (problem for problem in due if problem_id(problem.kind, problem.subject) in state.problems)
    return [ProblemReport(problem.kind, problem.subject, True, recheck=True) for problem in still_open]
