"""At the end of a pause, the leader resumes the job, unless somebody has paused the job again."""

from __future__ import annotations

import pytest

from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Refusal, Refused
from peercron.core.commands import Command
from peercron.core.commands.jobs import DeleteJob, PauseJob, PutJob, ResumeJob
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.limits import PAUSE_MS_MAX, REASON_LENGTH_MAX, RESUMED_PER_PLAN_MAX
from peercron.core.model.triggers import ManualTrigger
from peercron.core.planner.constants import REST_MS
from peercron.core.planner.planner import Planner
from tests.core.builders import NOW, cluster, definition, done, put, refused

HOUR = 3_600_000
KEY = "default/job"


def paused(state: ClusterState) -> bool:
    return state.jobs[state.job_uids[KEY]].paused


def test_the_leader_ends_the_pause_when_its_time_is_over() -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition()), NOW)
    planner = Planner(state)
    done(state, PauseJob(KEY, HOUR, "new disks", "token ops"), NOW)
    assert not [plan for plan in planner.plan(NOW + HOUR - 1) if isinstance(plan, ResumeJob)]
    assert planner.next_due_ms() is not None
    (end,) = [plan for plan in planner.plan(NOW + HOUR) if isinstance(plan, ResumeJob)]
    assert not [plan for plan in planner.plan(NOW + HOUR) if isinstance(plan, ResumeJob)], (
        "the end is proposed only once"
    )
    planner.settle(end, None)
    assert end in planner.plan(NOW + HOUR), "the outcome of the first proposal is unknown"
    done(state, end, NOW + HOUR)
    assert not paused(state)
    job = state.jobs[state.job_uids[KEY]]
    assert (job.pause_end_ms, job.pause_note, job.paused_by) == (0, "", "")


def test_pauses_that_end_together_are_ended_in_portions_and_each_once() -> None:
    state = cluster("a")
    names = [f"job-{n}" for n in range(2 * RESUMED_PER_PLAN_MAX + 1)]
    for name in names:
        put(state, name, trigger=ManualTrigger())
        done(state, PauseJob(f"default/{name}", HOUR))
    planner, sizes, resumed = Planner(state), [], []
    while plans := planner.plan(NOW):  # these plans record that the jobs have no slots
        for plan in plans:
            planner.settle(plan, done(state, plan))
    for _ in range(3):
        ends = [plan for plan in planner.plan(NOW + HOUR) if isinstance(plan, ResumeJob)]
        done(state, RunJob(ends[0].key))  # this changes the job, but must not cause another ResumeJob
        sizes.append(len(ends))
        resumed += [end.key for end in ends]
    assert sizes == [RESUMED_PER_PLAN_MAX, RESUMED_PER_PLAN_MAX, 1]
    assert sorted(resumed) == sorted(f"default/{name}" for name in names)


def test_a_new_leader_knows_the_end_of_the_pause() -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition()), NOW)
    done(state, PauseJob(KEY, HOUR), NOW)
    assert ResumeJob(KEY, NOW + HOUR) in Planner(state).plan(NOW + HOUR)


def test_the_end_of_an_earlier_pause_does_not_end_a_later_one() -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition()), NOW)
    done(state, PauseJob(KEY, HOUR), NOW)
    done(state, PauseJob(KEY, 2 * HOUR), NOW)
    assert refused(state, ResumeJob(KEY, NOW + HOUR)) is Refusal.STALE_PLAN
    assert paused(state)
    done(state, PauseJob(KEY), NOW)
    assert state.jobs[state.job_uids[KEY]].pause_end_ms == 0, "now only `resume` ends the pause"


@pytest.mark.parametrize("command", [PauseJob(KEY), ResumeJob(KEY), DeleteJob(KEY)])
def test_a_job_without_an_end_of_its_pause_is_not_resumed(command: Command) -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition(trigger=ManualTrigger())), NOW)
    done(state, PauseJob(KEY, HOUR), NOW)
    planner = Planner(state)
    planner.plan(NOW)
    assert planner.next_due_ms() == NOW + HOUR
    done(state, command, NOW)
    assert [plan for plan in planner.plan(NOW + HOUR) if isinstance(plan, ResumeJob)] == []
    planner.settle(ResumeJob(KEY, NOW + HOUR), None)
    assert [plan for plan in planner.plan(NOW + HOUR) if isinstance(plan, ResumeJob)] == []


def test_the_end_of_a_pause_is_proposed_again_later_after_an_unexpected_refusal() -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition(trigger=ManualTrigger())), NOW)
    done(state, PauseJob(KEY, HOUR), NOW)
    planner, end = Planner(state), ResumeJob(KEY, NOW + HOUR)
    state.now_ms = NOW + HOUR
    assert end in planner.plan(NOW + HOUR)
    planner.settle(end, Refused(9, Refusal.INTERNAL, "a bug"))
    assert end not in planner.plan(NOW + HOUR + REST_MS - 1)
    assert end in planner.plan(NOW + HOUR + REST_MS)


def test_an_invalid_pause_changes_nothing() -> None:
    state = ClusterState(level=LEVEL)
    done(state, PutJob(definition()), NOW)
    for command in (
        PauseJob(KEY, -1),
        PauseJob(KEY, PAUSE_MS_MAX + 1),
        PauseJob(KEY, 0, "x" * (REASON_LENGTH_MAX + 1)),
    ):
        assert refused(state, command) is Refusal.INVALID
    assert not paused(state)
