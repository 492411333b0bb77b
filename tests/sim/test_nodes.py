"""Simulated nodes keep their promises under faults. If a rule is broken on purpose, the simulation notices it."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.sim import consensus_run
from tests.sim.nodes.faults import EVERYTHING
from tests.sim.nodes.mutants import MUTANTS
from tests.sim.nodes.run import plan_of, run

# A killed node leaves coroutines that are never awaited.
pytestmark = pytest.mark.filterwarnings(
    "ignore:coroutine .* was never awaited", "ignore::pytest.PytestUnraisableExceptionWarning"
)
#: For longer simulations, use `python -m tests.sim --seeds 1000`.
SEEDS = (0, pytest.param(1, marks=pytest.mark.exhaustive), pytest.param(2, marks=pytest.mark.exhaustive))
SECONDS = 120.0
#: Seeds that once found a bug -> the bug.
FOUND = {
    559: "a member counted its lease from its last session request, but the leader counted it from the first",
}
#: Long faults have a test of their own: bursts of jobs, copied data directories, and clients that stall.
LONG = "jyv"
FAULTS = "".join(letter for letter in EVERYTHING if letter not in LONG)


@pytest.mark.parametrize("seed", [*SEEDS, *FOUND])
def test_promises_to_clients_and_jobs_hold_under_faults(seed: int) -> None:
    result = run(plan_of(seed, FAULTS, SECONDS))
    assert result.findings == []
    # A simulation in which little happened would prove nothing.
    assert min(result.answered, result.attempts, result.slots) > 20
    assert result.faults > 5


@pytest.mark.parametrize("seed", SEEDS)
def test_all_flows_of_backfills_run_once_the_faults_have_ended(seed: int) -> None:
    result = run(plan_of(seed, FAULTS, SECONDS, work="flows"))
    assert result.findings == []
    assert result.tally["backfills"] > 2


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("letter", LONG)
def test_promises_hold_with_faults_that_take_long(letter: str, seed: int) -> None:
    result = run(plan_of(seed, letter, SECONDS))
    assert result.findings == []
    assert result.faults > 0


@pytest.mark.processes
def test_a_seed_gives_the_same_history_in_every_process() -> None:
    seconds = SECONDS / 3
    program = f"from tests.sim.nodes.run import plan_of, run; print(run(plan_of(5, {FAULTS!r}, {seconds})).trace)"
    # The other process must have another hash seed than this one.
    hash_seed = "1" if os.environ.get("PYTHONHASHSEED") == "0" else "0"
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    told = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True)
    assert told.stdout == run(plan_of(5, FAULTS, seconds)).trace + "\n"
    assert run(plan_of(6, FAULTS, seconds)).trace + "\n" != told.stdout


def test_a_letter_that_stands_for_no_fault_is_an_error() -> None:
    with pytest.raises(ValueError, match="faults pakZ: there is no fault Z; the faults are p"):
        plan_of(0, "pakZ")
    with pytest.raises(ValueError, match="faults Zpy: there is no fault Z, y; the faults are p"):
        consensus_run.run(0, "Zpy")


@pytest.mark.usefixtures("any_seed")
@pytest.mark.parametrize("name", MUTANTS)
def test_a_scene_ends_well_unless_its_rule_is_broken(name: str) -> None:
    broken, scene, violation = MUTANTS[name]
    assert scene().violations() == set()
    with broken():
        assert violation in scene().violations()
