"""Route of the doctor: everything that this node finds wrong with the cluster and with itself. Needs no leader."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain
from typing import Final

from aiohttp import web

from peercron.core.queries.nodes.workers import worker_index
from peercron.core.schedule.zones import TZDATA_VERSION
from peercron.doctor.cluster.alerts import of_channels, of_channels_of_teams, of_missing_channels
from peercron.doctor.cluster.jobs import of_full_nodes, of_job, of_waiting
from peercron.doctor.cluster.members import of_cluster, of_members
from peercron.doctor.cluster.namespaces import of_ended_namespaces, of_hosts_of_job, of_shared_groups, teams_by_group
from peercron.doctor.cluster.problems import check_of, finding_of
from peercron.doctor.cluster.queues_and_locks import of_lock, of_queues
from peercron.doctor.cluster.stalled_runs import of_stalled_run
from peercron.doctor.cluster.workers import of_group
from peercron.doctor.node.certificates import certificate_findings
from peercron.doctor.node.node import node_findings
from peercron.doctor.node.secrets import channel_findings, secret_findings
from peercron.formats.api import cluster as api
from peercron.http_api.endpoints import serves
from peercron.http_api.interfaces import BACKGROUND, CERTIFICATES, CLOCK, node_of
from peercron.http_api.responses.polled_results import current_problems
from peercron.node.port import NodePort
from peercron.overview.problems.problem_list import ProblemList, verdict_for
from peercron.system.config.own_service import own_unit
from peercron.system.config.service_steps import lines_of_finding
from peercron.system.config.shared_settings import comparable_values
from peercron.system.cooperative_iteration import iterate_cooperatively
from peercron.views.findings import Finding, Severity
from peercron.views.jobs.calendar_ends import calendar_trouble
from peercron.views.teams.shared_limits import findings_on_limits

#: Maximum number of listed findings of one check. If there are more, one additional finding says how many more.
FINDINGS_PER_CHECK: Final = 20
#: If a waiting run could start, the leader gets this long to start it before the run is reported.
SECOND_LOOK_S: Final = 1.0
#: A check of the doctor's own -> the check of the problem about which it knows more.
_DESCRIBES: Final = dict.fromkeys(("run_waits", "slots_unstarted"), "run_waits") | dict.fromkeys(
    ("member_unreachable", "member_dead"), "member_unreachable"
)


@serves(api.DOCTOR)
async def doctor(request: web.Request, query: api.DoctorQuery) -> api.Diagnosis:
    """Report what is wrong with the cluster, the worst first. ?scope=node reports only about the answering node."""
    node, now_ms = node_of(request), request.app[CLOCK].wall_ms()
    findings = list(certificate_findings(f"node {node.name}", request.app[CERTIFICATES], now_ms))
    findings += request.app[BACKGROUND].output_sender.mailer.findings(now_ms)
    findings += await channel_findings(node)
    findings += await secret_findings(node)
    counts: Counter[str] = Counter()
    whole_cluster = query.scope == "all"
    stalled = await _stalled_runs(node, now_ms) if whole_cluster else ()
    found = await current_problems(request) if whole_cluster else ProblemList([], now_ms)
    listed = await _listed_findings(node, found, counts, now_ms)
    async for finding in iterate_cooperatively(
        chain(stalled, _all_findings(node, now_ms, whole_cluster=whole_cluster))
    ):
        if finding is not None and not _merge(listed, finding):
            counts[finding.check] += 1
            if counts[finding.check] <= FINDINGS_PER_CHECK:
                findings.append(finding)
    findings += listed
    findings += [
        _rest(findings, check, count - FINDINGS_PER_CHECK)
        for check, count in counts.items()
        if count > FINDINGS_PER_CHECK
    ]
    worst_first = sorted(findings, key=lambda finding: list(Severity).index(finding.severity))
    diagnosis: api.Diagnosis = {
        "node": node.name,
        "leader": node.leader(),
        "term": node.term,
        "index": node.state.index,
        "tzdata": TZDATA_VERSION,
        "findings": [finding.view for finding in worst_first],
        "settings": comparable_values(node.settings),
    }
    if own_unit():
        folder = diagnosis["service_data_dir"] = str(node.settings.data_dir)
        for view, each in zip(diagnosis["findings"], worst_first, strict=True):
            view["advice"] = "\n".join([each.advice, *lines_of_finding(each.where, each.advice, folder)])
    if whole_cluster:
        diagnosis["verdict"] = await verdict_for(node, found)
    return diagnosis


async def _listed_findings(node: NodePort, found: ProblemList, counts: Counter[str], now_ms: int) -> list[Finding]:
    """Return the findings of the first problems of each check, and count all of them in `counts`."""
    listed = []
    async for problem in iterate_cooperatively(found.problems):
        if check := check_of(problem, node.name):
            counts[check] += 1
            if counts[check] <= FINDINGS_PER_CHECK:
                listed.append(finding_of(node.state, problem, found.since_ms, now_ms))
    return listed


def _merge(listed: list[Finding], finding: Finding) -> bool:
    """If a finding describes a listed problem, put its words there, and return True. The problem keeps its repair."""
    if check := _DESCRIBES.get(finding.check):
        for place, known in enumerate(listed):
            if (known.check, known.where) == (check, finding.where):
                severity = min(finding.severity, known.severity, key=list(Severity).index)
                listed[place] = replace(known, severity=severity, check=finding.check, what=finding.what)
                return True
    return False


async def _stalled_runs(node: NodePort, now_ms: int) -> Iterator[Finding | None]:
    """Return the findings on runs that could start both now and SECOND_LOOK_S later. Without a leader, none can."""
    run_ids = iterate_cooperatively(tuple(node.state.runs) if node.leader() else ())
    suspects = [run_id async for run_id in run_ids if of_stalled_run(node.state, run_id, now_ms)]
    if suspects:
        await asyncio.sleep(SECOND_LOOK_S)
    return (of_stalled_run(node.state, run_id, now_ms) for run_id in suspects)


def _all_findings(node: NodePort, now_ms: int, *, whole_cluster: bool) -> Iterator[Finding | None]:
    """Yield the findings. Also yield None after each job and each lock, so that the caller can let other tasks run.

    The state may change at each yield. So checks that need an unchanged state are completed first, as lists.
    """
    yield from list(node_findings(node, now_ms))
    if not whole_cluster:
        return
    state, status = node.state, node.status()
    yield from [*of_cluster(status, state), *of_members(status, state, now_ms)]
    for group in sorted(worker_index(state).groups):
        yield from list(of_group(state, group, now_ms))
        yield None
    yield from list(of_ended_namespaces(state, now_ms))
    yield from of_shared_groups(teams := teams_by_group(state))
    for uid in tuple(state.jobs):
        if (job := state.jobs.get(uid)) is not None:
            yield from [*of_job(state, job, now_ms), *of_hosts_of_job(state, job, teams)]
            yield None if job.paused else calendar_trouble(state, job, now_ms)
        yield None
    yield from of_waiting(state, now_ms)
    yield from of_full_nodes(state, now_ms)
    yield from of_queues(state, now_ms)
    yield from of_channels(state, now_ms)
    yield from of_missing_channels(state)
    yield from of_channels_of_teams(state)
    yield from findings_on_limits(state)
    for key in tuple(state.locks):
        yield from of_lock(state, key, now_ms)
        yield None


def _rest(findings: list[Finding], check: str, count: int) -> Finding:
    """Return one finding that summarizes the `count` findings of this check that are not listed."""
    example = next(finding for finding in findings if finding.check == check)
    advice = "they are listed when those above are solved"  # the advice of `example` can name its job
    return Finding(example.severity, check, "others", f"{count} more like this", advice)
