"""A file that several nodes see starts its job once. Files of different hosts each start it."""

from __future__ import annotations

from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import DeleteJob, PauseJob, ResumeJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.workers import WorkerReport
from peercron.core.limits import FILE_FINGERPRINTS_MAX, FILE_OBSERVERS_MAX, SEEN_FILES_PER_JOB_MAX
from peercron.core.model.health_checks import TRIGGER_CHECK, Check, FileProbe, HealthReport
from peercron.core.model.jobs import FlowPolicy
from peercron.core.model.policies import Losers, Mode, Overlap
from peercron.core.model.triggers import ProbeTrigger
from peercron.core.model.watched_files import FileIdentity
from peercron.core.queries.nodes.member_names_and_sessions import node_of
from peercron.core.queries.runs.lookups import entries_of
from tests.core.builders import NOW, cluster, done, finished, info, internal_error, job, put
from tests.core.invariants import violations
from tests.core.random_commands import some_command
from tests.core.random_watched_files import some_command_with_watched_files
from tests.core.worker_builders import hosts, with_workers

CHECK = Check(TRIGGER_CHECK, FileProbe("/in"))
FILE, OTHER = FileIdentity((1, 2)), FileIdentity((3, 4))
A, B, C = NODES = ("id-a", "id-b", "id-c")


def watching(state=None, nodes=NODES, *, well=True, **keys):
    state = state or cluster("a", "b", "c")
    put(state, trigger=ProbeTrigger(CHECK, well), **keys)
    for node in nodes:
        report(state, node, None, well=not well)
    return state


def report(state, node, file, *, well):
    session = node_of(state, node).session
    command = ReportHealth(node, session, (HealthReport(job(state).uid, TRIGGER_CHECK, node, well, file=file),))
    done(state, WorkerReport(node, session, command) if node in state.workers else command)


def end_runs(state):
    for run in list(state.runs.values()):
        if run.attempts:
            done(state, finished(run))


def notice(state, node, file, *, ends=True):
    """Let a node see the event and its opposite. Returns whether the job has got a run or a skipped entry for it."""
    before, well = slots(state), job(state).definition.trigger.well
    report(state, node, file, well=well)
    report(state, node, None, well=not well)
    if ends:
        end_runs(state)
    return slots(state) != before


def slots(state):
    return {run.id for run in state.runs.values()} | {each.run_id for each in entries_of(state, job(state).uid)}


@pytest.mark.parametrize("well", [True, False])
@pytest.mark.parametrize("ends", [True, False])
def test_a_shared_file_starts_its_job_once_whether_or_not_the_run_has_ended(*, well, ends):
    state = watching(well=well)
    assert [notice(state, node, FILE, ends=ends) for node in NODES] == [True, False, False]


def test_one_fingerprint_is_enough_for_a_file_that_is_still_being_written():
    state = watching()
    assert [notice(state, A, FILE), notice(state, B, FileIdentity((9, 2)))] == [True, False]


def test_a_node_that_returns_late_starts_nothing_for_an_earlier_file():
    state = watching()
    assert [notice(state, A, FILE), notice(state, A, OTHER)] == [True, True]
    done(state, OpenSession(info("b"), 2))
    assert [notice(state, B, FILE), notice(state, B, OTHER)] == [False, False]


@pytest.mark.parametrize(
    "files",
    [
        (FILE, OTHER, FileIdentity((5,))),
        [FileIdentity((1, 2), disk) for disk in (7, 8, 9)],  # clones
        (None, None, None),  # nodes of an older release
        [FileIdentity(())] * 3,
    ],
)
def test_files_of_different_hosts_each_start_the_job(files):
    state = watching()
    assert all(notice(state, node, file) for node, file in zip(NODES, files, strict=True))


def test_a_file_server_shares_its_file_with_its_client_but_not_with_its_clone():
    state, files = watching(), (FILE, FileIdentity((1, 2), 7), FileIdentity((1, 2), 8))
    assert [notice(state, node, file) for node, file in zip(NODES, files, strict=True)] == [True, False, True]


def test_a_file_that_returns_starts_the_job_once_more():
    state = watching()
    assert [notice(state, node, FILE) for node in (A, B, C, B, C, A)] == [True, False, False] * 2


