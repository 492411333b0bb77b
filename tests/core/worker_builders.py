"""Clusters with workers, for tests of the core."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.members import ExpireSession
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.commands.workers import OpenWorkerSession, WorkerReport
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.nodes.member_names_and_sessions import name_of
from tests.core.builders import attempt_of, cluster, done, info, put

GROUPS = ("web", "db")


def digest_of(text):
    return sha256(text.encode()).digest()


def opening(name, session=1, *, group="web", suffix="1", adopt=(), ephemeral=False, **facts) -> OpenWorkerSession:
    """Return the command with which the worker "name.suffix" opens a session. It shows the token of the group."""
    worker_id = f"{name}.{suffix}"
    about = replace(info(name, id=worker_id, address="", http="", place=worker_id), **facts)
    return OpenWorkerSession(about, session, digest_of(worker_id), 15_000, digest_of(group), adopt, ephemeral)


def with_workers(*names, **options) -> ClusterState:
    """Return a cluster with the member "a", a token for each group, and these workers."""
    state = cluster("a")
    done(state, CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)))
    for group in GROUPS:
        done(state, CreateToken(f"{group}-hosts", digest_of(group), (Scope.WORKER,), 0, group))
    for name in names:
        done(state, opening(name, **options))
    return state


def hosts(count):
    return [f"h{n:04}" for n in range(count)]


def run_on_workers(state, name="job", **keys) -> str:
    """Define a job for the group web, and run it. Returns the id of the run."""
    put(state, name, **{"trigger": ManualTrigger(), "workers": ("web",), **keys})
    return str(done(state, RunJob(f"default/{name}")).value)


def expiry(state, worker_id) -> ExpireSession:
    return ExpireSession(worker_id, state.workers[worker_id].session)


def by_worker(run, report) -> WorkerReport:
    """Return the report as the worker of the run's live attempt sends it."""
    return WorkerReport(attempt_of(run).member, attempt_of(run).session, report)


def busy_names(state):
    """Return the sorted names of the nodes that have live attempts."""
    return sorted(name_of(state, node_id) for node_id in state.live_attempts)
