"""The calendars, pools and channels of a job file, and the statuses of its jobs."""

from __future__ import annotations

import copy

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused
from peercron.core.commands.jobs import AdoptJobs, ApplyJobs, PauseJob, PutJob, StageJobs
from peercron.core.limits import PAUSE_MS_MAX, POOLS_MAX, REASON_LENGTH_MAX
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.job_file_uploads import JobsPart
from peercron.core.model.job_statuses import JobStatus, Pause
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.policies import Move
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool, Resource
from peercron.core.model.task_kinds import CommandTask, Reference, SecretSource
from peercron.core.model.triggers import AtTrigger, CronTrigger
from peercron.core.queries.jobs.resources import all_resources
from peercron.core.queries.jobs.statuses import is_done, pause_of
from peercron.core.row_copies import replace

NOW_MS = 1_800_000_000_000
TASK = CommandTask(("true",))
CHANNEL = DeclaredChannel("ops", ChannelKind.MAIL, "root", cluster=True)
RESOURCES = (DeclaredCalendar("a", ("sat",)), DeclaredCalendar("b", ("sun",)), DeclaredPool("db", 2), CHANNEL)
JOB = Definition("j", CronTrigger("0 2 * * *"), TASK, exclude=("a", "b"), move=Move.NEXT)
ONCE = Definition("j", AtTrigger(NOW_MS - 1_000), TASK)


@pytest.fixture
def state() -> ClusterState:
    return ClusterState(level=5)


def job(state: ClusterState) -> Job:
    return state.jobs[state.job_uids["default/j"]]


def test_a_job_can_use_the_calendars_of_its_own_file(state: ClusterState) -> None:
    assert apply(state, ApplyJobs((JOB,), resources=RESOURCES), NOW_MS) == Done(1, 1)
    assert all_resources(state) == list(RESOURCES)
    rows = state.channels["ops"], job(state)
    assert apply(state, ApplyJobs((JOB,), resources=RESOURCES), NOW_MS + 1) == Done(2, 0)
    assert (state.channels["ops"], job(state)) == rows


def test_a_day_that_goes_from_one_calendar_to_another_is_no_edit_of_a_job_with_both(state: ClusterState) -> None:
    apply(state, ApplyJobs((JOB,), resources=RESOURCES), NOW_MS)
    before = job(state)
    apply(state, ApplyJobs((), resources=(DeclaredCalendar("a", ("sun",)), DeclaredCalendar("b", ("sat",)))), NOW_MS)
    assert (job(state), state.calendars) == (before, {"a": ("sun",), "b": ("sat",)})
    apply(state, ApplyJobs((), resources=(DeclaredCalendar("a", ("mon",)), DeclaredCalendar("b", ("tue",)))), NOW_MS)
    assert len(job(state).former_calendars) == 1


@pytest.mark.parametrize(
    "wrong",
    [
        DeclaredCalendar("c", ()),
        DeclaredCalendar("c", ("no day",)),
        DeclaredCalendar("a", ("sat",)),
        DeclaredPool("no name", 1),
        DeclaredPool("p", -1),
        DeclaredChannel("c", ChannelKind.MAIL),
        DeclaredChannel("c", ChannelKind.MAIL, "x" * 2_001),
        DeclaredChannel("c", ChannelKind.MAIL, "root", timezone="x" * 200),
        DeclaredChannel("c", ChannelKind.SLACK, file="https://example.org/"),
        DeclaredChannel("c", ChannelKind.MAIL, "root", digest="7"),
        DeclaredChannel("c", ChannelKind.MAIL, "root", quiet="7"),
        DeclaredChannel("c", ChannelKind.NTFY, "x", token=Reference(SecretSource.LITERAL, "secret")),
    ],
)
def test_one_wrong_resource_refuses_the_whole_file(state: ClusterState, wrong: Resource) -> None:
    verdict = apply(state, ApplyJobs((JOB,), resources=(*RESOURCES, wrong)), NOW_MS)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.INVALID
    apply(state, StageJobs("f", JobsPart(0, (JOB,), resources=RESOURCES)), NOW_MS)
    assert isinstance(apply(state, StageJobs("f", JobsPart(1, (), resources=(wrong,))), NOW_MS), Refused)
    assert isinstance(apply(state, AdoptJobs("f", 2), NOW_MS), Refused)
    assert (all_resources(state), len(state.jobs)) == ([], 0)


