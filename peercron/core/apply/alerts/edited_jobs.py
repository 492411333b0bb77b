"""Lets problems, notices and silences follow a job that is moved, and ends those of a deleted job or step."""

from __future__ import annotations

from collections.abc import Mapping

from peercron.core import rules
from peercron.core.apply.alerts.problems import close_problems, forget_problems
from peercron.core.cluster_state import ClusterState
from peercron.core.limits import SILENCES_MAX
from peercron.core.model.alerts import OF_JOBS, NoticeKind, OpenAlert, ProblemKind, Silence, problem_id
from peercron.core.model.jobs import Job
from peercron.core.names import short_name
from peercron.core.queries.flows.job_keys import as_deleted, is_of_deleted_job, last_key
from peercron.core.queries.flows.jobs_of_flow import has_left
from peercron.core.queries.flows.next_steps import steps_to_retry
from peercron.core.queries.flows.packed_flows import flows_of
from peercron.core.reasons import coded
from peercron.core.row_copies import replace


def move_alerts(state: ClusterState, jobs: Mapping[str, Job]) -> None:
    """Move the problems of these jobs, their waiting notices, and the silences of their names. `jobs` is by new key."""
    keys = {job.key: key for key, job in jobs.items()}

    def moved(problem: OpenAlert, at_ms: int | None = None) -> OpenAlert:
        def applies_to(old: str) -> bool:  # an older notice is of an earlier job with this key
            return old in keys and (at_ms is None or at_ms >= jobs[keys[old]].created_ms)

        if problem.kind in OF_JOBS and applies_to(old := problem.subject):
            problem = replace(problem, subject=keys[old], first_subject=problem.first_subject or old)
        return replace(problem, step=keys[problem.step]) if applies_to(problem.step) else problem

    problems = [moved(problem) for problem in state.problems.values()]
    state.problems = {problem_id(problem.kind, problem.subject): problem for problem in problems}
    for waiting in state.notices.values():
        for number, notice in waiting.items():
            problem = moved(notice.problem, notice.at_ms)
            if notice.kind is not NoticeKind.GONE and problem is not notice.problem:
                waiting[number] = replace(notice, problem=problem)
    for key, job in jobs.items():
        if own := _take_silences(state, job):
            # A team does not see a pattern without a namespace, which can also match a node.
            pattern = key if key.partition("/")[0] in state.namespaces else short_name(key)
            present = [state.silences[pattern]] if pattern in state.silences else []
            if present or len(state.silences) < SILENCES_MAX:
                state.silences[pattern] = max([*present, *own], key=lambda silence: silence.until_ms)


def forget_alerts(state: ClusterState, job: Job) -> None:
    """Drop the problems of a deleted job, the streak that has led to them, and the silence of its name."""
    forget_problems(state, job.key)
    state.streaks.pop(job.uid, None)
    if state.level in rules.FOLLOW_UIDS:
        _take_silences(state, job)


def _take_silences(state: ClusterState, job: Job) -> list[Silence]:
    """Return the silences that name exactly this job. Remove them, unless they also name a node, group or queue."""
    patterns = [each for each in dict.fromkeys((job.key, short_name(job.key))) if each in state.silences]
    found = [state.silences[pattern] for pattern in patterns]
    for pattern in patterns:
        nodes = (*state.members.values(), *state.workers.values())
        is_shared = job.key in state.queues or any(node.info.name == pattern for node in nodes)
        if not is_shared and all(worker.group != pattern for worker in state.workers.values()):
            del state.silences[pattern]
    return [silence for silence in found if silence.until_ms > state.now_ms]


def follow_former_steps(state: ClusterState) -> None:
    """End the problems of flows that a deletion or an edit of `after` has left without anything to repair.

    A failed step that has only left its flow can still be retried, so that problem stays.
    """
    for problem in [each for each in state.problems.values() if each.step]:
        is_deleted = is_of_deleted_job(state, problem.run_id)
        is_gone = is_deleted or (
            problem.kind is ProblemKind.UNFINISHED and has_left(state, problem.subject, problem.step)
        )
        if is_gone and problem.kind is not ProblemKind.FLAPPING and not _has_work_left(state, problem):
            why = coded("over_step_deleted", short_name(last_key(problem.step))) if is_deleted else coded("over_edited")
            close_problems(state, [problem], why, is_well=False)
        elif is_deleted:
            state.problems[problem_id(problem.kind, problem.subject)] = replace(problem, step=as_deleted(problem.step))


def _has_work_left(state: ClusterState, problem: OpenAlert) -> bool:
    flows = flows_of(state, state.job_uids[problem.subject])
    return any(steps_to_retry(state, known) for known in flows if known.flow.slot_ms == problem.slot_ms)
