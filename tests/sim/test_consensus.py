"""Simulated clusters of 1 to 5 members lose no write, and all members agree.

Some tests break a rule on purpose, or let messages reach pysyncobj unchecked. The simulation must notice this.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator

import pytest

from peercron.consensus.replica import Replica
from tests.sim.consensus_mutants import MUTANTS, Unguarded, UnguardedJournal
from tests.sim.consensus_run import EVERYTHING, Result, run
from tests.sim.consensus_scenes import an_append_is_repeated_after_later_ones, play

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


def runs(faults: str, members: int, seeds: int) -> Iterator[Result]:
    return (run(seed, faults, members) for seed in range(seeds))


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


@pytest.mark.parametrize("seeds", [4, pytest.param(40, marks=pytest.mark.exhaustive)], ids=["few", "many"])
def test_a_cluster_of_one_that_grows_and_shrinks_loses_no_write(seeds: int) -> None:
    changes = Counter()

    class Counting(Replica):
        was_alone = None

        def after_flush(self, output) -> None:
            super().after_flush(output)
            if self.kernel.noop_applied:
                changes[self.was_alone, self.is_alone] += 1
                self.was_alone = self.is_alone

    results = [run(seed, "mmmmmmpkdcls", 1, replica_type=Counting) for seed in range(seeds)]
    assert [result for result in results if not result.sound] == []
    assert changes[True, False] > 0
    assert changes[False, True] > 0


def test_writes_are_lost_and_members_diverge_without_the_checks_around_pysyncobj(any_seed: int) -> None:
    unguarded = {"replica_type": Unguarded, "journal_type": UnguardedJournal}
    result = play(an_append_is_repeated_after_later_ones, any_seed, **unguarded)
    assert {"lost", "state machine safety"} <= result.kinds_of_violations


@pytest.mark.parametrize("name", MUTANTS)
def test_a_scene_ends_well_unless_its_rule_is_broken(name: str, any_seed: int) -> None:
    break_it, scene, violation = MUTANTS[name]
    assert play(scene, any_seed).sound
    with break_it() as kinds:
        assert violation in play(scene, any_seed, **kinds).kinds_of_violations


@pytest.mark.processes
def test_a_seed_gives_the_same_history_in_every_process() -> None:
    program = f"from tests.sim.consensus_run import run; print(run(11, {EVERYTHING!r}, 5, 8.0).trace)"
    # The other process must have another hash seed than this one.
    hash_seed = "1" if os.environ.get("PYTHONHASHSEED") == "0" else "0"
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    told = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True)
    assert told.stdout == run(11, EVERYTHING, 5, 8.0).trace + "\n"
    assert run(12, EVERYTHING, 5, 8.0).trace + "\n" != told.stdout
