"""Runs that began at feature level 2 belong to no flow. They continue correctly after the cluster reaches level 3."""

from __future__ import annotations

from peercron.core.cluster_state import ClusterState
from peercron.core.commands.cluster_pause import ResumeCluster
from peercron.core.commands.jobs import PauseJob
from peercron.core.commands.members import OpenSession
from peercron.core.commands.runs import RunJob
from peercron.core.feature_level import LEVEL
from peercron.core.model.policies import Overlap
from peercron.core.model.runs import AttemptState, Run, RunState
from peercron.core.model.triggers import ManualTrigger
from peercron.core.queries.runs.lookups import entries_of
from tests.core.builders import HOUR, NOW, SECOND, cluster, done, finished, fired, info, job, only_run, place, put


def old_cluster() -> ClusterState:
    """Return a cluster of release 0.2.0 with the jobs extract → clean_a, clean_b → load → mail."""
    state = ClusterState()
    for name in ("a", "b", "c"):
        done(state, OpenSession(info(name, level=2), 1))
    assert state.level == 2
    put(state, "extract", trigger=ManualTrigger())
    for name, after in (("clean_a", "extract"), ("clean_b", "extract"), ("load", "clean_a clean_b"), ("mail", "load")):
        keys = tuple(f"default/{key}" for key in after.split())
        put(state, name, trigger=ManualTrigger(), after=keys, overlap=Overlap.QUEUE_ALL)
    return state


def upgrade(state: ClusterState) -> None:
    for name in ("a", "b", "c"):
        done(state, OpenSession(info(name), state.members[f"id-{name}"].session + 1))
    assert state.level == LEVEL >= 3
    done(state, ResumeCluster(), NOW + HOUR)  # moves the time on, so that lost attempts are retried at once


def end(state: ClusterState, name: str, outcome: AttemptState = AttemptState.SUCCEEDED) -> None:
    """Place the waiting runs, and end the oldest running run of the job."""
    place(state)
    live = [state.runs[run_id] for run_id in state.live_runs[job(state, name).uid]]
    done(state, finished(next(run for run in live if run.state is RunState.RUNNING), outcome))
    place(state)


def outcomes(state: ClusterState, name: str) -> list[str]:
    return [entry.outcome.value for entry in entries_of(state, job(state, name).uid)]


def flows_of_runs(state: ClusterState) -> set[str]:
    return {run.flow for run in state.runs.values()}


def test_no_run_has_a_flow_while_a_member_runs_the_old_release() -> None:
    state = old_cluster()
    done(state, RunJob("default/extract"))
    for name in ("extract", "clean_a", "clean_b", "load", "mail"):
        assert flows_of_runs(state) == {""}
        end(state, name)
    assert state.flows == state.ended_flows == {}
    assert outcomes(state, "mail") == ["succeeded"]


def test_jobs_under_way_at_the_upgrade_continue_as_without_it() -> None:
    state = old_cluster()
    done(state, RunJob("default/extract"))
    end(state, "extract")
    end(state, "clean_a")
    assert list(state.joins) == [job(state, "load").uid]
    runs: dict[str, Run] = dict(state.runs)
    upgrade(state)
    assert state.runs.keys() == runs.keys()
    end(state, "clean_b")
    assert flows_of_runs(state) == {""}
    end(state, "load")
    end(state, "mail")
    assert (outcomes(state, "load"), outcomes(state, "mail")) == (["succeeded"], ["succeeded"])
    assert state.joins == {}


def test_runs_after_the_upgrade_form_a_flow_that_ignores_older_runs() -> None:
    state = old_cluster()
    done(state, RunJob("default/extract"))
    end(state, "extract")
    end(state, "clean_a")
    upgrade(state)
    done(state, RunJob("default/extract"))
    end(state, "extract")
    # This ends the run of clean_b from before the upgrade. The new flow must still wait for its own run of clean_b.
    end(state, "clean_b")
    end(state, "clean_a")
    loads = [state.runs[run_id].flow for run_id in state.live_runs[job(state, "load").uid]]
    assert loads == [""]
    end(state, "clean_b")
    end(state, "load")
    end(state, "load")
    assert outcomes(state, "load") == ["succeeded", "succeeded"]


def test_a_new_cluster_has_the_feature_level_of_flows() -> None:
    assert cluster("a").level == LEVEL >= 3


def test_a_job_that_waited_for_two_old_runs_begins_a_flow_for_its_later_steps() -> None:
    state = old_cluster()
    for name, after in (("x", ()), ("y", ()), ("both", ("default/x", "default/y")), ("last", ("default/both",))):
        put(state, name, trigger=ManualTrigger(), after=after)
    for name in ("x", "y"):
        done(state, RunJob(f"default/{name}"))
    upgrade(state)
    for name in ("x", "y"):
        end(state, name)
    run = only_run(state, "both")
    assert run.flow == run.id


def test_a_skipped_slot_does_not_reach_later_jobs_while_a_member_runs_the_old_release() -> None:
    state = old_cluster()
    put(state, "timed")
    put(state, "later", trigger=ManualTrigger(), after=("default/timed",))
    done(state, PauseJob("default/timed"))
    fired(state, NOW + SECOND, name="timed")
    assert (outcomes(state, "timed"), outcomes(state, "later")) == (["skipped"], [])
