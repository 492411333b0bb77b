"""Methods and functions of the data model, such as those for locks, checks, dependencies and members."""

from __future__ import annotations

from dataclasses import replace

import pytest

from peercron.core.model.dependencies import NOT_NEEDED, Heard, cycle, unmet_requirement
from peercron.core.model.health_checks import Check, CheckProgress, CommandProbe, EndpointProbe, after_result
from peercron.core.model.locks import Claim, Grant, Lock, LockKind, Waiter, has_room
from peercron.core.model.members import Configuration, Role, Seat
from peercron.core.model.policies import Require
from peercron.core.model.runs import RunState
from peercron.core.reasons import words
from tests.core.builders import NOW

READ, WRITE = Claim("r", 1, "r", shared=True), Claim("w", 1, "w")
MUTEX, TWO, RW = Lock(), Lock(LockKind.SEMAPHORE, 2), Lock(LockKind.RW)


@pytest.mark.parametrize(
    ("lock", "held", "shared", "room"),
    [
        (MUTEX, (), False, True),
        (MUTEX, (Grant(WRITE, 0, 0),), False, False),
        (MUTEX, (Grant(WRITE, 0, 0, free_ms=NOW + 1),), False, False),
        (MUTEX, (Grant(WRITE, 0, 0, free_ms=NOW),), False, True),
        (TWO, (Grant(WRITE, 0, 0),), False, True),
        (TWO, (Grant(WRITE, 0, 0),) * 2, False, False),
        (RW, (Grant(READ, 0, 0),) * 9, True, True),
        (RW, (Grant(READ, 0, 0),), False, False),
        (RW, (Grant(READ, 0, 0), Grant(WRITE, 0, 0)), True, False),
        (RW, (Grant(WRITE, 0, 0, free_ms=NOW),), True, True),
    ],
)
def test_a_lock_has_room_for_compatible_claims(lock: Lock, held: tuple[Grant, ...], shared: bool, room: bool) -> None:
    assert has_room(lock, held, NOW, shared=shared) is room


def test_a_check_changes_its_status_after_enough_results_in_a_row() -> None:
    check, status, seen = Check("web", CommandProbe(("true",)), rise=2, fall=3), CheckProgress(), []
    for result in (True, False, False, True, False, False, False, True, False, True, True):
        status = after_result(status, check, well=result)
        seen.append((status.well, status.streak))
    assert seen == [
        (True, 0),
        (True, 1),
        (True, 2),
        (True, 0),
        (True, 1),
        (True, 2),
        (False, 0),
        (False, 1),
        (False, 0),
        (False, 1),
        (True, 0),
    ]
    assert after_result(CheckProgress(), check, well=False) == CheckProgress(False)


@pytest.mark.parametrize(
    ("after", "found"),
    [
        ({"a": "b", "b": "c", "c": ""}, ""),
        ({"a": "a"}, "aa"),
        ({"a": "b", "b": "c", "c": "b"}, "bcb"),
        ({"a": "bc", "b": "d", "c": "d", "d": ""}, ""),
        ({"a": "", "b": "c", "c": "b"}, "bcb"),
    ],
)
def test_a_cycle_of_dependencies_is_found_from_any_job(after: dict[str, str], found: str) -> None:
    assert "".join(cycle(after, lambda key: tuple(after[key]))) == found


GOOD, BAD, CANCELLED = (Heard(state, "1/1") for state in (RunState.SUCCEEDED, RunState.FAILED, RunState.CANCELLED))


@pytest.mark.parametrize(
    ("require", "heard", "reason"),
    [
        (Require.ALL_SUCCEEDED, (GOOD, GOOD), ""),
        (Require.ALL_SUCCEEDED, (GOOD, BAD, CANCELLED), "b failed, c cancelled (require = all_succeeded)"),
        (Require.ALL_DONE, (BAD, BAD), ""),
        (Require.ANY_FAILED, (GOOD, GOOD), words(NOT_NEEDED)),
        (Require.ANY_FAILED, (GOOD, BAD), ""),
        (Require.ANY_SUCCEEDED, (BAD, GOOD), ""),
    ],
)
def test_a_job_runs_if_its_upstream_jobs_ended_as_required(
    require: Require, heard: tuple[Heard, ...], reason: str
) -> None:
    assert words(unmet_requirement(require, dict(zip("abc", heard, strict=False)))) == reason


def test_all_processes_of_a_run_are_one_owner_of_locks() -> None:
    assert (WRITE.owner_or_run, replace(WRITE, run_id="1/1").owner_or_run) == ("w", "run 1/1")


def test_a_configuration_knows_its_voters_and_learners() -> None:
    roles = {"a": Role.VOTER, "w": Role.WITNESS, "l": Role.LEARNER}
    configuration = Configuration(tuple([Seat(name, name, "h:1", role) for name, role in roles.items()]))
    assert (configuration.voters, configuration.learners) == (("a", "w"), ("l",))
    assert (configuration.seat("w"), configuration.seat("x")) == (configuration.seats[1], None)


def test_only_a_run_without_an_attempt_waits_for_its_lock_as_a_run() -> None:
    claims = (WRITE, replace(WRITE, run_id="1/1"), replace(WRITE, run_id="1/1", attempt=7))
    assert [Waiter(claim, NOW, 0).is_run for claim in claims] == [False, True, False]


@pytest.mark.parametrize(
    ("role", "becomes", "runs"),
    [
        (Role.VOTER, Role.VOTER, True),
        (Role.WITNESS, Role.WITNESS, False),
        (Role.LEARNER, Role.VOTER, False),
        (Role.LEARNER, Role.LEARNER, True),
    ],
)
def test_voters_and_lasting_learners_run_jobs(role: Role, becomes: Role, runs: bool) -> None:
    assert Seat("a", "a", "h:1", role, becomes).runs_jobs is runs


def test_only_a_port_without_a_host_is_checked_by_peers() -> None:
    probes = (EndpointProbe("", 80), EndpointProbe("db", 80), CommandProbe(("true",)))
    assert [Check("x", probe).by_peers for probe in probes] == [True, False, False]
