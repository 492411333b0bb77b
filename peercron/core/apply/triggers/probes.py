"""Triggers that probe a file or an endpoint.

A trigger starts its job either whenever the probe begins to pass, or whenever it begins to fail. `ProbeTrigger.well`
says which.
"""

from __future__ import annotations

from peercron.core import rules
from peercron.core.apply.triggers.events import run_on_event
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import FILE_FINGERPRINTS_MAX, FILE_OBSERVERS_MAX, SEEN_FILES_PER_JOB_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, FileProbe
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Losers, Mode, Overlap
from peercron.core.model.runs import RunState
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.model.watched_files import FileIdentity, SeenFile, is_same_file
from peercron.core.placement.eligibility import may_probe
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.queries.runs.lookups import find_entry
from peercron.core.reasons import coded


def note_probe(state: ClusterState, job: Job, observer: str, file: FileIdentity | None) -> None:
    """Record the probe's result. Start the job if the result has just changed to the one that the trigger waits for.

    The very first result is only recorded, and never starts the job. A file that was replaced while its node
    was away starts the job too.

    A file probe has a separate result on each node. For other probes, the majority of the nodes decides. The last
    result is kept across sessions and leaders, so that a change is noticed even if nodes come and go.
    """
    trigger = job.definition.trigger
    assert isinstance(trigger, ProbeTrigger), "only called for jobs with a probe trigger"
    per_node = isinstance(trigger.check.probe, FileProbe)
    verdict = _result_of(state, job, observer) if per_node else _majority(state, job)
    if verdict is None:
        return
    edges, scope = state.edges.setdefault(job.uid, {}), observer if per_node else ""
    version = _version_of(state, file) if per_node and verdict else 0
    before, edges[scope] = edges.get(scope), version or int(verdict)
    if before is None or verdict is not trigger.well:
        return
    if bool(before) is not verdict or _differ(min(before, 0), version):
        if isinstance(trigger.check.probe, FileProbe):
            run_on_file(state, job, observer, trigger.check.probe.path, file, has_appeared=verdict)
        else:
            run_on_event(state, job, coded("cause_probe_good" if verdict else "cause_probe_bad"), outlasts_pause=False)


def _version_of(state: ClusterState, file: FileIdentity | None) -> int:
    return file.version if file is not None and state.level in rules.FILE_VERSIONS else 0


def _differ(version: int, other: int) -> bool:
    return bool(version and other) and version != other


def _result_of(state: ClusterState, job: Job, observer: str) -> bool | None:
    opinion = state.health.get(job.uid, {}).get((TRIGGER_CHECK, observer, observer))
    return opinion.well if opinion is not None else None


def _majority(state: ClusterState, job: Job) -> bool | None:
    """Return the result that more than half of the probing nodes report, or None."""
    probing = [member for member in state.members.values() if may_probe(state, member, job.definition)]
    results = [_result_of(state, job, member.info.id) for member in probing]
    for verdict in (True, False):
        if 2 * results.count(verdict) > len(probing):
            return verdict
    return None


# Starts the job of a watched file: once, even if several nodes see the file in a folder that they share.


def run_on_file(
    state: ClusterState, job: Job, observer: str, path: str, identity: FileIdentity | None, *, has_appeared: bool
) -> None:
    """Run the job for a file that has appeared or disappeared on this node, unless it has run for that event.

    A node reports each event once. So its second report of a file is a new event, such as a disk that is mounted again.
    """
    if identity is None or not identity.fingerprints or not _runs_once_per_file(job.definition):
        _run(state, job, observer, path, has_appeared=has_appeared)
        return
    identity = FileIdentity(identity.fingerprints[:FILE_FINGERPRINTS_MAX], identity.disk)
    seen = state.seen_files.get(job.uid, ())
    alike = [each for each in seen if not _differ(_version_of(state, each.identity), identity.version)]
    known = next((each for each in reversed(alike) if is_same_file(each.identity, identity)), None)
    if known is not None and observer not in known.observers:
        # Remember the disk of the file server once it reports the file. A clone of the server has another disk, so the
        # clone's copy then counts as a different file.
        merged = FileIdentity(known.identity.fingerprints, known.identity.disk or identity.disk)
        row = SeenFile(merged, (*known.observers, observer)[:FILE_OBSERVERS_MAX])
    elif _run(state, job, observer, path, has_appeared=has_appeared):
        row = SeenFile(identity, (observer,))
    else:
        return  # the report of the next node is another chance for this file
    state.seen_files[job.uid] = (*[each for each in seen if each != known], row)[-SEEN_FILES_PER_JOB_MAX:]


def _runs_once_per_file(definition: Definition) -> bool:
    mode = definition.mode
    runs_everywhere = mode is Mode.PARALLEL or (mode is Mode.CONTEND and definition.losers is Losers.WAIT)
    return not runs_everywhere and (definition.flow.overlap or definition.overlap) is Overlap.FORBID


def _run(state: ClusterState, job: Job, observer: str, path: str, *, has_appeared: bool) -> bool:
    """Return whether the job has got a run. A pause or its overlap policy may skip it."""
    node = node_of(state, observer).info.name
    cause = coded("cause_file_appeared" if has_appeared else "cause_file_disappeared", path, node)
    # In mode single, the job runs on the node that noticed the event. The other modes choose nodes as usual.
    member = observer if job.definition.mode is Mode.SINGLE else ""
    entry = find_entry(state, run_on_event(state, job, cause, (("path", path), ("node", node)), member=member))
    return entry is None or entry.outcome is not RunState.SKIPPED
