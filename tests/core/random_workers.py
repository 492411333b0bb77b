"""Random commands about workers and their jobs. They need feature level 4."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from peercron.core.cluster_state import ClusterState
from peercron.core.commands import Command
from peercron.core.commands.health_results import ReportHealth
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.members import (
    ConfirmDown,
    DrainMember,
    ExpireSession,
    OpenSession,
    StopSession,
    SuspectSession,
)
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import AttemptFinished, AttemptStarted, CancelRun, ExpireAttempt, ExtendAttempt, RunJob
from peercron.core.commands.workers import RemoveOfflineWorkers, RemoveWorker, SetFaults, WorkerReport
from peercron.core.model.health_checks import HealthReport
from peercron.core.model.policies import Backoff, Concurrency, Guarantee, MaxFailures, Mode, Overlap, Retry, RetryOn
from peercron.core.model.runs import AttemptState
from peercron.core.model.task_kinds import ClassTask
from peercron.core.model.triggers import ManualTrigger
from peercron.core.model.workers import Fault, FaultKind
from peercron.core.stored_format import SINCE
from tests.core.builders import all_runs, definition, info
from tests.core.random_commands import CHECKS, ENDS, JOBS, some_command
from tests.core.worker_builders import GROUPS, opening

NAMES = ("p", "q", "r", "s", "t")
MODES = (
    *[{}] * 3,
    {"nodes": ("p", "q")},
    {"mode": Mode.TURNS, "nodes": ("q", "p", "s")},
    {"mode": Mode.STANDBY, "nodes": ("q", "p", "s")},
    {"mode": Mode.QUEUE, "queue": "default/q", "concurrency": Concurrency(1)},
    {"queue": "default/q", "concurrency": Concurrency(1)},
    *[{"mode": Mode.PARALLEL}] * 2,
    *[{"mode": Mode.PARALLEL, "max_failures": MaxFailures(n)} for n in (0, 1, 3)],
    {"mode": Mode.PARALLEL, "count": 2},
    {"mode": Mode.PARALLEL, "order": ("q", "p", "r")},
    {"mode": Mode.PARALLEL, "shards": 5},
    {"mode": Mode.PARALLEL, "shards": 4, "max_failures": MaxFailures(1)},
)


def some_command_with_workers(dice: Random, state: ClusterState) -> Command:
    """Return a command for a cluster that `worker_builders.with_workers` has made."""
    return dice.choice(CHOICES)(dice, state)


def _put(dice: Random, state: ClusterState) -> Command:
    keys = {
        "workers": dice.choice((("web",), ("web",), ("web",), ("db",), GROUPS, ())),
        "overlap": dice.choice(tuple(Overlap)),
        "concurrency": dice.choice((Concurrency(), Concurrency(per_job=1), Concurrency(per_job=2), Concurrency(1))),
        "pool": dice.choice(("", "", "", "db")),
        "lock": dice.choice(("", "", "", "default/m")),
        "where": dice.choice(("", "", "", "dc == 'p'")),
        "checks": dice.choice(((),) * 5 + (CHECKS[1:],)),
        **dice.choice(({}, {}, {"task": ClassTask("a:B")})),
        **dice.choice(
            (
                {},
                {"retry": Retry(2, base_ms=500)},
                {"retry": Retry(1, Backoff.FIXED, 0, on=dice.choice(tuple(RetryOn)))},
                {"guarantee": Guarantee.AT_MOST_ONCE},
            )
        ),
    }
    return PutJob(definition(dice.choice(JOBS), trigger=ManualTrigger(), **keys | dice.choice(MODES)))


def _run(dice: Random, state: ClusterState) -> Command:
    ended = [run for run in all_runs(state) if run.ended and run.id not in state.runs]
    if ended and dice.random() < 0.2:
        run = dice.choice(ended)
        return RunJob(run.job_key, again=run.id, failed_only=True)
    return RunJob(f"default/{dice.choice(JOBS)}")


def _open(dice: Random, state: ClusterState) -> Command:
    name = dice.choice(NAMES)
    known = [worker for worker in state.workers.values() if worker.info.name == name and dice.random() < 0.9]
    suffix = known[0].info.id.partition(".")[2] if known else str(state.index)
    held = state.live_attempts.get(f"{name}.{suffix}", {})
    command = opening(
        name,
        (known[0].session if known else 0) + dice.choice((1, 1, 1, 1, 0)),
        group="db" if name == "t" or dice.random() < 0.05 else "web",
        suffix=suffix,
        adopt=tuple(each for each in held.items() if dice.random() < 0.7),
        ephemeral=name == "s",
        dc=dice.choice("pq"),
        runs_max=dice.choice((1, 1, 2, 9)),
    )
    return replace(command, info=replace(command.info, place="other")) if dice.random() < 0.1 else command


def _worker(dice: Random, state: ClusterState) -> Command:
    if not state.workers:
        return _open(dice, state)
    worker = dice.choice(list(state.workers.values()))
    worker_id, session = worker.info.id, worker.session
    if state.level >= SINCE[SetFaults] and dice.random() < 0.2:
        known = [kind for kind in FaultKind if kind is not FaultKind.IMPORTS or state.level >= 8]
        kinds = dice.choices(known, k=dice.choice((0, 1, 2)))
        return SetFaults(worker_id, session - (dice.random() < 0.1), tuple(Fault(kind, "why") for kind in kinds))
    uid = dice.choice([*state.jobs, "gone"])
    health = ReportHealth(worker_id, session, (HealthReport(uid, "web", worker_id, dice.random() < 0.8, "why"),))
    return dice.choice(
        (
            *[ExpireSession(worker_id, session)] * 3,
            *[DrainMember(worker_id, dice.random() < 0.3)] * 3,
            *[WorkerReport(worker_id, session, health)] * 6,
            SuspectSession(worker_id, session, dice.random() < 0.4),
            StopSession(worker_id, session),
            ConfirmDown(worker_id),
            RemoveWorker(worker_id) if dice.random() < 0.8 else RemoveOfflineWorkers("web"),
        )
    )


def _report(dice: Random, state: ClusterState) -> Command:
    held = [(node_id, *each) for node_id, tokens in state.live_attempts.items() for each in tokens.items()]
    if not held:
        return _run(dice, state)
    node_id, run_id, token = dice.choice(held)
    session = state.runs[run_id].attempts[-1].session
    if dice.random() < 0.1:
        return ExpireAttempt(run_id, token, session)
    outcome = dice.choice((*ENDS, *[AttemptState.SUCCEEDED] * 5, AttemptState.REFUSED))
    report = dice.choice(
        (
            *[AttemptFinished(run_id, token, outcome, state.now_ms, 1, "why", "out")] * 4,
            AttemptStarted(run_id, token, state.now_ms, dice.choice((0, 10_000))),
            dice.choice((ExtendAttempt(run_id, token, 30_000), AttemptStarted(run_id, token, state.now_ms, 1))),
        )
    )
    return WorkerReport(node_id, session, report) if node_id in state.workers else report


def _other(dice: Random, state: ClusterState) -> Command:
    return dice.choice(
        (
            *[CancelRun(dice.choice([*state.runs, "1/1"]))] * 3,
            *[SetPool("db", dice.choice((1, 1, 2)))] * 3,
            *[PutItem("default", "q", b"1")] * 2,
            OpenSession(info("a", runs_max=dice.choice((1, 2))), state.members["id-a"].session + 1),
            DeleteJob(f"default/{dice.choice(JOBS)}"),
        )
    )


CHOICES = (*[_put] * 3, *[_run] * 5, *[_open] * 4, *[_worker] * 4, *[_report] * 10, *[_other] * 2, some_command)
