"""Simulated clusters of 1 to 5 members lose no write, and all members agree.

Some tests break a rule on purpose, or let messages reach pysyncobj unchecked. The simulation must notice this.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from peercron.consensus import raft
from tests.sim.consensus_mutants import MUTANTS, Unguarded, UnguardedJournal
from tests.sim.consensus_run import EVERYTHING, Result, run

#: (faults as letters, number of members); see consensus_run.py.
RUNS = [
    ("pakd", 3),
    ("pakdc", 3),
    ("pakdcl", 3),
    ("pakdclft", 3),
    (EVERYTHING, 3),
    ("pakdc", 5),
    ("pakdclft", 5),
    (EVERYTHING, 5),
]
#: Number of members -> number of seeds before a release.
SEEDS = {3: 28, 5: 14}
#: Number of members -> number of seeds in every run of the tests.
QUICK_SEEDS = {3: 3, 5: 2}
#: Number of seeds that are tried for each mutant.
MUTANT_SEEDS = 60
#: The violations that a mutant may cause. Any other kind, such as TypeError, means that the mutant's code has a bug.
SEEN = {"state machine safety", "election safety", "stale read", "damaged", "SafetyViolation", "AssertionError"}
#: Mutant -> the seed with which its test starts. Only rare seeds reveal these mutants, so this saves time.
FIRST_SEEDS = {
    "drops the log before its snapshot is durable": 217,
    "forgets configurations of the journal": 38,
    "sends before the flush": 17,
    "votes twice in a term": 18,
    "votes with an incomplete journal": 4,
    "changes many voters at a time": 14,
    "does not compare the previous entry": 20,
    "votes for older logs": 3,
}


def runs(faults: str, members: int, seeds: int, first: int = 0, **kinds: Any) -> Iterator[Result]:
    for seed in range(first, first + seeds):
        yield run(seed, faults, members, **kinds)


@pytest.mark.parametrize("seeds", [QUICK_SEEDS, pytest.param(SEEDS, marks=pytest.mark.exhaustive)], ids=["few", "many"])
@pytest.mark.parametrize(("faults", "members"), RUNS)
def test_no_write_is_lost_and_all_members_agree(faults: str, members: int, seeds: dict[int, int]) -> None:
    results = list(runs(faults, members, seeds[members]))
    assert [result for result in results if not result.sound] == []
    # A simulation in which little happened would prove nothing.
    assert sum(result.acknowledged for result in results) > 300 * len(results)
    assert sum(result.reads for result in results) > 80 * len(results)


@pytest.mark.parametrize("members", [1, 2])
def test_clusters_of_one_and_two_lose_no_write(members: int) -> None:
    assert [result for result in runs("kdcls", members, 5) if not result.sound] == []


@pytest.mark.parametrize(("faults", "members"), [("pakdc", 3), ("pakdcl", 3), ("pakdclft", 5)])
def test_the_same_runs_fail_without_the_checks_around_pysyncobj(faults: str, members: int) -> None:
    lost = diverged = 0
    for result in runs(faults, members, SEEDS[members], replica_type=Unguarded, journal_type=UnguardedJournal):
        lost += result.lost
        diverged += any(kind == "state machine safety" for kind, _ in result.violations)
        if lost and diverged:
            return
    raise AssertionError(f"without the checks, {lost} writes were lost and {diverged} clusters diverged; expected both")


@pytest.mark.parametrize("name", MUTANTS)
def test_each_broken_rule_is_noticed(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(raft, "ANNOUNCE_AFTER_S", 0.0)  # FIRST_SEEDS were found with this value
    break_it, faults, members = MUTANTS[name]
    with break_it() as kinds:
        found = next(
            (r for r in runs(faults, members, MUTANT_SEEDS, FIRST_SEEDS.get(name, 0), **kinds) if not r.safe), None
        )
    assert found, "no simulation has found the broken rule"
    assert {kind for kind, _ in found.violations} <= SEEN


@pytest.mark.processes
def test_a_seed_gives_the_same_history_in_every_process() -> None:
    program = f"from tests.sim.consensus_run import run; print(run(11, {EVERYTHING!r}, 5, 8.0).trace)"
    # The other process must have another hash seed than this one.
    hash_seed = "1" if os.environ.get("PYTHONHASHSEED") == "0" else "0"
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    told = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True)
    assert told.stdout == run(11, EVERYTHING, 5, 8.0).trace + "\n"
    assert run(12, EVERYTHING, 5, 8.0).trace + "\n" != told.stdout
