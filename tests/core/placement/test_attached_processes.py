"""Limits per node and the shards of mode parallel count the application processes that are attached to a node."""

from __future__ import annotations

import pytest

from peercron.core.command_result import Refusal
from peercron.core.commands.members import OpenSession, SetProcesses
from peercron.core.limits import ATTACHED_PROCESSES_MAX
from peercron.core.model.policies import Concurrency, Mode, Overlap
from peercron.core.model.task_kinds import ClassTask
from peercron.core.placement.modes.queue import free_capacity
from peercron.core.reasons import words
from tests.core.builders import NOW, SECOND, cluster, done, fired, info, job, only_run, place, put, refused


def running(state):
    return {member: len(attempts) for member, attempts in state.live_attempts.items()}


def test_each_process_counts_for_the_limit_per_node():
    state = cluster("a")
    put(state, concurrency=Concurrency(per_node=2), overlap=Overlap.ALLOW)
    done(state, SetProcesses("id-a", 1, 2))
    assert free_capacity(state, job(state)) == 4
    for n in range(1, 8):
        fired(state, NOW + n * SECOND)
    assert running(state) == {"id-a": 4}
    done(state, SetProcesses("id-a", 1, 3))
    place(state)
    assert running(state) == {"id-a": 6}


@pytest.mark.parametrize(
    ("keys", "shards"),
    [
        ({}, {"id-a": 3, "id-b": 1}),
        ({"count": 2}, {"id-a": 1, "id-b": 1}),
        ({"count": 3}, {"id-a": 2, "id-b": 1}),
        ({"order": ("a",)}, {"id-a": 1}),
    ],
)
def test_each_process_gets_a_shard(keys, shards):
    state = cluster("a", "b")
    put(state, mode=Mode.PARALLEL, **keys)
    done(state, SetProcesses("id-a", 1, 3))
    fired(state, NOW + SECOND)
    place(state)
    assert running(state) == shards


def test_python_jobs_wait_while_no_process_is_attached():
    state = cluster("a")
    put(state, task=ClassTask("shop:mail"))
    done(state, SetProcesses("id-a", 1, 0))
    fired(state, NOW + SECOND)
    assert (running(state), words(only_run(state).reason)) == ({}, "no eligible node is online")
    done(state, SetProcesses("id-a", 1, 1))
    place(state)
    assert running(state) == {"id-a": 1}


def test_the_count_belongs_to_one_session_and_has_a_limit():
    state = cluster("a")
    assert refused(state, SetProcesses("id-a", 1, ATTACHED_PROCESSES_MAX + 1)) is Refusal.INVALID
    assert refused(state, SetProcesses("id-x", 1, 2)) is Refusal.NOT_FOUND
    done(state, SetProcesses("id-a", 1, 4))
    done(state, OpenSession(info("a"), 2))
    assert refused(state, SetProcesses("id-a", 1, 2)) is Refusal.STALE_SESSION
    assert state.members["id-a"].processes == 1
