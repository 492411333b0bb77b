"""A job remembers which files may have had it. That makes no revision, and counts as no change."""

from __future__ import annotations

import pytest

from peercron.core.commands.jobs import ApplyJobs, PutJob
from peercron.core.limits import LINKED_OWNERS_MAX
from peercron.core.queries.jobs.owners import (
    former_owners,
    has_come_back,
    is_from_file,
    owned_since,
    owners_in_turn,
)
from peercron.core.row_copies import replace
from tests.core.builders import HOUR, cluster, definition, done, job

JOB = definition(owner="ops")


def file(owner: str) -> ApplyJobs:
    return ApplyJobs((replace(JOB, owner=owner),), is_file=True)


@pytest.mark.parametrize("level", [6, 7])
def test_a_file_adopts_a_job_without_an_owner_from_level_7_on(level: int) -> None:
    state = cluster("a")
    state.level = level
    done(state, PutJob(replace(JOB, owner="")))
    assert done(state, file("")).value == 0
    done(state, PutJob(replace(JOB, owner="", timeout_ms=HOUR)))
    assert is_from_file(state, job(state)) == (level == 7)


def test_an_owner_is_a_former_one_until_it_gives_the_job_up() -> None:
    state = cluster("a")
    done(state, PutJob(replace(JOB, owner="")))
    for owner in ("ops", "db"):
        done(state, file(owner))
    assert former_owners(state, job(state)) == {"ops"}
    for _ in range(2):
        assert done(state, ApplyJobs((), is_file=True, released=((JOB.key, "ops"), ("default/gone", "ops")))).value == 0
    assert (former_owners(state, job(state)), job(state).released_by) == (set(), ("ops",))
    for owner in ("ops", "db"):
        done(state, file(owner))
    assert former_owners(state, job(state)) == {"ops"}


def test_a_job_knows_since_when_it_has_its_owner() -> None:
    state = cluster("a")
    indexes = [done(state, file(owner)).index for owner in ("ops", "db")]
    assert (owned_since(state, job(state)), has_come_back(state, job(state))) == (indexes[1], False)
    back = done(state, file("ops")).index
    done(state, PutJob(replace(JOB, timeout_ms=HOUR)))
    assert (owned_since(state, job(state)), owners_in_turn(state, job(state))) == (back, ["ops", "db", "ops"])
    assert has_come_back(state, job(state))


@pytest.mark.parametrize(("namespaces", "is_linked"), [(None, True), (("default",), True), (("shop",), False)])
def test_a_link_is_stored_in_the_namespaces_of_its_sender(namespaces: tuple[str, ...] | None, is_linked: bool) -> None:
    state, others = cluster("a"), tuple("abcdefgh")
    done(state, file("ops"))
    done(state, ApplyJobs((), is_file=True, linked_owners=(("ops", others),), prune_namespaces=namespaces))
    assert (job(state).linked_owners, job(state).revision_number) == (others[:LINKED_OWNERS_MAX] * is_linked, 1)
    done(state, file("db"))
    assert job(state).linked_owners == ()
