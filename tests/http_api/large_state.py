"""Fills a state with many jobs, runs, keys, items and locks, and with two large flows that have failed."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from benchmarks.scale.prepared_data_dirs import add_jobs, add_past_runs
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.locks import AcquireLock
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.runs import PlaceRun, RunJob
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.locks import Claim
from peercron.core.model.runs import AttemptState
from peercron.formats.jobspec.parse import read_job
from tests.core.builders import done, finished, job


class Size(NamedTuple):
    #: Number of jobs, and also of keys and of items. There are a tenth as many live runs, locks and queues.
    jobs: int
    #: Number of steps in each flow.
    steps: int


def fill(state: ClusterState, size: Size, now_ms: int) -> None:
    """Add the rows. The flow of the job "wide" has only failed steps; that of "chain" fails in its last step."""
    add_jobs(state, size.jobs, now_ms)
    for row in state.jobs.values():
        add_past_runs(state, row, 1, now_ms, tuple(state.members))
    add_failed_flow(state, "wide", size.steps, now_ms)
    add_failed_flow(state, "chain", size.steps, now_ms)
    for n in range(size.jobs):
        done(state, PutKey("many", f"key-{n * 7_919 % size.jobs}", b"value"), now_ms)
        done(state, PutItem("many", "long", b"1"), now_ms)
    for n in range(size.jobs // 10 - 10):
        done(state, PutItem("many", f"queue-{n}", b"1"), now_ms)
        done(
            state,
            AcquireLock("many", f"lock-{n}", Claim(owner=f"owner-{n}", ttl_ms=3_600_000, request=f"r-{n}")),
            now_ms,
        )


def add_live_runs(state: ClusterState, size: Size, now_ms: int) -> None:
    """Start more runs than a node can take, so that most of them wait."""
    for n in range(size.jobs // 10):
        done(state, RunJob(f"default/job-{n:06d}"), now_ms)


def add_failed_flow(state: ClusterState, name: str, steps: int, now_ms: int) -> None:
    is_chain = name == "chain"
    names = [name, *(f"{name}-{n}" for n in range(steps))]
    done(state, PutJob(read_job({"name": name, "schedule": "0 2 1 1 *", "shell": "true"}).definition), now_ms)
    for before, step in pairwise(names):
        table = {"name": step, "after": [before if is_chain else name], "shell": "false"}
        done(state, PutJob(read_job(table).definition), now_ms)
    done(state, RunJob(f"default/{name}"), now_ms)
    for step in names:
        (run_id,) = state.live_runs[job(state, step).uid]
        if run_id in state.unplaced:
            done(state, PlaceRun(run_id), now_ms)
        run, fails = state.runs[run_id], step == names[-1] if is_chain else step != name
        ended = finished(run, AttemptState.FAILED, exit_code=1, reason="exit code 1") if fails else finished(run)
        done(state, ended, now_ms)
