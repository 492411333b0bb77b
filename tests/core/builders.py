"""Small clusters and common commands for tests of the core."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from peercron.core.apply import apply
from peercron.core.apply.flows.unrepaired import release_job
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Refused, Verdict
from peercron.core.commands import Command
from peercron.core.commands.jobs import Fire, PutJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, PairEnds, PlaceRun
from peercron.core.feature_level import LEVEL
from peercron.core.model.jobs import Definition, Job
from peercron.core.model.members import MemberInfo, Role
from peercron.core.model.runs import Attempt, AttemptState, LedgerEntry, Run
from peercron.core.model.task_kinds import CommandTask
from peercron.core.model.triggers import EveryTrigger
from peercron.core.planner.planner import Planner
from peercron.core.queries.runs.lookups import entries_of, find_run, recent_runs
from peercron.core.reasons import words

NOW = 1_000_000
SECOND = 1_000
HOUR = 3_600_000


def definition(name: str = "job", **changes: Any) -> Definition:
    return replace(Definition(name, EveryTrigger(SECOND), CommandTask(("true",))), **changes)


def info(name: str, **changes: Any) -> MemberInfo:
    return replace(
        MemberInfo(f"id-{name}", name, f"{name}:7400", f"{name}:8400", role=Role.VOTER, level=LEVEL), **changes
    )


def cluster(*names: str) -> ClusterState:
    """Return a cluster in which each of these nodes opened session 1 at NOW."""
    state = ClusterState()
    for name in names:
        done(state, OpenSession(info(name), 1))
    return state


def done(state: ClusterState, command: Command, now_ms: int = NOW) -> Done:
    verdict = apply(state, command, now_ms)
    if error := internal_error(state, verdict):
        raise error
    assert isinstance(verdict, Done), verdict
    return verdict


def internal_error(state: ClusterState, verdict: Verdict) -> Exception | None:
    """Return the exception if `apply` refused the command because of a bug, otherwise None."""
    return state.internal_error if isinstance(verdict, Refused) and verdict.code is Refusal.INTERNAL else None


def refused(state: ClusterState, command: Command, now_ms: int = NOW) -> Refusal:
    return code(apply(state, command, now_ms))


def complaint(state: ClusterState, command: Command, now_ms: int = NOW) -> str:
    """Apply an invalid command, and return the field that the refusal names."""
    verdict = apply(state, command, now_ms)
    assert isinstance(verdict, Refused), verdict
    assert verdict.code is Refusal.INVALID
    return words(verdict.detail).split(":")[0]


def code(verdict: Verdict) -> Refusal:
    assert isinstance(verdict, Refused), verdict
    return verdict.code


def put(state: ClusterState, name: str = "job", *, now_ms: int = NOW, **changes: Any) -> Job:
    done(state, PutJob(definition(name, **changes)), now_ms)
    return job(state, name)


def job(state: ClusterState, name: str = "job") -> Job:
    return state.jobs[state.job_uids[f"default/{name}"]]


def fire(state: ClusterState, *slots: int, name: str = "job", **changes: Any) -> Fire:
    """Return the plan that moves the job's cursor past these slots."""
    row = job(state, name)
    after_ms = state.cursors[row.uid].after_ms
    through_ms = slots[-1] if slots else after_ms
    plan = Fire(row.uid, row.revision, after_ms, tuple(slots), through_ms, next_ms=through_ms + SECOND)
    return replace(plan, **changes)


def fired(state: ClusterState, *slots: int, name: str = "job", now_ms: int | None = None, **changes: Any) -> Done:
    """Create runs for these slots of the job, or record why they get none.

    `now_ms`: the time of the command. None: the time of the last slot.
    """
    return done(state, fire(state, *slots, name=name, **changes), slots[-1] if now_ms is None else now_ms)


def only_run(state: ClusterState, name: str = "job") -> Run:
    """Return the job's only live run."""
    (run_id,) = state.live_runs[job(state, name).uid]
    return state.runs[run_id]


def attempt_of(run: Run) -> Attempt:
    """Return the live attempt of the run."""
    assert run.live_attempt is not None, run
    return run.live_attempt


def node_of(state: ClusterState, run: Run) -> str:
    """Return the name of the node with the run's live attempt."""
    return state.members[attempt_of(run).member].info.name


def started(run: Run) -> AttemptStarted:
    return AttemptStarted(run.id, attempt_of(run).token, NOW)


def finished(run: Run, outcome: AttemptState = AttemptState.SUCCEEDED, **changes: Any) -> AttemptFinished:
    return replace(AttemptFinished(run.id, attempt_of(run).token, outcome, NOW, exit_code=0), **changes)


def run_row(state: ClusterState, run_id: str) -> Run:
    """Return the run, live or ended."""
    run = find_run(state, run_id)
    assert run is not None, run_id
    return run


def all_runs(state: ClusterState) -> list[Run]:
    """Return the live and ended runs that the state still has, in order of creation."""
    return list(recent_runs(state))[::-1]


def outcomes(state: ClusterState, name: str = "job") -> dict[int, str]:
    """Return slot -> outcome from the job's ledger."""
    return {slot_ms: entry.outcome.value for slot_ms, entry in entries(state, name).items()}


def entries(state: ClusterState, name: str = "job") -> dict[int, LedgerEntry]:
    return {entry.slot_ms: entry for entry in entries_of(state, job(state, name).uid)}


def place(state: ClusterState) -> None:
    """Pair the ends at joins and place the runs that wait for a node, as the leader does, but fire no slots."""
    planner = Planner(state)
    while commands := [command for command in planner.plan(state.now_ms) if isinstance(command, PlaceRun | PairEnds)]:
        for command in commands:
            planner.settle(command, apply(state, command, state.now_ms))


def drop_unrepaired_flows(state: ClusterState) -> None:
    """Drop the unrepaired flows with their runs, as later failures do at the limit."""
    for uid in tuple(state.unrepaired_flows):
        release_job(state, uid)
