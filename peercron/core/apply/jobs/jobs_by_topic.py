"""Maps each topic to the jobs that listen to it. A topic is, for example, a key, event or queue that starts a job."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

from peercron.core.cluster_state import ClusterState
from peercron.core.limits import CHECKED_JOBS_MAX, JOBS_MAX, LISTENERS_MAX
from peercron.core.model.jobs import Definition, Job
from peercron.core.queries.jobs.jobs_by_topic import CHECKED, EXPECTING, OF_SECRET, topics
from peercron.core.reasons import coded

#: Topic -> maximum number of jobs that listen to it. For all other topics, the maximum is LISTENERS_MAX.
_MOST: Final = {CHECKED: CHECKED_JOBS_MAX, EXPECTING: JOBS_MAX}


def index_triggers(state: ClusterState, job: Job, before: Definition | None) -> None:
    """Update the index for a new or changed job. `before`: the job's previous definition, or None for a new job."""
    wanted = topics(job.definition)
    for topic in topics(before) if before is not None else ():
        if topic not in wanted:
            _drop(state, topic, job.uid)
    for topic in wanted:
        state.listening.setdefault(topic, {})[job.uid] = job.revision
    _note_watches(state, wanted, before)


def unindex_triggers(state: ClusterState, job: Job) -> None:
    """Remove a deleted job from the index."""
    for topic in topics(job.definition):
        _drop(state, topic, job.uid)
    _note_watches(state, (), job.definition)


def too_many_listeners(
    state: ClusterState, definitions: Collection[Definition], former_keys: Mapping[str, str] | None = None
) -> str:
    """Return an error if these definitions would give a topic too many listening jobs, otherwise "".

    `former_keys`: the present key of each job that is moved, by its new key.
    """
    former = former_keys or {}
    new = Counter(
        topic
        for each in definitions
        for topic in topics(each)
        if not topic.startswith(OF_SECRET)
        and state.job_uids.get(former.get(each.key, each.key)) not in state.listening.get(topic, {})
    )
    for topic, more in new.items():
        most = _MOST.get(topic, LISTENERS_MAX)
        if len(state.listening.get(topic, ())) + more > most:
            return (
                coded("too_many_checked_jobs", most) if topic == CHECKED else coded("too_many_listeners", most, topic)
            )
    return ""


def _drop(state: ClusterState, topic: str, uid: str) -> None:
    listeners = state.listening[topic]
    del listeners[uid]
    if not listeners:
        del state.listening[topic]


def _note_watches(state: ClusterState, wanted: tuple[str, ...], before: Definition | None) -> None:
    """If the job has or had health checks or a probe, make the members read the checks and probes of all jobs again."""
    if CHECKED in wanted or (before is not None and CHECKED in topics(before)):
        state.watch_revision = state.index
