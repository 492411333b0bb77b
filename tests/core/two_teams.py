"""The teams shop and bank in one cluster. Each name that belongs to bank contains "bank"."""

from __future__ import annotations

from dataclasses import replace

from peercron.access.rights import rights_from
from peercron.core.cluster_state import ClusterState
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.commands.pools import SetPool
from peercron.core.commands.runs import RunJob
from peercron.core.commands.tokens import CreateToken
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.runs import AttemptState
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import ManualTrigger
from tests.core.builders import cluster, definition, done, finished, place, started
from tests.core.worker_builders import digest_of, opening

TEAMS = ("bank", "shop")
SHOP = rights_from([], [(Scope.READ, "shop")])


def two_teams(state: ClusterState | None = None) -> ClusterState:
    """Give each team a worker, a channel, and the shared pool db with one place."""
    state = state or cluster("a")
    done(state, CreateToken("admin", digest_of("admin"), (Scope.ADMIN,)))
    done(state, SetPool("db", 1))
    for team in TEAMS:
        group = f"{team}-web"
        done(state, CreateToken(group, digest_of(group), (Scope.WORKER,), 0, group))
        done(state, opening(f"{team}-1", group=group))
        done(state, SetChannel(f"{team}-chat", ChannelKind.MAIL, "hidden@example.org"))
        done(state, SetNamespace(team, (group,), ("db",), (f"{team}-chat",)))
    return state


def define(state: ClusterState, key: str, **keys) -> str:
    """Define a job on the workers of its team, and return its uid."""
    team, _, name = key.partition("/")
    keys = {"trigger": ManualTrigger(), "workers": (f"{team}-web",)} | keys
    done(state, PutJob(definition(name, namespace=team, **keys)))
    return state.job_uids[key]


def start(state: ClusterState, key: str, **keys) -> str:
    """Define a job and run it. Returns the id of the run."""
    define(state, key, **keys)
    run = state.runs[str(done(state, RunJob(key)).value)]
    if run.live_attempt:
        done(state, replace(started(run), lost_after_ms=keys.get("lost_after_ms", 0)))
    return run.id


def end(state: ClusterState, run_id: str, error: str = "") -> str:
    """End a run. With an error line, it fails."""
    outcome = AttemptState.FAILED if error else AttemptState.SUCCEEDED
    done(state, finished(state.runs[run_id], outcome, output_tail=error))
    place(state)
    return run_id
