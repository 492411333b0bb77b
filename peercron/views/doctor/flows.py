"""Findings on flows that take longer than `flow.within` of their first job."""

from __future__ import annotations

from collections.abc import Iterator

from peercron.core.cluster_state import ClusterState
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.expectations import duration_of_flow, late_flow
from peercron.units import span
from peercron.views.doctor.finding import Finding, warning
from peercron.views.json_rows import instant


def of_flows(state: ClusterState, job: Job, now_ms: int) -> Iterator[Finding]:
    """Yield a finding if a live flow of the job, or its last ended flow, took longer than `flow.within`."""
    flow = late_flow(state, job, now_ms)
    if flow is not None:
        verb, took = "took" if flow.ended_ms else "has taken", span(duration_of_flow(state, flow, now_ms))
        longest = span(job.definition.flow.within_ms)
        what = f"the flow of slot {instant(flow.slot_ms)} {verb} {took}, longer than `flow.within` ({longest})"
        advice = f"peercron flow show {short_name(job.key)} --slot {instant(flow.slot_ms)}"
        yield warning("flow_late", f"job {job.key}", what, advice)