def test_the_limit_counts_the_resources_of_the_cluster_too(state: ClusterState) -> None:
    pools = tuple(DeclaredPool(f"p{n}", 1) for n in range(POOLS_MAX))
    for _ in range(2):
        assert isinstance(apply(state, ApplyJobs((), resources=pools), NOW_MS), Done)
    verdict = apply(state, ApplyJobs((), resources=RESOURCES), NOW_MS)
    assert (isinstance(verdict, Refused) and verdict.code, state.calendars) == (Refusal.LIMIT, {})


def test_a_seed_replaces_no_resource(state: ClusterState) -> None:
    mine = replace(CHANNEL, target="ann", cluster=None)
    apply(state, ApplyJobs((), resources=(mine,)), NOW_MS)
    apply(state, ApplyJobs((), only_if_empty=True, resources=RESOURCES), NOW_MS)
    assert all_resources(state) == [*RESOURCES[:3], mine]


@pytest.mark.parametrize("command", [ApplyJobs((), resources=RESOURCES), PutJob(ONCE, status=JobStatus(is_done=True))])
def test_a_cluster_at_level_4_refuses_resources_and_statuses(command: ApplyJobs) -> None:
    verdict = apply(ClusterState(level=4), command, NOW_MS)
    assert isinstance(verdict, Refused)
    assert verdict.code is Refusal.UNSUPPORTED


@pytest.mark.parametrize("done", [False, True])
def test_only_a_new_job_can_be_declared_done(state: ClusterState, done: bool) -> None:
    apply(state, PutJob(ONCE, status=JobStatus(is_done=done)), NOW_MS)
    apply(state, PutJob(ONCE, status=JobStatus(is_done=True)), NOW_MS)
    assert is_done(state, job(state)) == done


def test_a_job_with_many_slots_or_an_unknown_zone_is_not_done(state: ClusterState) -> None:
    apply(state, ApplyJobs((JOB,), resources=RESOURCES), NOW_MS)
    unknown = Definition("j", AtTrigger(1, "No/Where"), TASK, exclude=("a",), move=Move.NEXT)
    assert not is_done(state, job(state))
    assert not is_done(state, replace(job(state), definition=unknown))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (Pause(NOW_MS + 9_000), Pause(NOW_MS + 9_000, "old")),
        (Pause(note="new"), Pause(NOW_MS + 5_000, "new")),
        (Pause(NOW_MS + 5_000, "old"), None),
        (Pause(NOW_MS - 1, "over"), None),
        (Pause(by_application=True), None),
    ],
)
def test_a_status_changes_the_parts_of_a_pause_that_it_gives(
    state: ClusterState, given: Pause, expected: Pause | None
) -> None:
    apply(state, PutJob(ONCE), NOW_MS)
    assert pause_of(job(state)) is None
    apply(state, PauseJob("default/j", 5_000, "old", "ann"), NOW_MS)
    before = copy.copy(job(state))
    apply(state, PutJob(ONCE, paused=True, status=JobStatus(given)), NOW_MS)
    assert job(state) == before if expected is None else pause_of(job(state)) == expected


@pytest.mark.parametrize("pause", [Pause(NOW_MS + PAUSE_MS_MAX + 1), Pause(note="x" * (REASON_LENGTH_MAX + 1))])
def test_a_pause_in_a_file_has_the_limits_of_other_pauses(state: ClusterState, pause: Pause) -> None:
    for command in (
        PutJob(ONCE, status=JobStatus(pause)),
        ApplyJobs((ONCE,), statuses=((ONCE.key, JobStatus(pause)),)),
    ):
        assert isinstance(apply(state, command, NOW_MS), Refused)
    assert not state.jobs
