"""A job has an eligible node only if one of its own nodes gets work now."""

from __future__ import annotations

from peercron.core.commands.members import DrainMember
from peercron.core.commands.snapshot_restore import BeginRestore, EndRuns
from peercron.views.jobs.job_nodes import has_eligible
from tests.core.builders import cluster, definition, done
from tests.core.worker_builders import expiry, with_workers


def test_a_job_without_groups_needs_a_member():
    state = with_workers("w")
    assert has_eligible(state, definition())
    done(state, DrainMember("id-a"))
    assert not has_eligible(state, definition())


def test_a_job_with_groups_needs_an_available_worker_that_it_allows():
    state = with_workers("w1", "w2")
    assert has_eligible(state, definition(workers=("db", "web")))
    assert not has_eligible(state, definition(workers=("db",)))
    done(state, DrainMember("w1.1"))
    assert has_eligible(state, definition(workers=("web",)))
    assert not has_eligible(state, definition(workers=("web",), nodes=("w1",)))
    done(state, expiry(state, "w2.1"))
    assert not has_eligible(state, definition(workers=("web",)))


def test_no_node_is_eligible_once_a_restore_ends_all_runs():
    state = cluster("a")
    done(state, BeginRestore("ab" * 32, 1, 10))
    assert has_eligible(state, definition())
    done(state, EndRuns("ab" * 32))
    assert not has_eligible(state, definition())