@pytest.mark.parametrize("obstacle", ["pause", "overlap"])
def test_a_file_that_got_no_run_keeps_its_chance(obstacle):
    state = watching(is_forbid_explicit=True)
    if obstacle == "pause":
        done(state, PauseJob(job(state).key))
    else:
        notice(state, C, OTHER, ends=False)
    notice(state, A, FILE)
    done(state, ResumeJob(job(state).key))
    notice(state, B, FILE, ends=False)
    assert [dict(run.params)["node"] for run in state.runs.values()] == ["b"]


@pytest.mark.parametrize(
    ("keys", "is_once"),
    [
        *[({"overlap": each}, each is Overlap.FORBID) for each in Overlap],
        ({"flow": FlowPolicy(Overlap.QUEUE_ALL)}, False),
        ({"mode": Mode.PARALLEL}, False),
        ({"mode": Mode.CONTEND, "losers": Losers.WAIT}, False),
        ({"mode": Mode.CONTEND, "losers": Losers.SKIP}, True),
        ({"mode": Mode.STANDBY}, True),
        ({"mode": Mode.TURNS}, True),
    ],
)
def test_only_the_default_overlap_of_a_job_on_one_node_counts_a_file_once(keys, is_once):
    state = watching(**keys)
    assert [notice(state, node, FILE) for node in (A, B)] == [True, not is_once]


@pytest.mark.parametrize(("level", "runs"), [(7, 1), (8, 2)])
def test_a_file_that_was_replaced_while_its_node_was_away_starts_the_job(level, runs):
    state = ClusterState()
    done(state, OpenSession(info("a", level=level), 1))
    watching(state, [A])
    for session, version in enumerate((-1, -1, -2), start=2):
        report(state, A, FileIdentity((1, version)), well=True)
        end_runs(state)
        done(state, OpenSession(info("a", level=level), session))
    assert len(slots(state)) == runs


@pytest.mark.parametrize(("level", "is_new"), [(7, False), (8, True)])
def test_a_shared_file_that_is_overwritten_is_new_for_a_node_that_has_missed_the_former(level, is_new):
    state = ClusterState()
    for name in "ab":
        done(state, OpenSession(info(name, level=level), 1))
    watching(state, [A, B])
    assert [notice(state, A, FileIdentity((1, -1))), notice(state, B, FileIdentity((1, -2)))] == [True, is_new]


def test_many_workers_share_a_file_within_the_limits():
    state = with_workers(*hosts(FILE_OBSERVERS_MAX + 2))
    watching(state, state.workers, workers=("web",))
    assert sum(notice(state, worker, FileIdentity(tuple(range(99)))) for worker in state.workers) == 1
    ((row,),) = state.seen_files.values()
    assert (len(row.observers), len(row.identity.fingerprints)) == (FILE_OBSERVERS_MAX, FILE_FINGERPRINTS_MAX)


def test_a_forgotten_file_starts_the_job_again():
    state = watching()
    for number in range(SEEN_FILES_PER_JOB_MAX + 1):
        notice(state, A, FileIdentity((number,)))
    assert [notice(state, B, FileIdentity((number,))) for number in (1, 0)] == [False, True]
    assert [len(rows) for rows in state.seen_files.values()] == [SEEN_FILES_PER_JOB_MAX]


def test_the_files_are_forgotten_with_the_trigger_but_not_with_another_edit():
    state = watching()
    notice(state, A, FILE)
    put(state, trigger=ProbeTrigger(CHECK), tags=("new",))
    assert not notice(state, B, FILE)
    put(state, trigger=ProbeTrigger(CHECK, well=False))
    assert state.seen_files == {}
    report(state, A, None, well=True)
    assert notice(state, A, FILE)
    done(state, DeleteJob(job(state).key))
    assert state.seen_files == {}


@pytest.mark.parametrize("seed", range(3))
def test_random_commands_keep_the_invariants(seed):
    dice, state = Random(seed), cluster("a", "b")
    for step in range(200):
        command = (some_command_with_watched_files if step % 4 else some_command)(dice, state)
        assert internal_error(state, apply(state, command, NOW + step)) is None
        assert violations(state) == []
